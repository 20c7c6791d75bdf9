//! Tests of worlds with keyspaces. Each node has several groups, which are created, moved, left to become
//! quiescent, and deleted.

use quorate_sim::{Options, Plan, Protocol, explore, run};

fn options(protocol: Protocol, seed: u64) -> Options {
    let mut plan = Plan::default();
    plan.set("keyspaces=3").expect("a valid setting");
    Options { protocol, seed, plan, ..Options::default() }
}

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

#[test]
fn the_same_seed_is_the_same_run() {
    let options = options(Protocol::Raft, 1);
    assert_eq!(run(&options, None), run(&options, None));
}

/// Each of these runs once failed because of a bug that is now fixed. Any change to the simulator changes the
/// run that a seed produces, so the fixes also have tests that do not depend on seeds.
#[test]
fn seeds_that_found_bugs_pass() {
    let found = [
        // A node of higher priority kept taking the leadership of a keyspace, and the balancer kept moving it
        // away again.
        (Protocol::Raft, 0),
        // A node whose directory was behind removed a replica that had become a voter again.
        (Protocol::Raft, 5),
        // The preferred leader restarted and campaigned at once, although it had promised the current leader
        // to oppose any election for a while. The current leader's read lease relied on that promise.
        (Protocol::Paxos, 3455),
        (Protocol::Paxos, 5422),
        // A delayed report that a move was complete was mistaken for the report of a later move to the same
        // members. See `platform/group/tests/moves.rs`.
        (Protocol::Paxos, 4184),
        (Protocol::Paxos, 5580),
        (Protocol::Raft, 7460),
        // A follower's acknowledgement of NEWLEADER was lost, and the leader did not repeat NEWLEADER as long
        // as the follower acknowledged proposals. See `protocols/zab/tests/scripts/lost_ack_leader.txt`.
        (Protocol::Zab, 4984),
        // The simulator's check that the cluster recovers kept waiting for a keyspace to get a leader. But
        // the keyspace had been deleted during the last failover.
        (Protocol::Paxos, 9456),
        // The simulated operator left a node running after it had been removed from the cluster.
        (Protocol::Paxos, 262),
        (Protocol::Paxos, 594),
    ];
    for (protocol, seed) in found {
        assert_eq!(run(&options(protocol, seed), None).failure, None);
    }
}
