//! Starts and stops the threads and tasks of a group.

use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;
use quorate_group::cluster::election_priority;
use quorate_group::orderer::{Limits, Orderer, Resting};
use quorate_protocol::{self as protocol, NodeId, Random, Recovered};
use tokio::task::AbortHandle;

use crate::config::Config;
use crate::replica::consensus::{self, ConsensusInput, Core};
use crate::replica::handles::{AnyMachine, ApplyInput};
use crate::replica::ticks::TICK;
use crate::replica::{Replica, checkpoint, consensus_handle};

/// Time without requests after which a leader quiesces its group.
const IDLE_MS: u64 = 2_000;

pub type Task = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;
type Job = Box<dyn FnOnce() + Send>;

/// The parts that a kind of group adds to a replica.
pub struct Service {
    pub machine: Arc<dyn AnyMachine>,
    /// The kind's threads, each with its name.
    pub threads: Vec<(&'static str, Job)>,
    pub tasks: Vec<Task>,
    /// Called once the replica runs, to make it visible to clients.
    pub on_start: Job,
    /// Tells the kind's threads to stop.
    pub on_stop: Box<dyn Fn() + Send>,
}

impl Service {
    pub fn new(machine: Arc<dyn AnyMachine>) -> Self {
        Service {
            machine,
            threads: Vec::new(),
            tasks: Vec::new(),
            on_start: Box::new(|| {}),
            on_stop: Box::new(|| {}),
        }
    }
}

/// A replica with its threads and tasks.
pub struct RunningGroup {
    pub replica: Arc<Replica>,
    /// Tells the group's threads to stop.
    stop: Box<dyn Fn() + Send>,
    threads: Vec<JoinHandle<()>>,
    tasks: Vec<AbortHandle>,
}

/// [`RunningGroup::start`] for the member's protocol.
pub type StartGroup = fn(Arc<Replica>, Recovered, Service, bool) -> RunningGroup;

/// The groups of a member; the first group comes first.
pub type RunningGroups = Arc<Mutex<Vec<RunningGroup>>>;

impl RunningGroup {
    /// Starts a replica's threads and tasks. `begins` means that this member should be the group's first
    /// leader.
    pub fn start<C: Core>(
        replica: Arc<Replica>,
        recovered: Recovered,
        service: Service,
        begins: bool,
    ) -> Self {
        let Service { machine, threads: own_threads, tasks, on_start, on_stop } = service;
        let (node, is_first) = (&replica.node, replica.is_first());
        let core = C::recover(core_config(&replica, &recovered), recovered, Random::new(entropy()));
        let core = consensus_handle::connect(
            &replica,
            Orderer::new(core, limits(&node.config, is_first, begins)),
            &machine,
        );

        let mut threads = Threads { list: Vec::new(), member: node.config.name.clone() };
        let applier = Arc::clone(&machine);
        threads.spawn("apply", move || applier.run());
        own_threads.into_iter().for_each(|(name, work)| threads.spawn(name, work));
        let (saved, state) = (Arc::clone(&replica), Arc::clone(&machine));
        threads.spawn("checkpoint", move || checkpoint::run(&saved, &state));
        let clocked = Arc::clone(&core);
        threads.spawn("consensus", move || consensus::run(&clocked, !is_first));
        let tasks = tasks.into_iter().map(|task| node.runtime.spawn(task).abort_handle()).collect();
        on_start();

        let stop = Box::new(move || {
            core.submit(ConsensusInput::Stop);
            machine.submit(ApplyInput::Stop);
            on_stop();
        });
        RunningGroup { replica, stop, threads: threads.list, tasks }
    }

    pub fn thread_count(&self) -> usize {
        self.threads.len()
    }

    /// Tells the group's threads and tasks to stop.
    pub fn stop(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        (self.stop)();
        self.replica.checkpointer.wake();
    }

    /// Waits for the group's threads.
    pub fn join(&mut self) {
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

/// The threads of a member or a group.
pub struct Threads {
    pub list: Vec<JoinHandle<()>>,
    /// The member's name.
    pub member: String,
}

impl Threads {
    /// # Panics
    /// The system is out of threads. Before a replica starts, the member's thread budget has checked that it
    /// is not.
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
fn limits(config: &Config, is_first: bool, begins: bool) -> Limits {
    let retain_entries = usize::try_from(config.snapshot_count).unwrap_or(usize::MAX);
    let election_ticks = ticks(config.election_timeout_ms);
    let resting = Resting { idle_ticks: ticks(IDLE_MS).into(), answer_ticks: (election_ticks / 2).into() };
    Limits {
        retain_entries,
        single_voter_ticks: 4 * election_ticks,
        // Use the longest election timeout, so that the replica campaigns on its first tick.
        first_leader_ticks: if begins { 2 * election_ticks } else { 0 },
        resting: (!is_first).then_some(resting),
        ..Limits::default()
    }
}

/// Returns a random number, to randomize timeouts and to number requests. It differs between incarnations of
/// a member.
pub fn entropy() -> u64 {
    // The standard library seeds its hashers from the operating system.
    std::collections::hash_map::RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_count_limits_the_entries_kept_and_not_their_bytes() {
        let limits = limits(&Config { snapshot_count: 7, ..Config::default() }, true, false);
        assert_eq!((limits.retain_entries, limits.retain_bytes), (7, Limits::default().retain_bytes));
    }
}
