//! Random runs with faults: every property is checked after every step, and the cluster must recover.
//!
//! `ZAB_SEED=n` runs one seed and shows the end of its transcript if it fails; `ZAB_SEEDS=n` runs n seeds.

use crate::common::Adapter;

#[test]
fn the_first_seeds_break_nothing() {
    quorate_golden::chaos::check_seeds::<Adapter>(40);
}

mod long {
    use super::*;

    #[test]
    fn random_faults_break_nothing_and_service_recovers() {
        quorate_golden::chaos::check_seeds::<Adapter>(500);
    }
}
