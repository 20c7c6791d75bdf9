//! Starts and stops the tasks of a group.

use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;
use quorate_group::cluster::election_priority;
use quorate_group::orderer::{Limits, Orderer, Resting};
use quorate_kv::GroupKind;
use quorate_node::cluster::{Hosted, Job};
use quorate_node::disk_limits::MAX_PINNED_SEGMENTS;
use quorate_node::{Cluster, entropy};
use quorate_protocol::{self as protocol, NodeId, Random, Recovered};
use tokio::task::AbortHandle;

use quorate_config::Config;
use quorate_node::groups::GroupId;
use quorate_node::pools::Task;
use quorate_node::replica::clock::Clock;
use quorate_node::replica::consensus::{ConsensusInput, Core};
use quorate_node::replica::handles::ApplyInput;
use quorate_node::replica::ticks::TICK;
use quorate_node::replica::{Replica, checkpoint, consensus_handle};

/// Time without requests after which a leader quiesces its group.
const IDLE_MS: u64 = 2_000;

/// The memory that even a nearly empty log entry takes. Used to convert a limit on the bytes of retained
/// entries into a limit on their number.
const SMALL_ENTRY_BYTES: usize = 256;

/// A group retains entries for lagging followers up to the memory limit divided by this number.
const RETAINED_DIVISOR: u64 = 128;

/// For a follower that is running and lags further, a leader retains this many times as much in addition.
const EXTRA_RETAINED_FACTOR: usize = 3;

/// With more, the retained entries would be too large to be rewritten at the end of the log.
const MAX_EXTRA_RETAINED_BYTES: usize = 32 << 20;

/// A replica with its tasks.
pub struct RunningGroup {
    pub replica: Arc<Replica>,
    clock: Option<Clock>,
    stop: Box<dyn Fn() + Send>,
    join: Option<Job>,
    workers: Vec<AbortHandle>,
    tasks: Vec<Task>,
    /// Stops what the service runs for the replica. It is `None` once the replica is in quarantine.
    on_stop: Option<Box<dyn Fn() + Send>>,
}

/// A pointer to [`RunningGroup::start`], instantiated for the member's consensus protocol.
pub type StartGroup = fn(&Cluster, Arc<Replica>, Recovered, Hosted, bool) -> RunningGroup;

/// The groups of a member. The cluster's first group (`default`) is at index 0.
pub type RunningGroups = Arc<Mutex<Vec<RunningGroup>>>;

impl RunningGroup {
    /// Starts a replica's tasks. `is_first_leader` means that this member should be the group's first leader.
    /// The first group gets ticks at once; any other group gets none until [`start_clock`](Self::start_clock)
    /// is called.
    pub fn start<C: Core>(
        cluster: &Cluster,
        replica: Arc<Replica>,
        recovered: Recovered,
        hosted: Hosted,
        is_first_leader: bool,
    ) -> Self {
        let Hosted { host, machine, tasks, workers, on_start, on_stop } = hosted;
        let (node, is_first) = (&replica.node, replica.is_first());
        let core = C::recover(core_config(&replica, &recovered), recovered, Random::new(entropy()));
        let limits = with_cache_retention(cluster, &replica, limits(&node.config, is_first, is_first_leader));
        let core = consensus_handle::connect(&replica, Orderer::new(core, limits), &machine);

        checkpoint::start(&replica, &machine);
        let clock = is_first.then(|| Clock::start(Arc::clone(&replica)));
        let workers = workers.into_iter().map(|worker| node.workers.spawn(&node.runtime, worker)).collect();
        cluster.add_host(replica.id, host);
        on_start();

        let orderer = Arc::clone(&core);
        let applier = Arc::clone(&machine);
        let checkpointer = replica.checkpointer.clone();
        let join = Box::new(move || {
            orderer.join();
            applier.join();
            checkpointer.stop();
        });
        let stop = Box::new(move || {
            core.submit(ConsensusInput::Stop);
            machine.submit(ApplyInput::Stop);
        });
        RunningGroup { replica, clock, stop, join: Some(join), workers, tasks, on_stop: Some(on_stop) }
    }

    pub fn start_clock(&mut self) {
        self.clock.get_or_insert_with(|| Clock::start(Arc::clone(&self.replica)));
    }

    /// Tells the group's tasks to stop.
    pub fn stop(&self) {
        self.workers.iter().for_each(AbortHandle::abort);
        (self.stop)();
        self.on_stop.iter().for_each(|on_stop| on_stop());
    }

    /// Waits for the group's tasks, after [`stop`](Self::stop).
    pub fn join(&mut self) {
        if let Some(clock) = self.clock.take() {
            clock.stop();
        }
        if let Some(join) = self.join.take() {
            join();
        }
        self.tasks.drain(..).for_each(|task| task.stop());
    }
}

