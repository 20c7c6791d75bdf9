//! Tests of topics in the simulator: correct code violates no property, the same seed gives the same run, and
//! every planted bug is found.

use quorate_sim::{Effort, Failure, Options, Plant, Protocol, Sites, explore, run, shrink};

/// The number of seeds that are searched for a planted bug whose known seed no longer finds it.
const SEEDS: u64 = 300;

/// The number of seeds that are run under each consensus protocol. `quorate-lab sim` runs more.
const CORRECT: u64 = 4;

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Topics, seed, ..Options::default() }
}

#[test]
fn no_property_is_violated() {
    let mut missing = vec![
        "batches acknowledged",
        "batches repeated",
        "batches out of sequence",
        "offloads",
        "trims of segments",
        "offsets committed",
        "offsets out of range",
        "blocks removed",
    ];
    for (protocol, first) in Protocol::CONSENSUS.into_iter().zip([0, CORRECT, 2 * CORRECT]) {
        let options = Options { sites: Some(Sites::Groups(protocol)), ..options(0) };
        let stats = explore(first..first + CORRECT, 2, options, |report| {
            assert_eq!(report.failure, None);
            true
        });
        missing.retain(|name| !stats.files.contains_key(name));
    }
    assert!(missing.is_empty(), "no run had {missing:?}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    let mut lines = 0;
    let report = run(&options(0), None);
    assert_eq!(report, run(&options(0), Some(&mut |_| lines += 1)));
    assert!(lines > 20);
}

/// While a member is down, a clock that is a year behind is part of the majority that dates a sweep. The next
/// sweep must not conclude that the consumer groups have been idle for a year.
#[test]
fn a_clock_that_is_behind_expires_no_committed_offset() {
    let mut options = Options { nodes: Some(3), ..options(0) };
    options.plan.allow("wrong-clock,crash").expect("a list of faults");
    let settings = "faults.wrong-clock=2,faults.crash=2,faults.every_us=350000,faults.down_us=2000000";
    options.plan.set(settings).expect("settings");
    explore(0..2, 2, options, |report| {
        assert_eq!(report.failure, None);
        true
    });
}

/// Each bug with the property that it must violate, and the seed that most recently found the bug.
const PLANTED: &[(Plant, &str, u64)] = &[
    (Plant::SequencesForgotten, "StoredOnce", 21),
    (Plant::TailDeletedEarly, "Durable", 2),
    (Plant::SegmentsSwept, "CopiesKept", 2),
    (Plant::FencedBlobListed, "Durable", 0),
    (Plant::StaleOutOfRange, "RangeTrue", 0),
];

/// Returns the options of a run with a planted bug, and with settings under which that bug shows often.
fn planted(seed: u64, plant: Plant) -> Options {
    let mut options = Options { plant: Some(plant), ..options(seed) };
    let (nodes, faults, settings) = match plant {
        // With several replicas, the comparison of their states would find the bug before a client does.
        Plant::SequencesForgotten => {
            (1, "crash", "faults.crash=2,faults.every_us=100000,faults.down_us=30000,checkpoint_every=1")
        }
        // One replica acknowledges a block so late that the other has already swept its copy.
        Plant::FencedBlobListed => (
            2,
            "blocks-slow",
            "faults.blocks-slow=2,faults.every_us=1000000,files.sweep_ms=200,files.repair_ms=100",
        ),
        Plant::StaleOutOfRange => (3, "none", "timing.apply_us=200000,load.clients=5"),
        _ => return options,
    };
    options.nodes = Some(nodes);
    options.plan.allow(faults).expect("a list of faults");
    options.plan.set(settings).expect("settings");
    options
}

fn find(plant: Plant, property: &str, seed: u64) -> Option<Failure> {
    let is_wanted = |failure: &Failure| failure.property == property;
    let mut found = run(&planted(seed, plant), None).failure.filter(is_wanted);
    if found.is_none() {
        explore(0..SEEDS, 2, planted(0, plant), |report| {
            found = found.take().or(report.failure.clone().filter(is_wanted));
            found.is_none()
        });
        println!("{plant:?} is now found by the seed {:?}", found.as_ref().map(|failure| failure.seed));
    }
    found
}

#[test]
fn every_planted_bug_is_found_by_a_seed_that_passes_without_it() {
    let all = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Topics));
    assert!(all.eq(PLANTED.iter().map(|(plant, ..)| plant)), "every bug must have a row");
    for &(plant, property, seed) in PLANTED {
        let found = find(plant, property, seed).unwrap_or_else(|| panic!("no seed finds {plant:?}"));
        assert_eq!(run(&Options { plant: None, ..found.options }, None).failure, None, "without {plant:?}");
    }
}

#[test]
fn a_failed_run_is_shrunk() {
    let (plant, property, seed) = PLANTED[1];
    let failure = find(plant, property, seed).expect("the bug is found");
    let shrunk = shrink(&failure, Effort { events: 60_000, time: None, jobs: 2 }, &mut |_, _| {});
    assert!(shrunk.after.events < shrunk.before.events, "{} instead of {}", shrunk.after, shrunk.before);
    assert_eq!(run(&shrunk.failure.options, None).failure, Some(shrunk.failure));
}
