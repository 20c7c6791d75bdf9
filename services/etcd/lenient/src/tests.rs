//! Tests `Filter`, which repairs HTTP/2 input that the HTTP/2 library would reject. The inputs are recorded
//! traffic of etcdctl 3.4.23, hand-made header blocks, a stream split in every possible way, and random
//! bytes.

use proptest::collection::vec;
use proptest::prelude::*;
use tokio::io::AsyncWriteExt;

use super::*;

/// What etcdctl 3.4.23 sent for `--endpoints http://127.0.0.1:47999 endpoint status`: the preface, its
/// settings, its acknowledgement of the server's settings, and the headers and data of its request.
const RECORDED: [&str; 5] = [
    "505249202a20485454502f322e300d0a0d0a534d0d0a0d0a",
    "000000040000000000",
    "000000040100000000",
    "0000770104000000018386459760a924882d9dcb6571afa066a925a87510ac6e48d36a3f41909d29aee30c044eae05c0b86e34ebefbf\
     5f8b1d75d0620d263d4c4d65647a8b9acac8b4c7602bb2caecff40027465864d833505b11f40899acac8b24d494f6a7f8613efbc171e\
     b7408d25062d495875996ee5b1063d5f03332e34",
    "0000050001000000010000000000",
];

fn bytes(hex: &str) -> Vec<u8> {
    let digit = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
    (0..hex.len()).step_by(2).map(digit).collect()
}

const END_HEADERS: u8 = 0x4;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = payload.len() as u32;
    let mut frame = length.to_be_bytes()[1..].to_vec();
    frame.extend([kind, flags, 0, 0, 0, stream]);
    frame.extend(payload);
    frame
}

fn headers(block: &[u8]) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, 1, block)
}

/// Filters a stream in pieces of the sizes in `cuts`, and then the rest as one piece. Returns the output.
fn filtered(stream: &[u8], cuts: &[usize]) -> Vec<u8> {
    let (mut filter, mut out, mut rest) = (Filter::default(), Vec::new(), stream);
    for cut in cuts {
        let (piece, later) = rest.split_at((*cut).min(rest.len()));
        filter.feed(piece, &mut out);
        assert!(filter.held.len() < FRAME_HEADER + MAX_FRAME, "what is held is bounded");
        rest = later;
    }
    filter.feed(rest, &mut out);
    filter.finish(&mut out);
    out
}

/// Encodes a header field as an HPACK literal with an indexed name.
fn literal(kind: u8, name: u8, value: &[u8]) -> Vec<u8> {
    let mut field = vec![kind | name, value.len() as u8];
    field.extend(value);
    field
}

/// Encodes the `:authority` header field that the filter substitutes for an invalid one.
fn stand_in(kind: u8) -> Vec<u8> {
    literal(kind, 1, b"q")
}

#[test]
fn the_recorded_requests_authority_is_replaced() {
    let stream = RECORDED.map(bytes);
    let mut wanted = stream.clone();
    let block = &stream[3][FRAME_HEADER..];
    let at = block.windows(2).position(|two| two == [0x41, 0x90]).expect("an authority of 16 bytes, coded");
    wanted[3] = headers(&[&block[..at], &stand_in(0x40), &block[at + 18..]].concat());
    assert_eq!(filtered(&stream[1..].concat(), &[]), wanted[1..].concat());
}

#[test]
fn every_way_to_cut_a_stream_in_three_gives_the_same() {
    let padding = frame(DATA, PADDED, 1, &[3, 0, 0, 0]);
    let stream = [RECORDED[1..].iter().map(|hex| bytes(hex)).collect::<Vec<_>>().concat(), padding].concat();
    let whole = filtered(&stream, &[]);
    assert_ne!(whole, stream);
    for first in 0..stream.len() {
        for second in 0..stream.len() - first {
            assert_eq!(filtered(&stream, &[first, second]), whole, "cut after {first} and {second} more");
        }
    }
    assert_eq!(filtered(&stream, &vec![1; stream.len()]), whole);
}

