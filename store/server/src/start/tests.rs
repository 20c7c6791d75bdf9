//! Tests that need a running member and look inside it.

mod admission;
mod another_kind;
mod auth;
mod batch;
mod client_ports;
mod corruption;
mod entries;
mod idle;
mod keyspaces;
mod levels;
mod shared_log;
mod waiting;

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use quorate_config::{Config, Url};

/// Returns free ports that no other test of this process gets. They are below the ephemeral range, so that no
/// outgoing connection can take a port before a member listens on it.
fn free_ports(count: usize) -> Vec<u16> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Processes that run at the same time begin at different ports.
    let first = std::process::id() % 13 * 200;
    let candidates =
        (0..2_600).map(|_| 30_000 + ((first + NEXT.fetch_add(1, Ordering::Relaxed)) % 2_600) as u16);
    let ports =
        Vec::from_iter(candidates.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).take(count));
    assert_eq!(ports.len(), count, "too few ports are free");
    ports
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

/// Waits until a condition is met, and fails with `what` after a minute.
fn wait_until(what: &str, mut is_met: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_met() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
