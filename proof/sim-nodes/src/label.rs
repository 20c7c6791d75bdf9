//! Gives messages, requests and replies the labels that traces display.
//!
//! A world passes messages on as bytes, so it does not depend on the protocol. Only this module decodes the
//! bytes for display. The labels use the names from the protocols' papers and from etcd's API. Nothing here
//! is called unless the run is recorded.

mod chord;
mod commit;
mod paxos;
mod raft;
mod zab;

use bytes::Bytes;
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_keyspace::transactions::TxnMessage;
use quorate_kv::{Command, Op, Outcome, Put, WatchMessage};
use quorate_protocol::{ClientMessage, codec};
use quorate_wire::{FrameDecoder, Packet, PeerRequest, SnapshotChunk};

use crate::base::event::{Reply, Request};
use crate::node::ids::{NOTICES, SITES};
use crate::protocol::Protocol;
use crate::story::label::{Label, Value};
use crate::story::trace::Reader;

/// Returns the function that decodes a packet of `protocol` into a `Label`, its description in a trace.
pub fn reader(protocol: Protocol) -> Reader {
    match protocol {
        Protocol::Raft => |bytes| of_packet(raft::read, bytes),
        Protocol::Paxos => |bytes| of_packet(paxos::read, bytes),
        Protocol::Zab => |bytes| of_packet(zab::read, bytes),
        Protocol::Chord => |bytes| of_packet(chord::read, bytes),
        Protocol::TwoPhase
        | Protocol::ThreePhase
        | Protocol::Files
        | Protocol::Topics
        | Protocol::Caches
        | Protocol::Queues
        | Protocol::Shards
        | Protocol::Mirror => |bytes| of_packet(|_| None, bytes),
    }
}

/// Labels the message in a packet. Returns `None` if it cannot be decoded.
fn of_packet(read: fn(Bytes) -> Option<Label>, bytes: &Bytes) -> Option<Label> {
    let mut frames = FrameDecoder::default();
    frames.feed(bytes);
    let mut chunk = None;
    while let Ok(Some(frame)) = frames.next_frame() {
        match Packet::decode(frame) {
            Ok(Packet::Message { group: SITES, body }) => return commit::read(body),
            #[cfg(not(target_arch = "wasm32"))]
            Ok(Packet::Message { group: crate::node::ids::FILES, body }) => return of_call(body),
            Ok(Packet::Message { group: NOTICES, body }) => return of_notice(body),
            Ok(Packet::Message { group, body }) => return Some(in_group(group, read(body)?)),
            Ok(Packet::SnapshotChunk(found)) => chunk = Some(of_chunk(&found)),
            Ok(packet @ (Packet::Ping { .. } | Packet::Pong { .. })) => {
                return Some(Label::of_debug(&packet));
            }
            _ => {}
        }
    }
    chunk
}

pub fn in_group(group: GroupId, mut label: Label) -> Label {
    if group > FIRST_GROUP {
        label.fields.push(("group", u64::from(group).into()));
        label.text = format!("{} in group {group}", label.text);
    }
    label
}

/// Labels a call about objects, blocks or topics, or its reply.
#[cfg(not(target_arch = "wasm32"))]
fn of_call(body: Bytes) -> Option<Label> {
    use crate::node::call::Call;
    Some(match codec::Reader::whole(body).ok()? {
        Call::Request(_, request) => Label::of_debug(&request),
        Call::Reply(_, reply) => Label::new("Reply", Vec::new(), format_args!("{reply:?}")),
        Call::ShardRequest(_, request) => Label::of_debug(&request),
        Call::ShardReply(_, reply) => Label::new("Reply", Vec::new(), format_args!("{reply:?}")),
    })
}

fn of_notice(body: Bytes) -> Option<Label> {
    let (group, notice) = codec::Reader::whole(body).ok()?;
    let label = match notice {
        PeerRequest::Commit { message, .. } => {
            Label::of_debug(&codec::Reader::whole::<TxnMessage>(message).ok()?)
        }
        other => Label::of_debug(&other),
    };
    Some(in_group(group, label))
}