#[test]
fn what_is_no_authority_is_replaced_in_every_kind_of_literal() {
    let values = [
        &b"http://127.0.0.1:2379"[..],
        b"#initially=[127.0.0.1:2379]",
        b"/tmp/etcd.sock",
        b"h:1:2",
        b" ",
        b"",
    ];
    for value in values {
        for kind in [0x40, 0x10, 0x00] {
            let before =
                [&[0x83, 0x86, 0x3f, 0xe1, 0x1f][..], &literal(0, 0, b"te")[..], &[0x01, b'x']].concat();
            let coded = bytes("b83b5339ec327d7f");
            let names =
                [vec![kind | 1], literal(kind, 0, b":authority"), [&[kind, 0x88], &coded[..]].concat()];
            let around = |name: &[u8], value: &[u8]| {
                let value = [&[value.len() as u8], value].concat();
                headers(&[&before[..], name, &value, &[0x88]].concat())
            };
            for name in names {
                let (was, wanted) = (around(&name, value), around(&name, b"q"));
                assert_eq!(filtered(&was, &[]), wanted, "kind {kind:x}, value {value:x?}");
            }
        }
    }
}

/// The Huffman-coded host name is from RFC 7541, appendix C.4.1.
#[test]
fn host_names_stay() {
    let coded = |hex: &str| [vec![0x80 | (hex.len() / 2) as u8], bytes(hex)].concat();
    let hosts = [(b"\x06a.b:80".to_vec(), "a.b:80"), (coded("f1e3c2e5f23a6ba0ab90f4ff"), "www.example.com")];
    for (value, text) in &hosts {
        assert_eq!(hpack::host(value).as_deref(), Some(text.as_bytes()));
        let sent = headers(&[&[0x41][..], value].concat());
        assert_eq!(filtered(&sent, &[]), sent, "{text}");
    }
}

#[test]
fn padding_and_priority_stay() {
    let (url, right) = (literal(0x40, 1, b"http://h:1"), stand_in(0x40));
    let dressed = |flags: u8, block: &[u8]| {
        let pad: &[u8] = if flags & PADDED != 0 { &[3] } else { &[] };
        let priority: &[u8] = if flags & PRIORITY != 0 { &[0, 0, 0, 0, 7] } else { &[] };
        let padding: &[u8] = if flags & PADDED != 0 { &[0; 3] } else { &[] };
        frame(HEADERS, flags | END_HEADERS, 1, &[pad, priority, block, padding].concat())
    };
    for flags in [0, PADDED, PRIORITY, PADDED | PRIORITY] {
        assert_eq!(filtered(&dressed(flags, &url), &[]), dressed(flags, &right), "flags {flags:x}");
    }
    // The padding length exceeds the frame.
    let wrong = frame(HEADERS, END_HEADERS | PADDED, 1, &[200, 0x41, 1, b'x']);
    assert_eq!(filtered(&wrong, &[]), wrong);
}

#[test]
fn empty_data_is_removed_unless_it_ends_the_stream() {
    let full = frame(DATA, 0, 1, b"data");
    let last = frame(DATA, END_STREAM, 1, &[]);
    let padding = frame(DATA, PADDED, 1, &[2, 0, 0]);
    let padded = frame(DATA, PADDED, 1, &[2, b'x', 0, 0]);
    let empty = frame(DATA, 0, 1, &[]);
    let stream = [&empty, &full, &empty, &empty, &padded, &last].map(|frame| &frame[..]).concat();
    assert_eq!(filtered(&stream, &[]), [&full[..], &padded, &last].concat());
    let many = padding.repeat(MAX_PADDING + 7);
    assert_eq!(
        filtered(&[&many[..], &full].concat(), &[]),
        [&padding.repeat(MAX_PADDING)[..], &full].concat()
    );
}

