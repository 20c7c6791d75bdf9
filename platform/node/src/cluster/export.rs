//! Sends the state of a group to an operator, in parts.
//!
//! A thread on a member with a replica reads one checkpoint, which later writes do not change. The cursor
//! names that member, so any other can pass the calls on.

use std::collections::BTreeMap;
use std::error::Error;
use std::marker::PhantomData;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;
use quorate_storage::View;
use tokio::sync::oneshot;

use super::Cluster;
use crate::node::entropy;
use crate::node::groups::GroupId;
use crate::node::rpc::Interface;
use crate::replica::Replica;
use crate::replica::checkpoint::checkpoint;

/// A part ends with the write that reaches this size.
pub const PART_BYTES: usize = 512 << 10;

const MAX_EXPORTS: usize = 16;

/// An export whose next part is not asked for ends after this long, since the state's file grows meanwhile.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

const STOPS: &str = "the member stops";

pub type Written = Result<(), Box<dyn Error>>;

/// A part, and the encoded cursor of the next, which is empty after the last.
pub type Fetched = Result<(Bytes, Bytes), String>;

/// How the groups of one kind are exported.
pub trait Format: Send + Sync + 'static {
    /// See [`Interface::PREFIX`].
    const PREFIX: &'static [u8];

    /// What messages call such a group.
    const NOUN: &'static str;

    /// Writes the content of a checkpoint.
    ///
    /// # Errors
    /// Fails if the checkpoint cannot be read, or with the error of `write`.
    fn write(view: &View, write: &mut dyn FnMut(&[u8]) -> Written) -> Written;
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cursor {
    pub member: u64,
    pub export: u64,
    pub part: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Begin(GroupId),
    Next(Cursor),
}

layout!(struct Cursor { member, export, part });
layout!(enum Request "export" { 0 => Begin(group), 1 => Next(cursor), });

type Demand = (Cursor, oneshot::Sender<Fetched>);

pub struct Exports<F> {
    cluster: Weak<Cluster>,
    /// The exports in progress on this member. Removing one ends its thread.
    running: Mutex<BTreeMap<u64, SyncSender<Demand>>>,
    format: PhantomData<F>,
}

impl<F: Format> Interface for Exports<F> {
    const PREFIX: &'static [u8] = F::PREFIX;
    type Request = Request;
    type Response = (Bytes, Bytes);
    type Error = String;

    fn is_bulk(_: &Request) -> bool {
        true
    }
}

