//! Correct code violates no property, the same seed gives the same run, and every planted bug is found.

use quorate_sim_base::faults::{FaultClass, Group};
use quorate_sim_base::plant::Plant;
use quorate_sim_base::protocol::Protocol;
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::verdict::report::Stats;
use quorate_sim_mirror::run;

/// The number of seeds within which a planted bug must be found.
const SEEDS: u64 = 1_000;

/// Each bug with the first seed that found it. The search begins there, and goes on if a change of the
/// product has changed that run.
const PLANTED: &[(Plant, u64)] = &[
    (Plant::ClaimNeverExpires, 220),
    (Plant::ClaimForEveryWaiter, 8),
    (Plant::FetchWithoutIfMatch, 3),
    (Plant::PieceUnchecked, 15),
    (Plant::LastPieceBeforeDigest, 0),
    (Plant::CachedWithoutProbe, 1),
    (Plant::PieceInUseEvicted, 4),
    (Plant::RingsNeverMeet, 2),
    (Plant::OlderRecordWins, 2),
];

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Mirror, seed, ..Options::default() }
}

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

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(&options(2), None), run(&options(2), Some(&mut |_| {})));
}

#[test]
fn every_planted_bug_violates_its_property_in_a_seed_that_passes_without_it() {
    let all = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Mirror));
    assert!(all.eq(PLANTED.iter().map(|(plant, _)| plant)), "every bug must have a row");
    for &(plant, first) in PLANTED {
        let failure = |seed| run(&Options { plant: Some(plant), ..options(seed) }, None).failure;
        let mut failures = (first..SEEDS).chain(0..first).filter_map(failure);
        let found = failures.find(|failure| plant.origin().ends_with(&failure.property));
        let seed = found.unwrap_or_else(|| panic!("no seed finds {plant:?}")).seed;
        println!("{plant:?}: seed {seed}");
        assert_eq!(run(&options(seed), None).failure, None, "without {plant:?}");
    }
}

/// In this run a reader has so many pulls at once that its own link slows them down. If it reported their
/// holders as slow, a piece would be fetched from the origin again.
#[test]
fn a_reader_with_a_crowded_link_calls_no_holder_slow() {
    assert_eq!(run(&options(7402), None).failure, None);
}