/// Takes the replicas whose state machines have failed away from their services, and returns their ids. Their
/// consensus cores keep running, because the shared log needs their entries to reuse old segments.
pub fn quarantine_failed(cluster: &Cluster, groups: &RunningGroups) -> Vec<GroupId> {
    let mut failed = Vec::new();
    for group in groups.lock().iter_mut().filter(|group| group.replica.has_failed()) {
        let id = group.replica.id;
        failed.push(id);
        let Some(on_stop) = group.on_stop.take() else { continue };
        group.replica.announce_failure(true);
        cluster.services().iter().for_each(|service| service.before_replica_stops(id));
        cluster.remove_host(id);
        group.replica.fail_requests();
        group.workers.iter().for_each(AbortHandle::abort);
        on_stop();
        group.tasks.drain(..).for_each(|task| task.stop());
    }
    failed
}

/// The threads of a member.
pub struct Threads {
    pub list: Vec<JoinHandle<()>>,
    /// The member's name.
    pub member: String,
}

impl Threads {
    /// Starts a thread that runs `work`, and adds it to the list.
    ///
    /// # Panics
    /// Panics if the operating system cannot create another thread.
    pub fn spawn(&mut self, name: &str, work: impl FnOnce() + Send + 'static) {
        let work: Job = Box::new(work);
        let name = format!("{name} {}", self.member);
        let thread = std::thread::Builder::new().name(name).spawn(work);
        self.list.push(thread.expect("the system has room for a thread"));
    }
}

fn core_config(replica: &Replica, recovered: &Recovered) -> protocol::Config {
    let voters = recovered.membership.voters().nodes().to_vec();
    let config = &replica.node.config;
    protocol::Config {
        election_ticks: ticks(config.election_timeout_ms),
        heartbeat_ticks: ticks(config.heartbeat_interval_ms),
        priority: election_priority(replica.id, config.election_priority),
        lease_drift_percent: config.read_lease_drift_percent,
        ..protocol::Config::new(NodeId(replica.member()), voters)
    }
}

fn ticks(ms: u64) -> u32 {
    (ms / TICK.as_millis() as u64).max(1) as u32
}

/// Returns the orderer's limits. `--snapshot-count` is the number of applied entries kept for followers that
/// fall behind.
fn limits(config: &Config, is_first: bool, is_first_leader: bool) -> Limits {
    let retain_entries = usize::try_from(config.snapshot_count).unwrap_or(usize::MAX);
    let retain_bytes =
        Limits::default().retain_bytes.min((config.memory_limit().0 / RETAINED_DIVISOR) as usize);
    let election_ticks = ticks(config.election_timeout_ms);
    let resting = Resting { idle_ticks: ticks(IDLE_MS).into(), answer_ticks: (election_ticks / 2).into() };
    Limits {
        request_ticks: ticks(config.request_timeout.as_millis() as u64 + 2 * config.election_timeout_ms)
            .into(),
        retain_entries,
        retain_bytes,
        retain_extra_bytes: MAX_EXTRA_RETAINED_BYTES.min(EXTRA_RETAINED_FACTOR * retain_bytes),
        retain_unneeded_ticks: Some(u64::from(checkpoint::RETAINED_TIMEOUTS * election_ticks)),
        single_voter_ticks: 4 * election_ticks,
        // The randomized election timeout is at most `2 * election_ticks`. With that many extra ticks, the
        // replica is sure to campaign on its first tick.
        first_leader_ticks: if is_first_leader { 2 * election_ticks } else { 0 },
        resting: (!is_first).then_some(resting),
        ..Limits::default()
    }
}

/// Lets a cache retain log entries for lagging followers, up to a tenth of the cache's memory. A follower
/// that lags further must be sent the whole journal. The retained entries must also fit well within the log
/// segments that a group may keep from being reused. Otherwise the log would keep rewriting these entries.
fn with_cache_retention(cluster: &Cluster, replica: &Replica, limits: Limits) -> Limits {
    let directory = cluster.directory();
    let Some((_, cache)) = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == replica.id)
    else {
        return limits;
    };
    let most = cluster.node.config.wal_segment_bytes.saturating_mul(MAX_PINNED_SEGMENTS as u64) / 2;
    let retain_bytes = usize::try_from(most.min(cache.settings.quota_bytes / 10)).unwrap_or(usize::MAX);
    Limits { retain_bytes, retain_extra_bytes: 0, retain_entries: retain_bytes / SMALL_ENTRY_BYTES, ..limits }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_count_limits_the_entries_kept_and_not_their_bytes() {
        let limits = limits(
            &Config { snapshot_count: 7, memory_limit: Some(4 << 30), ..Config::default() },
            true,
            false,
        );
        assert_eq!((limits.retain_entries, limits.retain_bytes), (7, Limits::default().retain_bytes));
    }

    /// An election can take two election timeouts, and a request must outlast it.
    #[test]
    fn a_request_waits_for_a_leader_for_five_seconds_and_two_election_timeouts() {
        for (election_timeout_ms, wait_ms) in [(1_000, 7_000), (5_000, 15_000)] {
            let limits = limits(&Config { election_timeout_ms, ..Config::default() }, true, false);
            assert_eq!(limits.request_ticks, u64::from(ticks(wait_ms)));
        }
    }
}
