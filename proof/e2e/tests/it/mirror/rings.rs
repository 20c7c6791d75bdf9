//! Tests downloads through a ring of mirrors, including while some of the mirrors fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_harness::{TIMEOUT, wait_until};
use rustix::process::Signal;

use super::client::Download;
use super::node::{Node, await_ring, ring};
use super::origin::{Origin, range, serving};
use super::{HIT, PIECE, SMALL, content};

/// Reads a file at each node in turn, and checks that all nodes but the first get its pieces only from peers.
/// Returns the file's path. On a busy machine a reader may give up on a holder, so this makes up to five
/// attempts, each with a new path.
pub fn share(nodes: &[Node], origin: &Origin, file: &[u8], headers: &[&str]) -> String {
    let is_shared = |path: &String| {
        let read = |node: &Node| node.ask(&format!("GET {path}"), headers).assert_is(200, file);
        read(&nodes[0]);
        origin.log().sent_bytes = 0;
        nodes[1..].iter().for_each(read);
        origin.log().sent_bytes == (nodes.len() - 1) * HIT
    };
    (0..5).map(|attempt| format!("/file-{attempt}")).find(is_shared).expect("no file comes from peers")
}

#[test]
fn later_readers_get_a_file_from_peers() {
    let file = content(1, 2 * PIECE + SMALL);
    let origin = Origin::of(&file);
    let nodes = ring(3, &[&origin.flag()]);
    share(&nodes, &origin, &file, &[]);
    assert!(nodes[1..].iter().all(|node| node.metric("bytes_from_peers_total") >= file.len()));
    wait_until!(nodes[0].metric("bytes_to_peers_total") >= file.len(), TIMEOUT, "{}", nodes[0].status());
}

#[test]
fn simultaneous_readers_share_one_fetch() {
    let file = content(1, PIECE + SMALL);
    let origin = Origin::of(&file);
    let nodes = ring(3, &[&origin.flag()]);
    let is_fetched_once = |attempt| {
        origin.log().sent_bytes = 0;
        std::thread::scope(|scope| {
            for node in nodes.iter().chain(&nodes) {
                scope.spawn(|| node.get(&format!("/file-{attempt}")).assert_is(200, &file));
            }
        });
        origin.log().sent_bytes == file.len() + 2 * nodes.len() * HIT
    };
    // Allow several attempts: on a busy machine a claim may expire, and its piece is then fetched twice.
    assert!((0..5).any(is_fetched_once));
}

#[test]
fn clients_peers_and_origins_may_use_ipv6() {
    if std::net::UdpSocket::bind("[::1]:0").is_err() {
        return quorate_harness::skip("this machine has no IPv6");
    }
    let file = content(1, SMALL);
    let origin = Origin::start_on("[::1]", None, serving(&file));
    let nodes = ring(2, &[&format!("--origin=[::1]:0={}", origin.url), "--peer-address=[::1]:0"]);
    assert!(nodes[1].peer_address().starts_with("[::1]:"));
    share(&nodes, &origin, &file, &[]);
}

#[test]
fn a_restarted_node_joins_again() {
    let file = content(1, SMALL);
    let origin = Origin::of(&file);
    let mut nodes = ring(2, &[&origin.flag()]);
    nodes[1].process.stop(Signal::TERM);
    nodes[0].get("/meanwhile").assert_is(200, &file);
    nodes[1].restart();
    await_ring(&nodes);
    share(&nodes, &origin, &file, &[]);
}

/// Checks that downloads from the other nodes complete when one node is killed or paused by `signal`. That
/// node has the only copy of the file's first piece, and the claim for the second.
fn downloads_outlast_a_peer(signal: Signal) {
    let file = content(1, PIECE + SMALL);
    let serve = serving(&file);
    let has_failed = Arc::new(AtomicBool::new(false));
    let may_answer = has_failed.clone();
    let origin = Origin::start(move |request| {
        if range(request, usize::MAX).is_some_and(|range| range.start == PIECE) {
            wait_until!(may_answer.load(Ordering::Relaxed), TIMEOUT, "the test does not go on");
        }
        serve(request)
    });
    let nodes = ring(3, &[&origin.flag()]);
    let begin = |node: &Node| Download::begin(&node.address(), "GET /file", &[], b"");
    let _lost = begin(&nodes[0]);
    wait_until!(nodes[0].pieces().len() == 1, TIMEOUT, "{}", nodes[0].status());
    nodes[0].process.signal(signal);
    has_failed.store(true, Ordering::Relaxed);
    for download in [begin(&nodes[1]), begin(&nodes[2])] {
        download.finish().assert_is(200, &file);
    }
    await_ring(&nodes[1..]);
    share(&nodes[1..], &origin, &file, &[]);
}

#[test]
fn downloads_outlast_a_killed_peer() {
    downloads_outlast_a_peer(Signal::KILL);
}

#[test]
fn downloads_outlast_a_stopped_peer() {
    downloads_outlast_a_peer(Signal::STOP);
}

#[test]
fn of_the_machines_that_ask_for_a_new_url_together_only_one_begins_a_whole_download() {
    let file = content(1, SMALL);
    let serve = serving(&file);
    let origin = Origin::start(move |request| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        serve(request)
    });
    let nodes = ring(3, &[&origin.flag()]);
    assert!((0..5).any(|attempt| {
        origin.log().requests.clear();
        std::thread::scope(|scope| {
            for node in &nodes {
                scope.spawn(|| node.get(&format!("/file?v={attempt}")).assert_is(200, &file));
            }
        });
        origin
            .log()
            .requests
            .iter()
            .filter(|it| it.0.starts_with("GET"))
            .filter(|it| it.header("range").or(it.header("if-none-match")).is_none())
            .count()
            <= 1
    }));
}
