//! Labels for the messages of Raft in a trace.

use std::fmt::Arguments;

use bytes::Bytes;
use quorate_protocol::LogId;
use quorate_protocol::codec::Reader;
use quorate_raft::{Body, Message};

use super::{Label, Value, of_client};

type Fields = Vec<(&'static str, Value)>;

pub fn read(bytes: Bytes) -> Option<Label> {
    Reader::whole::<Message>(bytes).ok().map(|message| of_raft(&message))
}

fn of_raft(message: &Message) -> Label {
    let term = message.term.0;
    match &message.body {
        Body::PreVote { last } => vote_request("PreVote", term, *last, false),
        Body::PreVoteReply { granted } => vote_reply("PreVoteReply", term, *granted),
        Body::Vote { last, transfer } => vote_request("Vote", term, *last, *transfer),
        Body::VoteReply { granted } => vote_reply("VoteReply", term, *granted),
        Body::Append { .. } | Body::Accepted { .. } | Body::Rejected { .. } | Body::Snapshot { .. } => {
            replication(term, &message.body)
        }
        Body::Heartbeat { commit, round } => {
            let fields = vec![("commit", commit.0.into()), ("round", (*round).into())];
            let label = labelled("Heartbeat", term, fields, format_args!("term {term}, commit {commit}"));
            Label { background: true, ..label }
        }
        Body::HeartbeatReply { round, unsure, priority } => {
            let priority = u64::from(*priority).into();
            let fields =
                vec![("round", (*round).into()), ("unsure", (*unsure).into()), ("priority", priority)];
            let unsure = if *unsure { ", unsure" } else { "" };
            Label {
                background: true,
                ..labelled("HeartbeatReply", term, fields, format_args!("term {term}{unsure}"))
            }
        }
        Body::Stale => labelled("Stale", term, Vec::new(), format_args!("term {term} is newer")),
        Body::TimeoutNow => labelled("TimeoutNow", term, Vec::new(), format_args!("term {term}")),
        Body::Client(message) => of_client(message, ("term", term.into())),
    }
}

fn labelled(name: &str, term: u64, fields: Fields, detail: Arguments<'_>) -> Label {
    Label::new(name, [vec![("term", term.into())], fields].concat(), detail)
}

fn at(id: LogId) -> Value {
    Value::Text(id.to_string())
}

fn vote_request(name: &str, term: u64, last: LogId, transfer: bool) -> Label {
    let mut fields = vec![("last", at(last))];
    if transfer {
        fields.push(("transfer", true.into()));
    }
    let asked = if transfer { ", for a leadership transfer" } else { "" };
    labelled(name, term, fields, format_args!("term {term}, log to {last}{asked}"))
}

fn vote_reply(name: &str, term: u64, granted: bool) -> Label {
    let word = if granted { "yes" } else { "no" };
    labelled(name, term, vec![("granted", granted.into())], format_args!("{word}, term {term}"))
}

fn replication(term: u64, body: &Body) -> Label {
    match body {
        Body::Append { prev, entries, commit } => {
            let count = entries.len() as u64;
            let fields = vec![("prev", at(*prev)), ("count", count.into()), ("commit", commit.0.into())];
            let (first, last) = (prev.index.0 + 1, prev.index.0 + count);
            let what = match count {
                0 => "nothing".to_owned(),
                1 => first.to_string(),
                _ => format!("{first}..{last}"),
            };
            labelled("Append", term, fields, format_args!("{what} after {prev}, commit {commit}"))
        }
        Body::Accepted { matched } => {
            labelled("Accepted", term, vec![("matched", matched.0.into())], format_args!("to {matched}"))
        }
        Body::Rejected { prev, hint, lost } => {
            let fields = vec![("prev", prev.0.into()), ("hint", at(*hint)), ("lost", (*lost).into())];
            let lost = if *lost { ", having lost entries" } else { "" };
            labelled("Rejected", term, fields, format_args!("{prev}, perhaps {hint}{lost}"))
        }
        Body::Snapshot { id, .. } => {
            labelled("Snapshot", term, vec![("at", at(*id))], format_args!("at {id}"))
        }
        _ => Label::of_debug(body),
    }
}

#[cfg(test)]
mod tests {
    use super::super::reader;
    use super::*;
    use crate::protocol::Protocol;
    use quorate_protocol::{Ballot, Entry, EntryKind, Index, NodeId};
    use quorate_raft::Term;

    fn id(index: u64, round: u64) -> LogId {
        LogId { ballot: Ballot { round, node: NodeId(1) }, index: Index(index) }
    }

    fn packet(body: Body) -> Bytes {
        let message = Message { term: Term(3), body };
        Bytes::from(quorate_wire::encode_message(0, &message).expect("small").concat())
    }

    #[test]
    fn a_packet_is_decoded() {
        let entry = |index| Entry { id: id(index, 3), kind: EntryKind::Noop, data: Bytes::new() };
        let entries = vec![entry(5), entry(6), entry(7)];
        let append = packet(Body::Append { prev: id(4, 2), entries, commit: Index(4) });
        let read = reader(Protocol::Raft);
        let label = read(&append).expect("whole");
        assert_eq!(label.text, "Append 5..7 after 4:2@1, commit 4");
        assert_eq!(label.fields[0], ("term", Value::Number(3)));
        assert_eq!(reader(Protocol::TwoPhase)(&append), None);
        assert_eq!(read(&append.slice(..append.len() - 1)), None);
        let beat = read(&packet(Body::Heartbeat { commit: Index(4), round: 9 })).expect("whole");
        assert!(beat.background && !label.background);
    }
}
