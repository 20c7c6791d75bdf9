//! Tests of the simulated object store (the world of files): correct code violates no property, the same seed
//! gives the same run, and every planted bug is found within a thousand seeds.

use std::collections::BTreeSet;

use quorate_sim::{
    Effort, Failure, FaultClass, Group, Options, Plan, Plant, Protocol, TraceEntry, explore, run, shrink,
};

use crate::common::{self, assert_passes};

const SEEDS: u64 = 1_000;

/// The number of seeds that are run without a planted bug. `quorate-lab sim` runs more.
const CORRECT: u64 = 200;

/// Some planted bugs are searched for with special settings. To show that the settings alone violate nothing,
/// this many seeds are run with the settings but without the bug.
const DIRECTED: u64 = 16;

fn options(seed: u64) -> Options {
    Options { protocol: Protocol::Files, seed, ..Options::default() }
}

#[test]
fn the_first_seeds_violate_no_property() {
    assert_passes(0..10, options(0));
}

fn with_erasure(seed: u64) -> Options {
    let mut options = Options { nodes: Some(6), ..options(seed) };
    options.plan.set("files.has_erasure=1").expect("settings");
    options
}

#[test]
fn the_first_seeds_with_erasure_coding_violate_no_property() {
    assert_passes(0..4, with_erasure(0));
}

/// A member starts with an unreadable slot that has no block.
#[test]
fn an_earlier_code_is_removed_once_its_holders_have_read_all_their_packs() {
    assert_eq!(run(&with_erasure(1099), None).failure, None);
}

/// One replica of a new bucket hangs, and the other two learn of the bucket late.
#[test]
fn an_upload_to_a_new_bucket_does_not_wait_for_a_replica_that_hangs() {
    assert_eq!(run(&with_erasure(3106), None).failure, None);
}

#[test]
fn a_stopped_holder_of_needed_pieces_is_kept_while_their_bucket_is_silent() {
    for form in ["files.has_erasure=0", "files.has_erasure=1"] {
        let mut options = Options { nodes: Some(6), ..options(0) };
        options.plan.allow("none").expect("a list of faults");
        options
            .plan
            .set("files.has_lost_folders=1,files.dead_ms=3000,files.has_lifecycle=0")
            .expect("settings");
        options.plan.set(form).expect("settings");
        let stats = assert_passes(0..3, options);
        assert!(stats.files.contains_key("needed holders that were leaving"), "{form}: {:?}", stats.files);
    }
}

/// Followers that were away get snapshots, because the leader retains few entries.
const PAGING: &str = "files.has_paging=1,retain_entries=2,checkpoint_every=3";

#[test]
fn the_first_seeds_with_paged_indexes_violate_no_property() {
    let increments = (0..6).map(|seed| {
        let mut options = options(seed);
        options.plan.set(PAGING).expect("settings");
        let report = run(&options, None);
        assert_eq!(report.failure, None, "seed {seed}");
        report.stats.files.get("incremental snapshots").copied().unwrap_or(0)
    });
    assert!(increments.sum::<u64>() > 0);
}

/// With seed 24, a member is asked for its status while a page is damaged.
#[test]
fn the_first_seeds_with_saved_indexes_of_blocks_violate_no_property() {
    let reports = Vec::from_iter((0..25).map(|seed| {
        let mut options = options(seed);
        options.plan.set("files.has_block_index=1").expect("settings");
        let report = run(&options, None);
        assert_eq!(report.failure, None, "seed {seed}");
        report
    }));
    for event in ["starts from a saved index", "indexes repaired"] {
        assert!(reports.iter().any(|report| report.stats.files.contains_key(event)), "no {event}");
    }
}

/// In these runs, a follower forwards a burst of proposals over a network that reorders them.
#[test]
fn requests_succeed_while_forwarded_proposals_are_reordered() {
    for seed in [1053, 4873, 5903] {
        let mut options = options(seed);
        options.plan.set("files.has_growth=1").expect("settings");
        assert_eq!(run(&options, None).failure, None, "seed {seed}");
    }
}

/// The leader retains one entry, so a follower gets a snapshot that covers its own proposal.
#[test]
fn a_write_that_its_replica_skips_with_a_snapshot_may_stay_undecided() {
    let report = run(&options(2_019_040_290), None);
    assert_eq!(report.failure, None);
    assert!(report.stats.files.contains_key("writes skipped by snapshots"));
}

#[test]
fn the_same_seed_is_the_same_run() {
    let mut hashes = BTreeSet::new();
    for seed in 0..6 {
        let mut lines = 0;
        let report = run(&options(seed), None);
        assert_eq!(report, run(&options(seed), Some(&mut |_| lines += 1)));
        assert!(lines > 20 && hashes.insert(report.trace_hash), "seed {seed}: {lines} lines");
    }
}

