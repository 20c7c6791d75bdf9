//! Correct code violates no property, and the same seed gives the same run. The planted bugs are tested in
//! `proof/sim`, which has their recorded seeds.

use quorate_sim_base::faults::{FaultClass, Group};
use quorate_sim_base::protocol::Protocol;
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::verdict::report::Stats;
use quorate_sim_mirror::run;

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Mirror, seed, ..Options::default() }
}

#[test]
fn the_first_seeds_violate_no_property() {
    for seed in 0..10 {
        assert_eq!(run(&options(seed), None).failure, None);
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(&options(2), None), run(&options(2), Some(&mut |_| {})));
}

mod long {
    use super::*;

    #[test]
    fn no_property_is_violated() {
        let mut stats = Stats::default();
        for seed in 0..80 {
            let report = run(&options(seed), None);
            assert_eq!(report.failure, None);
            stats += &report.stats;
        }
        let outcomes = [
            "damaged pieces found",
            "pulls resumed",
            "puts refused",
            "reads cut by a digest",
            "reads cut by the origin",
            "reads relayed",
            "values found",
        ];
        for name in outcomes {
            assert!(stats.files.contains_key(name), "no run had {name}");
        }
        for class in FaultClass::ALL.iter().filter(|class| class.group() == Group::Mirror) {
            assert!(stats.faults[class.counters()[0] as usize] > 0, "no run had {}", class.name());
        }
    }
}
