//! Storms of processes and of groups, in two phases and in three. AC1 to AC3 hold after every step;
//! afterwards every transaction is decided (AC5), and the result is serializable and the same at all
//! replicas.
//!
//! `COMMIT_SEEDS=n` runs this many of each kind. They have found these bugs, all in three phases and none a
//! wrong decision:
//!
//! * A coordinator that repeated PreCommit delayed, each time, the participant's own attempt, although it did
//!   not receive the answers, or the participant had joined a later attempt.
//! * A member of the majority that had not voted, and whose floor was above the transaction, could not
//!   answer; the coordinator, which could, was not asked.
//! * Participants that had committed among themselves forgot the transaction below their floor before the
//!   coordinator knew.
//! * A decision to abort a ready transaction below the floor was remembered for ever.

use crate::common::storm::{Tally, Weather, storm};
use quorate_commit::{Paper, Protocol, Termination};

/// The number of storms of each kind.
const SEEDS: u64 = 100;

fn given(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|value| value.parse().ok())
}

fn storms(weather: Weather) {
    let mut all = Tally::default();
    let seeds = given("COMMIT_SEEDS").unwrap_or(SEEDS);
    for seed in 0..seeds {
        let tally = storm::<Paper>(seed, weather).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
        all.committed += tally.committed;
        all.aborted += tally.aborted;
        all.reads += tally.reads;
    }
    println!("{weather:?}: {all:?}");
    let seeds = seeds as usize;
    // Check that the storms really had faults and transactions.
    assert!(all.committed > 5 * seeds && all.aborted > seeds && all.reads > seeds, "{all:?}");
}

#[test]
fn processes_in_two_phases() {
    storms(Weather::all(1, Protocol::TwoPhase));
}

#[test]
fn groups_in_two_phases() {
    storms(Weather::all(3, Protocol::TwoPhase));
}

#[test]
fn processes_in_parallel() {
    storms(Weather::all(1, Protocol::Parallel));
}

#[test]
fn groups_in_parallel() {
    storms(Weather::all(3, Protocol::Parallel));
}

#[test]
fn processes_in_three_phases() {
    storms(Weather::all(1, Protocol::ThreePhase(Termination::Quorum)));
}

#[test]
fn groups_in_three_phases() {
    storms(Weather::all(3, Protocol::ThreePhase(Termination::Quorum)));
}

/// Where silence means failure and no message is lost, Skeen's termination and the classical timeouts are
/// correct.
#[test]
fn all_terminations_of_three_phases_with_site_failures_only() {
    for termination in [Termination::Classical, Termination::Skeen] {
        let all = Weather::all(1, Protocol::ThreePhase(termination));
        storms(Weather { partitions: false, losses: false, prompt: true, ..all });
    }
}
