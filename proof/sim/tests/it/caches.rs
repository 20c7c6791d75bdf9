//! Tests of caches in the simulator: correct code violates no property, the same seed gives the same run, and
//! every planted bug is found.

use quorate_sim::{Options, Plant, Protocol, Sites, run};

use crate::common;

/// The number of seeds within which a planted bug must be found.
const SEEDS: u64 = 1_000;

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Caches, seed, ..Options::default() }
}

#[test]
fn the_first_seeds_violate_no_property() {
    for (seed, core) in (0..9).zip(Protocol::CONSENSUS.into_iter().cycle()) {
        assert_eq!(run(&Options { sites: Some(Sites::Groups(core)), ..options(seed) }, None).failure, None);
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(&options(0), None), run(&options(0), Some(&mut |_| {})));
}

#[test]
fn every_planted_bug_is_found_by_a_seed_that_passes_without_it() {
    let bugs = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Caches));
    assert_ne!(bugs.clone().count(), 0);
    for &plant in bugs {
        let planted = Options { protocol: Protocol::Caches, plant: Some(plant), ..Options::default() };
        let found = common::find_case("", &planted, SEEDS, &|failure, _| failure.property != "Liveness");
        assert_eq!(run(&Options { plant: None, ..found.options }, None).failure, None, "without {plant:?}");
    }
}

mod long {
    use super::*;

    #[test]
    fn no_property_is_violated() {
        let mut missing = vec![
            "answers of ex-leaders",
            "links broken",
            "rewrites",
            "transactions executed",
            "watches broken",
        ];
        for (seed, core) in (0..45).zip(Protocol::CONSENSUS.into_iter().cycle()) {
            let report = run(&Options { sites: Some(Sites::Groups(core)), ..options(seed) }, None);
            assert_eq!(report.failure, None);
            missing.retain(|name| !report.stats.files.contains_key(name));
        }
        assert!(missing.is_empty(), "no run had {missing:?}");
    }
}
