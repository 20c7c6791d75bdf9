//! Simulates one election after the leader has crashed.
//!
//! The leader, node 1, sends a last heartbeat to all others at time 0 and crashes; other nodes may be down,
//! too. The result gives the time from this heartbeat until there is a new leader. It also says whether a
//! leader was elected in the first term after the crash.

use quorate_protocol::{Config, NodeId, Random};

use crate::experiment::{ExperimentCore, node};
use crate::world::{Delay, Environment, Time, World};

#[derive(Clone, Debug)]
pub(crate) struct Election {
    /// The number of voters, including the crashed leader (node 1).
    pub nodes: u64,
    /// The number of nodes that are down in addition to the crashed leader.
    pub also_down: u64,
    /// The length of a tick.
    pub tick: Time,
    /// The shortest election timeout.
    pub election_ticks: u32,
    /// The delay of the leader's last heartbeat before it crashes.
    pub heartbeat: Delay,
    pub request: Delay,
    pub reply: Delay,
    /// Whether the logs of the followers have different lengths, so that not all of them can win.
    pub uneven_logs: bool,
    pub time_limit: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ElectionResult {
    /// The time at which a leader was elected; `None` if none was elected within the time limit.
    pub elected: Option<Time>,
    /// True if the vote was split: the first term after the crash elected no leader.
    pub split: bool,
}

pub(crate) fn elect<C: ExperimentCore>(setup: &Election, seed: u64) -> ElectionResult {
    let mut random = Random::new(seed);
    let voters: Vec<NodeId> = (1..=setup.nodes).map(NodeId).collect();
    let up = &voters[1..voters.len() - setup.also_down as usize];
    let core = |&id: &NodeId| {
        let mut config = Config::new(id, voters.clone());
        config.election_ticks = setup.election_ticks;
        config.heartbeat_ticks = (setup.election_ticks / 2).max(1);
        let entries = if setup.uneven_logs { id.0 } else { 1 };
        (id, node::<C>(config, entries, random.fork()))
    };
    let cores: Vec<(NodeId, C)> = up.iter().map(core).collect();
    let environment = Environment {
        tick: setup.tick,
        request: setup.request,
        reply: setup.reply,
        is_request: C::is_request,
        sync: Delay::Fixed(0),
        syncs_before_sending: false,
    };
    let mut world = World::new(environment, cores, random);
    for &id in up {
        world.deliver(NodeId(1), id, C::heartbeat(), setup.heartbeat);
    }
    // The crashed leader had term 1. Run until term 2 has a leader, or until a later term begins.
    let decided = world.run(setup.time_limit, |world| world.leader().is_some() || world.round() > 2);
    let split = decided && world.round() > 2;
    let elected = world.run(setup.time_limit, |world| world.leader().is_some());
    ElectionResult { elected: elected.then_some(world.now), split }
}
