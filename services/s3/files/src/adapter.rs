//! Adapts a single [`Host`] to two interfaces: the host of the volumes and the host of the buckets.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use quorate_kv::{Directory, DirectoryChange, GroupKind, Members};
use quorate_volumes::{
    self as volumes, BlockId, DiskState, FreeSpace, MemberState, Owner, ScrubPosition, Severity, Task,
    Volumes,
};

use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::host::{BucketHost, Call, Host};
use crate::member::{ObjectStore, Options};
use crate::message::Request;
use crate::object::Info;
use crate::query::{Answer, Query};

struct Adapter {
    host: Arc<dyn Host>,
    options: Options,
}

impl ObjectStore {
    /// Returns an object store that is the only user of its volumes. The host must run its
    /// [`tasks`](Self::tasks).
    pub fn new(host: Arc<dyn Host>, options: Options) -> Self {
        let adapter = Arc::new(Adapter { host, options });
        ObjectStore::on(Volumes::new(adapter.clone(), options.into()), adapter, options)
    }

    /// Returns the background tasks of both the volumes and the buckets. The tasks run forever.
    pub fn tasks(&self) -> Vec<Task<'static, ()>> {
        let mut workers = self.volumes().workers();
        let mut own = self.workers();
        // Do not reorder the tasks, or the simulator's recorded seeds would no longer reproduce their runs.
        workers.insert(workers.len() - 1, own.remove(0));
        workers.into_iter().chain(own).map(|(_, task)| task).collect()
    }
}

fn convert<'a, T: 'a>(task: Task<'a, Result<T, Error>>) -> Task<'a, Result<T, volumes::Error>> {
    Box::pin(async { Ok(task.await?) })
}

impl volumes::Host for Adapter {
    fn member(&self) -> u64 {
        self.host.member()
    }

    fn members(&self) -> Arc<Members> {
        self.host.members()
    }

    fn directory(&self) -> Arc<Directory> {
        self.host.directory()
    }

    fn confirm_directory(&self) -> Task<'_, Result<(), volumes::Error>> {
        convert(self.host.confirm_directory())
    }

    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), volumes::Error>> {
        convert(self.host.change_directory(change))
    }

    fn level(&self) -> u32 {
        self.host.level()
    }

    fn write_quorum(&self) -> u32 {
        self.host.write_quorum()
    }

    fn leads(&self, group: u32) -> bool {
        self.host.leads(group)
    }

    fn owner(&self, kind: GroupKind, name: &str, id: u32) -> Option<Box<dyn Owner>> {
        if kind != GroupKind::Bucket {
            return self.host.other_owner(kind, name, id);
        }
        // An `ObjectStore` keeps all its state in the host, so a new one is equivalent to the original.
        Some(ObjectStore::new(self.host.clone(), self.options).owner(name, id))
    }

    fn is_connected(&self, member: u64) -> bool {
        self.host.is_connected(member)
    }

    fn call(&self, member: u64, request: volumes::Request) -> volumes::Call {
        let call = self.host.call(member, request.into());
        Box::pin(async { call.await?.try_into().map_err(|_| volumes::Error::UnexpectedResponse) })
    }

    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), volumes::Error>> {
        convert(self.host.write_block(block, data))
    }

    fn read_block(
        &self,
        block: BlockId,
        offset: u32,
        length: u32,
    ) -> Task<'_, Result<Bytes, volumes::Error>> {
        convert(self.host.read_block(block, offset, length))
    }

    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), volumes::Error>> {
        convert(self.host.remove_blocks(blocks))
    }

    fn has_block(&self, block: BlockId) -> bool {
        self.host.has_block(block)
    }

    fn try_has_block(&self, block: BlockId) -> Result<bool, volumes::Error> {
        Ok(self.host.try_has_block(block)?)
    }

    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        self.host.blocks(from, limit)
    }

    fn try_blocks(&self, from: BlockId, limit: usize) -> Result<Vec<BlockId>, volumes::Error> {
        Ok(self.host.try_blocks(from, limit)?)
    }

    fn verify_listed<'a>(&'a self, blocks: &'a [BlockId]) -> Task<'a, Result<(), volumes::Error>> {
        convert(self.host.verify_listed(blocks))
    }

    fn is_index_damaged(&self) -> bool {
        self.host.is_index_damaged()
    }

    fn usage(&self) -> (u64, u64) {
        self.host.usage()
    }

    fn free_space(&self) -> FreeSpace {
        self.host.room()
    }

    fn disk(&self) -> DiskState {
        self.host.disk()
    }

    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        self.host.scrub_position()
    }

    fn save_scrub_position(&self, position: ScrubPosition) -> Task<'_, ()> {
        self.host.save_scrub_position(position)
    }

    fn log(&self, severity: Severity, message: fmt::Arguments<'_>) {
        self.host.log(severity, message);
    }

    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        self.host.sleep(ms)
    }

    fn now(&self) -> quorate_group::Now {
        self.host.now()
    }

    fn nonce(&self) -> u64 {
        self.host.nonce()
    }

    fn with_state(&self, change: &mut dyn FnMut(&mut MemberState)) {
        self.host.with_shared(change);
    }
}

impl BucketHost for Adapter {
    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>> {
        self.host.query(bucket, query)
    }

    fn execute_at(&self, bucket: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        self.host.execute_at(bucket, command, time_ms)
    }

    fn local_info(&self, bucket: u32) -> Option<Info> {
        self.host.local_info(bucket)
    }

    fn local_changes(&self, bucket: u32) -> Option<u64> {
        self.host.local_changes(bucket)
    }

    fn call(&self, member: u64, request: Request) -> Call {
        self.host.call(member, request)
    }
}
