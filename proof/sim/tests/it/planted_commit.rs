//! Tests that the simulator finds every planted bug of atomic commit within a bounded number of seeds.
//!
//! Each test runs a recorded seed; see `common.rs`. All tests use small worlds.

use quorate_sim::{Options, Plan, Plant, Protocol, Sites, explore, run};

use crate::common;

/// Every bug must be found within this many seeds.
const SEEDS: u64 = 1_000;

/// The properties violated by wrong decisions.
const DECISIONS: &[&str] = &["AC1", "AC2", "AC3", "ToldIsDurable"];

/// The properties violated by transactions that are not isolated or only partly executed.
const ISOLATION: &[&str] = &["StrictSerializable", "NoFracturedRead", "Bank"];

/// The `--set` value for short runs. The number of sites is not set here: [`options`] fixes it at four.
const STORM: &str = "chaos_us=8000000,tick_us=10000,load.think_us=5000,load.patience_us=300000,\
                     timing.network_max_us=5000,timing.tail_us=50000";

/// Like `STORM`, but with many transactions that contend for few keys.
const CROWD: &str = "chaos_us=8000000,tick_us=10000,load.think_us=1000,load.clients=12,load.keys=2,load.read_percent=50,\
     load.patience_us=300000,timing.network_max_us=5000,timing.tail_us=50000";

fn options(protocol: Protocol, plant: Option<Plant>, sites: Sites, set: &str) -> Options {
    let mut plan = Plan::default();
    plan.set(set).expect("valid settings");
    Options { protocol, plant, plan, sites: Some(sites), nodes: Some(4), ..Options::default() }
}

/// Asserts that the recorded seed makes the planted bug violate one of `properties`.
fn find(protocol: Protocol, plant: Plant, sites: Sites, properties: &[&str], set: &str) {
    assert!(plant.protocols().contains(&protocol), "{} is not a bug of {}", plant.name(), protocol.name());
    let options = options(protocol, Some(plant), sites, set);
    let failure = common::find(&options, SEEDS, properties);
    println!("| {} | {} | {} | {} |", protocol.name(), plant.name(), failure.seed, failure.property);
    assert!(failure.to_string().starts_with(&failure.command()), "the report begins with the command");
    let again = run(&Options { seed: failure.seed, ..options }, None);
    assert_eq!(again.failure, Some(failure), "the command repeats the run");
}

const PROCESSES: Sites = Sites::Processes;
const GROUPS: Sites = Sites::Groups(Protocol::Raft);

/// Defines one test for each bug. Each row gives the protocol, the bug, the kind of sites, the properties
/// that the bug violates, and the settings.
macro_rules! finds {
    ($($test:ident: $protocol:ident $plant:ident, $sites:expr, $properties:expr, $set:expr;)*) => {
        $(#[test] fn $test() {
            find(Protocol::$protocol, Plant::$plant, $sites, $properties, $set);
        })*

        #[test]
        fn every_bug_of_atomic_commit_has_a_test() {
            let tested = [$(Plant::$plant),*];
            let atomic = |plant: &&Plant| plant.protocols().iter().all(|protocol| protocol.is_atomic());
            for plant in Plant::ALL.iter().filter(atomic) {
                assert!(tested.contains(plant), "{}", plant.name());
            }
        }
    };
}

finds! {
    yes_forgotten: TwoPhase YesForgotten, PROCESSES, DECISIONS, STORM;
    enquiry_unfenced: TwoPhase EnquiryUnfenced, GROUPS, DECISIONS, STORM;
    commit_before_record: TwoPhase CommitBeforeRecord, PROCESSES, DECISIONS, STORM;
    votes_missing: TwoPhase VotesMissing, PROCESSES, DECISIONS, STORM;
    decision_reversed: TwoPhase DecisionReversed, PROCESSES, DECISIONS, STORM;
    abort_in_doubt: TwoPhase AbortInDoubt, PROCESSES, DECISIONS, STORM;
    range_unlocked: TwoPhase RangeUnlocked, PROCESSES, ISOLATION, CROWD;
    locks_released_early: TwoPhase LocksReleasedEarly, PROCESSES, ISOLATION, CROWD;
    below_closed: TwoPhase BelowClosed, PROCESSES, ISOLATION, CROWD;
    commits_earlier: TwoPhase CommitsEarlier, PROCESSES, ISOLATION, CROWD;
    classical_termination: ThreePhase ClassicalTermination, PROCESSES, DECISIONS, STORM;
    skeen_termination: ThreePhase SkeenTermination, PROCESSES, DECISIONS, STORM;
    third_round_rolls_back: ThreePhase ThirdRoundRollsBack, PROCESSES, DECISIONS, STORM;
    attempt_joined_late: ThreePhase AttemptJoinedLate, PROCESSES, DECISIONS, STORM;
    attempt_forgets: ThreePhase AttemptForgets, PROCESSES, DECISIONS, STORM;
}

mod long {
    use super::*;

    /// Partitions alone break three-phase commit if its termination protocol decides by timeouts, but not if
    /// it needs a quorum.
    #[test]
    fn partitions_break_classical_termination_but_not_quorum_termination() {
        let mut plan = Plan::default();
        plan.allow("partition,isolate,oneway,flap").expect("classes");
        plan.set(STORM).expect("numbers");
        let of = |plant| Options {
            protocol: Protocol::ThreePhase,
            plant,
            plan: plan.clone(),
            sites: Some(PROCESSES),
            nodes: Some(4),
            ..Options::default()
        };
        let broken = of(Some(Plant::ClassicalTermination));
        common::find_case("by partitions", &broken, SEEDS, &|failure, _| failure.property == "AC1");
        let mut failures = Vec::new();
        explore(0..20, 2, of(None), |report| {
            failures.extend(report.failure.clone());
            true
        });
        assert!(failures.is_empty(), "{}", failures[0]);
    }
}
