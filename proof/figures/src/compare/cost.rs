//! The cost of an operation without faults.
//!
//! A client proposes an entry, waits until its node knows that the entry is committed, and proposes the next
//! one. If the client proposes a batch of entries at once, they travel in the same messages. The unit of time
//! is the one-way delay of a message, so a round trip takes two units.

use quorate_protocol::{Consensus, Event, NodeId};

use super::setup::{DELAY, ELECTION, command, with_leader};
use super::{Contender, Table};
use crate::world::{Delay, Time};

/// The number of operations in one measurement.
const OPERATIONS: u64 = 1_000;

/// The group size and the workload of one measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    nodes: u64,
    /// The number of entries that are proposed at once.
    batch: u64,
    /// Whether the client's node is a follower, which forwards the proposals.
    through_follower: bool,
}

/// The cost of one operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    messages: f64,
    bytes: f64,
    /// The time until the client's node knows that the entry is committed, in one-way message delays.
    delays: f64,
    /// The number of messages per election timeout while the group is idle.
    idle: f64,
}

pub(super) fn measure<C: Consensus>(setting: &Setting) -> Cost {
    let (mut world, leader) = with_leader::<C>(setting.nodes, Delay::Fixed(DELAY), 1);
    world.count();
    world.run(world.now + 10 * ELECTION, |_| false);
    let idle = world.traffic().messages as f64 / 10.0;
    let follower = world.up().into_iter().find(|&node| node != leader).unwrap_or(leader);
    let node: NodeId = if setting.through_follower { follower } else { leader };
    world.count();
    let mut took: Time = 0;
    let rounds = OPERATIONS / setting.batch;
    for _ in 0..rounds {
        let (start, upto) = (world.now, world.commit(leader) + setting.batch);
        world.inject(node, Event::Propose(vec![command(); setting.batch as usize]));
        let deadline = world.now + 1_000 * DELAY;
        assert!(
            world.run(deadline, |world| world.commit(node) >= upto),
            "without faults every entry is committed"
        );
        took += world.now - start;
        // Deliver the remaining messages, so that they are not counted for the next operation.
        world.run(world.now + 4 * DELAY, |_| false);
    }
    let traffic = world.traffic();
    let operations = (rounds * setting.batch) as f64;
    Cost {
        messages: traffic.messages as f64 / operations,
        bytes: traffic.bytes as f64 / operations,
        delays: took as f64 / (rounds * DELAY) as f64,
        idle,
    }
}

pub(super) fn table(contenders: &[Contender], head: Vec<String>) -> Table {
    let alone = Setting { nodes: 3, batch: 1, through_follower: false };
    let costs = |setting: &Setting| -> Vec<Cost> { contenders.iter().map(|c| (c.cost)(setting)).collect() };
    let mut rows = Vec::new();
    for (name, setting) in [
        ("one at a time", alone),
        ("one at a time, five nodes", Setting { nodes: 5, ..alone }),
        ("one at a time, through a follower", Setting { through_follower: true, ..alone }),
        ("100 at once", Setting { batch: 100, ..alone }),
    ] {
        let costs = costs(&setting);
        let mut push = |what: &str, show: &dyn Fn(&Cost) -> String| {
            let cells = costs.iter().map(show);
            rows.push(std::iter::once(format!("{name}: {what}")).chain(cells).collect::<Vec<String>>());
        };
        push("messages per operation", &|cost| format!("{:.2}", cost.messages));
        push("bytes per operation", &|cost| format!("{:.0}", cost.bytes));
        push("message delays until committed", &|cost| format!("{:.1}", cost.delays));
        if name == "one at a time" {
            push("messages per election timeout when idle", &|cost| format!("{:.0}", cost.idle));
        }
    }
    Table { title: "Cost of an operation", head, rows }
}
