//! Requests, replies and numbers on the wire.

use quorate_resp::{
    Decimal, Frame, Framer, ProtocolError, Reply, format_double, parse_integer, split_request,
};

/// Returns the requests in `input` and the error that ends them, if the input arrives in pieces of `size`.
fn framed(input: &[u8], size: usize) -> (Vec<String>, Option<ProtocolError>) {
    let mut framer = Framer::default();
    let mut requests = Vec::new();
    for piece in input.chunks(size) {
        framer.input().extend_from_slice(piece);
        loop {
            let batch = match framer.next_batch() {
                Ok(batch) if batch.is_empty() => break,
                Ok(batch) => batch,
                Err(error) => return (requests, Some(error)),
            };
            let mut rest = &batch[..];
            while !rest.is_empty() {
                let mut args = Vec::new();
                rest = split_request(rest, &mut args).expect("a batch has whole requests");
                requests.push(String::from_utf8_lossy(&args.join(&b'|')).into_owned());
            }
        }
    }
    (requests, None)
}

#[test]
fn requests_do_not_depend_on_how_the_input_is_cut() {
    let input =
        b"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n*0\r\n*-1\r\n\r\nset \"a\\x41\\n\" 'b\\'c'\n*1\r\n$0\r\n\r\n";
    for size in 1..=input.len() {
        assert_eq!(framed(input, size), (["GET|\r\n", "set|aA\n|b'c", ""].map(String::from).into(), None));
    }
}

#[test]
fn requests_before_a_malformed_one_are_served() {
    for (bad, error) in [
        ("*x\r\n", ProtocolError::ArrayLength),
        ("*99999999999\r\n", ProtocolError::ArrayLength),
        ("*1\r\n$-1\r\n", ProtocolError::BulkLength),
        ("*1\r\n$536870913\r\n", ProtocolError::BulkLength),
        ("*1\r\n:1\r\n", ProtocolError::ExpectedBulk(b':')),
        ("get \"a\"b\n", ProtocolError::UnbalancedQuotes),
        ("POST / HTTP/1.1\r\nflushall\r\n", ProtocolError::Http),
        (&"a".repeat(70_000), ProtocolError::InlineTooLong),
    ] {
        for (good, size) in [("PING\r\n", 1), ("PING\r\n", 1 << 20), ("*1\r\n$4\r\nPING\r\n", 1 << 20)] {
            assert_eq!(framed([good, bad].concat().as_bytes(), size), (vec!["PING".into()], Some(error)));
        }
    }
}

#[test]
fn replies_are_read_back_and_text_cannot_forge_one() {
    let mut reply = Reply::new(true);
    reply.error(b"ERR a\r\n+OK");
    reply.double(1.5);
    reply.array_at(0, 2);
    let expected = Frame::Array(vec![Frame::Error(b"ERR a  +OK".into()), Frame::Double(b"1.5".into())]);
    assert_eq!(Frame::parse(reply.bytes()), Ok(Some((expected, reply.mark()))));
    (0..reply.mark()).for_each(|end| assert_eq!(Frame::parse(&reply.bytes()[..end]), Ok(None)));
    assert_eq!(Frame::parse(&b"*1\r\n".repeat(200)), Err(ProtocolError::Reply));
}

#[test]
fn numbers_have_one_form() {
    for value in [0, -1, 10, i64::MIN, i64::MAX] {
        assert_eq!(parse_integer(&Decimal::new(value)), Some(value));
    }
    for text in ["", "-", "-0", "01", "+1", "1 ", "9223372036854775808"] {
        assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
    }
    let texts = [1e17, 1e30, 0.1, 1e-7, -0.0, f64::NEG_INFINITY].map(format_double);
    assert_eq!(texts, ["100000000000000000", "1e+30", "0.1", "1e-7", "-0", "-inf"]);
}

#[test]
fn an_incomplete_request_does_not_share_its_buffer() {
    let mut framer = Framer::default();
    framer.input().extend_from_slice(b"*1\r\n$900\r\nabc");
    let batch = framer.next_batch().expect("a valid beginning");
    assert!(std::mem::take(framer.input()).freeze().is_unique(), "it would be copied whenever it grows");
    assert!(batch.is_empty());
}

#[test]
fn doubles_have_the_digits_of_redis() {
    for text in ["0.34748583908541397", "1.7000000009926791e+9", "99999999999999990000000", "-0.001"] {
        assert_eq!(format_double(text.parse().unwrap()), text);
    }
}

#[test]
fn every_text_reads_back() {
    let edges = (1..2047_u64).flat_map(|exponent| [exponent << 52, (exponent << 52) - 1]);
    let spread = (1..50_000_u64).map(|at| at.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let doubles = edges.chain(spread).chain(0..100).map(f64::from_bits).chain([f64::MAX]);
    for value in doubles.filter(|value| !value.is_nan()) {
        assert_eq!(format_double(value).parse(), Ok(value));
    }
}
