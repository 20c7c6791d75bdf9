//! Tests of resharding in the simulator.

use quorate_sim::{Options, Plant, Protocol, run};

use crate::common;

/// The number of seeds within which a planted bug must be found.
const SEEDS: u64 = 1_000;

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Shards, seed, ..Options::default() }
}

#[test]
fn every_planted_bug_is_found_by_a_seed_that_passes_without_it() {
    for &plant in Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Shards)) {
        let planted = Options { plant: Some(plant), ..options(0) };
        let found = common::find_case("", &planted, SEEDS, &|_, _| true);
        assert_eq!(run(&Options { plant: None, ..found.options }, None).failure, None, "without {plant:?}");
    }
}

mod long {
    use super::*;

    #[test]
    fn the_same_seed_is_the_same_run() {
        assert_eq!(run(&options(0), None), run(&options(0), Some(&mut |_| {})));
    }

    #[test]
    fn no_property_is_violated() {
        let mut missing = vec![
            "maps repaired",
            "migrations aborted",
            "migrations completed",
            "requests declined",
            "shards removed",
        ];
        for seed in 0..40 {
            let report = run(&options(seed), None);
            assert_eq!(report.failure, None);
            missing.retain(|name| !report.stats.files.contains_key(name));
        }
        assert!(missing.is_empty(), "no run had {missing:?}");
    }
}