impl<F: Format> Exports<F> {
    pub fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Exports { cluster: Arc::downgrade(cluster), running: Mutex::default(), format: PhantomData })
    }

    /// Begins to answer the calls of other members.
    pub fn serve(self: &Arc<Self>, cluster: &Cluster) {
        let exports = Arc::clone(self);
        cluster.rpc.serve::<Self, _>(&cluster.node.runtime, move |it| Arc::clone(&exports).answer(it));
    }

    pub fn stop(&self) {
        self.running.lock().clear();
    }

    /// Returns a part from one of the group's `replicas`. `from` is empty for the first part.
    ///
    /// # Errors
    /// Fails if the group has no leader, or if the member that has sent the earlier parts is lost.
    pub async fn fetch(self: &Arc<Self>, group: GroupId, replicas: Vec<u64>, from: Bytes) -> Fetched {
        let cluster = self.cluster.upgrade().ok_or(STOPS)?;
        let (mut members, request) = if from.is_empty() {
            (replicas, Request::Begin(group))
        } else {
            let cursor: Cursor = Reader::whole(from).map_err(|_| "the cursor is malformed")?;
            (vec![cursor.member], Request::Next(cursor))
        };
        members.sort_by_key(|member| *member != cluster.member());
        let exports = Arc::clone(self);
        // The calls get a task of their own, because they must not be dropped early.
        let fetched = cluster.node.runtime.clone().spawn(async move {
            let mut outcome = Err(format!("no member with a replica of the {} answers", F::NOUN));
            for member in members {
                outcome = match member == cluster.member() {
                    true => Arc::clone(&exports).answer(request.clone()).await,
                    false => cluster.rpc.call::<Self>(member, &request).await.unwrap_or(outcome),
                };
                if outcome.is_ok() {
                    break;
                }
            }
            outcome
        });
        fetched.await.unwrap_or_else(|_| Err(STOPS.into()))
    }

    async fn answer(self: Arc<Self>, request: Request) -> Fetched {
        let cursor = match request {
            Request::Begin(group) => self.begin(group).await?,
            Request::Next(cursor) => cursor,
        };
        let (sender, part) = oneshot::channel();
        // If the export has ended, the sender is dropped.
        self.running.lock().get(&cursor.export).map(|demands| demands.try_send((cursor, sender)).is_ok());
        part.await.map_err(|_| interrupted::<F>())?
    }

    async fn begin(self: &Arc<Self>, group: GroupId) -> Result<Cursor, String> {
        let noun = F::NOUN;
        let replica = self.cluster.upgrade().and_then(|cluster| cluster.first.other(group));
        let replica = replica.ok_or_else(|| format!("the member has no replica of the {noun}"))?;
        replica.confirm_read().await.map_err(|_| format!("the {noun} has no leader"))?;
        let mut running = self.running.lock();
        if running.len() >= MAX_EXPORTS {
            return Err(format!("too many {noun}s are being saved"));
        }
        let cursor = Cursor { member: replica.member(), export: entropy(), part: 0 };
        let (sender, demands) = sync_channel(1);
        let owner = Arc::downgrade(self);
        let run = move || {
            let mut parts = Parts { demands, cursor, part: Vec::new(), is_abandoned: false };
            if let Err(error) = send::<F>(replica, &mut parts)
                && !parts.is_abandoned
            {
                tracing::warn!(group, "a {noun} cannot be saved: {error}");
                let demand = parts.demands.recv_timeout(STALL_TIMEOUT);
                _ = demand.map(|(_, reply)| reply.send(Err(error.to_string())));
            }
            owner.upgrade().inspect(|exports| drop(exports.running.lock().remove(&cursor.export)));
        };
        std::thread::Builder::new().name("export".into()).spawn(run).map_err(|error| error.to_string())?;
        running.insert(cursor.export, sender);
        Ok(cursor)
    }
}

fn interrupted<F: Format>() -> String {
    format!("the transfer of the {} was interrupted", F::NOUN)
}

fn send<F: Format>(replica: Arc<Replica>, parts: &mut Parts) -> Written {
    let is_saved = checkpoint(&replica)? != 0;
    let machine = replica.machine().filter(|_| is_saved).ok_or_else(interrupted::<F>)?;
    let view = machine.read(|state| state.storage().view())?;
    drop((machine, replica));
    F::write(&view, &mut |bytes| {
        parts.part.extend_from_slice(bytes);
        if parts.part.len() >= PART_BYTES { parts.deliver(false) } else { Ok(()) }
    })?;
    parts.deliver(true)
}

/// Hands out one part for each demand.
struct Parts {
    demands: Receiver<Demand>,
    cursor: Cursor,
    part: Vec<u8>,
    is_abandoned: bool,
}

impl Parts {
    fn deliver(&mut self, is_last: bool) -> Written {
        let demand =
            self.demands.recv_timeout(STALL_TIMEOUT).ok().filter(|(wanted, _)| *wanted == self.cursor);
        self.cursor.part += 1;
        let next = if is_last { Bytes::new() } else { Writer::whole(&self.cursor) };
        let part = std::mem::take(&mut self.part).into();
        self.is_abandoned = demand.is_none_or(|(_, reply)| reply.send(Ok((part, next))).is_err());
        if self.is_abandoned { Err("the caller has gone".into()) } else { Ok(()) }
    }
}
