//! Fuzzes Redis's wire format. The input is what a connection receives, read as requests and as a reply.

use quorate_resp::{Frame, Framer, split_request};

/// Feeds `data` to a `Framer` in pieces of `piece_bytes`. Returns the bytes of the requests before the first
/// malformed one.
pub fn frame(data: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut framer = Framer::default();
    let mut requests = Vec::new();
    for piece in data.chunks(piece_bytes) {
        framer.input().extend_from_slice(piece);
        loop {
            match framer.next_batch() {
                Ok(batch) if batch.is_empty() => break,
                Ok(batch) => requests.extend_from_slice(&batch),
                Err(_) => return requests,
            }
        }
    }
    requests
}

pub fn run(data: &[u8]) {
    let requests = frame(data, usize::MAX);
    assert_eq!(frame(data, 1), requests, "it does not matter how the input is split");
    let mut rest = &requests[..];
    while !rest.is_empty() {
        rest = split_request(rest, &mut Vec::new()).expect("the engine can read what is framed");
    }
    if let Ok(Some((_, len))) = Frame::parse(data) {
        assert!(matches!(Frame::parse(&data[..len - 1]), Ok(None)), "the start of a reply is incomplete");
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*0\r\n*1\r\n$4\r\nPING\r\n",
        "SET 'a\\' b' \"\\x41\\n\"\r\n\nPING\n",
        "*5\r\n+OK\r\n-ERR no\r\n:-1\r\n$-1\r\n*-1\r\n",
        ">2\r\n%1\r\n_\r\n#t\r\n~3\r\n,1.5\r\n(12\r\n=5\r\ntxt:a\r\n",
    ];
    seeds.map(Vec::from).into()
}
