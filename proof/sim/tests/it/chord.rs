//! Tests of the simulated Chord ring: correct code violates no property, the same seed gives the same run,
//! and every planted bug is found within a thousand seeds.

use quorate_sim::{Effort, Failure, Fault, Options, Plant, Protocol, TraceEntry, explore, run, shrink};

use crate::common::{self, assert_passes};

/// Every bug must be found within this many seeds.
const SEEDS: u64 = 1_000;

fn chord() -> Options {
    Options { protocol: Protocol::Chord, ..Options::default() }
}

#[test]
fn the_first_seeds_violate_no_property() {
    assert_passes(0..10, chord());
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in [1, 2, 7] {
        let options = Options { seed, ..chord() };
        let first = run(&options, None);
        let (mut events, mut unreadable) = (0, 0);
        let mut sink = |entry: &TraceEntry| {
            events += 1;
            // Corrupted messages cannot be decoded, so a few unreadable events are expected.
            unreadable += u32::from(entry.to_string().contains("unreadable"));
        };
        assert_eq!(first, run(&options, Some(&mut sink)));
        assert!(events > 500 && unreadable < events / 50, "{unreadable} of {events} events are unreadable");
    }
    assert_ne!(run(&Options { seed: 1, ..chord() }, None), run(&Options { seed: 2, ..chord() }, None));
}

/// Asserts that a planted bug violates this property, and returns the failure.
fn find(plant: Plant, property: &str) -> Failure {
    let options = Options { plant: Some(plant), ..chord() };
    let failure = common::find(&options, SEEDS, &[property]);
    println!("| chord | {} | {} | {} |", plant.name(), failure.seed, failure.property);
    assert_eq!(run(&failure.options, None).failure.as_ref(), Some(&failure), "the command repeats the run");
    failure
}

mod planted {
    use super::*;

    #[test]
    fn unheard_pointer() {
        find(Plant::UnheardPointer, "ChordRing");
    }

    #[test]
    fn original_join() {
        find(Plant::OriginalJoin, "ChordRing");
    }

    #[test]
    fn predecessor_owns() {
        find(Plant::PredecessorOwns, "LookupCorrect");
    }

    #[test]
    fn keys_unanswered() {
        find(Plant::KeysUnanswered, "KeysFollow");
    }

    mod long {
        use super::*;

        #[test]
        fn a_failed_run_is_shrunk() {
            let failure = find(Plant::OriginalJoin, "ChordRing");
            let effort = Effort { events: 2_000_000, time: None, jobs: 2 };
            let shrunk = shrink(&failure, effort, &mut |_, _| {});
            assert_eq!(shrunk.failure.property, "ChordRing");
            assert!(shrunk.after.events < shrunk.before.events, "{}", shrunk.after);
            assert!(shrunk.after.actions <= shrunk.before.actions, "{}", shrunk.after);
            println!("{} instead of {}", shrunk.after, shrunk.before);
        }
    }
}

mod long {
    use super::*;

    /// The number of seeds that are run without a planted bug. `quorate-lab sim` runs more.
    const CORRECT: u64 = 60;

    #[test]
    fn no_property_is_violated() {
        let mut failures = Vec::new();
        let stats = explore(0..CORRECT, 2, chord(), |report| {
            failures.extend(report.failure.clone());
            true
        });
        assert!(failures.is_empty(), "{}", failures[0]);
        let check = |fault: Fault| assert!(stats.faults[fault as usize] > 0, "no run had {}", fault.name());
        [Fault::Loss, Fault::Duplicate, Fault::Slow, Fault::Reorder, Fault::Corrupt, Fault::Cut]
            .into_iter()
            .for_each(check);
        [Fault::Partition, Fault::OneWay, Fault::Flap, Fault::SlowLink, Fault::Kill, Fault::CrashLoop]
            .into_iter()
            .for_each(check);
        [Fault::Pause, Fault::SlowNode, Fault::UnknownMessage, Fault::Rate, Fault::Freeze, Fault::Change]
            .into_iter()
            .for_each(check);
        assert!(stats.answered > stats.operations * 9 / 10, "too few lookups succeeded\n{stats}");
    }
}
