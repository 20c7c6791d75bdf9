//! Requests in their canonical form: an array of bulk strings.

use alloc::vec::Vec;

use crate::reply::{write_bulk, write_header};

/// Appends a request to `out`.
pub fn encode_request(args: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    write_header(b'*', args.len() as i64, out);
    args.iter().for_each(|arg| write_bulk(arg.as_ref(), out));
}

/// Replaces `args` by the arguments of the first request in `input`, and returns the rest of `input`. Returns
/// `None` unless `input` begins with a whole request that has at least a command's name.
pub fn split_request<'a>(input: &'a [u8], args: &mut Vec<&'a [u8]>) -> Option<&'a [u8]> {
    args.clear();
    let (count, mut rest) = split_header(b'*', input)?;
    for _ in 0..count {
        let (len, body) = split_header(b'$', rest)?;
        let (arg, end) = body.split_at_checked(len)?;
        args.push(arg);
        rest = end.get(2..)?;
    }
    (count > 0).then_some(rest)
}

fn split_header(marker: u8, input: &[u8]) -> Option<(usize, &[u8])> {
    let mut rest = input.strip_prefix(&[marker])?;
    let mut number = 0usize;
    while let [digit @ b'0'..=b'9', after @ ..] = rest {
        number = number.checked_mul(10)?.checked_add(usize::from(digit - b'0'))?;
        rest = after;
    }
    Some((number, rest.get(2..)?))
}
