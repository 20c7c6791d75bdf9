//! Tests that need a running member and look inside it.

mod admission;
mod another_kind;
mod auth;
mod batch;
mod client_ports;
mod corruption;
mod entries;
mod failures;
mod idle;
mod keyspaces;
mod levels;
mod registry;
mod shared_log;
mod waiting;

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_config::{Config, Url};

use super::running::Node;

/// Returns free ports that no other test gets.
fn free_ports(count: usize) -> Vec<u16> {
    let first = quorate_harness::ports::free_pairs(count.div_ceil(5) as u16);
    (0..count as u16).map(|at| first + at / 5 * 10 + at % 5).collect()
}

/// Returns the configuration of member `own`. Each member has a client port and a peer port in `ports`.
fn config(own: usize, ports: &[u16], directory: &Path) -> Config {
    let url = |port: u16| vec![Url::http("127.0.0.1", port)];
    let name = |node: usize| format!("n{node}");
    let (client, peer) = (url(ports[2 * own]), url(ports[2 * own + 1]));
    Config {
        name: name(own),
        data_dir: directory.join(name(own)),
        listen_client_urls: client.clone(),
        advertise_client_urls: client,
        listen_peer_urls: peer.clone(),
        initial_advertise_peer_urls: peer,
        initial_cluster: (0..ports.len() / 2).map(|node| (name(node), url(ports[2 * node + 1]))).collect(),
        wal_segment_bytes: 4 << 20,
        ..Config::default()
    }
}

/// Waits until the members of a new cluster serve clients, and have reached the highest level. A member is
/// ready before that, and meanwhile refuses what needs a higher level.
fn await_founding<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    for node in nodes {
        assert!(node.wait_ready(Duration::from_secs(60)), "the member does not serve");
        wait_until("the level rises", || node.node.level.get() == node.cluster.levels().max);
    }
}

/// Waits until a condition is met, and fails with `what` after a minute.
fn wait_until(what: &str, mut is_met: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_met() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
