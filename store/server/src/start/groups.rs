//! Starting the threads and tasks of a group, and ending them.

use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;
use quorate_group::{Limits, Replica};
use quorate_protocol::{self as protocol, NodeId, Random, Recovered};
use tokio::task::AbortHandle;

use super::data_dir::OpenedGroup;
use super::publish::publish;
use crate::config::Config;
use crate::group::apply::Applier;
use crate::group::consensus::{self, Core};
use crate::group::inputs::{ApplyInput, ConsensusInput, WatchInput};
use crate::group::ticks::TICK;
use crate::group::watches::Watches;
use crate::group::{
    Group, Scope, checkpoint, compaction, consensus_handle, corruption, leases, levels, members, quota,
};
use crate::node::NodeContext;
use crate::node::combiner::Combiner;
use crate::node::mailbox::mailbox;

/// A group, and what runs for it.
pub struct RunningGroup {
    pub group: Arc<Group>,
    /// Tells its threads to end.
    stop: Box<dyn Fn() + Send>,
    threads: Vec<JoinHandle<()>>,
    tasks: Vec<AbortHandle>,
}

/// The groups of a node; the first comes first.
pub type RunningGroups = Arc<Mutex<Vec<RunningGroup>>>;

impl RunningGroup {
    /// Start the threads of a group. `begins`: this node should be the group's first leader.
    pub fn start<C: Core>(node: &Arc<NodeContext>, opened: OpenedGroup, scope: Scope, begins: bool) -> Self {
        let OpenedGroup { data, recovered } = opened;
        let seed = entropy();
        let core = C::recover(core_config(node, &recovered), recovered, Random::new(seed));
        let replica = Replica::new(core, limits(&node.config, begins));
        let (watches, watch_inputs) = mailbox();
        let group = Arc::new(Group::new(data, scope, Arc::clone(node), watches, seed | 1));

        let apply = Arc::new(Combiner::new(Applier::new(Arc::clone(&group))));
        let weak = Arc::downgrade(&apply);
        group.set_apply(Box::new(move |input| {
            if let Some(apply) = weak.upgrade() {
                apply.submit(input);
            }
        }));
        let core = consensus_handle::connect::<C>(&group, replica, &apply);
        let mut threads = Threads { list: Vec::new(), member: node.config.name.clone() };
        let applier = Arc::clone(&apply);
        threads.spawn("apply", move || while applier.run_until(None) {});
        let watches = Watches::new(Arc::clone(&group), watch_inputs);
        threads.spawn("watch", move || watches.run());
        let checkpointed = Arc::clone(&group);
        threads.spawn("checkpoint", move || checkpoint::run(&checkpointed));
        let (clocked, has_clock) = (Arc::clone(&core), group.cluster().is_some());
        threads.spawn("consensus", move || consensus::run(&clocked, has_clock));

        let stopped = Arc::clone(&group);
        let stop = Box::new(move || {
            core.submit(ConsensusInput::Stop);
            apply.submit(ApplyInput::Stop);
            stopped.watches.send(WatchInput::Stop);
            stopped.checkpointer.wake();
        });
        RunningGroup { group, stop, threads: threads.list, tasks: Vec::new() }
    }

    /// Start its periodic tasks.
    pub fn run_tasks(&mut self) {
        let (group, runtime) = (&self.group, &self.group.node.runtime);
        let mut tasks = vec![
            runtime.spawn(leases::run_expiry(Arc::clone(group))),
            runtime.spawn(compaction::run(Arc::clone(group))),
            runtime.spawn(quota::run(Arc::clone(group))),
        ];
        if group.cluster().is_none() {
            tasks.push(runtime.spawn(members::run_promotions(Arc::clone(group))));
            tasks.push(runtime.spawn(publish(Arc::clone(group))));
            tasks.push(runtime.spawn(corruption::run(Arc::clone(group))));
            tasks.push(runtime.spawn(levels::run(Arc::clone(group))));
        }
        self.tasks = tasks.iter().map(tokio::task::JoinHandle::abort_handle).collect();
    }

    /// Tell its threads and tasks to end.
    pub fn stop(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        (self.stop)();
    }

    /// Wait for its threads.
    pub fn join(&mut self) {
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

/// The threads of a node or a group.
pub struct Threads {
    pub list: Vec<JoinHandle<()>>,
    /// The node's name.
    pub member: String,
}

impl Threads {
    pub fn spawn(&mut self, name: &str, work: impl FnOnce() + Send + 'static) {
        let name = format!("{name} {}", self.member);
        let thread = std::thread::Builder::new().name(name).spawn(work);
        self.list.push(thread.expect("the system has room for a thread"));
    }
}

fn core_config(node: &NodeContext, recovered: &Recovered) -> protocol::Config {
    let voters = recovered.membership.voters().nodes().to_vec();
    let config = &node.config;
    protocol::Config {
        election_ticks: ticks(config.election_timeout_ms),
        heartbeat_ticks: ticks(config.heartbeat_interval_ms),
        priority: config.election_priority,
        lease_drift_percent: config.read_lease_drift_percent,
        ..protocol::Config::new(NodeId(node.identity.member), voters)
    }
}

fn ticks(ms: u64) -> u32 {
    (ms / TICK.as_millis() as u64).max(1) as u32
}

/// `--snapshot-count` is the number of applied entries kept for followers that fall behind.
fn limits(config: &Config, begins: bool) -> Limits {
    let retain_entries = usize::try_from(config.snapshot_count).unwrap_or(usize::MAX);
    let election_ticks = ticks(config.election_timeout_ms);
    Limits {
        retain_entries,
        single_voter_ticks: 4 * election_ticks,
        // The longest election timeout: it campaigns with its first tick.
        first_leader_ticks: if begins { 2 * election_ticks } else { 0 },
        ..Limits::default()
    }
}

/// A random number, to randomize timeouts and to name requests. It differs between the lives of a node.
fn entropy() -> u64 {
    // The standard library seeds its hashers from the operating system.
    std::collections::hash_map::RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_count_limits_the_entries_kept_and_not_their_bytes() {
        let limits = limits(&Config { snapshot_count: 7, ..Config::default() }, false);
        assert_eq!((limits.retain_entries, limits.retain_bytes), (7, Limits::default().retain_bytes));
    }
}
