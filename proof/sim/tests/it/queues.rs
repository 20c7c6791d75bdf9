//! Tests of queues in the simulator: correct code violates no property, the same seed gives the same run, and
//! every planted bug is found.

use quorate_sim::{Options, Plant, Protocol, run};

use crate::common;

/// The number of seeds within which a planted bug must be found.
const SEEDS: u64 = 1_000;

fn options() -> Options {
    Options { protocol: Protocol::Queues, ..Options::default() }
}

#[test]
fn the_first_seeds_violate_no_property_and_reach_the_rare_cases() {
    let stats = common::assert_passes(0..40, options());
    assert!(stats.answered > 40 * 20 && stats.transactions_committed > 40 * 5, "too little work: {stats:?}");
    assert!(stats.files["first deliveries"] > stats.answered, "too many deliveries are marked: {stats:?}");
    for name in [
        "dead letters",
        "entries that leave deferred commands",
        "entries that resume commands with the time",
        "feeds ended by the leader",
        "feeds given up for a snapshot",
        "feeds given up without a leader",
    ] {
        assert!(stats.files.get(name) > Some(&0), "no run had {name}");
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(&options(), None), run(&options(), Some(&mut |_| {})));
}

#[test]
fn every_planted_bug_violates_its_property_in_a_seed_that_passes_without_it() {
    let bugs = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Queues));
    assert_ne!(bugs.clone().count(), 0);
    for &plant in bugs {
        let property = plant.origin().strip_prefix("the property ").expect("a property");
        let found = common::find(&Options { plant: Some(plant), ..options() }, SEEDS, &[property]);
        assert_eq!(run(&Options { plant: None, ..found.options }, None).failure, None, "without {plant:?}");
    }
}
