//! Budgets file descriptors, so that connections can never use up the descriptors that the log and the
//! checkpoints need.
//!
//! A member that cannot open the next segment of its log must stop. So everything that can open many
//! descriptors is counted against the process's limit. Fixed shares go to the member itself, to threads that
//! read blocks, to peers and to monitoring connections. Of the rest, the groups take what they need, up to
//! three quarters, and client connections get the remainder. Each service that listens gets an equal part of
//! that remainder, so that one service's clients cannot shut out another's.
//!
//! The fixed shares suffice for a small cluster. Each further member takes its links and tunnels from the
//! rest, before the groups and the clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::RwLock;
use quorate_budget::{Connections, Timeouts, Usage};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use quorate_config::Config;

/// File descriptors reserved for the log, the state, snapshots, links to peers, listeners and the runtime.
const RESERVED: usize = 64;

/// The fixed shares cover this many members.
const SMALL_CLUSTER: usize = 3;

/// The descriptors of a link to a peer: its socket, a copy of that, and the two ends of its waker.
const PER_LINK: usize = 4;

/// The tunnels that are budgeted for each peer, in both directions together. They are opened on first use.
const TUNNELS: usize = 16;

/// The descriptors of a tunnel with TLS: its socket, a socket pair, and a copy of one end of that.
const PER_TLS_TUNNEL: usize = 4;

/// The connections from each further member: its link, and a snapshot or the handshake of a tunnel.
const SLOTS_PER_MEMBER: usize = 2;

/// The maximum number of connections from peers in a small cluster.
const MAX_PEERS: usize = 256;

/// Descriptors for each peer connection: a copy of the socket is kept so that another thread can close it.
const PER_PEER: usize = 2;

/// The maximum number of connections to the metrics and health ports. They have their own share, so that a
/// member whose client connections are exhausted still answers health checks and is not restarted.
const MAX_MONITORS: usize = 64;

/// The maximum number of concurrent block reads. Each read opens a file.
const MAX_FOR_DISK: usize = 64;

/// Descriptors for each further folder of blocks: its lock, its open pack, and its periodic check.
const PER_FOLDER: usize = 4;

/// The minimum number of client connections, whatever the limit: a member that no client can reach is
/// useless.
const MIN_CONNECTIONS: usize = 8;

/// The budget for the client connections of one service.
#[derive(Debug)]
pub struct ConnectionBudget {
    /// The name under which this budget appears in the labels of metrics.
    pub name: &'static str,
    pub connections: Arc<Connections>,
    /// Whether the service has a port. Without one, it gets no share of the descriptors.
    pub is_listening: bool,
}

#[derive(Debug)]
pub struct Descriptors {
    services: RwLock<Vec<ConnectionBudget>>,
    /// Connections for metrics and health on `--listen-metrics-urls`.
    pub monitors: Arc<Connections>,
    pub peers: Arc<Slots>,
    /// The number of descriptors shared by further members, the groups and the clients of all services.
    shared: usize,
    /// The number that the further members need. They get at most half of `shared`.
    of_members: AtomicUsize,
    of_groups: AtomicUsize,
    /// The number of connections of one service for which the member has memory.
    max_connections: usize,
}

impl Descriptors {
    /// Raises the process's limit of open files as far as allowed, and returns the budget of one member.
    /// Several members in one process get equal shares.
    pub fn of_process(config: &Config) -> Self {
        let max_connections = match config.max_connections {
            0 => config.memory_limit().connections(),
            max => max.max(MIN_CONNECTIONS),
        };
        let for_folders = PER_FOLDER * config.files.further_directories.len();
        let limit = limit_of_node(config.nodes_in_process).saturating_sub(for_folders);
        Descriptors { max_connections, ..Descriptors::within(limit) }
    }

    fn within(limit: usize) -> Self {
        let peers = (limit / 16).clamp(MIN_CONNECTIONS, MAX_PEERS);
        let monitors = (limit / 64).clamp(MIN_CONNECTIONS, MAX_MONITORS);
        Descriptors {
            services: RwLock::default(),
            monitors: Connections::new("monitors", monitors, usize::MAX, Timeouts::default()),
            peers: Slots::new("peers", peers),
            of_members: 0.into(),
            shared: limit.saturating_sub(RESERVED + disk_share(limit) + PER_PEER * peers + monitors),
            of_groups: 0.into(),
            max_connections: usize::MAX,
        }
    }

    /// Returns the number of descriptors for the groups and the clients.
    fn pool(&self) -> usize {
        let Usage { used, limit, .. } = self.of_members();
        self.shared - used.min(limit)
    }

    /// Returns the descriptors that the cluster's size calls for. They can exceed their limit.
    pub fn of_members(&self) -> Usage {
        Usage { used: self.of_members.load(Ordering::Relaxed), limit: self.shared / 2, ..Usage::default() }
    }

    /// Records the size of the cluster, and adjusts the limits of peers and clients.
    pub fn set_members(&self, count: usize, has_tls: bool) {
        let further = count.saturating_sub(SMALL_CLUSTER);
        let tunnels = if has_tls { TUNNELS * PER_TLS_TUNNEL } else { TUNNELS };
        self.of_members
            .store(further * (PER_LINK + SLOTS_PER_MEMBER * PER_PEER + tunnels), Ordering::Relaxed);
        self.peers.further.store(further * SLOTS_PER_MEMBER, Ordering::Relaxed);
        self.update_limits();
    }

