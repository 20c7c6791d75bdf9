//! The ways in which wrong bytes leave a ring.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_harness::cluster::bare;
use quorate_harness::{TIMEOUT, wait_until};
use rustix::process::Signal;

use super::commands::run;
use super::node::{IN_RING, Node, SECRET, await_ring, ring};
use super::origin::{ETAG, Origin, Reply};
use super::rings::share;
use super::{PIECE, SMALL, blob_path, content, other_content};
use crate::released;

/// Starts an origin that sends wrong bytes under the right ETag, until the flag is set.
fn faulty_origin(size: usize) -> (Origin, Arc<AtomicBool>) {
    let is_repaired = Arc::new(AtomicBool::new(false));
    let is_right = is_repaired.clone();
    let origin = Origin::start(move |request| match is_right.load(Ordering::Relaxed) {
        true => Reply::file(request, &content(1, size), ETAG),
        false => Reply::file(request, &other_content(size), ETAG),
    });
    (origin, is_repaired)
}

fn await_no_pieces(nodes: &[Node]) {
    wait_until!(nodes.iter().all(|node| node.pieces().is_empty()), TIMEOUT, "a piece stays");
}

#[test]
fn a_wrong_piece_of_a_file_that_is_read_in_ranges_does_not_stay() {
    let file = content(1, 2 * PIECE);
    let request = format!("GET {}", blob_path(&file));
    let (origin, is_repaired) = faulty_origin(file.len());
    let nodes = ring(3, &[&origin.flag()]);
    let half = |node: &Node, at| node.ask(&request, &[&format!("Range: bytes={at}-{}", at + PIECE - 1)]).body;
    assert!(nodes.iter().all(|node| half(node, 0) != file[..PIECE]));
    is_repaired.store(true, Ordering::Relaxed);
    half(&nodes[0], PIECE);
    await_no_pieces(&nodes);
    assert!(nodes.iter().all(|node| [half(node, 0), half(node, PIECE)].concat() == file));
    assert_eq!(nodes[0].metric("wrong_digests_total"), 1);
}

#[test]
fn a_client_can_get_past_the_cache() {
    let (origin, is_repaired) = faulty_origin(SMALL);
    let node = Node::start(&[&origin.flag()]);
    node.get("/file").assert_is(200, &other_content(SMALL));
    is_repaired.store(true, Ordering::Relaxed);
    node.ask("GET /file", &["Cache-Control: max-age=0, no-store"]).assert_is(200, &content(1, SMALL));
    for header in ["Cache-Control: no-cache", "Pragma: no-cache"] {
        node.ask("GET /file", &[header, "Range: bytes=0-"]).assert_is(206, &content(1, SMALL));
        node.ask("GET /file", &[header]).assert_is(200, &other_content(SMALL));
    }
}

#[test]
fn a_purge_removes_a_file_from_every_machine() {
    let (origin, is_repaired) = faulty_origin(SMALL);
    let nodes = ring(3, &[&origin.flag()]);
    nodes.iter().for_each(|node| node.get("/file").assert_is(200, &other_content(SMALL)));
    is_repaired.store(true, Ordering::Relaxed);
    for base in [origin.url.clone(), format!("http://{}", nodes[1].address())] {
        assert_eq!(run(nodes[0].home.path(), &format!("purge {base}/file"), 0), "purged from 3 machines\n");
        await_no_pieces(&nodes);
        nodes.iter().for_each(|node| node.get("/file").assert_is(200, &content(1, SMALL)));
    }
}

