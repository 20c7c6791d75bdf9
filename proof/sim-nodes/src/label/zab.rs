//! Labels Zab's messages with the names that the Zab paper and ZooKeeper use.

use std::fmt::Arguments;

use bytes::Bytes;
use quorate_protocol::codec::Reader;
use quorate_protocol::{Index, LogId};
use quorate_zab::{Body, Message};

use super::{Label, Value, of_client};

type Fields = Vec<(&'static str, Value)>;

pub fn read(bytes: Bytes) -> Option<Label> {
    Reader::whole::<Message>(bytes).ok().map(|message| of_zab(&message))
}

fn of_zab(message: &Message) -> Label {
    let epoch = message.epoch;
    match &message.body {
        Body::Notification { .. }
        | Body::FollowerInfo { .. }
        | Body::NewEpoch { .. }
        | Body::AckEpoch { .. }
        | Body::Stale { .. }
        | Body::TimeoutNow => election(epoch, &message.body),
        Body::Sync { .. }
        | Body::Snapshot { .. }
        | Body::NewLeader { .. }
        | Body::AckLeader { .. }
        | Body::UpToDate { .. } => synchronization(epoch, &message.body),
        Body::Propose { session, prev, entries, commit } => {
            proposal(epoch, *session, *prev, entries.len() as u64, *commit)
        }
        Body::Ack { session, matched } => {
            let fields = vec![("session", session.to_string().into()), ("matched", matched.0.into())];
            labelled("Ack", epoch, fields, format_args!("to {matched}"))
        }
        Body::Commit { session, commit } => {
            let fields = vec![("session", session.to_string().into()), ("commit", commit.0.into())];
            labelled("Commit", epoch, fields, format_args!("to {commit}"))
        }
        Body::Ping { sent, established, commit, round, .. } => {
            let fields = vec![
                ("sent", sent.0.into()),
                ("established", (*established).into()),
                ("commit", commit.0.into()),
                ("round", (*round).into()),
            ];
            let detail = format_args!("epoch {epoch}, commit {commit}");
            Label { background: true, ..labelled("Ping", epoch, fields, detail) }
        }
        Body::Pong { round, .. } => {
            let fields = vec![("round", (*round).into())];
            Label { background: true, ..labelled("Pong", epoch, fields, format_args!("epoch {epoch}")) }
        }
        Body::Client(message) => of_client(message, ("epoch", epoch.into())),
    }
}

fn proposal(epoch: u64, session: u64, prev: Index, count: u64, commit: Index) -> Label {
    let fields = vec![
        ("session", session.to_string().into()),
        ("prev", prev.0.into()),
        ("count", count.into()),
        ("commit", commit.0.into()),
    ];
    let first = prev.0 + 1;
    let what = match count {
        0 => "nothing".to_owned(),
        1 => first.to_string(),
        _ => format!("{first}..{}", prev.0 + count),
    };
    labelled("Propose", epoch, fields, format_args!("{what} in epoch {epoch}, commit {commit}"))
}

fn labelled(name: &str, epoch: u64, fields: Fields, detail: Arguments<'_>) -> Label {
    Label::new(name, [vec![("epoch", epoch.into())], fields].concat(), detail)
}

fn at(id: LogId) -> Value {
    Value::Text(id.to_string())
}

/// Labels the messages of Zab's phases 0 (election) and 1 (discovery).
fn election(epoch: u64, body: &Body) -> Label {
    match body {
        Body::Notification { round, vote, state, transfer } => {
            let fields = vec![
                ("round", (*round).into()),
                ("vote", vote.node.0.into()),
                ("current", vote.history.current.into()),
                ("last", at(vote.history.last)),
                ("state", format!("{state:?}").into()),
                ("transfer", (*transfer).into()),
            ];
            let (node, history) = (vote.node, vote.history);
            let (epoch_of, last) = (history.current, history.last);
            let detail = format_args!("for {node}, epoch {epoch_of}, log to {last}, {state:?}");
            labelled("Notification", epoch, fields, detail)
        }
        Body::FollowerInfo { accepted } => {
            let fields = vec![("accepted", Value::Text(accepted.to_string()))];
            labelled("CEPOCH", epoch, fields, format_args!("having accepted {accepted}"))
        }
        Body::NewEpoch { chosen } => {
            let chosen = (*chosen).into();
            labelled("NEWEPOCH", epoch, vec![("chosen", chosen)], format_args!("{epoch}"))
        }
        Body::AckEpoch { history, end, heard } => {
            let fields = vec![
                ("current", history.current.into()),
                ("last", at(history.last)),
                ("end", at(*end)),
                ("heard", (*heard).into()),
            ];
            let detail = format_args!("{epoch}, epoch {}, log to {}", history.current, history.last);
            labelled("ACK-E", epoch, fields, detail)
        }
        Body::Stale { accepted } => {
            let fields = vec![("accepted", Value::Text(accepted.to_string()))];
            labelled("Stale", epoch, fields, format_args!("{accepted} was accepted"))
        }
        Body::TimeoutNow => labelled("TimeoutNow", epoch, Vec::new(), format_args!("after epoch {epoch}")),
        _ => Label::of_debug(body),
    }
}

/// Labels the messages of Zab's phase 2 (synchronization).
fn synchronization(epoch: u64, body: &Body) -> Label {
    let of = |session: &u64| vec![("session", Value::Text(session.to_string()))];
    match body {
        Body::Sync { session, prev } => {
            let fields = [of(session), vec![("prev", at(*prev))]].concat();
            labelled("Sync", epoch, fields, format_args!("from {prev} on, epoch {epoch}"))
        }
        Body::Snapshot { session, id, .. } => {
            let fields = [of(session), vec![("at", at(*id))]].concat();
            labelled("Snapshot", epoch, fields, format_args!("at {id}"))
        }
        Body::NewLeader { session, last } => {
            let fields = [of(session), vec![("last", at(*last))]].concat();
            labelled("NEWLEADER", epoch, fields, format_args!("epoch {epoch}, history to {last}"))
        }
        Body::AckLeader { session, matched } => {
            let fields = [of(session), vec![("matched", matched.0.into())]].concat();
            labelled("ACK-LD", epoch, fields, format_args!("epoch {epoch}, to {matched}"))
        }
        Body::UpToDate { session, commit } => {
            let fields = [of(session), vec![("commit", commit.0.into())]].concat();
            labelled("UPTODATE", epoch, fields, format_args!("epoch {epoch}, commit {commit}"))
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

    #[test]
    fn a_packet_is_decoded() {
        let ballot = Ballot { round: 3, node: NodeId(2) };
        let id = LogId { ballot, index: Index(5) };
        let entries = vec![Entry { id, kind: EntryKind::Noop, data: Bytes::new() }];
        let read = reader(Protocol::Zab);
        let packet = |body| {
            let message = Message { epoch: 3, body };
            Bytes::from(quorate_wire::encode_message(0, &message).expect("small").concat())
        };
        let propose = Body::Propose { session: 9, prev: Index(4), entries, commit: Index(4) };
        let label = read(&packet(propose)).expect("whole");
        assert_eq!(label.text, "Propose 5 in epoch 3, commit 4");
        assert_eq!(label.fields[0], ("epoch", Value::Number(3)));
        let pong = read(&packet(Body::Pong { round: 9, priority: 0 })).expect("whole");
        assert!(pong.background && !label.background);
    }
}