    /// Registers a service's budget and recomputes the connection limits of all services.
    pub fn add(&self, budget: ConnectionBudget) {
        self.services.write().push(budget);
        self.update_limits();
    }

    /// Returns the usage of each service's connections, by the name of their budget.
    pub fn of_services(&self) -> Vec<(&'static str, Usage)> {
        self.services.read().iter().map(|budget| (budget.name, budget.connections.usage())).collect()
    }

    /// Records how many open files and ports the groups use, not counting the first group. Then adjusts the
    /// connection limits.
    pub fn set_of_groups(&self, count: usize) {
        self.of_groups.store(count, Ordering::Relaxed);
        self.update_limits();
    }

    fn update_limits(&self) {
        // The lock is exclusive, so that the last of several callers sets the limits from the latest counts.
        let services = self.services.write();
        let count = self.of_groups.load(Ordering::Relaxed);
        // Keep some descriptors free, so that a new group need not wait until connections have ended.
        let spare = (self.pool() / 32).max(8);
        let mut left = self.pool().saturating_sub(count + spare);

        let listening = services.iter().filter(|budget| budget.is_listening);
        for (others, budget) in listening.collect::<Vec<_>>().into_iter().enumerate().rev() {
            let share = (left / (others + 1)).clamp(MIN_CONNECTIONS, self.max_connections);
            budget.connections.set_limit(share);
            left = left.saturating_sub(share);
        }
    }

    pub fn of_groups(&self) -> Usage {
        Usage { used: self.of_groups.load(Ordering::Relaxed), limit: self.pool() / 4 * 3, ..Usage::default() }
    }

    /// Returns true if `more` additional file descriptors are available to this member's replicas.
    pub fn has_room(&self, more: usize) -> bool {
        let Usage { used, limit, .. } = self.of_groups();
        let connections: usize = self.of_services().iter().map(|(_, usage)| usage.used).sum();
        used + more <= limit && used + more + connections <= self.pool()
    }
}

/// Returns how many blocks a member may read at a time, if the process runs `nodes` members.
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

/// A limit on the number of connections, for a port that runs one thread per connection.
#[derive(Debug)]
pub struct Slots {
    of: &'static str,
    max: usize,
    /// The slots beyond `max`, for the members of a large cluster.
    further: AtomicUsize,
    taken: AtomicUsize,
    has_warned: AtomicBool,
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub struct Slot(Arc<Slots>);

impl Slots {
    pub fn new(of: &'static str, max: usize) -> Arc<Self> {
        Arc::new(Slots {
            of,
            max,
            further: AtomicUsize::new(0),
            taken: AtomicUsize::new(0),
            has_warned: AtomicBool::new(false),
        })
    }

    fn limit(&self) -> usize {
        self.max + self.further.load(Ordering::Relaxed)
    }

    /// Takes a slot (a permit for one connection). Returns `None` if all are taken; the caller must then
    /// close the connection. The first refusal is logged as a warning. The next warning comes only after the
    /// usage has dropped below three quarters of the limit.
    pub fn take(self: &Arc<Self>) -> Option<Slot> {
        let slot = Slot(Arc::clone(self));
        // The connection is counted even if it is refused: dropping the slot undoes the count.
        let taken = self.taken.fetch_add(1, Ordering::Relaxed);
        if taken < self.limit() {
            return Some(slot);
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            let (of, max) = (self.of, self.limit());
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
        if taken < self.0.limit() / 4 * 3 {
            self.0.has_warned.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn within(limit: usize) -> Descriptors {
        let all = Descriptors::within(limit);
        for name in ["first", "second"] {
            let connections = Connections::new(name, 0, usize::MAX, Timeouts::default());
            all.add(ConnectionBudget { name, connections, is_listening: true });
        }
        all
    }

    #[test]
    fn connections_leave_descriptors_for_everything_else() {
        for (limit, groups) in [(256, 0), (256, 100), (1_024, 250), (65_536, 10_000)] {
            let all = within(limit);
            assert!(all.has_room(groups), "{limit}");
            all.set_of_groups(groups);
            let connections: usize = all.of_services().iter().map(|(_, usage)| usage.limit).sum::<usize>()
                + all.monitors.usage().limit;
            assert!(
                connections + groups + PER_PEER * all.peers.max + disk_share(limit) + RESERVED <= limit,
                "{limit}"
            );
        }
        assert_eq!(within(usize::MAX).peers.max, MAX_PEERS);
        assert_eq!(within(20).of_services()[0].1.limit, MIN_CONNECTIONS);
    }

    #[test]
    fn a_large_cluster_takes_its_descriptors_from_the_clients() {
        let all = within(32_768);
        let clients = || all.of_services().iter().map(|(_, usage)| usage.limit).sum::<usize>();
        let before = clients();
        all.set_members(100, true);
        assert!(before - clients() > 97 * TUNNELS * PER_TLS_TUNNEL);
        all.set_members(3, true);
        assert_eq!(clients(), before);

        let small = within(1_024);
        small.set_members(100, false);
        assert!(Vec::from_iter((0..99).map(|_| small.peers.take())).iter().all(Option::is_some));
        assert!(small.of_members().used > small.of_members().limit && small.has_room(100));
    }

    #[test]
    fn groups_take_no_descriptor_that_a_connection_has() {
        let all = within(1_024);
        assert!(all.has_room(500) && !all.has_room(600));
        let _open: Vec<_> =
            (0..1_024).map_while(|_| all.services.read()[0].connections.try_admit()).collect();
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
