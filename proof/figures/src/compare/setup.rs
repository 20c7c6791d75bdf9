//! Shared setup for the comparison of consensus protocols: creates groups, with or without an elected leader.
//! Also provides a command that the experiments can propose.

use bytes::Bytes;
use quorate_protocol::{Config, Consensus, Event, NodeId, Random, Recovered};

use crate::world::{Delay, Environment, MS, Time, World};

/// The length of a tick.
pub(super) const TICK: Time = MS;

/// The shortest election timeout, in ticks. It is ten heartbeat intervals long.
const ELECTION_TICKS: u32 = 100;

/// The shortest election timeout.
pub(super) const ELECTION: Time = ELECTION_TICKS as Time * TICK;

/// The one-way delay of a message.
pub(super) const DELAY: Time = MS;

/// Returns a command of 256 bytes.
pub(super) fn command() -> Bytes {
    Bytes::from_static(&[7; 256])
}

/// Creates voters with empty logs.
pub(super) fn voters<C: Consensus>(count: u64, delay: Delay, mut random: Random) -> World<C> {
    let voters: Vec<NodeId> = (1..=count).map(NodeId).collect();
    let core = |&id: &NodeId| {
        let mut config = Config::new(id, voters.clone());
        config.election_ticks = ELECTION_TICKS;
        config.heartbeat_ticks = ELECTION_TICKS / 10;
        (id, C::recover(config, Recovered::default(), random.fork()))
    };
    let cores: Vec<(NodeId, C)> = voters.iter().map(core).collect();
    let environment = Environment {
        tick: TICK,
        request: delay,
        reply: delay,
        is_request: |_| true,
        sync: Delay::Fixed(0),
        syncs_before_sending: false,
    };
    World::new(environment, cores, random)
}

/// Creates a group with a leader, in which every node has committed the same entries.
pub(super) fn with_leader<C: Consensus>(count: u64, delay: Delay, seed: u64) -> (World<C>, NodeId) {
    let mut world = voters::<C>(count, delay, Random::new(seed));
    let settled = |world: &World<C>| {
        let leader = world.leader().map_or(0, |leader| world.commit(leader));
        leader > 0 && world.up().iter().all(|&node| world.commit(node) == leader)
    };
    assert!(world.run(60_000 * MS, settled), "a leader is elected within a minute");
    // Run for another election timeout, so that heartbeats reset all timers and none is about to expire.
    world.run(world.now + ELECTION, |_| false);
    let leader = world.leader().expect("the leader is still the leader");
    (world, leader)
}

/// Proposes one entry at a node.
pub(super) fn propose<C: Consensus>(world: &mut World<C>, node: NodeId) {
    world.inject(node, Event::Propose(vec![command()]));
}

/// Returns the highest committed index of all running nodes.
pub(super) fn committed<C: Consensus>(world: &World<C>) -> u64 {
    world.up().into_iter().map(|node| world.commit(node)).max().unwrap_or(0)
}
