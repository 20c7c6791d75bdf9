//! Free ports on the loopback interface.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

/// Returns a port p such that the pairs (p, p + 1), (p + 10, p + 11), ... are free, and the two ports after each pair as
/// well, for a proxy in front of it and for S3.
///
/// The ports are below the range for outgoing connections; processes started at the same
/// time start the search at different ports.
pub fn free_pairs(pairs: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let spread = (std::process::id() % 180) as u16 * 100;
    for _ in 0..200 {
        let base = 10_000 + (spread + NEXT.fetch_add(100, Ordering::Relaxed)) % 20_000;
        let free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        if (0..pairs).all(|at| (0..4).all(|offset| free(base + at * 10 + offset))) {
            return base;
        }
    }
    panic!("no free ports");
}
