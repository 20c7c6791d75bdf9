//! Describes the messages of Chord and of its hosts, for traces.

use bytes::Bytes;
use quorate_chord::{Message, Peer};
use quorate_protocol::codec::Reader;

use super::{Label, Value};
use crate::chord::message::HostMessage;

pub fn read(bytes: Bytes) -> Option<Label> {
    Reader::whole::<HostMessage>(bytes).ok().map(|message| of_host(&message))
}

fn of_host(message: &HostMessage) -> Label {
    match message {
        HostMessage::Chord(message) => of_message(message),
        HostMessage::Keys { number, keys } => {
            let fields = vec![
                ("number", (*number).into()),
                ("keys", Value::Text(keys.iter().map(|key| hex(*key)).collect::<Vec<_>>().join(" "))),
            ];
            Label::new("Keys", fields, format_args!("{} keys", keys.len()))
        }
        HostMessage::KeysReceived { number } => {
            Label::new("KeysReceived", vec![("number", (*number).into())], format_args!(""))
        }
        HostMessage::Find { id } => {
            Label::new("Find", vec![("id", place(id.0))], format_args!("{}", short(id.0)))
        }
        HostMessage::Found { id, owner } => {
            let fields = vec![("id", place(id.0)), ("owner", owner.node.0.into())];
            Label::new("Found", fields, format_args!("{} is node {}'s", short(id.0), owner.node))
        }
    }
}

fn hex(id: u64) -> String {
    format!("{id:016x}")
}

/// Formats a position on the ring as text. Most positions are above 2^53, and not every JSON reader
/// represents such numbers exactly.
fn place(id: u64) -> Value {
    Value::Text(hex(id))
}

/// Returns the first four hex digits of an identifier, which are enough to tell a dozen nodes apart.
fn short(id: u64) -> String {
    format!("{:04x}", id >> 48)
}

fn nodes(peers: &[Peer]) -> String {
    let names: Vec<String> = peers.iter().map(|peer| peer.node.to_string()).collect();
    format!("[{}]", names.join(" "))
}

fn of_message(message: &Message) -> Label {
    let simple = |name: &str| Label::new(name, Vec::new(), format_args!(""));
    match message {
        Message::Query { .. } => simple("Query"),
        Message::Busy { .. } => simple("Busy"),
        Message::Absent { .. } => simple("Absent"),
        Message::State { own, predecessor, successors, .. } => {
            let before = predecessor.map_or_else(|| "nobody".into(), |peer| peer.node.to_string());
            let after = nodes(successors);
            let fields = vec![("predecessor", before.as_str().into()), ("successors", after.as_str().into())];
            Label::new("State", fields, format_args!("{} at {}, {after}", before, short(own.id.0)))
        }
        Message::Notify { own } => {
            Label::new("Notify", vec![("id", place(own.id.0))], format_args!("{}", short(own.id.0)))
        }
        Message::Leaving { own, successors } => {
            let after = nodes(successors);
            let fields = vec![("id", place(own.id.0)), ("successors", after.as_str().into())];
            Label::new("Leaving", fields, format_args!("{}, {after}", short(own.id.0)))
        }
        Message::Step { key, .. } => {
            let label = Label::new("Step", vec![("key", place(key.0))], format_args!("{}", short(key.0)));
            Label { background: true, ..label }
        }
        Message::Owner { successors, .. } => {
            let after = nodes(successors);
            let label =
                Label::new("Owner", vec![("successors", after.as_str().into())], format_args!("{after}"));
            Label { background: true, ..label }
        }
        Message::Closer { peers, .. } => {
            let nearer = nodes(peers);
            let label =
                Label::new("Closer", vec![("peers", nearer.as_str().into())], format_args!("{nearer}"));
            Label { background: true, ..label }
        }
        Message::Route { key, asker, hops, .. } => {
            let fields = vec![
                ("key", place(key.0)),
                ("asker", asker.node.0.into()),
                ("hops", u64::from(*hops).into()),
            ];
            let label = Label::new("Route", fields, format_args!("{} for node {}", short(key.0), asker.node));
            Label { background: true, ..label }
        }
        Message::Routed { owner, hops, .. } => {
            let fields = vec![("owner", owner.node.0.into()), ("hops", u64::from(*hops).into())];
            let label = Label::new("Routed", fields, format_args!("to node {}", owner.node));
            Label { background: true, ..label }
        }
    }
}
