//! A test host that runs one member in virtual time. There is one owner of blobs, modelled as a plain list.

use std::collections::BTreeMap;
use std::future::{poll_fn, ready};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use quorate_directory::{Directory, DirectoryChange, GroupKind};
use quorate_group::Now;
use quorate_kv::{Member, Members};
use quorate_volumes::*;

const OWN: u64 = 1;

#[derive(Default)]
pub struct World {
    pub blocks: BTreeMap<BlockId, Bytes>,
    /// The owner's blobs, each with its number of blocks.
    pub listed: BTreeMap<BlobId, u32>,
    pub epoch: u32,
    /// If true, the host returns no handle to the owner, so the owner is unreachable.
    pub is_owner_unknown: bool,
    directory: Directory,
    now_ms: u64,
    nonces: u64,
}

#[derive(Clone, Default)]
pub struct Process {
    world: Arc<Mutex<World>>,
    state: Arc<Mutex<MemberState>>,
}

impl Process {
    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    pub fn volumes(&self) -> Volumes {
        Volumes::new(Arc::new(self.clone()), Options { block_bytes: 4, volumes: 2, ..Options::default() })
    }
}

/// Runs a future to completion beside the member's background tasks.
pub fn run<T>(process: &Process, future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    let mut workers = process.volumes().workers();
    let context = &mut Context::from_waker(Waker::noop());
    for _ in 0..10_000 {
        if let Poll::Ready(value) = future.as_mut().poll(context) {
            return value;
        }
        assert!(workers.iter_mut().all(|(_, task)| task.as_mut().poll(context).is_pending()));
        process.world().now_ms += 10;
    }
    panic!("the future does not end");
}

fn done<'a, T: Send + 'a>(value: T) -> Task<'a, Result<T, Error>> {
    Box::pin(ready(Ok(value)))
}

pub struct BlobList {
    pub process: Process,
    pub id: u32,
}

impl Owner for BlobList {
    fn id(&self) -> u32 {
        self.id
    }
    fn epoch(&mut self) -> Task<'_, Result<u32, Error>> {
        done(self.process.world().epoch)
    }
    fn reserve(&mut self, _: BlobId) -> Task<'_, Result<(), Error>> {
        done(())
    }
    fn changes(&mut self) -> Task<'_, Result<(u64, u32), Error>> {
        let world = self.process.world();
        done((world.listed.len() as u64, world.epoch))
    }
    fn local_changes(&self) -> Option<u64> {
        None
    }
    fn blobs(
        &mut self,
        volumes: Vec<u32>,
        after: Option<BlobId>,
    ) -> Task<'_, Result<Vec<(BlobId, u32)>, Error>> {
        let listed = self.process.world().listed.clone().into_iter();
        done(listed.filter(|(blob, _)| Some(*blob) > after && volumes.contains(&blob.volume)).collect())
    }
    fn unlisted(&mut self, mut blobs: Vec<BlobId>) -> Task<'_, Result<(Vec<BlobId>, u32), Error>> {
        let world = self.process.world();
        blobs.retain(|blob| !world.listed.contains_key(blob));
        done((blobs, world.epoch))
    }
}

impl Host for Process {
    fn member(&self) -> u64 {
        OWN
    }
    fn members(&self) -> Arc<Members> {
        Members::founding([Member { id: OWN, ..Member::default() }]).into()
    }
    fn directory(&self) -> Arc<Directory> {
        self.world().directory.clone().into()
    }
    fn confirm_directory(&self) -> Task<'_, Result<(), Error>> {
        done(())
    }
    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), Error>> {
        self.world().directory.change(&change, &[OWN]).unwrap();
        done(())
    }
    fn level(&self) -> u32 {
        6
    }
    fn write_quorum(&self) -> u32 {
        0
    }
    fn leads(&self, _: u32) -> bool {
        true
    }
    fn owner(&self, _: GroupKind, name: &str, id: u32) -> Option<Box<dyn Owner>> {
        assert_eq!(name, "list");
        if self.world().is_owner_unknown {
            None
        } else {
            Some(Box::new(BlobList { process: self.clone(), id }))
        }
    }
    fn is_connected(&self, _: u64) -> bool {
        true
    }
    fn call(&self, _: u64, request: Request) -> Call {
        let volumes = self.volumes();
        Box::pin(async move { volumes.serve(request).await })
    }
    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        self.world().blocks.insert(block, data);
        done(())
    }
    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>> {
        let data = self.world().blocks.get(&block).cloned().ok_or(Error::NotHere);
        let section = |data: Bytes| data.into_iter().skip(offset as usize).take(length as usize).collect();
        Box::pin(ready(data.map(section)))
    }
    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>> {
        self.world().blocks.retain(|block, _| !blocks.contains(block));
        done(())
    }
    fn has_block(&self, block: BlockId) -> bool {
        self.world().blocks.contains_key(&block)
    }
    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        self.world().blocks.range(from..).map(|(block, _)| *block).take(limit).collect()
    }
    fn usage(&self) -> (u64, u64) {
        (self.world().blocks.len() as u64, 0)
    }
    fn free_space(&self) -> FreeSpace {
        FreeSpace { for_records: true, for_blocks: true }
    }
    fn disk(&self) -> DiskState {
        DiskState::default()
    }
    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        Box::pin(ready(None))
    }
    fn save_scrub_position(&self, _: ScrubPosition) -> Task<'_, ()> {
        Box::pin(ready(()))
    }
    fn log(&self, _: Severity, _: std::fmt::Arguments<'_>) {}
    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        let process = self.clone();
        let end_ms = self.world().now_ms + ms;
        Box::pin(poll_fn(
            move |_| if process.world().now_ms < end_ms { Poll::Pending } else { Poll::Ready(()) },
        ))
    }
    fn now(&self) -> Now {
        let now_ms = self.world().now_ms;
        Now { monotonic_ms: now_ms, wall_us: now_ms * 1000 }
    }
    fn nonce(&self) -> u64 {
        let mut world = self.world();
        world.nonces += 1;
        world.nonces
    }
    fn with_state(&self, change: &mut dyn FnMut(&mut MemberState)) {
        change(&mut self.state.lock().unwrap());
    }
}
