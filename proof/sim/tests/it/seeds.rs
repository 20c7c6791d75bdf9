//! Tests that correct code violates no property, and that the same seed gives the same run.

use quorate_sim::{FaultClass, Group, Options, Protocol, TraceEntry, explore, run};

use crate::common::assert_passes;

#[test]
fn the_first_seeds_violate_no_property() {
    for (first, protocol) in [0, 4, 8].into_iter().zip(Protocol::CONSENSUS) {
        assert_passes(first..first + 4, Options { protocol, ..Options::default() });
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in [1, 2, 3, 40, 41] {
        let options = Options { seed, ..Options::default() };
        let first = run(&options, None);
        // Recording must not change the run.
        let mut events = 0;
        let mut sink = |_: &TraceEntry| events += 1;
        let second = run(&options, Some(&mut sink));
        assert_eq!(first, second);
        assert!(events > 500, "{events} events were recorded");
    }
}

#[test]
fn another_seed_is_another_run() {
    let hash = |seed| run(&Options { seed, ..Options::default() }, None).trace_hash;
    assert_ne!(hash(1), hash(2));
}

#[test]
fn the_number_of_nodes_can_be_given() {
    for nodes in [1, 3, 5] {
        let report = run(&Options { seed: 5, nodes: Some(nodes), ..Options::default() }, None);
        assert_eq!(report.failure, None, "with {nodes} nodes");
    }
}

mod long {
    use super::*;

    /// The number of seeds to run: enough for every fault to occur. `quorate-lab sim` runs more.
    const SEEDS: u64 = 100;

    #[test]
    fn no_property_is_violated_and_every_fault_occurs() {
        let mut failures = Vec::new();
        let stats = explore(0..SEEDS, 2, Options::default(), |report| {
            failures.extend(report.failure.clone());
            true
        });
        assert!(failures.is_empty(), "{}", failures[0]);
        assert_eq!(stats.runs, SEEDS);
        // The fault classes of the object store and of mirrors occur only in their worlds, and are tested
        // there.
        let classes =
            FaultClass::ALL.iter().filter(|class| !matches!(class.group(), Group::Files | Group::Mirror));
        for fault in classes.flat_map(|class| class.counters()) {
            assert!(stats.faults[*fault as usize] > 0, "no run had {}", fault.name());
        }
        assert!(stats.snapshots > 0 && stats.watched > 0 && stats.ambiguous > 0, "{stats}");
        assert!(stats.answered > stats.operations / 3, "too few requests succeeded\n{stats}");
    }
}
