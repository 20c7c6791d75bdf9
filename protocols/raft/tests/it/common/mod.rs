//! Adapts Raft to the test scripts that all cores share: how its messages are named and printed, and what
//! each message claims about its sender's state.

use std::marker::PhantomData;

use quorate_golden::{Claims, CoreAdapter, show_client_message, show_data, show_membership};
use quorate_protocol::{Ballot, LogId, NodeId};
use quorate_raft::{Body, Message, Paper, Raft, Rules};

/// Adapts Raft, with the rules `R`, to the test scripts that all consensus cores share.
pub struct Adapter<R = Paper>(PhantomData<R>);

fn id(id: LogId) -> String {
    format!("{}:{}", id.index, id.ballot.round)
}

impl<R: Rules> CoreAdapter for Adapter<R> {
    type Core = Raft<R>;

    fn kind(message: &Message) -> &'static str {
        match &message.body {
            Body::PreVote { .. } => "PreVote",
            Body::PreVoteReply { .. } => "PreVoteReply",
            Body::Vote { .. } => "Vote",
            Body::VoteReply { .. } => "VoteReply",
            Body::Append { .. } => "Append",
            Body::Accepted { .. } => "Accepted",
            Body::Rejected { .. } => "Rejected",
            Body::Heartbeat { .. } => "Heartbeat",
            Body::HeartbeatReply { .. } => "HeartbeatReply",
            Body::Snapshot { .. } => "Snapshot",
            Body::Stale => "Stale",
            Body::Client(message) => show_client_message(message).0,
            Body::TimeoutNow => "TimeoutNow",
        }
    }

    fn show(message: &Message) -> String {
        let kind = Self::kind(message);
        let said = match &message.body {
            Body::PreVote { last } | Body::Vote { last, transfer: false } => format!("last={}", id(*last)),
            Body::Vote { last, transfer: true } => format!("last={} transfer", id(*last)),
            Body::PreVoteReply { granted } | Body::VoteReply { granted } => {
                if *granted { "granted" } else { "refused" }.into()
            }
            Body::Append { prev, entries, commit } => {
                let shown: Vec<String> =
                    entries.iter().map(|entry| format!("{}={}", id(entry.id), show_data(entry))).collect();
                format!("prev={} commit={commit} [{}]", id(*prev), shown.join(" "))
            }
            Body::Accepted { matched } => format!("matched={matched}"),
            Body::Rejected { prev, hint, lost } => {
                format!("prev={prev} hint={}{}", id(*hint), if *lost { " lost" } else { "" })
            }
            Body::Heartbeat { commit, round } => format!("commit={commit} reads={round}"),
            Body::HeartbeatReply { round, unsure, priority } => {
                let priority = if *priority > 0 { format!(" priority={priority}") } else { String::new() };
                format!("reads={round}{}{priority}", if *unsure { " unsure" } else { "" })
            }
            Body::Snapshot { id: at, membership } => {
                format!("at={} ({})", id(*at), show_membership(membership))
            }
            Body::Stale | Body::TimeoutNow => String::new(),
            Body::Client(message) => show_client_message(message).1,
        };
        format!("{kind} t{} {said}", message.term.0).trim_end().into()
    }

    fn claims(from: NodeId, to: NodeId, message: &Message) -> Claims {
        let round = message.term.0;
        let vote = |node| Claims { promised: Some(Ballot { round, node }), vote: true, ..Claims::default() };
        match &message.body {
            Body::Vote { last, .. } => Claims { holds: Some(last.index), ..vote(from) },
            Body::VoteReply { granted: true } => vote(to),
            Body::Accepted { matched } => Claims { holds: Some(*matched), ..Claims::default() },
            _ => Claims::default(),
        }
    }
}