/// Labels a message that members exchange on behalf of clients. These messages are the same in every
/// protocol. `stamp` is the message's term, ballot or epoch.
fn of_client(message: &ClientMessage, stamp: (&'static str, Value)) -> Label {
    match message {
        ClientMessage::Forward { id, proposals } => {
            let count = proposals.len() as u64;
            let stream = ("stream", id.stream.to_string().into());
            let fields = vec![stamp, stream, ("number", id.number.into()), ("count", count.into())];
            Label::new("Forward", fields, format_args!("{count} proposals"))
        }
        ClientMessage::ReadIndex { token } => {
            Label::new("ReadIndex", vec![stamp, ("token", token.to_string().into())], format_args!(""))
        }
        ClientMessage::ReadIndexReply { token, index } => {
            let fields = vec![stamp, ("token", token.to_string().into()), ("index", index.0.into())];
            Label::new("ReadIndexReply", fields, format_args!("at {index}"))
        }
        ClientMessage::ForwardReply { upto, is_over } => {
            let stream = ("stream", upto.stream.to_string().into());
            let fields = vec![stamp, stream, ("number", upto.number.into()), ("over", (*is_over).into())];
            let end = if *is_over { ", and no more" } else { "" };
            Label::new("ForwardReply", fields, format_args!("up to {}{end}", upto.number))
        }
    }
}

/// Labels a packet that holds only a snapshot chunk. If a message follows the chunk in the same packet, the
/// packet gets that message's label instead.
fn of_chunk(chunk: &SnapshotChunk) -> Label {
    let (from, bytes) = (chunk.offset, chunk.bytes.len() as u64);
    let fields = vec![("offset", from.into()), ("bytes", bytes.into()), ("last", chunk.last.into())];
    Label::new("SnapshotChunk", fields, format_args!("{bytes} bytes from {from}"))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn put(put: &Put) -> String {
    format!("{}={}", text(&put.key), text(&put.value))
}

pub fn of_request(request: &Request) -> Label {
    match request {
        Request::Write(command) => of_command(command),
        Request::Read(range) if range.range.end.is_empty() => {
            let key = text(&range.range.key);
            Label::new("Get", vec![("key", key.as_str().into())], format_args!("{key}"))
        }
        Request::Read(range) => {
            let (key, end) = (text(&range.range.key), text(&range.range.end));
            let fields = vec![("key", key.as_str().into()), ("end", end.as_str().into())];
            Label::new("Get", fields, format_args!("{key}..{end}"))
        }
        Request::AsGuest(request) => of_request(request),
        Request::Transact(begin) => {
            Label::new("Transact", vec![("txn", begin.txn.to_string().into())], format_args!("{}", begin.txn))
        }
        Request::Begin(begin) => commit::of_begin(begin),
        Request::SnapshotRead { at, .. } => {
            Label::new("SnapshotRead", vec![("at", at.0.into())], format_args!("{at}"))
        }
        Request::KeepAlive(id) => {
            Label::new("LeaseKeepAlive", vec![("lease", id.to_string().into())], format_args!("{id:x}"))
        }
    }
}

fn of_command(command: &Command) -> Label {
    match command {
        Command::Put(what) => {
            let mut fields = vec![("key", text(&what.key).into()), ("value", text(&what.value).into())];
            if what.lease != 0 {
                fields.push(("lease", what.lease.to_string().into()));
            }
            Label::new("Put", fields, format_args!("{}", put(what)))
        }
        Command::DeleteRange(what) => {
            let (key, end) = (text(&what.range.key), text(&what.range.end));
            let fields = vec![("key", key.as_str().into()), ("end", end.into())];
            Label::new("DeleteRange", fields, format_args!("{key}"))
        }
        Command::Txn(txn) => {
            let puts: Vec<String> = txn
                .success
                .iter()
                .filter_map(|op| if let Op::Put(what) = op { Some(put(what)) } else { None })
                .collect();
            let puts = puts.join(" ");
            let compares = txn.compare.first().map(|compare| {
                let key = text(&compare.range.key);
                format!("if {key} {:?} {:?} ", compare.target, compare.result)
            });
            let condition = compares.unwrap_or_default();
            let fields = vec![("if", condition.trim_end().into()), ("puts", puts.as_str().into())];
            Label::new("Txn", fields, format_args!("{condition}{puts}"))
        }
        Command::Compact { revision } => {
            Label::new("Compact", vec![("revision", (*revision as u64).into())], format_args!("{revision}"))
        }
        Command::LeaseGrant { id, ttl } => {
            let fields = vec![("lease", id.to_string().into()), ("ttl", (*ttl as u64).into())];
            Label::new("LeaseGrant", fields, format_args!("{id:x} for {ttl} s"))
        }
        other => Label::of_debug(other),
    }
}

pub fn of_reply(reply: &Reply) -> Label {
    match reply {
        Reply::Applied { outcome: Ok(outcome), revision } => {
            let mut fields = vec![("revision", Value::Number(*revision as u64))];
            let detail = match outcome {
                Outcome::Txn(txn) => {
                    fields.push(("succeeded", txn.succeeded.into()));
                    if txn.succeeded { ", condition held" } else { ", condition did not hold" }
                }
                _ => "",
            };
            Label::new("Done", fields, format_args!("at revision {revision}{detail}"))
        }
        Reply::Applied { outcome: Err(error), revision } => {
            let fields = vec![("revision", (*revision as u64).into()), ("error", error.to_string().into())];
            Label::new("Error", fields, format_args!("{error}"))
        }
        Reply::Range { found, revision } => {
            let kvs: Vec<String> =
                found.kvs.iter().map(|kv| format!("{}={}", text(&kv.key), text(&kv.value))).collect();
            let kvs = if kvs.is_empty() { "nothing".to_owned() } else { kvs.join(" ") };
            let fields = vec![("revision", (*revision as u64).into()), ("found", kvs.as_str().into())];
            Label::new("Found", fields, format_args!("{kvs} at revision {revision}"))
        }
        Reply::Ttl(ttl) => {
            let seconds = ttl.map_or("no lease".to_owned(), |ttl| format!("{ttl} s"));
            Label::new("Ttl", vec![("ttl", seconds.as_str().into())], format_args!("{seconds}"))
        }
        Reply::Transaction(result) => Label::of_debug(result),
        Reply::Outcome(outcome) => commit::of_outcome(outcome),
        Reply::Snapshot { site, .. } => {
            Label::new("Snapshot", vec![("site", (*site as u64).into())], format_args!("of site {site}"))
        }
        Reply::Refused => Label::new("Refused", Vec::new(), format_args!("")),
        Reply::Lost => Label::new("Lost", Vec::new(), format_args!("(no reply)")),
    }
}

pub fn of_watch(message: &WatchMessage) -> Label {
    let mut revisions: Vec<u64> =
        message.events.iter().map(|(event, _)| event.revision.main as u64).collect();
    revisions.dedup();
    let mut fields = vec![("revision", Value::Number(message.revision as u64))];
    if message.canceled {
        let compacted = message.compact_revision as u64;
        fields.push(("compacted", compacted.into()));
        return Label::new("Canceled", fields, format_args!("compacted to {compacted}"));
    }
    if message.created {
        return Label::new("Created", fields, format_args!("at revision {}", message.revision));
    }
    let (Some(first), Some(last)) = (revisions.first().copied(), revisions.last().copied()) else {
        let label = Label::new("Progress", fields, format_args!("to revision {}", message.revision));
        return Label { background: true, ..label };
    };
    fields.push(("fragment", message.fragment.into()));
    fields.push(("revisions", Value::Numbers(revisions)));
    let span = if first == last { first.to_string() } else { format!("{first}..{last}") };
    Label::new("Events", fields, format_args!("of revisions {span}"))
}
