//! Tests that correct code violates no property, and that the same seed gives the same run.

use quorate_sim::{FaultClass, Group, Options, Protocol, TraceEntry, explore, run};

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
    // The fault classes of the object store and of mirrors occur only in their worlds, and are tested there.
    let classes =
        FaultClass::ALL.iter().filter(|class| !matches!(class.group(), Group::Files | Group::Mirror));
    for fault in classes.flat_map(|class| class.counters()) {
        assert!(stats.faults[*fault as usize] > 0, "no run had {}", fault.name());
    }
    assert!(stats.snapshots > 0 && stats.watched > 0 && stats.ambiguous > 0, "{stats}");
    assert!(stats.answered > stats.operations / 3, "too few requests succeeded\n{stats}");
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

/// Each of these runs once failed because of a bug that is now fixed.
#[test]
fn seeds_that_found_bugs_pass() {
    let found = [
        // The simulator injected a fault that no log can detect: a seal (the small frame that marks the last
        // frame as durable) was misdirected and overwrote that frame, and then the power failed.
        (Protocol::Raft, 500_358),
        // The simulator injected another fault that no log can detect: the newest superblock and the newest
        // segment were both lost.
        (Protocol::Raft, 92),
        // A node had lost its checkpoint. A late message then carried a slot from before the beginning of the
        // node's log, and the log refused to store it.
        (Protocol::Paxos, 500_066),
        // All nodes that knew the new membership restarted with an old state. The entries that they needed to
        // catch up were already compacted on the other nodes.
        (Protocol::Paxos, 600_561),
        // A new leader with an old state proposed to restore a voter that had meanwhile been removed.
        (Protocol::Paxos, 601_814),
        // A log that was recovering lost entries was truncated, and then no longer reported the loss.
        (Protocol::Zab, 612_639),
        // Nodes accepted only one proposal at a time. The simulated operator always began with a change that
        // depended on a second change, so neither was ever made.
        (Protocol::Raft, 710_817),
        // Chunks of two snapshots were combined, because the first snapshots of two incarnations of a node
        // had the same number.
        (Protocol::TwoPhase, 10_375),
        // An fsync that had begun on a slow disk was still slow after the faults had ended.
        (Protocol::ThreePhase, 11_922),
    ];
    for (protocol, seed) in found {
        assert_eq!(run(&Options { protocol, seed, ..Options::default() }, None).failure, None);
    }
}
