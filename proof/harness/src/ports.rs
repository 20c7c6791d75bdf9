//! Free ports on the loopback interface.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// Returns a port p such that the pairs (p, p + 1), (p + 10, p + 11), ... are free, and the two ports after each pair as
/// well, for a proxy in front of it and for S3.
///
/// The ports are below the range for outgoing connections; processes started at the same
/// time start the search at different ports.
pub fn free_pairs(pairs: u16) -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    for _ in 0..200 {
        let block = (std::process::id() + NEXT.fetch_add(1, Ordering::Relaxed)) % 200;
        let base = 10_000 + 100 * block as u16;
        let free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        if (0..pairs).all(|at| (0..4).all(|offset| free(base + at * 10 + offset))) {
            return base;
        }
    }
    panic!("no free ports");
}
