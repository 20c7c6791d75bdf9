//! Adapts Zab to the exhaustive search, and defines its planted bugs.
//!
//! The search misses two bugs. The simulator and the core's random tests find both.
//!
//! * The planted bug `skip-joint` is not found within 6,000,000 states of the scenario `change-crashes`.
//!   These states cover paths of up to 22 steps. Even with Raft, which sends fewer messages, the violation
//!   takes 24 steps.
//! * The other bug elects a leader that lacks the latest history. It does no harm in the scenario
//!   `elections`, which drops messages of old epochs. The messages of a lagging candidate still carry its old
//!   epoch, so the nodes that are ahead never receive them.

use quorate_protocol::{Membership, Random};
use quorate_zab::{Body, Message, Paper, Rules, Zab};

use super::{Bug, Plant, Searched, run_with};
use crate::node::{Core, HostBugs, describe_entry};

pub(super) const SEARCHED: Searched = Searched {
    name: "zab",
    small: &["one-leader", "one-leader-crashes", "two-voters", "elections", "one-campaign", "crashes"],
    // Starting an epoch takes many messages. So scenarios with late messages, or with a crash at any moment,
    // have more states than this limit.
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

    /// Returns the epoch that the sender has accepted, whatever the kind of message. The search limits this
    /// number, which keeps the state space finite. As a side effect, in scenarios that drop messages of old
    /// rounds, a candidate that is behind cannot reach nodes that have accepted a later epoch.
    fn round(message: &Message) -> u64 {
        message.epoch
    }

    /// Returns the number of the message's synchronization session. The search must limit this number,
    /// because a follower may request a new session at any time.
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
