//! Every planted bug of mirrors is found. The other tests of their world are in `proof/sim-mirror`.

use quorate_sim::{Options, Plant, Protocol, run};

use crate::common;

/// The number of seeds within which a planted bug must be found.
const SEEDS: u64 = 1_000;

#[test]
fn every_planted_bug_violates_its_property_in_a_seed_that_passes_without_it() {
    let bugs = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Mirror));
    assert_ne!(bugs.clone().count(), 0);
    for &plant in bugs {
        let planted = Options { protocol: Protocol::Mirror, plant: Some(plant), ..Options::default() };
        let found =
            common::find_case("", &planted, SEEDS, &|failure, _| plant.origin().ends_with(&failure.property));
        assert_eq!(run(&Options { plant: None, ..found.options }, None).failure, None, "without {plant:?}");
    }
}
