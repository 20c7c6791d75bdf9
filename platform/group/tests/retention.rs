//! Tests how much of the applied log replicas retain for each other.

use std::collections::VecDeque;

use quorate_group::orderer::{Input, Limits, Orderer, Output};
use quorate_protocol::{Config, Consensus, Effect, Event, NodeId, Random, Recovered, Role};
use quorate_raft::Raft;

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// Three such entries are retained even if nobody needs them.
const ENTRY_BYTES: usize = 64 << 10;
const TICKS: u64 = 50;

type Replicas = [Orderer<Raft>; 3];

/// Delivers an input and all that follows from it, except to the replica that is `away`.
fn deliver(
    replicas: &mut Replicas,
    away: Option<usize>,
    at: usize,
    event: Event<<Raft as Consensus>::Message>,
) {
    let mut inputs = VecDeque::from([(at, event)]);
    while let Some((at, event)) = inputs.pop_front() {
        let mut out = Vec::new();
        if away != Some(at) {
            replicas[at].step(Input::Core(event), &mut out);
        }
        for output in out {
            match output {
                Output::Core(Effect::Write { seq, .. }) => inputs.push_back((at, Event::Durable(seq))),
                Output::Core(Effect::Send { to, message, .. }) => {
                    inputs.push_back((to.0 as usize - 1, Event::Receive { from: VOTERS[at], message }));
                }
                _ => {}
            }
        }
    }
}

/// Writes entries, lets time pass, and takes checkpoints. Returns the lengths of the first two logs.
fn retained_after(replicas: &mut Replicas, away: Option<usize>, entries: usize) -> [u64; 2] {
    for _ in 0..entries {
        deliver(replicas, away, 0, Event::Propose(vec![vec![0; ENTRY_BYTES].into()]));
    }
    (0..TICKS).for_each(|_| (0..2).for_each(|at| deliver(replicas, away, at, Event::Tick)));
    [0, 1].map(|at| {
        deliver(replicas, away, at, Event::Compact(replicas[at].core().status().commit));
        let status = replicas[at].core().status();
        status.last.index - status.base.index
    })
}

/// Returns replicas of which the first leads.
fn elect(limits: Limits) -> Replicas {
    let limits = Limits { retain_unneeded_ticks: Some(TICKS), ..limits };
    let mut replicas = VOTERS.map(|id| {
        let core = Raft::recover(Config::new(id, VOTERS.to_vec()), Recovered::default(), Random::new(id.0));
        Orderer::new(core, limits)
    });
    (0..1_000).for_each(|_| deliver(&mut replicas, None, 0, Event::Tick));
    assert_eq!(replicas[0].core().status().role, Role::Leader);
    replicas
}

#[test]
fn older_entries_are_retained_only_if_a_replica_may_lack_them() {
    let replicas = &mut elect(Limits { retain_entries: 50, ..Limits::default() });
    assert_eq!(retained_after(replicas, None, 100), [50, 50]);
    assert_eq!(retained_after(replicas, None, 10), [10, 10]);
    assert_eq!(retained_after(replicas, None, 0), [3, 3]);

    assert_eq!(retained_after(replicas, Some(2), 20), [20, 20]);
    // Only the leader knows that a follower lags.
    assert_eq!(retained_after(replicas, Some(2), 10), [30, 10]);
    replicas[1].set_any_replica_away(true);
    assert_eq!(retained_after(replicas, Some(2), 10), [40, 20]);
    assert_eq!(retained_after(replicas, Some(2), 20), [50, 40]);
}

/// Returns replicas that retain ten entries, or thirty for the third, which already lacks twenty.
fn with_lagging_follower() -> Replicas {
    let [retain_bytes, retain_extra_bytes] = [10, 20].map(|entries| entries * ENTRY_BYTES);
    let mut replicas = elect(Limits { retain_bytes, retain_extra_bytes, ..Limits::default() });
    assert_eq!(retained_after(&mut replicas, None, 40), [10, 10]);
    assert_eq!(retained_after(&mut replicas, Some(2), 20), [20, 10]);
    assert_eq!([0, 1].map(|at| replicas[at].extra_retained_bytes()), [10 * ENTRY_BYTES, 0]);
    replicas
}

#[test]
fn a_follower_that_lags_beyond_the_usual_limit_catches_up_without_a_snapshot() {
    let replicas = &mut with_lagging_follower();
    (0..2).for_each(|_| _ = retained_after(replicas, None, 0));
    assert_eq!(replicas[2].core().status().last, replicas[0].core().status().last);
    assert_eq!(replicas[0].extra_retained_bytes(), 0);
    assert_eq!(retained_after(replicas, None, 0), [3, 3]);
}

#[test]
fn the_extra_entries_go_if_they_are_of_no_use_or_room_is_short() {
    let replicas = &mut with_lagging_follower();
    assert_eq!(retained_after(replicas, Some(2), 10)[0], 30);
    assert_eq!(retained_after(replicas, Some(2), 1)[0], 10);

    let retained = |change: fn(&mut Orderer<Raft>)| {
        let replicas = &mut with_lagging_follower();
        change(&mut replicas[0]);
        retained_after(replicas, Some(2), 0)[0]
    };
    assert_eq!(retained(|leader| leader.set_any_replica_away(true)), 10);
    assert_eq!(retained(|leader| leader.set_may_retain_extra(false)), 10);
    assert_eq!(retained(|leader| leader.step(Input::Shed, &mut Vec::new())), 2);
    assert_eq!(retained(|leader| leader.step(Input::Retain(15 * ENTRY_BYTES), &mut Vec::new())), 10);
    assert_eq!(retained(|leader| leader.step(Input::Retain(25 * ENTRY_BYTES), &mut Vec::new())), 20);
}
