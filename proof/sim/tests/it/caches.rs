//! Tests of caches in the simulator: correct code violates no property, the same seed gives the same run, and
//! every planted bug is found.

use quorate_sim::{Options, Plant, Protocol, Sites, run};

/// The number of seeds within which a planted bug must be found.
const SEEDS: u64 = 1_000;

/// Each bug with the first seed that found it. The search begins at that seed, and tries the other seeds if a
/// change to the product has made that seed miss the bug.
const PLANTED: &[(Plant, u64)] = &[
    (Plant::ReplyBeforeCommit, 1),
    (Plant::UncommittedKeyRead, 7),
    (Plant::EpochUnchecked, 7),
    (Plant::LeaseFromAnswer, 226),
    (Plant::BeginWithoutWait, 13),
    (Plant::BeforeImageDropped, 1),
    (Plant::RenameNotCopied, 21),
];

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Caches, seed, ..Options::default() }
}

#[test]
fn no_property_is_violated() {
    let mut missing =
        vec!["answers of ex-leaders", "links broken", "rewrites", "transactions executed", "watches broken"];
    for (seed, core) in (0..45).zip(Protocol::CONSENSUS.into_iter().cycle()) {
        let report = run(&Options { sites: Some(Sites::Groups(core)), ..options(seed) }, None);
        assert_eq!(report.failure, None);
        missing.retain(|name| !report.stats.files.contains_key(name));
    }
    assert!(missing.is_empty(), "no run had {missing:?}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(&options(0), None), run(&options(0), Some(&mut |_| {})));
}

#[test]
fn every_planted_bug_is_found_by_a_seed_that_passes_without_it() {
    let all = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Caches));
    assert!(all.eq(PLANTED.iter().map(|(plant, _)| plant)), "every bug must have a row");
    for &(plant, first) in PLANTED {
        let failure = |seed| run(&Options { plant: Some(plant), ..options(seed) }, None).failure;
        let found = (first..SEEDS).chain(0..first).filter_map(failure).find(|it| it.property != "Liveness");
        let found = found.unwrap_or_else(|| panic!("no seed finds {plant:?}"));
        println!("{plant:?}: seed {} violates {}", found.seed, found.property);
        assert_eq!(run(&options(found.seed), None).failure, None, "without {plant:?}");
    }
}
