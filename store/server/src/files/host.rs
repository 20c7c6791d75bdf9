//! The member as the [`Host`] of its object store.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_files::{
    Answer, BlockId, Command, DiskState, Error, Files, Host, Info, Options, Outcome, Query, Request,
    Response, Room, ScrubPosition, Severity, Shared, Task,
};
use quorate_group::Now;
use quorate_keyspace::request::level_of;
use quorate_kv::{Directory, GroupKind, KeyspaceChange, Members};
use quorate_protocol::NodeId;
use tokio::runtime::Handle;

use super::bucket::{BucketReplica, BucketReplicas, unavailable};
use super::disk::Disk;
use super::folder::Folder;
use super::links::Links;
use super::scrub_file;
use crate::group::Group;
use crate::node::Shortage;
use crate::node::groups::FIRST_GROUP;
use crate::replica::ticks;

/// How long a change of the directory waits for its level. A new cluster's level is still rising.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(3);
const LEVEL_INTERVAL: Duration = Duration::from_millis(20);

pub struct NodeHost {
    own: Weak<NodeHost>,
    /// The first group.
    cluster: Arc<Group>,
    buckets: Arc<BucketReplicas>,
    runtime: Handle,
    disk: Disk,
    links: Links,
    next_nonce: AtomicU64,
    shared: Mutex<Shared>,
}

impl NodeHost {
    /// Creates the object store with this member as its host. `first_nonce` is random.
    pub fn files(
        cluster: &Arc<Group>,
        buckets: &Arc<BucketReplicas>,
        runtime: &Handle,
        folder: &Arc<Folder>,
        first_nonce: u64,
    ) -> Files {
        let host = Arc::new_cyclic(|own| NodeHost {
            own: own.clone(),
            cluster: Arc::clone(cluster),
            buckets: Arc::clone(buckets),
            runtime: runtime.clone(),
            disk: Disk::new(folder, &cluster.node.config, runtime),
            links: Links::new(&cluster.node.peers, cluster.node.request_timeout()),
            next_nonce: first_nonce.into(),
            shared: Mutex::default(),
        });
        Files::new(host, Options::default())
    }

    fn bucket(&self, id: u32) -> Result<Arc<BucketReplica>, Error> {
        self.buckets.read().get(&id).cloned().ok_or(Error::NotHere)
    }

    async fn check_room(&self, change: &KeyspaceChange) -> Result<(), Error> {
        let KeyspaceChange::CreateAll { kind: GroupKind::Bucket, groups, .. } = change else { return Ok(()) };
        for (_, members) in groups {
            self.cluster.check_room(members).await.map_err(|refusal| match refusal.shortage {
                Shortage::Descriptors => Error::NoDescriptors,
                Shortage::Threads => Error::NoThreads,
            })?;
        }
        Ok(())
    }
}

impl Host for NodeHost {
    fn member(&self) -> u64 {
        self.cluster.member()
    }

    fn members(&self) -> Arc<Members> {
        self.cluster.view.table()
    }

    fn directory(&self) -> Arc<Directory> {
        self.cluster.state.read().meta().directory.clone().unwrap_or_default()
    }

    fn confirm_directory(&self) -> Task<'_, Result<(), Error>> {
        Box::pin(async { self.cluster.confirm_read().await.map_err(unavailable) })
    }

    fn change_directory(&self, change: KeyspaceChange) -> Task<'_, Result<(), Error>> {
        Box::pin(async {
            self.check_room(&change).await?;
            let (cluster, command) = (&self.cluster, quorate_kv::Command::Keyspace(change));
            let deadline = cluster.deadline(Some(LEVEL_TIMEOUT));
            while cluster.node.level.get() < level_of(&command) {
                cluster.pause(LEVEL_INTERVAL, deadline).await.map_err(|_| Error::NotAllUpgraded)?;
            }
            match cluster.propose_as_node(&command).await.map_err(|_| Error::OutcomeUnknown)?.outcome {
                Ok(_) => Ok(()),
                Err(quorate_kv::Error::KeyspaceExists) => Err(Error::BucketExists),
                Err(quorate_kv::Error::TooManyKeyspaces) => Err(Error::TooManyBuckets),
                Err(_) => Err(Error::Unavailable),
            }
        })
    }

    fn level(&self) -> u32 {
        self.cluster.node.level.get()
    }

    fn write_quorum(&self) -> u32 {
        self.cluster.view.write_quorum()
    }

    fn leads(&self, group: u32) -> bool {
        match group {
            FIRST_GROUP => self.cluster.leadership.is_leader(),
            group => self.cluster.other(group).is_some_and(|replica| replica.leadership.is_leader()),
        }
    }

    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>> {
        Box::pin(async move { self.bucket(bucket)?.query(&query).await })
    }

    fn local_info(&self, bucket: u32) -> Option<Info> {
        self.bucket(bucket).ok()?.local_info()
    }

    fn local_changes(&self, bucket: u32) -> Option<u64> {
        self.bucket(bucket).ok()?.local_changes()
    }

    fn execute(&self, bucket: u32, command: Command) -> Task<'_, Result<Outcome, Error>> {
        self.execute_at(bucket, command, ticks::wall_us() / 1000)
    }

    fn execute_at(&self, bucket: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        Box::pin(async move { self.bucket(bucket)?.execute(command, time_ms).await })
    }

    fn is_connected(&self, member: u64) -> bool {
        self.cluster.node.peers.is_connected(NodeId(member))
    }

    fn call(&self, member: u64, request: Request) -> Task<'static, Result<Response, Error>> {
        let host = self.own.upgrade();
        let call = self.runtime.spawn(async move {
            match host.ok_or(Error::Unavailable)? {
                host if member == host.member() => Files::new(host, Options::default()).serve(request).await,
                host => host.links.call(member, request).await,
            }
        });
        Box::pin(async { call.await.unwrap_or(Err(Error::OutcomeUnknown)) })
    }

    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        Box::pin(self.disk.write(block, data))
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

    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        self.disk.folder.blocks.keys(from.to_key(), limit).into_iter().map(BlockId::from_key).collect()
    }

    fn usage(&self) -> (u64, u64) {
        let usage = self.disk.folder.blocks.usage();
        (usage.blocks, usage.bytes)
    }

    fn room(&self) -> Room {
        self.disk.room()
    }

    fn disk(&self) -> DiskState {
        self.disk.folder.disk_state()
    }

    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        Box::pin(scrub_file::load(&self.cluster.node.config.data_dir))
    }

    fn save_scrub_position(&self, position: ScrubPosition) -> Task<'_, ()> {
        Box::pin(scrub_file::save(&self.cluster.node.config.data_dir, position))
    }

    fn log(&self, severity: Severity, message: std::fmt::Arguments<'_>) {
        match severity {
            Severity::Info => tracing::info!("{message}"),
            Severity::Warning => tracing::warn!("{message}"),
            Severity::Error => tracing::error!("{message}"),
        }
    }

    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.cluster.node.now_ms(), wall_us: ticks::wall_us() }
    }

    fn nonce(&self) -> u64 {
        self.next_nonce.fetch_add(1, Ordering::Relaxed)
    }

    fn with_shared(&self, change: &mut dyn FnMut(&mut Shared)) {
        change(&mut self.shared.lock());
    }
}
