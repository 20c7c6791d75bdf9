//! Tests the simulated world in which an operator issues random commands and recovers from lost disks.

use quorate_sim::{Options, Plan, Plant, Protocol, explore, run};

use crate::common;

fn options(protocol: Protocol, seed: u64) -> Options {
    let mut plan = Plan::default();
    plan.set("operations=30").expect("a valid setting");
    Options { protocol, seed, plan, ..Options::default() }
}

fn with_buckets(mut options: Options) -> Options {
    options.plan.set("keyspaces=2,buckets=1").expect("valid settings");
    options
}

/// A run of this world takes seconds, so each protocol gets one seed and half of the steps.
#[test]
fn the_first_seeds_violate_no_property() {
    for (seed, protocol) in (0..).zip(Protocol::CONSENSUS) {
        let mut options = with_buckets(options(protocol, seed));
        options.plan.set("operations=15").expect("a valid setting");
        assert_eq!(run(&options, None).failure, None);
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    let options = options(Protocol::Raft, 1);
    assert_eq!(run(&options, None), run(&options, None));
}

#[test]
fn planted_harm_to_a_bucket_or_a_shard_is_found() {
    let planted =
        Options { plant: Some(Plant::GuardSeesDefaultOnly), ..with_buckets(options(Protocol::Raft, 0)) };
    for kind in ["bucket/", "shard/"] {
        common::find_case(&format!("in {kind}"), &planted, 100, &|failure, _| failure.detail.contains(kind));
    }
}

mod long {
    use super::*;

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
}
