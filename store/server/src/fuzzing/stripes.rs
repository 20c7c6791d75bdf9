//! Fuzzes the decoding of fragments. The input is a code, and fragments by position.

use bytes::Bytes;
use quorate_erasure::{Code, Fragments, decode, encode};
use quorate_protocol::codec::{Reader, Writer};

pub fn run(data: &[u8]) {
    let Ok((code, mut fragments)) = Reader::whole::<(Code, Fragments)>(Bytes::copy_from_slice(data)) else {
        return;
    };
    // Each further fragment multiplies the subsets that are tried.
    while fragments.len() > usize::from(code.data()) + 1 {
        fragments.pop_first();
    }
    if let Ok(block) = decode(code, &fragments) {
        let last = (0..).zip(encode(code, &block)).skip(code.parity().into()).collect();
        assert_eq!(decode(code, &last), Ok(block));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |code: Code| {
        let fragments = Fragments::from_iter((0..).zip(encode(code, &[7; 100])).skip(1));
        Writer::whole(&(code, fragments)).to_vec()
    };
    Code::all().filter(|code| code.width() <= 6).map(seed).collect()
}
