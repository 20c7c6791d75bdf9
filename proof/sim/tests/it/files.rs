//! The world of files: runs without violations, runs that repeat, and planted bugs that are found within a
//! thousand seeds.

use std::collections::BTreeSet;

use quorate_sim::files::{Fault, Options, Plant, explore, run};

const SEEDS: u64 = 1_000;

/// The number of seeds that are run without a planted bug. `quorate-lab sim` runs more.
const CORRECT: u64 = 200;

#[test]
fn no_property_is_violated() {
    let mut seen = BTreeSet::<&str>::new();
    explore(0..CORRECT, 2, &Options::default(), |report| {
        assert!(report.violation.is_none(), "{report}");
        seen.extend(report.counts.keys());
        true
    });
    let outcomes = [
        "moves settled",
        "blocks removed",
        "buckets deleted",
        "outcomes unknown",
        "requests failed",
        "reads failed",
        "starts without all blocks",
        "versions expired",
        "uploads expired",
        "members removed",
        "removals refused",
        "folders refused",
        "statuses ok",
        "uploads beside a hang",
    ];
    for name in Fault::ALL.iter().map(|fault| fault.name()).chain(outcomes) {
        assert!(seen.contains(name), "no run had {name}");
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    let mut hashes = BTreeSet::new();
    for seed in 0..10 {
        let (options, mut lines) = (Options { seed, ..Options::default() }, 0);
        let report = run(&options, None);
        assert_eq!(report, run(&options, Some(&mut |_| lines += 1)));
        assert!(lines > 20 && hashes.insert(report.trace_hash), "seed {seed}: {lines} lines");
    }
}

/// Returns the property that a bug must be seen to violate. It may violate others first.
fn property(plant: Plant) -> &'static str {
    match plant {
        Plant::AckBeforeSync | Plant::OneAckSuffices | Plant::SweptTooEarly | Plant::CommitWithoutFence => {
            "Durable"
        }
        Plant::ReservationIgnored => "Available",
        Plant::GarbageKept => "NoGarbage",
        Plant::RemovedTooSoon | Plant::ReadErrorDropsBlock | Plant::StartDropsPacks => "CopiesKept",
        Plant::RemovalUnconfirmed => "RemovalSafe",
        Plant::RankNotChecked | Plant::OwnClockTrusted => "ExpiryDue",
        Plant::ForeignFolderTaken => "ForeignKept",
        Plant::HangUnnoticed => "Prompt",
        Plant::UnknownTakenForNone => "StatusTrue",
        Plant::SettledEarly => "MoveComplete",
        Plant::ChecksumNotChecked => "ReadWhole",
        Plant::StaleRead | Plant::ConditionNotChecked | Plant::PagesOfThePresent | Plant::RenameInSteps => {
            "Linearizability"
        }
        Plant::StaleDirectory => "BucketFound",
        Plant::CommandRepeated => "AppliedOnce",
    }
}

#[test]
fn every_planted_bug_is_found() {
    for plant in Plant::ALL.iter().copied() {
        let mut is_found = false;
        explore(0..SEEDS, 2, &Options { plant: Some(plant), ..Options::default() }, |report| {
            is_found |=
                report.violation.as_ref().is_some_and(|violation| violation.property == property(plant));
            !is_found
        });
        assert!(is_found, "{} does not violate {} within {SEEDS} seeds", plant.name(), property(plant));
    }
}

fn assert_clean(seeds: &[u64], faults: Option<&[Fault]>) {
    for seed in seeds {
        let report = run(&Options { seed: *seed, faults: faults.map(Vec::from), ..Options::default() }, None);
        assert!(report.violation.is_none(), "{report}");
    }
}

/// Regression test: the member reported the volume as complete, based on the time before it had left.
#[test]
fn a_member_that_joins_a_volume_again_fetches_what_it_has_missed() {
    assert_clean(&[1002, 1051, 2129], None);
}

/// Regression test: a block was sent only twice.
#[test]
fn an_upload_outlasts_two_moves_of_its_volume() {
    assert_clean(&[489], Some(&[Fault::Duplicates, Fault::Grow, Fault::Drain, Fault::Move, Fault::BitFlip]));
}
