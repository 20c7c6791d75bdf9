//! Partial partitions: some links fail, and others work (Ng, Haridi and Carbone, "Omni-Paxos: Breaking the
//! Barriers of Partial Connectivity", EuroSys 2023, §2).
//!
//! * *Quorum loss*: five nodes, one of which, the hub, is connected with all others; no other link works. The
//!   leader is not the hub, and has lost its quorum. Only the hub can become leader.
//! * *Constrained election*: the same, but the old leader is connected with no node, and the hub lacks
//!   entries that other nodes have. Only the hub can reach a quorum, so no other node can be elected.
//! * *Chained*: three nodes in a row with the leader at one end. The leader has a quorum; the node at the
//!   other end receives no heartbeats.
//!
//! Clients propose at every node. The experiment measures the time until an entry is committed again, up to
//! fifty election timeouts, and counts the leaders that are elected during these fifty timeouts. That number
//! matters because a protocol whose leaders keep deposing each other has not recovered.

use quorate_protocol::{Consensus, NodeId};

use super::setup::{DELAY, ELECTION, committed, propose, with_leader};
use super::{Contender, Table, spread};
use crate::Effort;
use crate::stats::{Times, trials};
use crate::world::{Delay, Time, World};

/// The duration of a trial.
const DURATION: Time = 50 * ELECTION;

/// The interval between the proposals of clients.
const STEP: Time = ELECTION / 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Partition {
    /// Only the links of one follower still work, so it reaches a quorum and the leader does not.
    QuorumLoss,
    /// Only one node can still reach a quorum and be elected, but its log lacks some entries.
    Constrained,
    /// Three nodes are linked in a chain: the two at the ends cannot reach each other.
    Chained,
}

/// How well a group kept committing during one trial with a partial partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Availability {
    /// The time from the failure of the links until a newly proposed entry is committed, in
    /// election timeouts.
    recovery: Option<f64>,
    elections: u64,
    /// The share of the time after the recovery in which entries were committed.
    availability: f64,
}

pub(super) fn measure<C: Consensus>(partition: Partition, seed: u64) -> Availability {
    let count = if partition == Partition::Chained { 3 } else { 5 };
    let (mut world, leader) = with_leader::<C>(count, Delay::Fixed(DELAY), seed);
    let others: Vec<NodeId> = world.up().into_iter().filter(|&node| node != leader).collect();
    let hub = others[0];
    if partition == Partition::Constrained {
        // The hub is the node that will stay connected to the other followers. First cut it off so that it
        // misses some entries, but so briefly that its election timeout does not expire.
        world.up().into_iter().filter(|&node| node != hub).for_each(|node| world.cut(hub, node));
        (0..3).for_each(|_| propose(&mut world, leader));
        world.run(world.now + 4 * DELAY, |_| false);
        world.repair_links();
    }
    cut(&mut world, partition, leader, hub);
    measure_recovery(&mut world)
}

fn cut<C: Consensus>(world: &mut World<C>, partition: Partition, leader: NodeId, hub: NodeId) {
    let nodes = world.up();
    for &a in &nodes {
        for &b in nodes.iter().filter(|&&b| a < b) {
            let has_leader = a == leader || b == leader;
            let has_hub = a == hub || b == hub;
            let fails = match partition {
                Partition::QuorumLoss | Partition::Chained => !has_hub,
                Partition::Constrained => !has_hub || has_leader,
            };
            if fails {
                world.cut(a, b);
            }
        }
    }
}

fn measure_recovery<C: Consensus>(world: &mut World<C>) -> Availability {
    let (start, elections) = (world.now, world.elections());
    let steps = DURATION / STEP;
    let mut recovery = None;
    let mut served = 0;
    for step in 0..steps {
        let before = committed(world);
        world.up().into_iter().for_each(|node| propose(world, node));
        world.run(start + (step + 1) * STEP, |_| false);
        // Ignore the first step: the entries that it commits may have been proposed before the links failed.
        if committed(world) > before && step > 0 {
            recovery.get_or_insert(step);
            served += 1;
        }
    }
    let since = steps - recovery.unwrap_or(0);
    Availability {
        recovery: recovery.map(|step| (step * STEP) as f64 / ELECTION as f64),
        elections: world.elections() - elections,
        availability: served as f64 / since as f64,
    }
}

pub(super) fn table(contenders: &[Contender], effort: Effort, head: Vec<String>) -> Table {
    let mut rows = Vec::new();
    for (name, partition) in [
        ("quorum loss", Partition::QuorumLoss),
        ("constrained election", Partition::Constrained),
        ("chained", Partition::Chained),
    ] {
        let outcomes: Vec<Vec<Availability>> =
            contenders.iter().map(|c| trials(effort.of(500), |seed| (c.partial)(partition, seed))).collect();
        let mut push = |what: &str, show: &dyn Fn(&[Availability]) -> String| {
            let cells = outcomes.iter().map(|all| show(all));
            rows.push(std::iter::once(format!("{name}: {what}")).chain(cells).collect::<Vec<String>>());
        };
        push("time until commits resume, median / 99 %", &|all| {
            spread(&Times::new(all.iter().map(|one| one.recovery)))
        });
        push("commits never resume", &|all| {
            let never = all.iter().filter(|one| one.recovery.is_none()).count();
            format!("{:.1} %", 100.0 * never as f64 / all.len() as f64)
        });
        let mean = |all: &[Availability], of: fn(&Availability) -> f64| {
            all.iter().map(of).sum::<f64>() / all.len() as f64
        };
        push("leaders elected within 50 timeouts", &|all| {
            format!("{:.1}", mean(all, |one| one.elections as f64))
        });
        push("availability after that", &|all| format!("{:.0} %", 100.0 * mean(all, |one| one.availability)));
    }
    Table { title: "Partial partitions", head, rows }
}
