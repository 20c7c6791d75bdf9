//! Everything that can happen in a run. Transcripts, trace files and diagrams are made of these events.
//!
//! Nodes are identified by their ids, which start at 1; clients and watchers are numbered from 0. A message
//! gets a number when it is sent and keeps it until it arrives, so a diagram can connect both ends of an
//! arrow.

use std::fmt;

use quorate_protocol::Role;

use super::label::{Label, Value};
use crate::faults::actions::ActionId;

/// An event and its time, in microseconds of virtual time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceEntry {
    pub at: u64,
    pub event: TraceEvent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The message will arrive at these times (several if it is duplicated), unless the link is cut or the
    /// receiver is down by then.
    Arrives(Vec<u64>),
    /// The network loses the message.
    Lost,
    /// The link is cut.
    Cut,
}

impl Delivery {
    fn field(&self) -> (&'static str, Value) {
        match self {
            Delivery::Arrives(at) => ("arrives", Value::Numbers(at.clone())),
            Delivery::Lost => ("lost", "loss".into()),
            Delivery::Cut => ("lost", "cut".into()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceEvent {
    Send {
        id: u64,
        from: u64,
        to: u64,
        /// The message's label, or `None` if it cannot be decoded.
        label: Option<Label>,
        delivery: Delivery,
    },
    Receive {
        /// The `id` of the matching `Send` event, or `None` if the message was corrupted.
        id: Option<u64>,
        from: u64,
        to: u64,
        /// The message's label, or `None` if it cannot be decoded.
        label: Option<Label>,
    },
    /// A message arrives after the link was cut or the node went down.
    Drop {
        /// The `id` of the matching `Send` event, or `None` if the message was corrupted.
        id: Option<u64>,
        from: u64,
        to: u64,
        why: &'static str,
    },
    /// A node's role, its round or its leader has changed.
    Role {
        node: u64,
        role: Role,
        /// The round, which Raft calls the term.
        round: u64,
        leader: Option<u64>,
    },
    /// A node learns that these entries are committed.
    Commit {
        node: u64,
        first: u64,
        last: u64,
    },
    Start {
        node: u64,
        /// How often the node has restarted.
        life: u64,
    },
    Crash {
        node: u64,
        /// Whether the crash is a power failure, which loses unsynced writes.
        power: bool,
        /// The time until the restart.
        down_us: u64,
    },
    Pause {
        node: u64,
        for_us: u64,
    },
    Cut {
        what: &'static str,
        /// The links that are cut, each as a sender and a receiver.
        links: Vec<(u64, u64)>,
    },
    LinksRepaired,
    /// An action of the nemesis, which injects faults. The events that follow show the action's effect.
    Fault {
        /// The action's name in `--actions`.
        id: ActionId,
        what: &'static str,
    },
    /// A node replaces its state with a snapshot.
    InstallImage {
        node: u64,
        /// The last entry that the snapshot contains.
        at: String,
    },
    Request {
        client: u64,
        number: u64,
        node: u64,
        label: Label,
    },
    /// A client receives a reply, or its request times out.
    Reply {
        client: u64,
        number: u64,
        label: Label,
    },
    Watch {
        watcher: u64,
        node: u64,
        /// The first revision requested; 0 for a watch from now on.
        start_revision: u64,
    },
    WatchMessage {
        watcher: u64,
        label: Label,
    },
    WatchLost {
        watcher: u64,
    },
    /// The fault phase ends.
    FaultsEnd,
    /// A free-text note.
    Log {
        text: String,
    },
}

fn text_of(label: &Option<Label>) -> &str {
    label.as_ref().map_or("an unreadable message", |label| &label.text)
}

pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

impl TraceEvent {
    /// Returns the event's kind in a trace file.
    pub fn kind(&self) -> &'static str {
        match self {
            TraceEvent::Send { .. } => "send",
            TraceEvent::Receive { .. } => "receive",
            TraceEvent::Drop { .. } => "drop",
            TraceEvent::Role { .. } => "role",
            TraceEvent::Commit { .. } => "commit",
            TraceEvent::Start { .. } => "start",
            TraceEvent::Crash { .. } => "crash",
            TraceEvent::Pause { .. } => "pause",
            TraceEvent::Cut { .. } => "cut",
            TraceEvent::LinksRepaired => "links-repaired",
            TraceEvent::Fault { .. } => "fault",
            TraceEvent::InstallImage { .. } => "install-image",
            TraceEvent::Request { .. } => "request",
            TraceEvent::Reply { .. } => "reply",
            TraceEvent::Watch { .. } => "watch",
            TraceEvent::WatchMessage { .. } => "watch-message",
            TraceEvent::WatchLost { .. } => "watch-lost",
            TraceEvent::FaultsEnd => "faults-end",
            TraceEvent::Log { .. } => "log",
        }
    }

    /// Returns the node at which the event happens, if any.
    pub fn node(&self) -> Option<u64> {
        match self {
            TraceEvent::Send { from: node, .. }
            | TraceEvent::Receive { to: node, .. }
            | TraceEvent::Drop { to: node, .. }
            | TraceEvent::Role { node, .. }
            | TraceEvent::Commit { node, .. }
            | TraceEvent::Start { node, .. }
            | TraceEvent::Crash { node, .. }
            | TraceEvent::Pause { node, .. }
            | TraceEvent::InstallImage { node, .. }
            | TraceEvent::Request { node, .. }
            | TraceEvent::Watch { node, .. } => Some(*node),
            _ => None,
        }
    }

    /// Returns the event's fields except its kind and its node, in a fixed order.
    pub fn fields(&self) -> Vec<(&'static str, Value)> {
        match self {
            TraceEvent::Send { id, to, label, delivery, .. } => {
                let fields = vec![("to", (*to).into()), ("id", (*id).into()), delivery.field()];
                [fields, labelled("message", label.as_ref())].concat()
            }
            TraceEvent::Receive { id, from, label, .. } => {
                let fields = [Some(("from", (*from).into())), id.map(|id| ("id", id.into()))];
                [fields.into_iter().flatten().collect(), labelled("message", label.as_ref())].concat()
            }
            TraceEvent::Drop { id, from, why, .. } => {
                let fields = [
                    Some(("from", (*from).into())),
                    id.map(|id| ("id", id.into())),
                    Some(("why", (*why).into())),
                ];
                fields.into_iter().flatten().collect()
            }
            TraceEvent::Role { role, round, leader, .. } => {
                let fields = [Some(("role", role_name(*role).into())), Some(("round", (*round).into()))];
                let leader = leader.map(|leader| ("leader", leader.into()));
                fields.into_iter().chain([leader]).flatten().collect()
            }
            TraceEvent::Commit { first, last, .. } => {
                vec![("first", (*first).into()), ("last", (*last).into())]
            }
            TraceEvent::Start { life, .. } => vec![("life", (*life).into())],
            TraceEvent::Crash { power, down_us, .. } => {
                vec![("power", (*power).into()), ("down_us", (*down_us).into())]
            }
            TraceEvent::Pause { for_us, .. } => vec![("for_us", (*for_us).into())],
            TraceEvent::Cut { what, links } => {
                vec![("what", (*what).into()), ("links", Value::Pairs(links.clone()))]
            }
            TraceEvent::Fault { id, what } => {
                vec![("action", id.to_string().into()), ("what", (*what).into())]
            }
            TraceEvent::InstallImage { at, .. } => vec![("at", at.as_str().into())],
            TraceEvent::Request { client, number, label, .. } => {
                let fields = vec![("client", (*client).into()), ("number", (*number).into())];
                [fields, labelled("request", Some(label))].concat()
            }
            TraceEvent::Reply { client, number, label } => {
                let fields = vec![("client", (*client).into()), ("number", (*number).into())];
                [fields, labelled("reply", Some(label))].concat()
            }
            TraceEvent::Watch { watcher, start_revision, .. } => {
                vec![("watcher", (*watcher).into()), ("start_revision", (*start_revision).into())]
            }
            TraceEvent::WatchMessage { watcher, label } => {
                [vec![("watcher", (*watcher).into())], labelled("message", Some(label))].concat()
            }
            TraceEvent::WatchLost { watcher } => vec![("watcher", (*watcher).into())],
            TraceEvent::Log { text } => vec![("text", text.as_str().into())],
            TraceEvent::LinksRepaired | TraceEvent::FaultsEnd => Vec::new(),
        }
    }
}

fn labelled(key: &'static str, label: Option<&Label>) -> Vec<(&'static str, Value)> {
    label.map(|label| (key, Value::Label(label.clone()))).into_iter().collect()
}

impl fmt::Display for TraceEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TraceEvent::Send { from, to, label, delivery, .. } => {
                let delivery = match delivery {
                    Delivery::Arrives(times) if times.len() > 1 => ", duplicated",
                    Delivery::Arrives(_) => "",
                    Delivery::Lost => ", lost",
                    Delivery::Cut => ", lost because the link is cut",
                };
                write!(f, "{from} sends {to}: {}{delivery}", text_of(label))
            }
            TraceEvent::Receive { from, to, label, .. } => write!(f, "{from}→{to} {}", text_of(label)),
            TraceEvent::Drop { from, to, why, .. } => write!(f, "{from}→{to} dropped: {why}"),
            TraceEvent::Role { node, role, round, leader } => {
                write!(f, "node {node} is {} in round {round}", role_name(*role))?;
                match leader {
                    Some(leader) => write!(f, ", leader {leader}"),
                    None => Ok(()),
                }
            }
            TraceEvent::Commit { node, first, last } if first == last => {
                write!(f, "node {node} commits {first}")
            }
            TraceEvent::Commit { node, first, last } => write!(f, "node {node} commits {first}..{last}"),
            TraceEvent::Start { node, life } => write!(f, "node {node} starts, life {life}"),
            TraceEvent::Crash { node, power, down_us } => {
                let how = if *power { "loses power" } else { "is killed" };
                write!(f, "node {node} {how}, restarts in {down_us} us")
            }
            TraceEvent::Pause { node, for_us } => write!(f, "node {node} pauses for {for_us} us"),
            TraceEvent::Cut { what, links } => {
                write!(f, "links cut ({what}):")?;
                links.iter().try_for_each(|(from, to)| write!(f, " {from}→{to}"))
            }
            TraceEvent::LinksRepaired => f.write_str("all links are repaired"),
            TraceEvent::Fault { id, what } => write!(f, "nemesis, action {id}: {what}"),
            TraceEvent::InstallImage { node, at } => write!(f, "node {node} installs the image at {at}"),
            TraceEvent::Request { client, node, label, .. } => {
                write!(f, "client {client} to node {node}: {label}")
            }
            TraceEvent::Reply { client, label, .. } => write!(f, "reply to client {client}: {label}"),
            TraceEvent::Watch { watcher, node, start_revision: 0 } => {
                write!(f, "watcher {watcher} connects to node {node}, from now on")
            }
            TraceEvent::Watch { watcher, node, start_revision } => {
                write!(f, "watcher {watcher} connects to node {node}, from revision {start_revision}")
            }
            TraceEvent::WatchMessage { watcher, label } => write!(f, "to watcher {watcher}: {label}"),
            TraceEvent::WatchLost { watcher } => write!(f, "watcher {watcher} loses its connection"),
            TraceEvent::FaultsEnd => f.write_str("the faults end"),
            TraceEvent::Log { text } => f.write_str(text),
        }
    }
}

impl fmt::Display for TraceEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>4}.{:06} {}", self.at / 1_000_000, self.at % 1_000_000, self.event)
    }
}
