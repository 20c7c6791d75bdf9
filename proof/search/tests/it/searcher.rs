//! Tests the search on puzzles and protocols whose numbers of states are published.

use quorate_search::{Bounds, System, search};

const ALL: Bounds = Bounds { states: 1_000_000, depth: 1_000 };

/// The water jugs of "Die Hard", as in Lamport's TLA+ course: with jugs of 3 and 5 gallons, measure 4. There
/// are 16 states, and the goal takes 6 steps.
struct Jugs {
    /// Whether measuring 4 gallons counts as a violation, so that the search returns the puzzle's solution.
    wanted: bool,
}

impl System for Jugs {
    type State = (u8, u8);
    type Action = &'static str;

    fn start(&mut self) -> Vec<(u8, u8)> {
        vec![(0, 0)]
    }

    fn successors(&mut self, &(small, big): &(u8, u8), found: &mut Vec<(&'static str, (u8, u8))>) {
        let (into_big, into_small) = (small.min(5 - big), big.min(3 - small));
        found.extend([
            ("fill small", (3, big)),
            ("fill big", (small, 5)),
            ("empty small", (0, big)),
            ("empty big", (small, 0)),
            ("small to big", (small - into_big, big + into_big)),
            ("big to small", (small + into_small, big - into_small)),
        ]);
    }

    fn violation(&mut self, &(_, big): &(u8, u8)) -> Option<String> {
        (self.wanted && big == 4).then(|| "four gallons".to_string())
    }

    fn describe(&self, _: &(u8, u8), action: &&'static str, to: &(u8, u8)) -> String {
        format!("{action}: {to:?}")
    }
}

#[test]
fn the_jugs_have_sixteen_states() {
    let outcome = search(&mut Jugs { wanted: false }, ALL, |_, _| {});
    assert_eq!((outcome.states, outcome.steps, outcome.complete), (16, 96, true));
    assert_eq!(outcome.counterexample, None);
}

#[test]
fn the_shortest_path_to_four_gallons_has_six_steps() {
    let outcome = search(&mut Jugs { wanted: true }, ALL, |_, _| {});
    let found = outcome.counterexample.expect("a path");
    assert_eq!(found.steps.len(), 6);
    assert_eq!(found.what, "four gallons");
    assert_eq!(found.steps[0], "fill big: (0, 5)");
    assert_eq!(found.steps[5], "big to small: (3, 4)");
}

#[test]
fn bounds_are_kept_and_reported() {
    let few = search(&mut Jugs { wanted: false }, Bounds { states: 10, ..ALL }, |_, _| {});
    assert_eq!((few.states, few.complete), (10, false));
    let near = search(&mut Jugs { wanted: false }, Bounds { depth: 1, ..ALL }, |_, _| {});
    assert_eq!((near.states, near.depth, near.complete), (3, 1, false));
}

/// Two-phase commit as specified in TLA+ by Gray and Lamport ("Consensus on Transaction Commit", 2006): 288
/// states with three participants, 8,832 with five.
struct TwoPhase {
    participants: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Working,
    Prepared,
    Committed,
    Aborted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Phases {
    parts: [Phase; 5],
    manager: Phase,
    /// A bit set of the participants that have told the transaction manager that they are prepared.
    knows: u8,
    sent: u8,
    commit_sent: bool,
    abort_sent: bool,
}

impl System for TwoPhase {
    type State = Phases;
    type Action = usize;

    fn start(&mut self) -> Vec<Phases> {
        let parts = [Phase::Working; 5];
        let manager = Phase::Working;
        vec![Phases { parts, manager, knows: 0, sent: 0, commit_sent: false, abort_sent: false }]
    }

    fn successors(&mut self, state: &Phases, found: &mut Vec<(usize, Phases)>) {
        let all = (1u8 << self.participants) - 1;
        if state.manager == Phase::Working {
            found.push((0, Phases { manager: Phase::Aborted, abort_sent: true, ..*state }));
            if state.knows == all {
                found.push((0, Phases { manager: Phase::Committed, commit_sent: true, ..*state }));
            }
        }
        for at in 0..self.participants {
            let bit = 1 << at;
            let becomes = |part| {
                let mut next = *state;
                next.parts[at] = part;
                next
            };
            if state.manager == Phase::Working && state.sent & bit != 0 {
                found.push((at, Phases { knows: state.knows | bit, ..*state }));
            }
            if state.parts[at] == Phase::Working {
                found.push((at, Phases { sent: state.sent | bit, ..becomes(Phase::Prepared) }));
                found.push((at, becomes(Phase::Aborted)));
            }
            if state.commit_sent {
                found.push((at, becomes(Phase::Committed)));
            }
            if state.abort_sent {
                found.push((at, becomes(Phase::Aborted)));
            }
        }
    }

    fn violation(&mut self, state: &Phases) -> Option<String> {
        let is = |part| state.parts.contains(&part);
        (is(Phase::Committed) && is(Phase::Aborted)).then(|| "some commit and some abort".to_string())
    }

    fn describe(&self, _: &Phases, at: &usize, to: &Phases) -> String {
        format!("{at}: {to:?}")
    }
}

#[test]
fn two_phase_commit_has_the_published_states() {
    for (participants, states) in [(3, 288), (5, 8_832)] {
        let outcome = search(&mut TwoPhase { participants }, ALL, |_, _| {});
        assert_eq!((outcome.states, outcome.complete), (states, true), "{participants} participants");
        assert_eq!(outcome.counterexample, None);
    }
}
