//! Random runs with faults: every property is checked after every step, and the cluster must recover.
//!
//! `ZAB_SEED=n` runs one seed and shows the end of its transcript if it fails; `ZAB_SEEDS=n` runs as many.

use crate::common::Adapter;
use quorate_golden::Detail;
use quorate_golden::chaos::{Stats, chaos};

/// Steps of a run with faults.
const STEPS: usize = 2_000;

const SEEDS: u64 = 500;

fn given(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|value| value.parse().ok())
}

#[test]
fn random_faults_break_nothing_and_service_recovers() {
    if let Some(seed) = given("ZAB_SEED") {
        chaos::<Adapter>(seed, STEPS, Detail::Full).unwrap_or_else(|what| panic!("{what}"));
        return;
    }
    let seeds = given("ZAB_SEEDS").unwrap_or(SEEDS);
    let mut all = Stats::default();
    for seed in 0..seeds {
        all.add(chaos::<Adapter>(seed, STEPS, Detail::Silent).unwrap_or_else(|what| panic!("{what}")));
    }
    println!("{all:?}");
    // Enough happened for the result to mean something.
    assert!(all.leaders as u64 > 3 * seeds / 2, "{all:?}");
    assert!(all.committed > 40 * seeds, "{all:?}");
    assert!(all.snapshots as u64 > seeds, "{all:?}");
    assert!(all.served as u64 > 8 * seeds, "{all:?}");
    assert!(all.changes as u64 > seeds, "{all:?}");
    assert!(all.transfers as u64 > seeds / 2, "{all:?}");
    assert!(all.damaged as u64 > seeds / 2, "{all:?}");
}
