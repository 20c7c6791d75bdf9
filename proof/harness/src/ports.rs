//! Free ports on the loopback interface.

use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// Finds free ports for `pairs` members, and returns the first port, `p`. Member `i` gets five consecutive
/// ports, starting at `p + 10 * i`: for clients, for peers, for a proxy, for S3, and for Kafka.
///
/// The ports are below the ephemeral range. Test processes that run at the same time begin their search
/// at different ports.
pub fn free_pairs(pairs: u16) -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    for _ in 0..200 {
        // Processes with consecutive ids begin their search at ports that are far apart.
        let block = (std::process::id() % 200 * 77 + NEXT.fetch_add(1, Ordering::Relaxed)) % 200;
        // `quorate dev` serves its cache 4,000 ports (40 blocks) above its client ports. Shift every other
        // run of 40 blocks by 5, so that those cache ports fall into the gaps between another test's members.
        let base = (10_000 + 100 * block + block / 40 % 2 * 5) as u16;
        if (0..pairs).all(|at| (0..5).all(|offset| is_free(base + at * 10 + offset))) {
            return base;
        }
    }
    panic!("no free ports");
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
