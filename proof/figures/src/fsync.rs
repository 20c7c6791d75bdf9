//! Measures how much faster sequential operations are if the leader sends entries before its own disk has
//! synced them.
//!
//! A client of a group of three nodes proposes an entry, waits for the commit, and proposes the next. The
//! leader either syncs first and then sends, or does both in parallel (Ongaro's dissertation, §10.2.1), as
//! Quorate's core does. The first variant is the same core with a host that delays every message until all
//! previous writes are durable.
//!
//! With a constant sync time f and a one-way delay n, an operation takes 2f+2n with the first variant and
//! f+2n with the second. If the sync time varies, both times change slightly: the first variant waits for the
//! leader and then for the faster of the two followers, and the second variant waits for the two fastest of
//! the three nodes.

use bytes::Bytes;
use quorate_protocol::{Config, Event, NodeId, Random};

use crate::experiment::{ExperimentCore, node};
use crate::world::{Delay, Environment, MS, World};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub network: Delay,
    pub sync: Delay,
    pub syncs_before_sending: bool,
}

/// Runs `ops` operations one after the other on three nodes. Returns their mean latency in nanoseconds.
pub(crate) fn one_at_a_time<C: ExperimentCore>(timing: &Timing, ops: u64, seed: u64) -> f64 {
    let mut random = Random::new(seed);
    let voters: Vec<NodeId> = (1..=3).map(NodeId).collect();
    let core = |&id: &NodeId| {
        let mut config = Config::new(id, voters.clone());
        // Node 1 becomes the leader, and no election happens during the measurement.
        config.election_ticks = if id == NodeId(1) { 100 } else { 1_000 };
        (id, node::<C>(config, 1, random.fork()))
    };
    let cores: Vec<(NodeId, C)> = voters.iter().map(core).collect();
    let environment = Environment {
        tick: 10 * MS,
        request: timing.network,
        reply: timing.network,
        is_request: C::is_request,
        sync: timing.sync,
        syncs_before_sending: timing.syncs_before_sending,
    };
    let mut world = World::new(environment, cores, random);
    let leader = NodeId(1);
    let ready = world.run(60_000 * MS, |world| world.leader() == Some(leader) && world.commit(leader) > 1);
    assert!(ready, "there is a leader, and its first entry is committed");
    let (start, first) = (world.now, world.commit(leader));
    for op in 1..=ops {
        world.inject(leader, Event::Propose(vec![Bytes::from_static(&[7; 256])]));
        let done = world.run(world.now + 1_000 * MS, |world| world.commit(leader) >= first + op);
        assert!(done, "without faults an operation takes less than a second");
    }
    (world.now - start) as f64 / ops as f64
}
