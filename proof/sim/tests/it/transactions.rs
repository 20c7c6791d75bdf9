//! Tests of transactions over several sites. No property may be violated, whether the sites are single
//! processes or replicated groups. The same seed must give the same run.

use quorate_sim::{Fault, Options, Plan, Protocol, Sites, Stats, explore, run};

use crate::common::assert_passes;

/// Settings with many changes of the membership and of the leader.
const OPERATED: &str =
    "faults.change=6,faults.transfer=6,faults.crash=4,faults.partition=3,faults.every_us=300000";

fn short(protocol: Protocol, sites: Sites, nodes: usize, faults: &str) -> Options {
    let mut plan = Plan::default();
    plan.set("chaos_us=6000000,tick_us=10000,load.think_us=5000,load.patience_us=300000,timing.network_max_us=5000,timing.tail_us=50000")
        .and_then(|()| plan.set(faults))
        .expect("settings");
    Options { protocol, sites: Some(sites), nodes: Some(nodes), plan, ..Options::default() }
}

/// Runs some short worlds with few sites, and asserts that none of them violates a property.
/// `quorate-lab sim` runs longer and larger ones.
fn run_all(protocol: Protocol, sites: Sites, nodes: usize, seeds: u64, faults: &str) -> Stats {
    let mut failures = Vec::new();
    let options = short(protocol, sites, nodes, faults);
    let stats = explore(0..seeds, 2, options, |report| {
        failures.extend(report.failure.clone());
        true
    });
    assert!(failures.is_empty(), "{}", failures[0]);
    assert!(stats.transactions_committed > 100 && stats.transactions_aborted > 10, "{stats}");
    assert!(
        stats.doubts.all().count > stats.transactions_committed,
        "each transaction has several sites in doubt\n{stats}"
    );
    stats
}

#[test]
fn two_phases_among_processes() {
    let stats = run_all(Protocol::TwoPhase, Sites::Processes, 5, 10, "");
    let occurred = |fault| stats.faults[fault as usize] > 0;
    assert!(occurred(Fault::PowerCut) && occurred(Fault::Partition), "{stats}");
}

#[test]
fn three_phases_among_processes() {
    run_all(Protocol::ThreePhase, Sites::Processes, 5, 10, "");
}

#[test]
fn the_first_seeds_among_groups_violate_no_property() {
    for consensus in Protocol::CONSENSUS {
        for protocol in Protocol::ATOMIC {
            assert_passes(0..1, short(protocol, Sites::Groups(consensus), 3, OPERATED));
        }
    }
}

#[test]
fn a_short_run_repeats() {
    for protocol in Protocol::ATOMIC {
        let options = short(protocol, Sites::Groups(Protocol::Raft), 2, "");
        assert_eq!(run(&options, None), run(&options, Some(&mut |_| {})));
    }
}

/// Without faults most transactions commit: only conflicts abort them. AC4 (no abort without a cause) is
/// checked only in such runs.
#[test]
fn without_faults_doubts_are_short() {
    let mut plan = Plan::default();
    plan.allow("none").expect("no classes");
    plan.set(
        "chaos_us=4000000,tick_us=10000,timing.tail_percent=0,timing.network_max_us=500,timing.disk_max_us=300",
    )
    .expect("settings");
    for protocol in Protocol::ATOMIC {
        let options = Options {
            protocol,
            sites: Some(Sites::Processes),
            nodes: Some(5),
            plan: plan.clone(),
            ..Options::default()
        };
        let stats = explore(0..6, 2, options, |report| {
            assert_eq!(report.failure, None);
            true
        });
        assert!(stats.transactions_committed > 3 * stats.transactions_aborted, "{stats}");
        assert!(stats.doubts.all().mean_us() < 20_000, "{stats}");
    }
}

mod long {
    use super::*;

    /// Groups change their members, transfer the leadership and send snapshots while transactions are
    /// prepared.
    #[test]
    fn both_among_groups() {
        let mut all = Stats::default();
        for consensus in Protocol::CONSENSUS {
            all += &run_all(Protocol::TwoPhase, Sites::Groups(consensus), 2, 4, OPERATED);
            all += &run_all(Protocol::ThreePhase, Sites::Groups(consensus), 3, 3, OPERATED);
        }
        assert!(all.snapshots > 0 && all.faults[Fault::Transfer as usize] > 0, "{all}");
        assert!(all.faults[Fault::Change as usize] > 0, "{all}");
    }

    #[test]
    fn a_run_repeats() {
        for protocol in Protocol::ATOMIC {
            for seed in 0..3 {
                let options = Options { protocol, seed, nodes: Some(3), ..Options::default() };
                let (once, twice) = (run(&options, None), run(&options, Some(&mut |_| {})));
                assert_eq!(once, twice, "recorded or not");
            }
        }
    }
}
