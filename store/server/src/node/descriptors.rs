//! File descriptors, shared out so that no number of connections can take those that the log and the state need.
//!
//! A node that cannot open the next segment of its log must stop. So connections are counted against the process's limit,
//! and what is above their share is closed at once, with one warning.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// For the log, the state, images, links to peers, listeners and the runtime.
const RESERVED: usize = 64;

/// Peers' connections, at most.
const MAX_PEERS: usize = 256;

/// A connection of a peer is also held by whoever may have to close it.
const PER_PEER: usize = 2;

/// Connections to the ports for metrics and health, at most. They have a share of their own, so that a member whose clients
/// have taken theirs is not restarted for its silence.
const MAX_MONITORS: usize = 64;

#[derive(Debug)]
pub struct Descriptors {
    pub clients: Arc<Slots>,
    /// Whoever asks for metrics and health on `--listen-metrics-urls`.
    pub monitors: Arc<Slots>,
    pub peers: Arc<Slots>,
}

impl Descriptors {
    /// Raise the process's limit as far as it may, and take the share of one of its `nodes`.
    pub fn of_process(nodes: usize) -> Self {
        Descriptors::within(raise_file_limit() / nodes.max(1))
    }

    fn within(limit: usize) -> Self {
        let peers = (limit / 16).clamp(8, MAX_PEERS);
        // A node that no client can reach is of no use, whatever the limit.
        let monitors = (limit / 64).clamp(8, MAX_MONITORS);
        let clients = limit.saturating_sub(RESERVED + PER_PEER * peers + monitors).max(8);
        Descriptors {
            clients: Slots::new("clients", clients),
            monitors: Slots::new("monitors", monitors),
            peers: Slots::new("peers", peers),
        }
    }
}

/// The soft limit of open files becomes the hard one, as in programs written in Go. Returns it.
pub fn raise_file_limit() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised =
        current != maximum && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok();
    let limit = if raised { maximum } else { current };
    limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// Room for a number of connections.
#[derive(Debug)]
pub struct Slots {
    of: &'static str,
    max: usize,
    taken: AtomicUsize,
    has_warned: AtomicBool,
}

/// Room for one connection, until it is dropped.
#[derive(Debug)]
pub struct Slot(Arc<Slots>);

impl Slots {
    pub fn new(of: &'static str, max: usize) -> Arc<Self> {
        Arc::new(Slots { of, max, taken: AtomicUsize::new(0), has_warned: AtomicBool::new(false) })
    }

    /// Returns `None` if the connection must be closed. The first time, and again once a quarter was free, that is logged.
    pub fn take(self: &Arc<Self>) -> Option<Slot> {
        let slot = Slot(Arc::clone(self));
        // Counted already: dropping the slot takes it back.
        let taken = self.taken.fetch_add(1, Ordering::Relaxed);
        if taken < self.max {
            return Some(slot);
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            let (of, max) = (self.of, self.max);
            tracing::warn!(
                max,
                "too many connections of {of}: further ones are closed until others end; raise the limit of open files (ulimit -n)"
            );
        }
        None
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let taken = self.0.taken.fetch_sub(1, Ordering::Relaxed) - 1;
        if taken < self.0.max / 4 * 3 {
            self.0.has_warned.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_descriptors_for_everything_else() {
        for limit in [100, 256, 1_024, 65_536] {
            let Descriptors { clients, monitors, peers } = Descriptors::within(limit);
            assert!(clients.max + monitors.max + PER_PEER * peers.max + RESERVED <= limit, "{limit}");
        }
        assert_eq!(Descriptors::within(usize::MAX).peers.max, MAX_PEERS);
        assert_eq!(Descriptors::within(20).clients.max, 8);
    }

    #[test]
    fn a_slot_can_be_taken_again_when_it_is_free() {
        let slots = Slots::new("tests", 2);
        let (first, _second) = (slots.take().expect("room"), slots.take().expect("room"));
        assert!(slots.take().is_none() && slots.take().is_none());
        assert!(slots.has_warned.load(Ordering::Relaxed));
        drop(first);
        assert!(slots.take().is_some());
    }
}