/// Each bug with the property that it must violate.
const PLANTED: &[(Plant, &str)] = &[
    (Plant::AckBeforeSync, "Durable"),
    (Plant::OneAckSuffices, "Durable"),
    (Plant::SweptTooEarly, "Durable"),
    (Plant::CommitWithoutFence, "Durable"),
    (Plant::ReservationIgnored, "Available"),
    (Plant::GarbageKept, "NoGarbage"),
    (Plant::GapSkipped, "StatusTrue"),
    (Plant::PositionKept, "StatusTrue"),
    (Plant::RemovedTooSoon, "CopiesKept"),
    (Plant::SettledEarly, "MoveComplete"),
    (Plant::ChecksumNotChecked, "ReadWhole"),
    (Plant::StaleRead, "Linearizability"),
    (Plant::StaleDirectory, "BucketFound"),
    (Plant::ConditionNotChecked, "Linearizability"),
    (Plant::PagesOfThePresent, "Linearizability"),
    (Plant::RenameInSteps, "Linearizability"),
    (Plant::CommandRepeated, "AppliedOnce"),
    (Plant::ReadErrorDropsBlock, "CopiesKept"),
    (Plant::StartDropsPacks, "CopiesKept"),
    (Plant::RemovalUnconfirmed, "RemovalSafe"),
    (Plant::RankNotChecked, "ExpiryDue"),
    (Plant::ForeignFolderTaken, "ForeignKept"),
    (Plant::OwnClockTrusted, "ExpiryDue"),
    (Plant::UnlockedByOwnClock, "LockHeld"),
    (Plant::HangUnnoticed, "Prompt"),
    (Plant::UnknownTakenForNone, "StatusTrue"),
    (Plant::ParityNotAwaited, "ToleranceKept"),
    (Plant::TwoPositionsAtOneMember, "ToleranceKept"),
    (Plant::MarkedPieceConfirmed, "ToleranceKept"),
    (Plant::FragmentsSwept, "ToleranceKept"),
    (Plant::DecodedBlockUnchecked, "PieceRight"),
    (Plant::ReaderGivesUp, "Available"),
    (Plant::CodedBlockFetched, "RepairEnds"),
    (Plant::FragmentsLeaveWithMember, "RemovalSafe"),
    (Plant::IndexSavedApart, "IndexSound"),
    (Plant::DamagedPageHidesKeys, "CopiesKept"),
    (Plant::IncrementAfterCompaction, "StateHash"),
];

/// Returns the options of a run with a planted bug. Some of the bugs show only in a rare race, so they get
/// settings that make the race frequent.
fn planted(seed: u64, plant: Plant) -> Options {
    let mut options = Options { plant: Some(plant), ..options(seed) };
    let settings = match plant {
        Plant::RemovedTooSoon => {
            options.nodes = Some(6);
            "faults.move=30,faults.blocks-slow=8,faults.every_us=100000"
        }
        Plant::RankNotChecked => {
            options.nodes = Some(3);
            options.plan.allow("none").expect("a list of faults");
            // Retain many log entries, so that followers need no snapshots under this load. A replica that
            // installs a snapshot never learns the outcome of the commands that the snapshot covers. Its
            // requests would fail, which would violate the property `Available`.
            "files.has_lifecycle=1,files.has_versions=1,files.expiry_ms=100,files.buckets=1,files.has_locks=0,\
             load.clients=10,chaos_us=2000000,timing.network_max_us=15000,retain_entries=1000"
        }
        // In an attended run the background scrub is slow, so its comparisons do not hide the bug.
        Plant::GapSkipped => "files.is_attended=1,files.sweep_ms=900,files.repair_ms=15000",
        Plant::PositionKept => "files.is_attended=1,files.has_rebuilds=1",
        Plant::UnlockedByOwnClock => "files.has_lifecycle=1,files.has_versions=1,files.has_locks=1",
        Plant::ReaderGivesUp => {
            options.nodes = Some(6);
            options.plan.allow("none").expect("a list of faults");
            "files.has_erasure=1,files.buckets=1,load.clients=10,retain_entries=1000"
        }
        Plant::ParityNotAwaited
        | Plant::TwoPositionsAtOneMember
        | Plant::MarkedPieceConfirmed
        | Plant::FragmentsSwept
        | Plant::DecodedBlockUnchecked
        | Plant::CodedBlockFetched
        | Plant::FragmentsLeaveWithMember => {
            options.nodes = Some(6);
            "files.has_erasure=1"
        }
        Plant::IndexSavedApart | Plant::IncrementAfterCompaction => PAGING,
        _ => "",
    };
    options.plan.set(settings).expect("settings");
    options
}

