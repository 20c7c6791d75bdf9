//! The handle that all tasks of a member share.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::future::poll_fn;
use core::task::Poll;

use quorate_kv::{GroupKind, Keyspace};

use crate::error::Error;
use crate::host::{Host, Room};
use crate::message::{Request, Response};
use crate::shared::{Peer, Shared, Signal};

const MINUTE_MS: u64 = 60_000;

/// How long a member's announcement of a full disk stays valid.
const FULL_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// An object of at most this size is kept in its record.
    pub inline_bytes: usize,
    pub block_bytes: u32,
    /// The number of blocks that a download reads at a time; at least 1.
    pub read_blocks: usize,
    /// The number of volumes, which are created with the first bucket. Members get whole volumes, so there
    /// should be many more than members.
    pub volumes: u32,
    /// The interval between two sweeps of a bucket.
    pub sweep_ms: u64,
    /// The interval between two rounds of repair while nothing is known to be missing.
    pub repair_ms: u64,
    /// The interval between two applications of a bucket's lifecycle rules.
    pub expiry_ms: u64,
    /// The period in which the scrub reads every block once.
    pub scrub_ms: u64,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            inline_bytes: 8 << 10,
            block_bytes: 1 << 20,
            read_blocks: 4,
            volumes: 64,
            sweep_ms: 5 * MINUTE_MS,
            repair_ms: 2 * MINUTE_MS,
            expiry_ms: 60 * MINUTE_MS,
            scrub_ms: 30 * 24 * 60 * MINUTE_MS,
        }
    }
}

/// The object store, as one member serves it. Its host runs [`tasks`](Self::tasks) beside the requests.
#[derive(Clone)]
pub struct Files {
    pub(super) host: Arc<dyn Host>,
    pub(super) options: Options,
}

/// Selects one of the signals in the shared state.
pub(super) type Which = fn(&mut Shared) -> &mut Signal;

impl Files {
    pub fn new(host: Arc<dyn Host>, options: Options) -> Self {
        Files { host, options }
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Notifies the object store that the directory has changed.
    pub fn on_directory(&self) {
        self.signal(|shared| &mut shared.directory);
    }

    pub(super) fn shared<T>(&self, change: impl FnOnce(&mut Shared) -> T) -> T {
        let (mut change, mut result) = (Some(change), None);
        self.host.with_shared(&mut |shared| result = change.take().map(|change| change(shared)));
        result.expect("it is called once")
    }

    pub(super) fn with_peer<T>(&self, member: u64, change: impl FnOnce(&mut Peer) -> T) -> T {
        self.shared(|shared| change(shared.peers.entry(member).or_default()))
    }

    pub(super) fn signal(&self, which: Which) {
        let waker = self
            .shared(|shared| core::mem::replace(which(shared), Signal { is_set: true, waker: None }).waker);
        waker.into_iter().for_each(core::task::Waker::wake);
    }

    /// Waits for a signal, and clears it. Returns false on timeout.
    pub(super) async fn wait(&self, which: Which, ms: Option<u64>) -> bool {
        let mut timeout = ms.map(|ms| self.host.sleep(ms));
        poll_fn(|context| {
            let waiting = Signal { is_set: false, waker: Some(context.waker().clone()) };
            match self.shared(|shared| core::mem::replace(which(shared), waiting).is_set) {
                true => Poll::Ready(true),
                false => timeout
                    .as_mut()
                    .map_or(Poll::Pending, |timeout| timeout.as_mut().poll(context).map(|()| false)),
            }
        })
        .await
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.host.now().monotonic_ms
    }

    pub(super) fn wall_ms(&self) -> u64 {
        self.host.now().wall_us / 1000
    }

    pub(super) fn is_up(&self, member: u64) -> bool {
        member == self.host.member() || self.host.is_connected(member)
    }

    /// Returns whether a member's disks have free space, as far as this member knows.
    pub(super) fn room_of(&self, member: u64) -> Room {
        let said = self.shared(|shared| shared.full.get(&member).copied());
        let recent = said.filter(|(_, at)| self.now_ms() < at + FULL_MS);
        recent.map_or(Room { for_records: true, for_blocks: true }, |(room, _)| room)
    }

    /// Returns true if the object store has been used, according to this member's directory.
    pub(super) fn has_volumes(&self) -> bool {
        self.host.directory().of_kind(GroupKind::Volume).next().is_some()
    }

    pub(super) fn is_bucket(&self, id: u32) -> bool {
        self.host.directory().of_kind(GroupKind::Bucket).any(|(_, bucket)| bucket.id == id)
    }

    /// Returns a volume from this member's directory.
    pub(super) fn volume(&self, id: u32) -> Option<Keyspace> {
        let directory = self.host.directory();
        directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume).find(|volume| volume.id == id).cloned()
    }

    /// Returns the volumes of which this member is to have a replica, each with its generation.
    pub(super) fn own_volumes(&self) -> BTreeMap<u32, u64> {
        let (directory, own) = (self.host.directory(), self.host.member());
        let volumes =
            directory.of_kind(GroupKind::Volume).filter(|(_, volume)| volume.replicas.contains(&own));
        volumes.map(|(_, volume)| (volume.id, volume.generation)).collect()
    }

    /// Like [`Host::call`], but without waiting for a member that is known to be down.
    pub(super) async fn call(&self, member: u64, request: Request) -> Result<Response, Error> {
        if self.is_up(member) { self.host.call(member, request).await } else { Err(Error::Unavailable) }
    }

    /// Like `call`, for work that no client waits for: a member that hangs counts as down.
    pub(super) async fn ask(&self, member: u64, request: Request) -> Result<Response, Error> {
        if self.is_alive(member) { self.host.call(member, request).await } else { Err(Error::Unavailable) }
    }
}
