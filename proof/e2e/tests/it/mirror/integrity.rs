//! Tests that a client never ends up with a wrong file, even if it resumes a download.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_harness::{TIMEOUT, wait_until};

use super::client::Head;
use super::node::{Node, ring};
use super::origin::{ETAG, NEW_ETAG, Origin, Reply, range};
use super::quirks::{cache_first_piece, mirror_of};
use super::{PIECE, SMALL, blob_path, content, other_content, sha256};

const SIZE: usize = PIECE + SMALL;

#[test]
fn versions_of_a_replaced_file_are_never_mixed() {
    for knows_if_match in [true, false] {
        let is_replaced = AtomicBool::new(false);
        let origin = Origin::start(move |request| {
            if range(request, SIZE).is_some_and(|range| range.start == PIECE) {
                is_replaced.store(true, Ordering::Relaxed);
            }
            let without = Head(request.0.to_lowercase().replace("if-match", "ignored"));
            let request = if knows_if_match { request } else { &without };
            match is_replaced.load(Ordering::Relaxed) {
                true => Reply::file(request, &other_content(SIZE), NEW_ETAG),
                false => Reply::file(request, &content(1, SIZE), ETAG),
            }
        });
        let node = Node::start(&[&origin.flag()]);
        cache_first_piece(&node, "/file");
        let cut = node.get("/file");
        assert!(!cut.is_complete());
        assert!(cut.status != 200 || content(1, SIZE).starts_with(&cut.body));
        let rest = format!("Range: bytes={}-", cut.body.len());
        assert!(!node.ask("GET /file", &[&rest]).is_complete());
        node.ask("GET /file", &[&rest, &format!("If-Range: {ETAG}")]).assert_is(200, &other_content(SIZE));
        assert_eq!(node.ask("GET /file", &[&rest, &format!("If-Match: {ETAG}")]).status, 412);
        node.get("/file").assert_is(200, &other_content(SIZE));
    }
}

#[test]
fn a_flipped_bit_reaches_neither_clients_nor_peers() {
    let file = content(1, SIZE);
    let origin = Origin::of(&file);
    let nodes = ring(2, &[&origin.flag()]);
    nodes[0].get("/file").assert_is(200, &file);
    nodes[0].damage();
    nodes[0].ask("GET /file", &[&format!("Range: bytes={PIECE}-")]).assert_is(206, &file[PIECE..]);
    nodes[0].get("/file").assert_is(200, &file);
    assert_eq!(nodes[0].metric("damaged_pieces_total"), 2);
    nodes[0].damage();
    nodes[1].get("/file").assert_is(200, &file);
}

#[test]
fn truncated_and_deleted_pieces_are_fetched_again() {
    let file = content(1, SIZE);
    let origin = Origin::of(&file);
    let node = Node::start(&[&origin.flag()]);
    node.get(&blob_path(&file)).assert_is(200, &file);
    let pieces = node.pieces();
    std::fs::write(&pieces[0], "cut").expect("a piece");
    std::fs::remove_file(&pieces[1]).expect("a piece");
    node.get(&blob_path(&file)).assert_is(200, &file);
}

#[test]
fn wrong_bytes_for_a_digest_are_never_completed() {
    for (size, has_ranges) in [(100, true), (SMALL, true), (SIZE, true), (SIZE, false)] {
        let file = content(1, size);
        let digest = format!("\"{}\"", sha256(&file));
        let is_repaired = Arc::new(AtomicBool::new(false));
        let is_right = is_repaired.clone();
        let origin = Origin::start(move |request| {
            let mut bytes = content(1, size);
            bytes[size / 2] ^= u8::from(!is_right.load(Ordering::Relaxed));
            let reply = if has_ranges { Reply::file(request, &bytes, ETAG) } else { Reply::new(200, &bytes) };
            if request.target() == "/model" { reply.with("X-Linked-Etag", &digest) } else { reply }
        });
        for path in [blob_path(&file), "/model".into()] {
            is_repaired.store(false, Ordering::Relaxed);
            let node = Node::start(&[&origin.flag()]);
            for _ in 0..2 {
                let cut = node.get(&path);
                assert!(!cut.is_complete(), "{size} bytes: {:?}", cut.head);
                let received = if cut.status == 200 { cut.body.len() } else { 0 };
                let rest = node.ask(&format!("GET {path}"), &[&format!("Range: bytes={received}-")]);
                assert!(!rest.is_complete(), "{size} bytes: {:?}", rest.head);
            }
            assert!(node.metric("wrong_digests_total") > 0);
            wait_until!(node.pieces().is_empty(), TIMEOUT, "{:?}", node.pieces());
            is_repaired.store(true, Ordering::Relaxed);
            node.get(&path).assert_is(200, &file);
        }
    }
}

#[test]
fn every_header_that_names_a_sha_256_is_checked() {
    for (name, value) in [
        ("Repr-Digest", "sha-256=:ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=:".into()),
        ("X-Amz-Checksum-Sha256", "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=".into()),
        ("X-Checksum-Sha256", sha256(b"abc")),
    ] {
        let (node, _origin) = mirror_of(move |request| {
            let bytes = request.target()[1..].parse().map_or(b"abc".into(), |size| content(1, size));
            Reply::file(request, &bytes, ETAG).with(name, &value)
        });
        node.get("/right").assert_is(200, b"abc");
        for size in [3, SMALL, SMALL] {
            assert!(!node.get(&format!("/{size}")).is_complete(), "{name}, {size} bytes");
        }
    }
}