fn find(plant: Plant, property: &str) -> Failure {
    common::find(&planted(0, plant), SEEDS, &[property])
}

#[test]
fn the_run_of_a_planted_bug_is_shrunk_and_traced() {
    let failure = find(Plant::AckBeforeSync, "Durable");
    let shrunk = shrink(&failure, Effort { events: 30_000, time: None, jobs: 2 }, &mut |_, _| {});
    assert!(shrunk.after.events < shrunk.before.events, "{} instead of {}", shrunk.after, shrunk.before);
    let mut entries = Vec::new();
    let again = run(&shrunk.failure.options, Some(&mut |entry: &TraceEntry| entries.push(entry.clone())));
    assert_eq!(again.failure.as_ref(), Some(&shrunk.failure));
    assert!(entries.iter().any(|entry| entry.to_string().contains("group 3: ")), "a bucket has replicas");
}

mod long {
    use super::*;

    #[test]
    fn no_property_is_violated() {
        let mut failures = Vec::new();
        let stats = explore(0..CORRECT, 2, options(0), |report| {
            failures.extend(report.failure.clone());
            true
        });
        assert!(failures.is_empty(), "{}", failures[0]);
        assert!(stats.elections > CORRECT && stats.snapshots > 0 && stats.moves > 0, "{stats}");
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
            "changes refused by locks",
            "members removed",
            "removals refused",
            "folders refused",
            "statuses ok",
            "uploads beside a hang",
        ];
        for name in outcomes {
            assert!(stats.files.contains_key(name), "no run had {name}");
        }
        use FaultClass::{Blackout, Crash, Duplicates, Loss, Partition, Pause, Slow, Wipe};
        let own = FaultClass::ALL.iter().copied().filter(|class| class.group() == Group::Files);
        for class in own.chain([Loss, Slow, Duplicates, Partition, Crash, Blackout, Pause, Wipe]) {
            assert!(stats.faults[class.counters()[0] as usize] > 0, "no run had {}", class.name());
        }
    }

    #[test]
    fn erasure_coding_violates_no_property_while_codes_change() {
        let stats = explore(0..60, 2, with_erasure(0), |report| {
            assert_eq!(report.failure, None);
            true
        });
        for name in
            ["runs that end coded", "codes retired", "fragments falsified", "reads overtaken by a conversion"]
        {
            assert!(stats.files.contains_key(name), "no run had {name}");
        }
    }

    /// Shows that the planted bugs cause the violations, and not the settings that are used to find them.
    #[test]
    fn the_settings_of_rare_races_violate_nothing_without_the_bugs() {
        for (plant, _) in PLANTED.iter().filter(|(plant, ..)| planted(0, *plant).plan != Plan::default()) {
            let options = Options { plant: None, ..planted(0, *plant) };
            explore(0..DIRECTED, 2, options, |report| {
                assert_eq!(report.failure, None, "with the settings of {plant:?}");
                true
            });
        }
    }

    /// Volumes move away from members and back, and move twice during one upload. When a volume returns to a
    /// member, the blocks left from before the move must not make the member report the volume as complete.
    /// Also, an upload must send its block again after each move.
    #[test]
    fn overlapping_moves_lose_no_block_and_fail_no_upload() {
        let mut options = Options { nodes: Some(6), ..options(0) };
        options.plan.allow("duplicates,grow,drain,move,block-flip").expect("a list of faults");
        options.plan.set("faults.move=20,faults.every_us=100000,chaos_us=4000000").expect("settings");
        explore(0..8, 2, options.clone(), |report| {
            assert_eq!(report.failure, None);
            true
        });
        // Two moves within one upload are rare, so start at the seed that most recently produced them.
        let hectic = "faults.every_us=30000,files.volumes=1,files.buckets=1,load.clients=10,\
                      timing.network_max_us=15000";
        options.plan.set(hectic).expect("settings");
        let mut missing = BTreeSet::from(["returns to newer volumes", "blocks sent across moves"]);
        explore(15..CORRECT, 2, options, |report| {
            assert_eq!(report.failure, None);
            missing.retain(|name| !report.stats.files.contains_key(name));
            !missing.is_empty()
        });
        assert!(missing.is_empty(), "no run had {missing:?}");
    }

    #[test]
    fn every_planted_bug_is_found() {
        let all = Plant::ALL.iter().filter(|plant| plant.protocols().contains(&Protocol::Files));
        assert!(all.eq(PLANTED.iter().map(|(plant, ..)| plant)), "every bug must have a row");
        for &(plant, property) in PLANTED {
            let options = Options { plant: None, ..find(plant, property).options };
            if options.plan != Plan::default() {
                assert_eq!(run(&options, None).failure, None, "with the settings and the seed of {plant:?}");
            }
        }
    }
}
