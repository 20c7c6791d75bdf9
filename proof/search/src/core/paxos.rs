//! Multi-Paxos and its planted bugs, for the exhaustive search.

use quorate_paxos::{Body, Message, Paper, Paxos, Rules};
use quorate_protocol::{Ballot, Entry, Membership, NodeId, Random};

use super::{Bug, Plant, Searched, run_with};
use crate::node::{Core, HostBugs, describe_entry};

pub(super) const SEARCHED: Searched = Searched {
    name: "paxos",
    small: &["one-campaign", "elections", "stale"],
    states: 80_000_000,
    run: run_with::<Paxos<SearchedRules>>,
    plants: &PLANTS,
};

const PLANTS: [Plant; 6] = [
    Plant::of("accept-any-ballot", "elections", Bug::AcceptsAnything),
    Plant::of("promise-reports-nothing", "rivals", Bug::ReportsNothing),
    Plant::of("elect-without-quorum", "rivals", Bug::ElectsAlone),
    Plant::of("skip-joint", "change-crashes", Bug::SkipsJoint),
    Plant::by_host("forget-vote-on-restart", "promises", HostBugs { forgets_vote: true, ..HostBugs::NONE }),
    Plant::by_host("ack-before-fsync", "crashes", HostBugs { sends_early: true, ..HostBugs::NONE }),
];

impl<R: Rules + Clone> Core for Paxos<R> {
    const SYMMETRIC: bool = false;

    fn round(message: &Message) -> u64 {
        message.ballot.round
    }

    fn describe(message: &Message) -> String {
        let ballot = message.ballot;
        let describe =
            |entries: &[Entry]| entries.iter().map(describe_entry).collect::<Vec<String>>().join(" ");
        let what = match &message.body {
            Body::PreVote { commit } => {
                format!("PreVote, commit {commit}")
            }
            Body::PreVoteReply { granted } => format!("PreVoteReply {}", if *granted { "yes" } else { "no" }),
            Body::Prepare { from, .. } => format!("Prepare from {from}"),
            Body::Promise { from, entries, commit, .. } => {
                format!("Promise, accepted from {from}: [{}], commit {commit}", describe(entries))
            }
            Body::Accept { entries, commit } => format!("Accept [{}], commit {commit}", describe(entries)),
            Body::Accepted { from, upto, matched } => {
                format!("Accepted {from}..{upto}, all to {matched}")
            }
            Body::Heartbeat { commit, .. } => format!("Heartbeat, commit {commit}"),
            Body::HeartbeatReply { .. } => "HeartbeatReply".to_string(),
            Body::Stale => "Stale".to_string(),
            other => format!("{other:?}"),
        };
        format!("(ballot {ballot}) {what}")
    }
}

searched_rules! {
    AcceptsAnything: fn may_accept(promised: Ballot, proposed: Ballot) -> bool { true }
    ReportsNothing: fn reports_accepted() -> bool { false }
    ElectsAlone: fn has_election_quorum(membership: &Membership, promised: impl Fn(NodeId) -> bool) -> bool {
        (1..=3).any(|node| promised(NodeId(node)))
    }
    SkipsJoint: fn enter_joint(current: &Membership, target: &Membership) -> Membership { target.clone() }
}
