//! Zab and its planted bugs.
//!
//! `skip-joint` is not found within 6,000,000 states of `change-crashes`, at depth 22: Raft, which has fewer
//! messages, takes 24 steps. A leader without the latest history does no harm in `elections`: a node that is
//! behind uses the last epoch that it has accepted, and where old messages are lost, nodes that have accepted
//! a later epoch never receive its messages. Simulation and the random tests of the core find both.

use quorate_protocol::{Membership, Random};
use quorate_zab::{Body, Message, Paper, Rules, Zab};

use super::{Bug, Plant, Searched, run_with};
use crate::node::{Core, HostBugs, describe_entry};

pub(super) const SEARCHED: Searched = Searched {
    name: "zab",
    small: &["one-leader", "one-leader-crashes", "two-voters", "elections", "one-campaign", "crashes"],
    // An epoch begins with so many messages that late ones, or a crash at any moment, cause more states than
    // this limit.
    states: 1_000_000,
    run: run_with::<Zab<SearchedRules>>,
    plants: &PLANTS,
};

const PLANTS: [Plant; 3] = [
    Plant::of("establish-alone", "rivals", Bug::EstablishesAlone),
    Plant::of("skip-joint", "change-crashes", Bug::SkipsJoint),
    Plant::by_host("ack-before-fsync", "crashes", HostBugs { sends_early: true, ..HostBugs::NONE }),
];

impl<R: Rules + Clone> Core for Zab<R> {
    const SYMMETRIC: bool = false;

    /// Returns the epoch that the sender has accepted, also for messages that do not name one. So where old
    /// messages are lost, nodes that have accepted a later epoch do not receive the messages of a candidate
    /// that is behind. Otherwise the number of states would be unlimited.
    fn round(message: &Message) -> u64 {
        message.epoch
    }

    /// Returns the number of the synchronization session, since a follower may request synchronization again
    /// at any time.
    fn repetitions(message: &Message) -> u64 {
        match &message.body {
            Body::Sync { session, .. } | Body::Snapshot { session, .. } => *session,
            _ => 0,
        }
    }

    fn describe(message: &Message) -> String {
        let what = match &message.body {
            Body::Propose { prev, entries, commit, .. } => {
                let entries: Vec<String> = entries.iter().map(describe_entry).collect();
                format!("Propose [{}] after {prev}, commit {commit}", entries.join(" "))
            }
            other => format!("{other:?}"),
        };
        format!("(epoch {}) {what}", message.epoch)
    }
}

searched_rules! {
    EstablishesAlone: fn may_establish(acknowledged: bool) -> bool { true }
    SkipsJoint: fn enter_joint(current: &Membership, target: &Membership) -> Membership { target.clone() }
}
