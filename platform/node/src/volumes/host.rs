//! Implements [`Host`] for a member, so that the member can run its volumes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_disks::Folders;
use quorate_group::Now;
use quorate_group::cluster::placement::Fitness;
use quorate_kv::{Directory, DirectoryChange, GroupKind, Members};
use quorate_protocol::NodeId;
use quorate_volumes::{
    BlockId, Call, DiskState, Error, FreeSpace, Host, MemberState, Options, Owner, Request, Response,
    ScrubPosition, Severity, Task, Volumes,
};
use tokio::runtime::Handle;

use super::disk::{Disk, lookup_error};
use super::scrub_file;
use crate::cluster::Cluster;
use crate::node::Shortage;
use crate::node::entropy;
use crate::node::rpc::{CallError, Interface};
use crate::node::workers::record_failure;
use crate::replica::{RequestError, ticks};

/// The calls that members send each other about volumes and their blocks.
pub struct BlockCalls;

impl Interface for BlockCalls {
    const PREFIX: &'static [u8] = &[];

    type Request = Request;
    type Response = Response;
    type Error = Error;

    fn is_bulk(request: &Request) -> bool {
        request.is_bulk()
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotSent => Error::Unavailable,
            CallError::TooLarge => Error::TooLarge,
            CallError::NoAnswer => Error::OutcomeUnknown,
        }
    }
}

/// Converts a `RequestError` to the volumes' error type. Use it only for a request that certainly had no
/// effect, because both possible results promise that nothing has changed.
pub fn unavailable(error: RequestError) -> Error {
    if error == RequestError::Overloaded { Error::Overloaded } else { Error::Unavailable }
}

pub struct VolumeHost {
    own: Weak<VolumeHost>,
    cluster: Arc<Cluster>,
    runtime: Handle,
    disk: Disk,
    next_nonce: AtomicU64,
    state: Mutex<MemberState>,
}

impl VolumeHost {
    /// Creates this member's `Volumes`, with a `VolumeHost` as their host.
    pub fn volumes(cluster: &Arc<Cluster>, runtime: &Handle, folders: &Arc<Folders>) -> Volumes {
        let host = Arc::new_cyclic(|own| VolumeHost {
            own: own.clone(),
            cluster: Arc::clone(cluster),
            runtime: runtime.clone(),
            disk: Disk::new(folders, &cluster.node, runtime),
            next_nonce: entropy().into(),
            state: Mutex::default(),
        });
        Volumes::new(host, Options::default())
    }

    /// Runs a call in a task of its own, so that it continues whether or not its answer is awaited.
    fn spawn_call<F>(&self, call: impl FnOnce(Arc<VolumeHost>) -> F) -> Call
    where
        F: Future<Output = Result<Response, Error>> + Send + 'static,
    {
        let task = self.own.upgrade().map(|host| self.runtime.spawn(call(host)));
        Box::pin(async { task.ok_or(Error::Unavailable)?.await.unwrap_or(Err(Error::OutcomeUnknown)) })
    }

    async fn check_room(&self, change: &DirectoryChange) -> Result<(), Error> {
        let placements = match change {
            DirectoryChange::CreateAll { kind, groups, .. } if kind.has_consensus() => {
                groups.iter().map(|(_, members)| members).collect()
            }
            DirectoryChange::CreateGroup { kind, replicas, .. } if kind.has_consensus() => vec![replicas],
            _ => Vec::new(),
        };
        for members in placements {
            self.cluster.check_room(members).await.map_err(|refusal| match refusal.shortage {
                Shortage::Descriptors => Error::NoDescriptors,
                Shortage::Threads => Error::NoThreads,
            })?;
        }
        Ok(())
    }
}

impl Host for VolumeHost {
    fn member(&self) -> u64 {
        self.cluster.member()
    }

    fn members(&self) -> Arc<Members> {
        self.cluster.first.view.table()
    }

    fn directory(&self) -> Arc<Directory> {
        self.cluster.directory()
    }

