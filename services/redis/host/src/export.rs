//! Sends a cache's journal to an operator, in parts.
//!
//! A thread on a member with a replica reads one checkpoint, which later writes and rewrites do not change.
//! The cursor names that member, so any other can pass the calls on.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_cache::Export;
use quorate_node::groups::GroupId;
use quorate_node::replica::apply::KindHost;
use quorate_node::replica::checkpoint::checkpoint;
use quorate_node::rpc::{Answer, Interface};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;
use tokio::sync::oneshot;

use crate::journal::JournalHost;
use crate::shared::Shared;

const PART_BYTES: usize = 512 << 10;
const MAX_EXPORTS: usize = 16;

/// An export whose next part is not asked for ends after this long, since the state's file grows meanwhile.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

const ENDED: &str = "the transfer of the cache was interrupted";

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cursor {
    member: u64,
    export: u64,
    part: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Begin(GroupId),
    Next(Cursor),
}

layout!(struct Cursor { member, export, part });
layout!(enum Request "cache export" { 0 => Begin(group), 1 => Next(cursor), });

pub struct ExportCalls;

impl Interface for ExportCalls {
    const PREFIX: &'static [u8] = b"\0cache-export";
    type Request = Request;
    /// One part of the exported journal, and the encoded cursor of the next part, which is empty after the
    /// last.
    type Response = (Bytes, Bytes);
    type Error = String;

    fn is_bulk(_: &Request) -> bool {
        true
    }
}

type Demand = (Cursor, oneshot::Sender<Answer<ExportCalls>>);

pub struct Exports {
    pub shared: Arc<Shared>,
    /// The exports in progress on this member. Removing one ends its thread.
    pub running: Mutex<BTreeMap<u64, SyncSender<Demand>>>,
}

pub async fn fetch(
    exports: &Arc<Exports>,
    group: GroupId,
    replicas: &[u64],
    from: Bytes,
) -> Answer<ExportCalls> {
    let cluster = &exports.shared.cluster;
    let mut members = replicas.to_vec();
    members.sort_by_key(|member| *member != cluster.member());
    let mut request = Request::Begin(group);
    if !from.is_empty() {
        let cursor: Cursor = Reader::whole(from).map_err(|_| "the cursor is malformed")?;
        members = vec![cursor.member];
        request = Request::Next(cursor);
    }
    let mut outcome = Err("no member with a replica of the cache answers".into());
    for member in members {
        outcome = match member == cluster.member() {
            true => answer(Arc::clone(exports), request.clone()).await,
            false => cluster.rpc.call::<ExportCalls>(member, &request).await.unwrap_or(outcome),
        };
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

pub async fn answer(exports: Arc<Exports>, request: Request) -> Answer<ExportCalls> {
    let cursor = match request {
        Request::Begin(group) => begin(&exports, group).await?,
        Request::Next(cursor) => cursor,
    };
    let (sender, part) = oneshot::channel();
    exports.running.lock().get(&cursor.export).ok_or(ENDED)?.try_send((cursor, sender)).map_err(|_| ENDED)?;
    part.await.map_err(|_| ENDED)?
}

async fn begin(exports: &Arc<Exports>, group: GroupId) -> Result<Cursor, String> {
    let shared = &exports.shared;
    let journal = shared.routes.read().get(&group).and_then(|route| route.runner()?.journal.upgrade());
    let journal = journal.ok_or("the member has no replica of the cache")?;
    journal.replica().confirm_read().await.map_err(|_| "the cache has no leader")?;
    let mut running = exports.running.lock();
    if running.len() >= MAX_EXPORTS {
        return Err("too many caches are being saved".into());
    }
    let cursor = Cursor { member: shared.cluster.member(), export: shared.new_id(), part: 0 };
    let (sender, demands) = sync_channel(1);
    let owner = Arc::downgrade(exports);
    let run = move || {
        if let Err(error) = send(journal, cursor, &demands) {
            tracing::warn!(group, "a cache cannot be saved: {error}");
            _ = demands.recv_timeout(STALL_TIMEOUT).map(|(_, reply)| reply.send(Err(error.to_string())));
        }
        owner.upgrade().inspect(|exports| drop(exports.running.lock().remove(&cursor.export)));
    };
    std::thread::Builder::new().name("cache-export".into()).spawn(run).map_err(|error| error.to_string())?;
    running.insert(cursor.export, sender);
    Ok(cursor)
}

/// Sends the journal in parts, one for each request in `demands`, until it ends or the caller has gone.
fn send(
    journal: Arc<JournalHost>,
    mut cursor: Cursor,
    demands: &Receiver<Demand>,
) -> Result<(), Box<dyn Error>> {
    if checkpoint(journal.replica())? == 0 {
        return Err(ENDED.into());
    }
    let view = journal.state().read().storage().view()?;
    drop(journal);
    let mut deliver = |part: Vec<u8>, is_last: bool| {
        let (_, reply) = demands.recv_timeout(STALL_TIMEOUT).ok().filter(|(wanted, _)| *wanted == cursor)?;
        cursor.part += 1;
        reply.send(Ok((part.into(), if is_last { Bytes::new() } else { Writer::whole(&cursor) }))).ok()
    };
    let mut export = Export::new(view.meta())?;
    let mut part = Vec::new();
    for record in view.records()? {
        part.extend_from_slice(export.part_of(&record?.1));
        if part.len() >= PART_BYTES && deliver(std::mem::take(&mut part), false).is_none() {
            return Ok(());
        }
    }
    part.extend_from_slice(export.last_part()?);
    deliver(part, true);
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_golden::encodings::{Form, check, variant};

    use super::*;

    #[test]
    fn the_encodings_are_those_of_level_6() {
        let requests = [Request::Begin(1), Request::Next(Cursor { member: 1, export: 2, part: 3 })];
        check("tests/encodings/export-level-6.txt", &Form::of(variant), requests);
    }
}
