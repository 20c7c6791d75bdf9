//! Random fault runs (storms) of two-phase and three-phase commit, with single-process and replicated sites.
//! The safety properties of atomic commit (AC1 to AC3 in the crate's documentation) hold after every step.
//! After a storm, every transaction is decided (AC5), and the result is serializable and the same at all
//! replicas.
//!
//! `COMMIT_SEEDS=n` runs n storms of each kind. The storms have found the following bugs. All were in
//! three-phase commit, and none caused a wrong decision. A transaction's *epoch* is the period of time in
//! which it started. A site's *floor* is the oldest epoch whose transactions the site accepts.
//!
//! * Each repeated PreCommit postponed the participant's own attempt to terminate the transaction, even when
//!   the coordinator did not receive the answers, or the participant had joined a later attempt.
//! * A majority depended on a participant that had not voted. That participant could not answer, because the
//!   transaction was below its floor. The coordinator could have answered, but was not asked.
//! * Participants committed a transaction without the coordinator. When their floor rose, they forgot the
//!   transaction, although the coordinator did not yet know of the commit.
//! * If a transaction had a `Ready` record and was below the floor, a decision to abort it was remembered for
//!   ever.

use crate::common::storm::{Tally, Weather, storm};
use quorate_commit::{Paper, Protocol, Retirement, Termination};

/// The number of storms (runs with random faults) of each kind.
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
    // Check that the runs with random faults were not trivial: they produced enough commits, aborts and
    // reads.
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

/// The `Skeen` and `Classical` terminations are correct if no message is lost or late, so that a site that
/// does not answer has really failed.
#[test]
fn all_terminations_of_three_phases_with_site_failures_only() {
    for termination in [Termination::Classical, Termination::Skeen] {
        let all = Weather::all(1, Protocol::ThreePhase(termination));
        storms(Weather { partitions: false, losses: false, prompt: true, ..all });
    }
}

#[test]
fn a_site_can_be_removed_once_it_has_retired_and_no_earlier() {
    let seeds = 0..given("COMMIT_SEEDS").unwrap_or(SEEDS / 2);
    for protocol in [Protocol::TwoPhase, Protocol::Parallel, Protocol::ThreePhase(Termination::Quorum)] {
        let run =
            |seed, stage| storm::<Paper>(seed, Weather { removal: Some(stage), ..Weather::all(3, protocol) });
        let clean =
            |seed| run(seed, Retirement::Complete).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
        let removed: usize = seeds.clone().map(|seed| clean(seed).removed_sites).sum();
        assert_eq!(removed as u64, seeds.end, "{protocol:?}: not every site has retired");
        let disagrees = |seed| run(seed, Retirement::Draining).is_err_and(|what| what.contains("AC1"));
        assert!((0..1_000).any(disagrees), "{protocol:?}");
    }
}
