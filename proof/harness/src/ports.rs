//! Free ports on the loopback interface.
//!
//! A port that is free now may belong to another test, whose member is stopped or has not started yet. So a
//! process reserves the blocks of ports before it uses any of them. The reservation is an abstract Unix
//! socket: like a port, its name is unique in a network namespace, and is released when the process ends.

use std::collections::VecDeque;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// The number of blocks. Each has 100 ports.
const BLOCKS: u32 = 200;

/// The blocks that are never handed out, because the stored data of a release has fixed ports in 115 to 117.
/// The others are 4,000 ports away from those, as the cache of `quorate dev` is from its client ports.
const FIXED_BLOCKS: [u32; 7] = [75, 76, 77, 115, 116, 117, 155];

/// A process keeps only this many of its newest reservations, since `cargo test` runs hundreds of tests in
/// one process.
const MAX_RESERVATIONS: usize = 64;

/// Finds free ports for `pairs` members, and returns the first port, `p`. Member `i` gets five consecutive
/// ports, starting at `p + 10 * i`: for clients, for peers, for a proxy, for S3, and for Kafka. Its port for
/// AMQP is 6 above the first.
///
/// The ports are below the ephemeral range.
pub fn free_pairs(pairs: u16) -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    for _ in 0..BLOCKS {
        // Processes with consecutive ids begin their search at ports that are far apart.
        let block = (std::process::id() % BLOCKS * 77 + NEXT.fetch_add(1, Ordering::Relaxed)) % BLOCKS;
        // `quorate dev` serves its cache 4,000 ports (40 blocks) above its client ports. Shift every other
        // run of 40 blocks by 5, so that those cache ports fall into the gaps between another test's members.
        let base = (10_000 + 100 * block + block / 40 % 2 * 5) as u16;
        let blocks = block..=block_of(base + 10 * pairs.max(1) - 1);
        if blocks.clone().any(|block| FIXED_BLOCKS.contains(&block)) {
            continue;
        }
        // Reserve first: a probe of another test's port could make its member fail to bind.
        let Some(reservations) = blocks.map(reserve).collect::<Option<Vec<_>>>() else { continue };
        if (0..pairs).all(|at| [0, 1, 2, 3, 4, 6].iter().all(|offset| is_free(base + at * 10 + offset))) {
            reservations.into_iter().for_each(keep);
            return base;
        }
    }
    panic!("no free ports");
}

fn block_of(port: u16) -> u32 {
    (u32::from(port) - 10_000) / 100
}

/// Returns `None` if the block is reserved already.
fn reserve(block: u32) -> Option<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("quorate-test-ports-{block}")).expect("a short name");
    UnixDatagram::bind_addr(&name).ok()
}

fn keep(reservation: UnixDatagram) {
    static RESERVATIONS: Mutex<VecDeque<UnixDatagram>> = Mutex::new(VecDeque::new());
    let mut reservations = RESERVATIONS.lock().expect("no holder panics");
    reservations.push_front(reservation);
    reservations.truncate(MAX_RESERVATIONS);
}

/// Returns true if the port can be bound. The socket is only bound and does not listen. A child process that
/// another thread forks at this moment inherits the socket, and a listening socket would then keep the port
/// busy for a moment.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).and_then(|()| socket.bind(([127, 0, 0, 1], port).into())).is_ok()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::process::Command;

    use super::*;

    #[test]
    fn ports_are_reserved_before_anything_listens_on_them() {
        let port = free_pairs(24);
        for of_member in (port..).step_by(10).take(24) {
            assert!(is_free(of_member) && reserve(block_of(of_member)).is_none(), "{of_member}");
        }
    }

    #[test]
    fn a_port_stays_free_while_other_threads_start_processes() {
        let port = free_pairs(1);
        std::thread::scope(|scope| {
            let forking = scope.spawn(|| (0..200).for_each(|_| drop(Command::new("true").status())));
            while !forking.is_finished() {
                assert!(is_free(port));
            }
        });
        let _listener = TcpListener::bind(("127.0.0.1", port)).expect("it is free");
        assert!(!is_free(port));
    }
}
