//! The environment that all parts of a world share: virtual time, the event queue, randomness, and the
//! checkers that observe the run.
//!
//! There is one queue, ordered by time and, at equal times, by the order in which events were scheduled.
//! Nothing happens except through an event of this queue, so a run can be repeated exactly.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;
use std::sync::Arc;

use quorate_group::GroupId;
use quorate_kv::{Directory, Position};
use quorate_protocol::{Caps, NodeId, Random};

use super::event::{Event, NodeEvent};
use super::network::Network;
use super::notice::Notice;
use super::releases::Releases;
use crate::faults::actions::Actions;
use crate::plant::Plant;
use crate::protocol::Protocol;
use crate::settings::options::Options;
use crate::settings::swarm::Swarm;
use crate::story::trace::Trace;
use crate::verdict::checks::Checks;
use crate::verdict::commit::CommitChecks;
use crate::verdict::report::Stats;

struct Scheduled {
    at: u64,
    number: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The order is reversed, so that the max-heap returns the earliest event first.
impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

/// A separate source of randomness for each part of the world, so that a change to one part does not shift
/// the numbers that the others draw.
pub struct Randomness {
    pub network: Random,
    pub disk: Random,
    pub host: Random,
    pub clients: Random,
    pub watchers: Random,
}

/// The environment that all parts of a simulated world share. See the [module](self).
pub struct Env {
    /// Microseconds of virtual time.
    pub now: u64,
    pub swarm: Swarm,
    pub plant: Option<Plant>,
    /// Whether transactions are committed in three phases instead of two.
    pub three_phases: bool,
    pub network: Network,
    pub checks: Checks,
    pub commit_checks: CommitChecks,
    pub trace: Trace,
    pub stats: Stats,
    pub random: Randomness,
    pub actions: Actions,
    /// Stops the run without a verdict after this many events.
    pub max_events: Option<u64>,
    /// The number of nodes that have ever existed in the run.
    pub node_count: usize,
    /// For each site (without atomic commit there is only one), the nodes to which its clients connect.
    pub endpoints: Vec<Vec<usize>>,
    /// The copy of the directory from which clients learn which keyspaces exist.
    pub directory: Arc<Directory>,
    /// The current incarnation (restart count) of each node that is up. Nodes of Chord are not included.
    pub lives: BTreeMap<usize, u64>,
    /// Nodes with a damaged disk, each with the incarnation (restart count) in which it was damaged.
    pub damaged: BTreeMap<usize, u64>,
    /// Nodes with a slow disk, and until when it is slow.
    pub slow_disks: BTreeMap<usize, u64>,
    /// The nodes that hang, each with the time span during which unanswered pings reveal the hang to its
    /// peers.
    pub silent: BTreeMap<NodeId, Range<u64>>,
    pub releases: Releases,
    /// How far each replica of a bucket has come, by group and node. Filled only if indexes are paged.
    pub positions: BTreeMap<(GroupId, usize), Position>,
    /// The notices that the simulated object store has yet to receive. Each comes with the index of its node.
    pub notices: Vec<(usize, Notice)>,
    queue: BinaryHeap<Scheduled>,
    scheduled: u64,
}

impl Env {
    pub fn new(mut random: Random, swarm: Swarm, options: &Options, caps: Caps, trace: Trace) -> Self {
        let randomness = Randomness {
            network: random.fork(),
            disk: random.fork(),
            host: random.fork(),
            clients: random.fork(),
            watchers: random.fork(),
        };
        let (groups, size) = (swarm.groups, swarm.nodes / swarm.groups);
        // If clocks jump, the leases of keys may end early, so their expiry is not checked.
        let clock_us = (!swarm.faults.has_clock_jumps()).then_some(swarm.tick_us);
        let three_phases = options.protocol == Protocol::ThreePhase;
        let commit_checks =
            CommitChecks::new(swarm.groups, swarm.doubt_us(three_phases), swarm.is_faultless());
        Env {
            now: 0,
            network: Network::default(),
            actions: Actions::new(random.fork(), options.plan.actions.clone()),
            max_events: options.plan.max_events,
            node_count: swarm.nodes,
            endpoints: (0..groups).map(|group| (group * size..(group + 1) * size).collect()).collect(),
            directory: Arc::default(),
            lives: BTreeMap::new(),
            damaged: BTreeMap::new(),
            slow_disks: BTreeMap::new(),
            silent: BTreeMap::new(),
            swarm,
            plant: options.plant,
            three_phases,
            commit_checks,
            checks: Checks::new(caps, clock_us),
            trace,
            stats: Stats { runs: 1, ..Stats::default() },
            random: randomness,
            positions: BTreeMap::new(),
            notices: Vec::new(),
            queue: BinaryHeap::new(),
            scheduled: 0,
            releases: Releases::new(random.fork()),
        }
    }

    pub fn schedule(&mut self, delay_us: u64, event: Event) {
        self.scheduled += 1;
        self.queue.push(Scheduled { at: self.now + delay_us, number: self.scheduled, event });
    }

    /// Schedules an event for one incarnation of a node. The event is dropped if the node goes down first.
    pub fn schedule_node(&mut self, delay_us: u64, node: usize, life: u64, event: NodeEvent) {
        self.schedule(delay_us, Event::Node { node, life: Some(life), event });
    }

    /// Like `next_event`, but if no event is due by `until`, advances the time to `until` and returns `None`.
    pub fn next_event_until(&mut self, until: u64) -> Option<Event> {
        if self.queue.peek().is_none_or(|next| next.at > until) {
            self.now = self.now.max(until);
            return None;
        }
        self.next_event()
    }

    /// Removes the next event from the queue and advances the time to it.
    pub fn next_event(&mut self) -> Option<Event> {
        let next = self.queue.pop()?;
        self.now = next.at;
        Some(next.event)
    }

    /// Draws the duration of an fsync.
    pub fn fsync_us(&mut self, node: usize) -> u64 {
        let takes_us = draw_within(&mut self.random.disk, self.swarm.timing.disk_us);
        let slow = self.slow_disks.get(&node).is_some_and(|until| self.now < *until);
        if slow { 20 * takes_us } else { takes_us }
    }

    pub fn group_of(&self, node: usize) -> usize {
        self.checks.group_of(node)
    }

    pub fn damaged_in(&self, group: usize) -> usize {
        self.damaged.keys().filter(|node| self.group_of(**node) == group).count()
    }
}

/// Draws a number in `low..=high`.
pub fn draw_within(random: &mut Random, (low, high): (u64, u64)) -> u64 {
    random.between(low, high.max(low) + 1)
}
