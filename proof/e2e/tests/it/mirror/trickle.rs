//! A client that waits for a piece gets single bytes, so that it does not time out.

use std::sync::{Arc, RwLock};

use super::client::Download;
use super::node::Node;
use super::origin::{ETAG, Origin, Reply, range};
use super::{PIECE, PROBE, SMALL, content, sha256};

const SIZE: usize = PIECE + SMALL;

/// Starts an origin that answers probes with the bytes of `probed`. It holds back each piece for as long as
/// the test holds the write lock on that piece's gate.
fn gated_origin(gates: Arc<[RwLock<()>; 2]>, probed: Vec<u8>) -> Origin {
    Origin::start(move |request| match range(request, SIZE).unwrap_or(0..0) {
        range if range.len() <= PROBE || ![0, PIECE].contains(&range.start) => {
            Reply::file(request, &probed, ETAG)
        }
        range => {
            drop(gates[range.start / PIECE].read());
            Reply::file(request, &content(1, SIZE), ETAG)
        }
    })
}

#[test]
fn bytes_arrive_before_the_first_piece_and_between_pieces() {
    let gates = Arc::<[RwLock<()>; 2]>::default();
    let origin = gated_origin(gates.clone(), content(1, SIZE));
    let [first, second] = gates.each_ref().map(|gate| gate.write().expect("a lock"));
    let node = Node::start(&[&origin.flag()]);
    let mut download = Download::begin(&node.address(), "GET /file", &[], b"");
    let mut body = download.take(1);
    drop(first);
    // The mirror holds back the last 512 bytes of the piece, to send them one by one. Read up to and
    // including the first of these bytes.
    body.extend(download.take(PIECE - 512));
    drop(second);
    body.extend(download.finish().body);
    assert!(body == content(1, SIZE));
}

#[test]
fn a_wrong_byte_of_the_probe_cuts_the_download() {
    let gates = Arc::<[RwLock<()>; 2]>::default();
    let mut probed = content(1, SIZE);
    let request = format!("GET /v2/image/blobs/sha256:{}", sha256(&probed));
    probed[0] ^= 1;
    let origin = gated_origin(gates.clone(), probed.clone());
    let [first, _second] = gates.each_ref().map(|gate| gate.write().expect("a lock"));
    let node = Node::start(&[&origin.flag()]);
    let mut download = Download::begin(&node.address(), &request, &[], b"");
    assert_eq!(download.take(1), probed[..1]);
    drop(first);
    assert!(download.finish().body.len() < PROBE);
    assert_eq!(node.ask(&request, &["Range: bytes=1-"]).status, 502);
}

#[test]
fn a_range_gets_bytes_before_its_first_piece() {
    let gates = Arc::<[RwLock<()>; 2]>::default();
    let origin = gated_origin(gates.clone(), content(1, SIZE));
    let first = gates[0].write().expect("a lock");
    let node = Node::start(&[&origin.flag()]);
    let mut download = Download::begin(&node.address(), "GET /file", &["Range: bytes=100000-"], b"");
    let mut body = download.take(1);
    drop(first);
    body.extend(download.finish().body);
    assert!(body == content(1, SIZE)[100_000..]);
}
