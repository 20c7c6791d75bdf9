//! Tests of worlds with keyspaces. Each node has several groups, which are created, moved, left to become
//! quiescent, and deleted.

use quorate_sim::{Options, Plan, Protocol, explore, run};

use crate::common::assert_passes;

fn options(protocol: Protocol, seed: u64) -> Options {
    let mut plan = Plan::default();
    plan.set("keyspaces=3").expect("a valid setting");
    Options { protocol, seed, plan, ..Options::default() }
}

#[test]
fn the_first_seeds_violate_no_property() {
    for (first, protocol) in [0, 3, 6].into_iter().zip(Protocol::CONSENSUS) {
        assert_passes(first..first + 3, options(protocol, 0));
    }
}

#[test]
fn lasting_faults_are_contained() {
    for (first, protocol) in [0, 2, 4].into_iter().zip(Protocol::CONSENSUS) {
        let mut options = options(protocol, 0);
        options.plan.set("sickness=3").expect("a valid setting");
        assert_passes(first..first + 2, options);
    }
}

/// In this run, a group becomes quiescent right after a quorum check, and must then lose a voter.
#[test]
fn a_quiescent_group_completes_its_move() {
    let mut options = Options { protocol: Protocol::Zab, seed: 2_416_218_330, ..Options::default() };
    options.plan.set("sickness=3").expect("a valid setting");
    assert_eq!(run(&options, None).failure, None);
}

/// In this run, a lasting fault changes the leader, which then completes an old deletion of a keyspace.
#[test]
fn a_keyspace_may_be_deleted_during_a_lasting_fault() {
    let mut options = Options { protocol: Protocol::Paxos, seed: 3_508_425_268, ..Options::default() };
    options.plan.set("sickness=3").expect("a valid setting");
    assert_eq!(run(&options, None).failure, None);
}

#[test]
fn the_same_seed_is_the_same_run() {
    let options = options(Protocol::Raft, 1);
    assert_eq!(run(&options, None), run(&options, None));
}

mod long {
    use super::*;

    #[test]
    fn no_property_is_violated_and_everything_occurs() {
        for protocol in Protocol::CONSENSUS {
            let mut failures = Vec::new();
            let stats = explore(0..24, 2, options(protocol, 0), |report| {
                failures.extend(report.failure.clone());
                true
            });
            assert!(failures.is_empty(), "{}", failures[0]);
            let counts = [stats.moves, stats.rests, stats.blocked, stats.denied, stats.over_quota];
            assert!(!counts.contains(&0), "{}\n{stats}", protocol.name());
        }
    }
}
