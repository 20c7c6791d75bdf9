//! Budgets file descriptors, so that no number of connections can take those that the log and the state need.
//!
//! A member that cannot open the next segment of its log must stop. So everything that takes descriptors in
//! numbers is counted against the process's limit. Fixed shares go to the member itself, to threads that read
//! blocks, to peers and to monitors. Of the rest the groups take what they need, up to three quarters, and
//! connections get what they leave. The S3 ports have half of that, so that their clients and those of the
//! keyspaces cannot shut each other out.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_budget::{Connections, Timeouts, Usage};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::Config;

/// Descriptors reserved for the log, the state, snapshots, links to peers, listeners and the runtime.
const RESERVED: usize = 64;

/// The maximum number of connections from peers.
const MAX_PEERS: usize = 256;

/// Descriptors for each peer connection: a copy of the socket is kept so that another thread can close it.
const PER_PEER: usize = 2;

/// The maximum number of connections to the metrics and health ports. They have their own share, so that a
/// member whose clients have used up theirs still answers health checks and is not restarted.
const MAX_MONITORS: usize = 64;

/// The maximum number of concurrent block reads. Each read opens a file.
const MAX_FOR_DISK: usize = 64;

/// The maximum number of connections to the S3 ports without a verified signature. Each can make the member
/// hold about 100 KB.
const MAX_S3_STRANGERS: usize = 2048;

/// The minimum number of client connections, whatever the limit: a member that no client can reach is
/// useless.
const MIN_CONNECTIONS: usize = 8;

#[derive(Debug)]
pub struct Descriptors {
    pub clients: Arc<Connections>,
    pub s3: Arc<Connections>,
    /// Connections for metrics and health on `--listen-metrics-urls`.
    pub monitors: Arc<Connections>,
    pub peers: Arc<Slots>,
    /// The number of descriptors shared by groups, clients and S3.
    pool: usize,
    has_s3: bool,
    of_groups: AtomicUsize,
}

impl Descriptors {
    /// Raises the process's limit as far as allowed, and returns the share of one of its members.
    pub fn of_process(config: &Config) -> Self {
        let mut timeouts = Timeouts::default();
        if !config.files.limits.s3_stall_timeout.is_zero() {
            timeouts.stall = config.files.limits.s3_stall_timeout;
        }
        let has_s3 = !config.files.listen_s3_urls.is_empty();
        Descriptors::within(limit_of_node(config.nodes_in_process), has_s3, timeouts)
    }

    fn within(limit: usize, has_s3: bool, s3_timeouts: Timeouts) -> Self {
        let peers = (limit / 16).clamp(MIN_CONNECTIONS, MAX_PEERS);
        let monitors = (limit / 64).clamp(MIN_CONNECTIONS, MAX_MONITORS);
        let descriptors = Descriptors {
            clients: Connections::new("clients", 0, usize::MAX, Timeouts::default()),
            s3: Connections::new("S3 clients", 0, MAX_S3_STRANGERS, s3_timeouts),
            monitors: Connections::new("monitors", monitors, usize::MAX, Timeouts::default()),
            peers: Slots::new("peers", peers),
            pool: limit.saturating_sub(RESERVED + disk_share(limit) + PER_PEER * peers + monitors),
            has_s3,
            of_groups: 0.into(),
        };
        descriptors.set_of_groups(0);
        descriptors
    }

    /// Records how many files and ports the groups other than the first have open, and adjusts the connection
    /// limits.
    pub fn set_of_groups(&self, count: usize) {
        self.of_groups.store(count, Ordering::Relaxed);
        // Keep some descriptors free, so that a new group need not wait until connections have ended.
        let spare = (self.pool / 32).max(8);
        let connections = self.pool.saturating_sub(count + spare);
        let s3 = if self.has_s3 { (connections / 2).max(MIN_CONNECTIONS) } else { 0 };
        self.s3.set_limit(s3);
        self.clients.set_limit(connections.saturating_sub(s3).max(MIN_CONNECTIONS));
    }

    pub fn of_groups(&self) -> Usage {
        Usage { used: self.of_groups.load(Ordering::Relaxed), limit: self.pool / 4 * 3, ..Usage::default() }
    }

    /// Returns true if the groups may open `more` further descriptors.
    pub fn has_room(&self, more: usize) -> bool {
        let Usage { used, limit, .. } = self.of_groups();
        used + more <= limit && used + more + self.clients.usage().used + self.s3.usage().used <= self.pool
    }
}

/// Returns how many blocks each of the process's `nodes` may read at a time.
pub fn for_disk(nodes: usize) -> usize {
    disk_share(limit_of_node(nodes))
}

fn disk_share(limit: usize) -> usize {
    (limit / 16).clamp(4, MAX_FOR_DISK)
}

fn limit_of_node(nodes: usize) -> usize {
    raise_file_limit() / nodes.max(1)
}

/// Raises the soft limit of open files to the hard limit, as Go programs do. Returns the resulting limit.
pub fn raise_file_limit() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised =
        current != maximum && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok();
    let limit = if raised { maximum } else { current };
    limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// A limit on the number of connections that are served by threads.
#[derive(Debug)]
pub struct Slots {
    of: &'static str,
    max: usize,
    taken: AtomicUsize,
    has_warned: AtomicBool,
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub struct Slot(Arc<Slots>);

impl Slots {
    pub fn new(of: &'static str, max: usize) -> Arc<Self> {
        Arc::new(Slots { of, max, taken: AtomicUsize::new(0), has_warned: AtomicBool::new(false) })
    }

    /// Takes a slot. Returns `None` if the connection must be closed. That is logged the first time, and
    /// again after a quarter of the slots has been free.
    pub fn take(self: &Arc<Self>) -> Option<Slot> {
        let slot = Slot(Arc::clone(self));
        // The connection is counted even if it is refused: dropping the slot undoes the count.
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

    fn within(limit: usize) -> Descriptors {
        Descriptors::within(limit, true, Timeouts::default())
    }

    #[test]
    fn connections_leave_descriptors_for_everything_else() {
        for (limit, groups) in [(256, 0), (256, 100), (1_024, 250), (65_536, 10_000)] {
            let all = within(limit);
            assert!(all.has_room(groups), "{limit}");
            all.set_of_groups(groups);
            let connections: usize =
                [all.clients, all.s3, all.monitors].map(|it| it.usage().limit).iter().sum();
            assert!(
                connections + groups + PER_PEER * all.peers.max + disk_share(limit) + RESERVED <= limit,
                "{limit}"
            );
        }
        assert_eq!(within(usize::MAX).peers.max, MAX_PEERS);
        assert_eq!(within(20).clients.usage().limit, MIN_CONNECTIONS);
    }

    #[test]
    fn groups_take_no_descriptor_that_a_connection_has() {
        let all = within(1_024);
        assert!(all.has_room(500) && !all.has_room(600));
        let _open: Vec<_> = (0..1_024).map_while(|_| all.clients.try_admit()).collect();
        assert!(all.has_room(250) && !all.has_room(500));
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
