//! Recovery: the work of a new leader for entries that may or may not be committed.
//!
//! A leader has replicated many entries, and crashes before it learns that any of them is committed. The next
//! leader must commit them. Raft does so by committing the first entry of its own term, and resends nothing.
//! Zab first synchronizes the histories of the followers, which are already equal. Paxos proposes every entry
//! again under its own ballot, because Lamport's phase 1 covers all slots at once, but phase 2 must run for
//! each slot.
//!
//! A second experiment measures how a follower that missed entries catches up.

use quorate_protocol::{Consensus, Event};

use super::setup::{DELAY, ELECTION, command, committed, with_leader};
use super::{Contender, Table, chart};
use crate::report::Drawing;
use crate::svg::{Axis, Scale};
use crate::world::Delay;

#[derive(Clone, Copy, Debug)]
pub(crate) struct RecoveryCost {
    messages: u64,
    bytes: u64,
    /// The time in message delays, counted from the election or from when the follower became reachable.
    delays: f64,
}

/// Measures what it costs a new leader to commit `entries` uncertain entries: entries that the old leader had
/// replicated, but did not yet know to be committed.
pub(super) fn recover<C: Consensus>(entries: u64) -> RecoveryCost {
    let (mut world, leader) = with_leader::<C>(3, Delay::Fixed(DELAY), 1);
    let known = world.commit(leader);
    world.inject(leader, Event::Propose(vec![command(); entries as usize]));
    let others: Vec<_> = world.up().into_iter().filter(|&node| node != leader).collect();
    let replicated = |world: &crate::world::World<C>| {
        others.iter().all(|&node| world.core(node).status().last.index.0 >= known + entries)
    };
    // The leader crashes before the acknowledgements arrive.
    assert!(world.run(world.now + 1_000 * DELAY, replicated), "the entries are replicated");
    world.stop(leader, true);
    world.count();
    let limit = world.now + 50 * ELECTION;
    let elected = world.run(limit, |world| world.leader().is_some());
    let since = world.now;
    let done = world.run(limit, |world| committed(world) > known + entries);
    assert!(elected && done, "the next leader commits what a majority has");
    let (traffic, delays) = (world.traffic(), (world.now - since) as f64 / DELAY as f64);
    RecoveryCost { messages: traffic.messages, bytes: traffic.bytes, delays }
}

/// Measures what it costs a follower to catch up after it has missed `entries` entries.
pub(super) fn catch_up<C: Consensus>(entries: u64) -> RecoveryCost {
    let (mut world, leader) = with_leader::<C>(3, Delay::Fixed(DELAY), 1);
    let away = world.up().into_iter().find(|&node| node != leader).expect("there are three nodes");
    world.up().into_iter().filter(|&node| node != away).for_each(|node| world.cut(away, node));
    let upto = world.commit(leader) + entries;
    world.inject(leader, Event::Propose(vec![command(); entries as usize]));
    assert!(
        world.run(world.now + ELECTION / 2, |world| world.commit(leader) >= upto),
        "two nodes are a majority"
    );
    world.repair_links();
    world.count();
    world.inject(leader, Event::LinkReset(away));
    let since = world.now;
    assert!(
        world.run(world.now + 50 * ELECTION, |world| world.commit(away) >= upto),
        "the follower catches up"
    );
    let (traffic, delays) = (world.traffic(), (world.now - since) as f64 / DELAY as f64);
    RecoveryCost { messages: traffic.messages, bytes: traffic.bytes, delays }
}

/// The numbers of uncertain entries that are measured. An uncertain entry is replicated, but not known to be
/// committed.
const SIZES: [u64; 5] = [1, 10, 100, 1_000, 10_000];

pub(super) fn table(contenders: &[Contender], head: Vec<String>) -> (Table, Drawing) {
    let mut rows = Vec::new();
    let mut points: Vec<Vec<(f64, f64)>> = contenders.iter().map(|_| Vec::new()).collect();
    let mut push = |name: String, outcomes: &[RecoveryCost], show: fn(&RecoveryCost) -> String| {
        rows.push(std::iter::once(name).chain(outcomes.iter().map(show)).collect::<Vec<String>>());
    };
    for entries in SIZES {
        let outcomes: Vec<RecoveryCost> = contenders.iter().map(|c| (c.recovery)(entries)).collect();
        for (line, outcome) in points.iter_mut().zip(&outcomes) {
            line.push((entries as f64, outcome.bytes as f64));
        }
        push(format!("{entries} uncertain: messages"), &outcomes, |one| one.messages.to_string());
        push(format!("{entries} uncertain: KiB"), &outcomes, |one| {
            format!("{:.1}", one.bytes as f64 / 1024.0)
        });
        push(format!("{entries} uncertain: message delays after the election"), &outcomes, |one| {
            format!("{:.0}", one.delays)
        });
    }
    let outcomes: Vec<RecoveryCost> = contenders.iter().map(|c| (c.catch_up)(10_000)).collect();
    push("follower 10000 entries behind: messages".into(), &outcomes, |one| one.messages.to_string());
    push("follower 10000 entries behind: KiB".into(), &outcomes, |one| {
        format!("{:.1}", one.bytes as f64 / 1024.0)
    });
    push("follower 10000 entries behind: message delays".into(), &outcomes, |one| {
        format!("{:.0}", one.delays)
    });
    let x =
        Axis::new("uncertain entries", Scale::Logarithmic(1.0, 10_000.0), &[1.0, 10.0, 100.0, 1e3, 1e4], "");
    let marks = [100.0, 1e3, 1e4, 1e5, 1e6, 1e7];
    let y = Axis::new("bytes sent until all are committed", Scale::Logarithmic(100.0, 1e7), &marks, "");
    let lines = contenders.iter().map(|c| c.name).zip(points).collect();
    let drawing =
        chart("compare-recovery.svg", "Bytes that a new leader sends for uncertain entries", (x, y), lines);
    (Table { title: "Recovery", head, rows }, drawing)
}
