//! Many groups on five nodes: replicas move, nodes crash and are drained, connections break, and idle groups rest.
//!
//! What decides is the product's: the consensus cores with their replicas, the log that all groups of a node share, the directory,
//! placement, and the rules for resting. Simulated are the network, the clocks, the disks, and the first group: its log is a list that
//! every node applies with a delay.
//!
//! All replicas of a keyspace must apply the same commands. Once nothing fails any more, each keyspace must have a leader, replicas
//! where the directory says and nowhere else, and take writes; and then all must come to rest.
//!
//! `QUORATE_TEST_SEEDS` says how many runs there are under each protocol.

mod world;

use quorate_paxos::Paxos;
use quorate_protocol::Consensus;
use quorate_raft::Raft;
use quorate_zab::Zab;
use world::{Planted, World};

fn seeds() -> u64 {
    std::env::var("QUORATE_TEST_SEEDS").map_or(20, |seeds| seeds.parse().expect("a number"))
}

fn explore<C: Consensus>() {
    let mut moved = 0;
    for seed in 0..seeds() {
        match World::<C>::new(seed, None).run() {
            Ok(world) => moved += world.moved,
            Err(why) => panic!("seed {seed}: {why}"),
        }
    }
    assert!(moved as u64 > 5 * seeds(), "replicas moved {moved} times only");
}

#[test]
fn keyspaces_outlive_moves_and_crashes_under_raft() {
    explore::<Raft>();
}

#[test]
fn keyspaces_outlive_moves_and_crashes_under_paxos() {
    explore::<Paxos>();
}

#[test]
fn keyspaces_outlive_moves_and_crashes_under_zab() {
    explore::<Zab>();
}

/// What the first seed says that finds a planted bug.
fn found(planted: Planted) -> Option<String> {
    (0..1_000).find_map(|seed| World::<Raft>::new(seed, Some(planted)).run().err())
}

#[test]
fn a_group_that_sleeps_through_its_leaders_death_is_found() {
    assert!(found(Planted::SleepsThroughResets).is_some());
}

#[test]
fn a_group_that_ignores_a_campaign_while_it_rests_is_found() {
    let why = found(Planted::IgnoresCampaigns).expect("it is found");
    assert!(why.contains("does not rest"), "{why}");
}

#[test]
fn a_name_that_is_used_again_and_revives_old_data_is_found() {
    let finds = |seed| {
        std::panic::catch_unwind(|| World::<Raft>::new(seed, Some(Planted::RevivesNames)).run()).is_err()
    };
    assert!((0..1_000).any(finds));
}

#[test]
fn a_watch_that_forgets_where_it_was_is_found() {
    let why = found(Planted::ForgetsPosition).expect("it is found");
    assert!(why.contains("a watcher has missed something"), "{why}");
}
