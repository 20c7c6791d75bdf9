//! Tests the simulated world in which an operator issues random commands and recovers from lost disks.

use quorate_sim::{Options, Plan, Plant, Protocol, explore, run};

fn options(protocol: Protocol, seed: u64) -> Options {
    let mut plan = Plan::default();
    plan.set("operations=30").expect("a valid setting");
    Options { protocol, seed, plan, ..Options::default() }
}

fn with_buckets(mut options: Options) -> Options {
    options.plan.set("keyspaces=2,buckets=1").expect("valid settings");
    options
}

#[test]
fn no_property_is_violated() {
    for protocol in Protocol::CONSENSUS {
        let mut failures = Vec::new();
        let stats = explore(0..6, 2, with_buckets(options(protocol, 0)), |report| {
            failures.extend(report.failure.clone());
            true
        });
        assert!(failures.is_empty(), "{}", failures[0]);
        assert!(stats.moves > 0, "{}\n{stats}", protocol.name());
    }
}

/// In this run, a group is rebuilt from one replica. Another survivor then hears that the rebuilt replica has
/// compacted its log. That survivor must not conclude that its own uncommitted slots were chosen: the rebuild
/// may have dropped them.
#[test]
fn no_slot_is_committed_across_a_rebuild() {
    assert_eq!(run(&options(Protocol::Paxos, 20), None).failure, None);
}

#[test]
fn the_same_seed_is_the_same_run() {
    let options = options(Protocol::Raft, 1);
    assert_eq!(run(&options, None), run(&options, None));
}

#[test]
fn harm_to_a_bucket_or_a_shard_is_found() {
    let mut unharmed = vec!["bucket/", "shard/"];
    let planted =
        Options { plant: Some(Plant::GuardSeesDefaultOnly), ..with_buckets(options(Protocol::Raft, 0)) };
    explore(0..100, 2, planted, |report| {
        unharmed.retain(|kind| !report.failure.as_ref().is_some_and(|failure| failure.detail.contains(kind)));
        !unharmed.is_empty()
    });
    assert!(unharmed.is_empty(), "{unharmed:?}");
}