#[test]
fn a_purge_fails_while_a_machine_is_out_of_the_ring() {
    let origin = Origin::of(&content(1, SMALL));
    let mut nodes = ring(2, &[&origin.flag()]);
    let absent = nodes[1].peer_address();
    let purge = |node: &Node, flag: &str, code| {
        run(node.home.path(), &format!("purge {}/file {flag}", origin.url), code)
    };
    nodes.iter().for_each(|node| node.get("/file").assert_is(200, &content(1, SMALL)));
    nodes[1].process.signal(Signal::STOP);
    wait_until!(nodes[0].metric("ring_successors") == 0, TIMEOUT, "{}", nodes[0].status());
    assert!(purge(&nodes[0], "", 1).contains(&absent));
    nodes[1].process.signal(Signal::CONT);
    await_ring(&nodes);
    assert_eq!(purge(&nodes[0], "", 0), "purged from 2 machines\n");
    await_no_pieces(&nodes);

    // A machine that has left keeps its pieces too, and a restart of the other forgets nothing.
    nodes[1].process.stop(Signal::TERM);
    nodes[0].restart();
    assert!(purge(&nodes[0], "", 1).contains(&absent));
    purge(&nodes[0], &format!("--gone {absent}"), 0);
    assert_eq!(purge(&nodes[0], "", 0), "purged from 1 machine\n");
}

#[test]
fn a_purge_fails_while_a_machine_cannot_delete_a_piece() {
    let origin = Origin::of(&content(1, SMALL));
    let nodes = [Node::start(&[&origin.flag()])];
    nodes[0].get("/file").assert_is(200, &content(1, SMALL));
    wait_until!(nodes[0].pieces().len() == 1, TIMEOUT, "{}", nodes[0].status());
    let piece = nodes[0].pieces().remove(0);
    std::fs::remove_file(&piece).and_then(|()| std::fs::create_dir(&piece)).expect("a folder in its place");
    let purge = |code| run(nodes[0].home.path(), &format!("purge {}/file", origin.url), code);
    purge(1);
    std::fs::remove_dir(&piece).and_then(|()| std::fs::write(&piece, "")).expect("a file in its place");
    purge(0);
    assert!(!piece.exists());
}

#[test]
fn a_purge_needs_a_local_program_and_a_known_file_but_no_origin() {
    let file = content(1, SMALL);
    let origin = Origin::private(&file, "token");
    let nodes = [Node::start(&[&origin.flag()])];
    let purge = |words: &str, code| run(nodes[0].home.path(), &format!("purge {}{words}", origin.url), code);
    nodes[0].ask("GET /file", &["Authorization: token"]).assert_is(200, &file);
    assert_eq!(nodes[0].ask("POST /.quorate/purge", &["Origin: http://localhost"]).status, 403);
    assert!(purge("/other", 1).contains("401"));
    assert!(purge("/../file", 1).contains("expected the URL"));
    assert!(purge("/other -H Authorization:token -w json", 0).contains("\"purged\""));
    assert_eq!(nodes[0].pieces().len(), 1);
    purge("/file", 0);
    await_no_pieces(&nodes);
}

#[test]
fn a_ring_with_release_0_4_shares_and_purges() {
    let Some(release) = released::folder("-0.4") else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let file = content(1, PIECE + SMALL);
    let origin = Origin::of(&file);
    let flags = [&origin.flag(), IN_RING[0], IN_RING[1]];
    let old = Node::of(bare(&released::program_of(&release, directory.path())), SECRET, &flags);
    let new = || Node::start(&[&flags[..], &["--join", &old.peer_address()]].concat());
    let nodes = [new(), new(), old];
    await_ring(&nodes);
    nodes[2].get("/old").assert_is(200, &file);
    run(nodes[0].home.path(), &format!("purge {}/old", origin.url), 0);
    await_no_pieces(&nodes);
    share(&nodes[..2], &origin, &file, &[]);
    for (first, second) in [(0, 2), (2, 0)] {
        let before = nodes[second].metric("bytes_from_peers_total");
        let is_shared = |attempt| {
            for at in [first, second] {
                nodes[at].get(&format!("/{first}-{attempt}")).assert_is(200, &file);
            }
            nodes[second].metric("bytes_from_peers_total") > before
        };
        assert!((0..5).any(is_shared));
    }
    assert!(nodes.iter().all(|node| node.metric("refused_datagrams_total") == 0));
}
