//! Tests of topics in the simulator: correct code violates no property, the same seed gives the same run, and
//! every planted bug is found.
//!
//! Any change to the shards' code changes the run that a seed produces. So each test has settings under
//! which most seeds produce the situation that it needs.

use quorate_sim::{Effort, Failure, Options, Plant, Protocol, Sites, explore, run, shrink};

use crate::common;

/// The number of seeds that are searched for a planted bug, or for a situation that must occur.
const SEEDS: u64 = 30;

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Topics, seed, ..Options::default() }
}

/// Returns the options of short runs with this many members, these faults and these settings.
fn directed(nodes: usize, faults: &str, settings: &str) -> Options {
    let mut options = Options { nodes: Some(nodes), ..options(0) };
    options.plan.allow(faults).expect("a list of faults");
    options.plan.set(&format!("chaos_us=5000000,{settings}")).expect("settings");
    options
}

#[test]
fn the_first_seeds_violate_no_property() {
    for (seed, core) in (0..6).zip(Protocol::CONSENSUS.into_iter().cycle()) {
        assert_eq!(run(&Options { sites: Some(Sites::Groups(core)), ..options(seed) }, None).failure, None);
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    let mut lines = 0;
    let options = directed(3, "crash", "faults.crash=2");
    assert_eq!(run(&options, None), run(&options, Some(&mut |_| lines += 1)));
    assert!(lines > 20);
}

/// A sweep derives the current time from the clocks of a majority. While a member is down, that majority can
/// include a clock that is a year behind. The next sweep must not conclude that the consumer groups have been
/// idle for a year.
#[test]
fn a_clock_that_is_behind_expires_no_committed_offset() {
    let settings = "faults.wrong-clock=2,faults.crash=2,faults.every_us=350000,faults.down_us=2000000";
    explore(0..2, 2, directed(3, "wrong-clock,crash", settings), |report| {
        assert_eq!(report.failure, None);
        true
    });
}

/// Each bug with the property that it must violate.
const PLANTED: &[(Plant, &str)] = &[
    (Plant::SequencesForgotten, "ProducerOrder"),
    (Plant::TailDeletedEarly, "Durable"),
    (Plant::SegmentsSwept, "CopiesKept"),
    (Plant::FencedBlobListed, "Durable"),
    (Plant::StaleOutOfRange, "RangeTrue"),
    (Plant::BatchAfterMarker, "MarkerFinal"),
    (Plant::AbortedSupersedes, "NewestKept"),
    (Plant::TombstoneDroppedFirst, "DeletedStays"),
    (Plant::RevocationAssumed, "SingleOwner"),
];

/// Returns the options of a run with a planted bug, and with settings under which that bug shows often.
fn planted(plant: Plant) -> Options {
    let options = match plant {
        // Use one member: with several, comparing the replicas' states would find the bug before a client
        // does.
        Plant::SequencesForgotten => directed(
            1,
            "crash",
            "faults.crash=2,faults.every_us=1000000,faults.down_us=30000,checkpoint_every=1",
        ),
        Plant::TailDeletedEarly => directed(1, "none", "files.sync_ms=200"),
        // One replica acknowledges a block so late that a sweep has already removed the other replica's copy.
        Plant::FencedBlobListed => directed(
            2,
            "blocks-slow",
            "faults.blocks-slow=2,faults.every_us=1000000,files.sweep_ms=200,files.repair_ms=100",
        ),
        Plant::StaleOutOfRange => directed(3, "none", "timing.apply_us=200000,load.clients=5"),
        _ => directed(1, "none", "files.sweep_ms=900,files.repair_ms=500"),
    };
    Options { plant: Some(plant), ..options }
}

fn find(plant: Plant, property: &str) -> Failure {
    common::find(&planted(plant), SEEDS, &[property])
}

#[test]
fn the_run_of_a_planted_bug_is_shrunk() {
    let (plant, property) = PLANTED[1];
    let failure = find(plant, property);
    let shrunk = shrink(&failure, Effort { events: 60_000, time: None, jobs: 2 }, &mut |_, _| {});
    assert!(shrunk.after.events < shrunk.before.events, "{} instead of {}", shrunk.after, shrunk.before);
    assert_eq!(run(&shrunk.failure.options, None).failure, Some(shrunk.failure));
}

mod long {
    use super::*;

    /// The number of seeds that are run under each consensus protocol. `quorate-lab sim` runs more.
    const CORRECT: u64 = 2;

    #[test]
    fn volumes_and_shards_are_added_under_faults() {
        let mut missing = vec!["added volumes used", "added shards used"];
        for seed in 0..8 {
            let mut options = options(seed);
            options.plan.set(&format!("files.has_growth=1,files.has_trash={}", seed % 2)).expect("settings");
            let report = run(&options, None);
            assert_eq!(report.failure, None, "seed {seed}");
            missing.retain(|name| !report.stats.files.contains_key(name));
        }
        assert!(missing.is_empty(), "no run had {missing:?}");
    }

    #[test]
    fn topics_come_back_from_the_trash_with_every_acknowledged_write() {
        let mut missing = vec!["topics restored", "requests for trashed topics"];
        for seed in 0..8 {
            let mut options = options(seed);
            options.plan.set("files.has_trash=1").expect("a setting");
            let report = run(&options, None);
            assert_eq!(report.failure, None);
            missing.retain(|name| !report.stats.files.contains_key(name));
        }
        assert!(missing.is_empty(), "no run had {missing:?}");
    }

    #[test]
    fn no_property_is_violated() {
        let mut missing = vec![
            "batches acknowledged",
            "batches repeated",
            "batches out of sequence",
            "offloads",
            "blocks derived",
            "blocks not derived",
            "trims of segments",
            "offsets committed",
            "offsets out of range",
            "blocks removed",
            "transactions committed",
            "transactions aborted",
            "transactions abandoned",
            "transactions refused",
            "offsets in transactions",
            "batches fenced",
            "segments compacted",
            "expiries of tombstones",
            "revocations",
            "classic joins of mixed groups",
            "running groups upgraded",
            "running groups downgraded",
        ];
        for seed in 0..SEEDS {
            let sites = Some(Sites::Groups(Protocol::CONSENSUS[seed as usize % Protocol::CONSENSUS.len()]));
            let report = run(&Options { sites, ..options(seed) }, None);
            assert_eq!(report.failure, None);
            missing.retain(|name| !report.stats.files.contains_key(name));
            if missing.is_empty() && seed + 1 >= CORRECT * Protocol::CONSENSUS.len() as u64 {
                return;
            }
        }
        panic!("no run had {missing:?}");
    }

    #[test]
    fn every_planted_bug_is_found_by_a_seed_that_passes_without_it() {
        let all = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Topics));
        assert!(all.eq(PLANTED.iter().map(|(plant, _)| plant)), "every bug must have a row");
        for &(plant, property) in PLANTED {
            let found = find(plant, property);
            assert_eq!(
                run(&Options { plant: None, ..found.options }, None).failure,
                None,
                "without {plant:?}"
            );
        }
    }
}