#[test]
fn nothing_but_the_beginning_of_a_frame_that_matters_is_held_back() {
    let stream = [frame(4, 0, 0, &[0; 12]), headers(&literal(0x40, 1, b"http://h:1"))].concat();
    let plain = FRAME_HEADER + 12;
    for end in 0..stream.len() {
        let (mut filter, mut out) = (Filter::default(), Vec::new());
        filter.feed(&stream[..end], &mut out);
        let expected = if end < FRAME_HEADER { 0 } else { end.min(plain) };
        assert_eq!(out.len(), expected, "after {end} bytes");
    }
}

/// The HTTP/2 library accepts a filtered stream that it would refuse unfiltered.
#[tokio::test]
async fn the_library_accepts_what_it_refuses_otherwise() {
    let mut sent = RECORDED.map(bytes).to_vec();
    // The second request names its authority by index. The first request has put it into HPACK's dynamic
    // table, where it is the sixth newest entry (the newest has the index 62).
    sent.push(frame(HEADERS, END_HEADERS, 3, &[0x83, 0x86, 0x84, 0x80 | (62 + 5)]));
    sent.push(frame(DATA, 0, 3, &[]).repeat(1000));
    sent.push(frame(DATA, END_STREAM, 3, b"end"));
    let (mut client, mut server) = tokio::io::duplex(1 << 20);
    client.write_all(&sent.concat()).await.expect("room");
    let mut preface = [0; 24];
    tokio::io::AsyncReadExt::read_exact(&mut server, &mut preface).await.expect("the preface");
    let mut connection = h2::server::handshake(Lenient::new(server, &preface)).await.expect("HTTP/2");
    for last in [&[0; 5][..], b"end"] {
        let (request, _respond) = connection.accept().await.expect("a request").expect("it is valid");
        assert_eq!(request.uri().authority().map(|name| name.as_str()), Some("q"));
        let mut body = request.into_body();
        assert_eq!(body.data().await.expect("data").expect("it is valid"), last);
    }
}

/// A socket that always has more to read.
struct Endless;

impl AsyncRead for Endless {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // Empty frames of an unknown type.
        let frames = buf.remaining() / FRAME_HEADER;
        buf.put_slice(&frame(0x77, 0, 0, &[]).repeat(frames));
        Poll::Ready(Ok(()))
    }
}

#[test]
fn a_client_that_never_pauses_is_interrupted() {
    let mut stream = Lenient::new(Endless, &[]);
    let mut context = Context::from_waker(std::task::Waker::noop());
    for _ in 0..3 {
        let (mut bytes, mut read) = ([0; 900], 0);
        loop {
            let mut buf = ReadBuf::new(&mut bytes);
            match Pin::new(&mut stream).poll_read(&mut context, &mut buf) {
                Poll::Ready(result) => result.expect("no error"),
                Poll::Pending => break,
            }
            read += buf.filled().len();
            assert!(read < TURN_BYTES + 900);
        }
        assert!(read >= TURN_BYTES);
    }
}

fn a_frame() -> impl Strategy<Value = Vec<u8>> {
    let url = Just(literal(0x40, 1, b"http://127.0.0.1:2379"));
    let block = prop_oneof![url, vec(any::<u8>(), 0..60)];
    let flags = prop_oneof![Just(END_HEADERS), any::<u8>()];
    (prop_oneof![Just(HEADERS), 0u8..10], flags, block)
        .prop_map(|(kind, flags, block)| frame(kind, flags, 1, &block))
}

proptest! {
    #[test]
    fn bytes_at_random_never_panic(stream in vec(any::<u8>(), 0..400), cuts in vec(0usize..40, 0..20)) {
        prop_assert_eq!(filtered(&stream, &cuts), filtered(&stream, &[]));
        let _ = hpack::authority(&stream);
    }

    #[test]
    fn frames_at_random_cut_at_random_give_the_same(
        frames in vec(a_frame(), 0..12), cuts in vec(0usize..60, 0..20),
    ) {
        let stream = frames.concat();
        let whole = filtered(&stream, &[]);
        prop_assert_eq!(filtered(&stream, &cuts), whole);
    }
}