    fn confirm_directory(&self) -> Task<'_, Result<(), Error>> {
        Box::pin(async { self.cluster.first.confirm_read().await.map_err(unavailable) })
    }

    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), Error>> {
        Box::pin(async {
            self.check_room(&change).await?;
            // A new cluster gets no shards, and so no topic that could be deleted, before its trash is on.
            if matches!(change, DirectoryChange::CreateAll { .. }) {
                self.cluster.wait_for_identity().await;
            }
            let (cluster, command) = (&self.cluster, quorate_kv::Command::Keyspace(change));
            if !cluster.wait_for_level(&command).await {
                return Err(Error::NotAllUpgraded);
            }
            match cluster.propose(&command).await.map_err(|_| Error::OutcomeUnknown)?.outcome {
                Ok(_) => Ok(()),
                Err(quorate_kv::Error::KeyspaceExists) => Err(Error::NameTaken),
                Err(quorate_kv::Error::TooManyKeyspaces) => Err(Error::TooManyGroups),
                Err(_) => Err(Error::Unavailable),
            }
        })
    }

    fn level(&self) -> u32 {
        self.cluster.node.level.get()
    }

    fn write_quorum(&self) -> u32 {
        self.cluster.first.view.write_quorum()
    }

    fn leads(&self, group: u32) -> bool {
        self.cluster.leads(group)
    }

    fn owner(&self, kind: GroupKind, name: &str, id: u32) -> Option<Box<dyn Owner>> {
        self.cluster.service(kind)?.owner(name, id)
    }

    fn fitness_of(&self, member: u64) -> Fitness {
        self.cluster.fitness_of(member)
    }

    fn is_connected(&self, member: u64) -> bool {
        self.cluster.node.peers.is_up(NodeId(member))
    }

    fn call(&self, member: u64, request: Request) -> Call {
        self.spawn_call(move |host| async move {
            match member == host.member() {
                true => Volumes::new(host, Options::default()).serve(request).await,
                false => host.cluster.rpc.call::<BlockCalls>(member, &request).await?,
            }
        })
    }

    fn download(&self, member: u64, block: BlockId, offset: u32, length: u32) -> Call {
        let request = Request::Read { block, offset, length };
        if member != self.member() || !self.disk.is_worth_caching(block, offset, length) {
            return self.call(member, request);
        }
        self.spawn_call(move |host| async move {
            match host.disk.read_cached(block, offset, length).await {
                Some(data) => Ok(Response::Data(data)),
                None => host.call(member, request).await,
            }
        })
    }

    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        Box::pin(self.disk.write(block, data, false))
    }

    fn write_block_into_reserve(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        Box::pin(self.disk.write(block, data, true))
    }

    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>> {
        Box::pin(self.disk.read(block, offset, length))
    }

    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>> {
        Box::pin(self.disk.remove(blocks))
    }

    fn has_block(&self, block: BlockId) -> bool {
        self.disk.has_block(block)
    }

    fn try_has_block(&self, block: BlockId) -> Result<bool, Error> {
        self.disk.folders.try_contains(block.to_key()).map_err(lookup_error)
    }

    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        self.disk.folders.keys(from.to_key(), limit).into_iter().map(BlockId::from_key).collect()
    }

    fn try_blocks(&self, from: BlockId, limit: usize) -> Result<Vec<BlockId>, Error> {
        let keys = self.disk.folders.try_keys(from.to_key(), limit).map_err(lookup_error)?;
        Ok(keys.into_iter().map(BlockId::from_key).collect())
    }

    fn verify_listed<'a>(&'a self, blocks: &'a [BlockId]) -> Task<'a, Result<(), Error>> {
        Box::pin(self.disk.verify_slots(blocks))
    }

    fn is_index_damaged(&self) -> bool {
        self.disk.folders.is_index_damaged()
    }

    fn reload_blocks(&self) -> Task<'_, ()> {
        Box::pin(self.disk.reload())
    }

    fn usage(&self) -> (u64, u64) {
        let usage = self.disk.folders.usage();
        (usage.blocks, usage.bytes)
    }

    fn bytes_by_volume(&self) -> BTreeMap<u32, u64> {
        self.disk.folders.bytes_by_volume()
    }

    fn disk_failures(&self) -> Option<String> {
        self.disk.folders.failures()
    }

    fn free_space(&self) -> FreeSpace {
        self.disk.free_space()
    }

    fn disk(&self) -> DiskState {
        self.disk.folders.disk_state()
    }

    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        Box::pin(scrub_file::load(&self.cluster.node.config.data_dir))
    }

    fn save_scrub_position(&self, position: ScrubPosition) -> Task<'_, ()> {
        Box::pin(scrub_file::save(&self.cluster.node.config.data_dir, position))
    }

    fn log(&self, severity: Severity, message: std::fmt::Arguments<'_>) {
        if severity != Severity::Info {
            record_failure(message);
        }
        match severity {
            Severity::Info => tracing::info!("{message}"),
            Severity::Warning => tracing::warn!("{message}"),
            Severity::Error => tracing::error!("{message}"),
        }
    }

    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }

    fn next_period(&self, ms: u64) -> Task<'static, ()> {
        Box::pin(quorate_pool::next_period(Duration::from_millis(ms)))
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.cluster.node.now_ms(), wall_us: ticks::wall_us() }
    }

    fn on_clocks_read(&self, lead_us: i64) {
        self.cluster.node.clock_lead.set(lead_us);
    }

    fn nonce(&self) -> u64 {
        self.next_nonce.fetch_add(1, Ordering::Relaxed)
    }

    fn with_state(&self, change: &mut dyn FnMut(&mut MemberState)) {
        change(&mut self.state.lock());
    }
}
