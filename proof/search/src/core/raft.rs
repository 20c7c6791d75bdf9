//! Connects Raft to the exhaustive search, and defines the bugs that can be planted in it.

use quorate_protocol::{Ballot, LogId, Membership, NodeId, Random};
use quorate_raft::{Body, Message, Paper, Raft, Rules, Term};

use super::{Bug, Plant, Searched, run_with};
use crate::node::{Core, HostBugs, describe_entry};

pub(super) const SEARCHED: Searched = Searched {
    name: "raft",
    small: &["elections", "stale", "commands", "crashes", "change"],
    states: 80_000_000,
    run: run_with::<Raft<SearchedRules>>,
    plants: &PLANTS,
};

const PLANTS: [Plant; 7] = [
    Plant::of("vote-twice", "elections", Bug::VotesTwice),
    Plant::of("vote-without-log-check", "elections", Bug::BlindVote),
    Plant::of("commit-old-term-by-counting", "figure-8", Bug::CountsOldTerms),
    Plant::of("append-without-check", "figure-8", Bug::AppendsByPlace),
    Plant::of("skip-joint", "change-crashes", Bug::SkipsJoint),
    Plant::by_host("forget-vote-on-restart", "crashes", HostBugs { forgets_vote: true, ..HostBugs::NONE }),
    Plant::by_host("ack-before-fsync", "crashes", HostBugs { sends_early: true, ..HostBugs::NONE }),
];

impl<R: Rules + Clone> Core for Raft<R> {
    const SYMMETRIC: bool = true;

    fn round(message: &Message) -> u64 {
        message.term.0
    }

    fn describe(message: &Message) -> String {
        let term = message.term.0;
        let yes = |granted: bool| if granted { "yes" } else { "no" };
        let what = match &message.body {
            Body::PreVote { last } => format!("PreVote, log to {last}"),
            Body::PreVoteReply { granted } => format!("PreVoteReply {}", yes(*granted)),
            Body::Vote { last, .. } => format!("Vote, log to {last}"),
            Body::VoteReply { granted } => format!("VoteReply {}", yes(*granted)),
            Body::Append { prev, entries, commit } => {
                let entries: Vec<String> = entries.iter().map(describe_entry).collect();
                format!("Append [{}] after {prev}, commit {commit}", entries.join(" "))
            }
            Body::Accepted { matched } => format!("Accepted to {matched}"),
            Body::Rejected { prev, hint, .. } => format!("Rejected {prev}, hint {hint}"),
            Body::Heartbeat { commit, .. } => format!("Heartbeat, commit {commit}"),
            Body::HeartbeatReply { .. } => "HeartbeatReply".to_string(),
            Body::Stale => "Stale".to_string(),
            other => format!("{other:?}"),
        };
        format!("(round {term}) {what}")
    }
}

searched_rules! {
    VotesTwice: fn can_vote_for(vote: Option<NodeId>, candidate: NodeId) -> bool { true }
    BlindVote: fn is_up_to_date(candidate: LogId, own: LogId) -> bool { true }
    CountsOldTerms: fn may_commit(entry: Term, current: Term) -> bool { true }
    AppendsByPlace: fn is_consistent(known: Option<Ballot>, prev: Ballot) -> bool { known.is_some() }
    SkipsJoint: fn enter_joint(current: &Membership, target: &Membership) -> Membership { target.clone() }
}
