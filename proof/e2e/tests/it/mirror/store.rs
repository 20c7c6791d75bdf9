//! The store: PUT and GET by name.

use quorate_harness::{TIMEOUT, wait_until};
use rustix::process::Signal;

use super::client::Download;
use super::node::{IN_RING, Node, await_ring, ring};
use super::{PIECE, SMALL, content, sha256};

#[track_caller]
fn put(node: &Node, path: &str, value: &[u8]) {
    assert_eq!(node.put(path, value) / 100, 2, "{path}");
}

/// Waits until a node returns this value. On a busy machine, the node's first requests to the keepers may
/// time out.
fn await_value(node: &Node, path: &str, value: &[u8]) {
    let has_value = || {
        let answer = node.get(path);
        assert!(answer.is_complete() || answer.status == 404, "{:?}", answer.head);
        answer.is_complete() && answer.body == value
    };
    wait_until!(has_value(), TIMEOUT, "{path} is missing: {}", node.status());
}

#[test]
fn values_outlast_a_restart_and_are_never_returned_damaged() {
    let mut node = Node::start(&["--store=0"]);
    assert_eq!(node.get("/name").status, 404);
    let sizes = [0, 1, PIECE, PIECE + 1];
    for size in sizes {
        put(&node, &format!("/{size}"), &content(1, size));
    }
    node.process.stop(Signal::TERM);
    node.restart();
    for size in sizes {
        node.get(&format!("/{size}")).assert_is(200, &content(1, size));
        let head = node.ask(&format!("HEAD /{size}"), &[]);
        assert_eq!((head.status, head.head.header("content-length")), (200, Some(&*size.to_string())));
    }
    node.damage();
    assert_eq!(node.get("/1").status, 404);
    put(&node, "/1", &content(1, 1));
    node.get("/1").assert_is(200, &content(1, 1));
}

#[test]
fn every_node_finds_the_value_that_was_written_last() {
    let nodes = ring(4, &["--store=0"]);
    for (writer, size) in nodes.iter().zip([SMALL, PIECE + 1, 0, 7]) {
        put(writer, "/name", &content(1, size));
        nodes.iter().for_each(|node| await_value(node, "/name", &content(1, size)));
    }
}

#[test]
fn values_outlast_their_writer_and_another_node() {
    const VALUES: u64 = 20;
    let mut nodes = ring(5, &["--store=0"]);
    (0..VALUES).for_each(|at| put(&nodes[4], &format!("/{at}"), &content(at, 1000)));
    // A put does not wait for slow keepers, so wait here until each value has three copies.
    let has_copies = || {
        let all: Vec<_> = nodes.iter().flat_map(Node::pieces).collect();
        all.iter().all(|piece| all.iter().filter(|it| it.file_name() == piece.file_name()).count() >= 3)
    };
    wait_until!(has_copies(), 2 * TIMEOUT, "a value has fewer than three copies");
    nodes.truncate(3);
    std::thread::scope(|scope| {
        for (at, node) in (0..VALUES).zip(nodes.iter().cycle()) {
            scope.spawn(move || await_value(node, &format!("/{at}"), &content(at, 1000)));
        }
    });
    put(&nodes[0], "/after", b"value");
    await_value(&nodes[1], "/after", b"value");
}

#[test]
fn a_name_below_cas_must_be_the_hash_of_its_value() {
    let node = Node::start(&["--store=0"]);
    let hash = sha256(b"right");
    for path in [format!("/cas/{hash}"), format!("/team/cas/{hash}")] {
        assert_eq!(node.put(&path, b"wrong"), 400);
        assert_eq!(node.get(&path).status, 404);
        put(&node, &path, b"right");
        node.get(&path).assert_is(200, b"right");
    }
    put(&node, &format!("/ac/{hash}"), b"anything");
}

#[test]
fn a_failed_put_leaves_the_old_value() {
    let node = Node::start(&["--store=0", "--max-bytes=16MiB"]);
    let chunked = |body: &[u8]| {
        Download::begin(&node.address(), "PUT /name", &["Transfer-Encoding: chunked"], body).finish()
    };
    assert_eq!(chunked(b"2\r\nol\r\n1\r\nd\r\n0\r\n\r\n").status / 100, 2);
    assert_ne!(chunked(b"3\r\nnew\r\nbroken\r\n").status / 100, 2);
    assert_ne!(node.put("/name", &content(1, 5 * PIECE)) / 100, 2);
    node.get("/name").assert_is(200, b"old");
}

#[test]
fn a_read_only_port_finds_values_and_takes_none() {
    let writer = Node::start(&["--store=0", IN_RING[0], IN_RING[1]]);
    let reader =
        Node::start(&["--store=0,read-only", IN_RING[0], IN_RING[1], "--join", &writer.peer_address()]);
    let nodes = [writer, reader];
    await_ring(&nodes);
    put(&nodes[0], "/name", b"trusted");
    assert_eq!(nodes[1].put("/name", b"other"), 403);
    await_value(&nodes[1], "/name", b"trusted");
}

#[test]
fn a_value_that_leaves_no_room_for_its_record_evicts_nothing() {
    let node = Node::start(&["--store=0", "--max-bytes=4MiB"]);
    put(&node, "/name", b"value");
    assert_ne!(node.put("/large", &content(1, PIECE)) / 100, 2);
    node.get("/name").assert_is(200, b"value");
}

#[test]
fn heads_conditions_and_ranges_need_no_room_for_the_whole_value() {
    let value = content(1, PIECE + 9);
    let writer = Node::start(&["--store=0", IN_RING[0], IN_RING[1]]);
    put(&writer, "/name", &value);
    let reader = Node::start(&[
        "--store=0",
        "--max-bytes=4MiB",
        IN_RING[0],
        IN_RING[1],
        "--join",
        &writer.peer_address(),
    ]);
    wait_until!(reader.ask("HEAD /name", &[]).status == 200, TIMEOUT, "{}", reader.status());
    wait_until!(reader.ask("GET /name", &["If-None-Match: *"]).status == 304, TIMEOUT, "{}", reader.status());
    reader.ask("GET /name", &["Range: bytes=-2"]).assert_is(206, &value[PIECE + 7..]);
    assert_eq!(reader.metric("bytes_from_peers_total"), 9);
    assert_eq!((reader.get("/name").status, reader.metric("store_no_room_total")), (404, 1));
}

#[test]
fn a_name_below_cas_may_be_a_blake3() {
    let node = Node::start(&["--store=0"]);
    let path = "/cas/6437b3ac38465133ffb63b75273a8db548c558465d79db03fd359c6cd5bd9d85";
    assert_eq!(node.put(path, b"abd"), 400);
    put(&node, path, b"abc");
    node.get(path).assert_is(200, b"abc");
}
