//! Labels for the messages of Paxos in a trace.

use std::fmt::Arguments;

use bytes::Bytes;
use quorate_paxos::{Body, Message};
use quorate_protocol::codec::Reader;
use quorate_protocol::{Entry, LogId};

use super::{Label, Value, of_client};

type Fields = Vec<(&'static str, Value)>;

pub fn read(bytes: Bytes) -> Option<Label> {
    Reader::whole::<Message>(bytes).ok().map(|message| of_paxos(&message))
}

fn of_paxos(message: &Message) -> Label {
    let ballot = message.ballot.to_string();
    match &message.body {
        Body::PreVote { .. } | Body::PreVoteReply { .. } | Body::Prepare { .. } | Body::Promise { .. } => {
            phase_1(&ballot, &message.body)
        }
        Body::Accept { .. } | Body::Accepted { .. } | Body::Snapshot { .. } => {
            phase_2(&ballot, &message.body)
        }
        Body::Heartbeat { commit, round } => {
            let fields = vec![("commit", commit.0.into()), ("round", (*round).into())];
            let label =
                labelled("Heartbeat", &ballot, fields, format_args!("ballot {ballot}, commit {commit}"));
            Label { background: true, ..label }
        }
        Body::HeartbeatReply { round, matched, unsure, lost_upto, priority } => {
            let fields = vec![
                ("round", (*round).into()),
                ("matched", matched.0.into()),
                ("unsure", (*unsure).into()),
                ("lost_upto", lost_upto.0.into()),
                ("priority", u64::from(*priority).into()),
            ];
            let unsure = if *unsure { ", unsure" } else { "" };
            let label = labelled("HeartbeatReply", &ballot, fields, format_args!("ballot {ballot}{unsure}"));
            Label { background: true, ..label }
        }
        Body::Stale => labelled("Stale", &ballot, Vec::new(), format_args!("ballot {ballot} is greater")),
        Body::TimeoutNow => labelled("TimeoutNow", &ballot, Vec::new(), format_args!("ballot {ballot}")),
        Body::CampaignInstead { since } => {
            let fields = vec![("since", since.0.into())];
            labelled("CampaignInstead", &ballot, fields, format_args!("ballot {ballot}"))
        }
        Body::Compacted { base } => {
            labelled("Compacted", &ballot, vec![("base", at(*base))], format_args!("up to {base}"))
        }
        Body::Client(message) => of_client(message, ("ballot", Value::Text(ballot.clone()))),
    }
}

fn labelled(name: &str, ballot: &str, fields: Fields, detail: Arguments<'_>) -> Label {
    Label::new(name, [vec![("ballot", Value::Text(ballot.into()))], fields].concat(), detail)
}

fn phase_1(ballot: &str, body: &Body) -> Label {
    match body {
        Body::PreVote { commit } => {
            let fields = vec![("commit", commit.0.into())];
            labelled("PreVote", ballot, fields, format_args!("ballot {ballot}, commit {commit}"))
        }
        Body::PreVoteReply { granted } => {
            let word = if *granted { "yes" } else { "no" };
            let fields = vec![("granted", (*granted).into())];
            labelled("PreVoteReply", ballot, fields, format_args!("{word}, ballot {ballot}"))
        }
        Body::Prepare { from, transfer } => {
            let mut fields = vec![("from", from.0.into())];
            if *transfer {
                fields.push(("transfer", true.into()));
            }
            let asked = if *transfer { ", for a leadership transfer" } else { "" };
            labelled("Prepare", ballot, fields, format_args!("ballot {ballot}, from {from}{asked}"))
        }
        Body::Promise { from, entries, more, commit } => {
            let fields = vec![
                ("from", from.0.into()),
                ("count", (entries.len() as u64).into()),
                ("more", (*more).into()),
                ("commit", commit.0.into()),
            ];
            let (slots, more) = (slots_of(entries), if *more { ", and more" } else { "" });
            labelled(
                "Promise",
                ballot,
                fields,
                format_args!("ballot {ballot}, accepted {slots}{more}, commit {commit}"),
            )
        }
        _ => Label::of_debug(body),
    }
}

fn phase_2(ballot: &str, body: &Body) -> Label {
    match body {
        Body::Accept { entries, commit } => {
            let fields = vec![("count", (entries.len() as u64).into()), ("commit", commit.0.into())];
            let slots = slots_of(entries);
            labelled("Accept", ballot, fields, format_args!("{slots} under {ballot}, commit {commit}"))
        }
        Body::Accepted { from, upto, matched } => {
            let fields =
                vec![("from", from.0.into()), ("upto", upto.0.into()), ("matched", matched.0.into())];
            labelled(
                "Accepted",
                ballot,
                fields,
                format_args!("{from}..{upto} under {ballot}, all to {matched}"),
            )
        }
        Body::Snapshot { id, .. } => {
            labelled("Snapshot", ballot, vec![("at", at(*id))], format_args!("at {id}"))
        }
        _ => Label::of_debug(body),
    }
}

fn at(id: LogId) -> Value {
    Value::Text(id.to_string())
}

/// Describes a range of slots and how many of them are missing.
fn slots_of(entries: &[Entry]) -> String {
    match entries {
        [] => "nothing".to_owned(),
        [entry] => entry.id.index.to_string(),
        [first, .., last] => {
            let (first, last) = (first.id.index, last.id.index);
            let holes = last - first + 1 - entries.len() as u64;
            let holes = if holes == 0 { String::new() } else { format!(" except {holes}") };
            format!("{first}..{last}{holes}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::reader;
    use super::*;
    use crate::protocol::Protocol;
    use quorate_protocol::{Ballot, EntryKind, Index, NodeId};

    #[test]
    fn a_packet_is_decoded() {
        let ballot = Ballot { round: 3, node: NodeId(2) };
        let entry = |index| Entry {
            id: LogId { ballot, index: Index(index) },
            kind: EntryKind::Noop,
            data: Bytes::new(),
        };
        let read = reader(Protocol::Paxos);
        let packet = |body| {
            let message = Message { ballot, body };
            Bytes::from(quorate_wire::encode_message(0, &message).expect("small").concat())
        };
        let accept = packet(Body::Accept { entries: vec![entry(5), entry(7)], commit: Index(4) });
        let label = read(&accept).expect("whole");
        assert_eq!(label.text, "Accept 5..7 except 1 under 3@2, commit 4");
        assert_eq!(label.fields[0], ("ballot", Value::Text("3@2".into())));
        let beat = read(&packet(Body::Heartbeat { commit: Index(4), round: 9 })).expect("whole");
        assert!(beat.background && !label.background);
    }
}
