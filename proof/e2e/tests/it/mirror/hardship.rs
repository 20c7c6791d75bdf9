//! Mirrors that lack disk space, file descriptors, seeds, or TCP.

use std::net::UdpSocket;

use quorate_harness::{TIMEOUT, process::output, wait_until};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};

use super::commands::run;
use super::node::{IN_RING, Node, await_ring, command};
use super::{PIECE, SMALL, content};
use crate::documents::isolated;

const IS_ISOLATED: &str = "QUORATE_TEST_IS_ISOLATED";

/// Reruns the calling test in new Linux namespaces, after running the shell commands `setup` there. Returns
/// true inside that rerun, and false in the original process.
pub fn is_isolated_after(setup: &str) -> bool {
    if std::env::var_os(IS_ISOLATED).is_some() {
        return true;
    }
    let Some(mut again) = isolated() else { return false };
    let folder = tempfile::tempdir().expect("a directory");
    again.args(["--mount", "sh", "-ec", &format!("ip link set lo up; {setup}; \"$0\" --exact \"$1\"")]);
    again.arg(std::env::current_exe().expect("a path")).args(std::thread::current().name());
    let output = again.env(IS_ISOLATED, "1").env("TMPDIR", folder.path()).output().expect("it runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    false
}

fn printed_status(node: &Node) -> String {
    String::from_utf8(output(&mut command(node.home.path(), &["status"])).stdout).expect("text")
}

#[test]
fn a_store_on_a_full_disk_evicts() {
    if is_isolated_after("mount -t tmpfs -o size=3m small \"$TMPDIR\"") {
        let node = Node::start(&["--store=0"]);
        let failures = (0..60).filter(|at| node.put(&format!("/{at}"), &content(*at, SMALL)) != 201).count();
        assert!((1..5).contains(&failures), "{failures}");
        node.get("/45").assert_is(200, &content(45, SMALL));
    }
}

#[test]
fn blocked_tcp_shows_in_the_log_and_the_status() {
    let block = "ip rule add pref 10 lookup local; ip rule del pref 0
        ip rule add pref 5 ipproto tcp dport 2370 prohibit";
    if is_isolated_after(block) {
        let writer = Node::start(&["--store=0", "--peer-address=127.0.0.1:2370", IN_RING[1]]);
        let mut nodes = [writer, Node::start(&["--store=0", IN_RING[0], IN_RING[1], "--join=127.0.0.1"])];
        await_ring(&nodes);
        assert_eq!(nodes[0].put("/name", b"value"), 201);
        nodes[1].process.says("joined a ring");
        nodes[1].process.says("cannot pull a piece from 127.0.0.1:2370");
        assert!(printed_status(&nodes[0]).contains("uncopied      1 "));
        assert!(printed_status(&nodes[1]).contains("connections to peers"));
    }
}

#[test]
fn a_get_needs_few_descriptors_and_their_lack_deletes_nothing() {
    let value = content(1, 6 * PIECE);
    let node = Node::start(&["--store=0"]);
    assert_eq!(node.put("/name", &value), 201);
    let pid = node.process.id();
    let allow = |count: usize| {
        let limit = Rlimit { current: Some(count as u64), ..getrlimit(Resource::Nofile) };
        prlimit(Pid::from_raw(pid as i32), Resource::Nofile, limit).expect("a lower limit");
    };
    let open = || std::fs::read_dir(format!("/proc/{pid}/fd")).expect("a process").count();
    // Allow one more descriptor, which the request's connection uses up. Retry, because an earlier connection
    // may still be closing, which frees another descriptor.
    let is_refused = || {
        allow(open() + 1);
        node.get("/name").status == 503
    };
    wait_until!(is_refused(), TIMEOUT, "no 503");
    allow(open() + 4);
    node.get("/name").assert_is(200, &value);
}

#[test]
fn a_node_that_cannot_join_says_why_and_its_store_waits_for_the_attempt() {
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let seed = silent.local_addr().expect("an address").to_string();
    let mut other_family = Node::start(&["--store=0", IN_RING[0], IN_RING[1], "--join=[::1]"]);
    let mut node = Node::start(&["--store=0", IN_RING[0], IN_RING[1], "--join", &seed]);
    assert_eq!(node.get("/name").status, 404);
    assert_eq!(node.metric("ring_member"), 1);
    node.process.says(&format!("no seed answers, of [{seed}]"));
    assert!(printed_status(&node).contains(&seed));
    other_family.process.says("IP version");
}

#[test]
fn a_value_outlasts_a_writer_that_stops_at_once() {
    let lasting = Node::start(&["--store=0", IN_RING[0], IN_RING[1]]);
    let mut brief = Node::start(&["--store=0", IN_RING[0], IN_RING[1], "--join", &lasting.peer_address()]);
    assert_eq!(brief.put("/name", b"value"), 201);
    // Wait until `brief` has joined the ring: on a busy machine it may have founded its own ring first.
    wait_until!(brief.metric("ring_successors") == 1, TIMEOUT, "{}", brief.status());
    brief.process.stop(Signal::TERM);
    lasting.get("/name").assert_is(200, b"value");
}

#[test]
fn a_deleted_cache_is_created_again_and_a_broken_one_shows_in_the_status() {
    let node = Node::start(&["--store=0"]);
    let cache = node.data_dir().join("mirror-v1");
    for folder in [node.data_dir(), cache.join("pieces"), cache.join("temporary")] {
        std::fs::remove_dir_all(folder).expect("a folder");
        assert_eq!(node.put("/name", b"value"), 201);
        node.get("/name").assert_is(200, b"value");
    }
    assert!(run(node.home.path(), "--store=0", 1).contains("in use"));
    std::fs::remove_dir_all(&cache).and_then(|()| std::fs::write(&cache, "")).expect("a file");
    assert_eq!(node.put("/name", b"value"), 507);
    assert!(run(node.home.path(), &format!("status {}", node.address()), 0).contains("writes to the cache"));
}
