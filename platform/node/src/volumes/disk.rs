//! Asynchronous access to the member's blocks. Calls that wait for the disk run on blocking threads.
//!
//! This module removes only the blocks that its caller names, and only from [`Folders`] that are known to be
//! the member's own.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_blocks::{BlockError, Capacity, MAX_BLOCK_BYTES, has_room};
use quorate_disks::Folders;
use quorate_volumes::{BlockId, Error, FreeSpace};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::node::NodeContext;
use crate::node::disk_limits::DiskLimits;

/// The maximum number of concurrent block writes, which share an fdatasync. The limit keeps the other
/// blocking threads free for reads.
const MAX_WRITES: usize = 32;

pub struct Disk {
    pub folders: Arc<Folders>,
    runtime: Handle,
    writes: Semaphore,
    /// The directories that hold the log and the groups' state files.
    record_directories: Vec<PathBuf>,
    limits: Arc<DiskLimits>,
}

impl Disk {
    pub fn new(folders: &Arc<Folders>, node: &NodeContext, runtime: &Handle) -> Self {
        let config = &node.config;
        Disk {
            folders: Arc::clone(folders),
            runtime: runtime.clone(),
            writes: Semaphore::new(MAX_WRITES),
            record_directories: config.wal_dir.iter().chain([&config.data_dir]).cloned().collect(),
            limits: Arc::clone(&node.disk_limits),
        }
    }

    pub fn free_space(&self) -> FreeSpace {
        let for_records = self.record_directories.iter().all(|directory| has_room(directory));
        let withheld = self.limits.withheld_bytes();
        let for_blocks =
            self.folders.usable_paths().any(|path| has_room(path) && can_take(path, 1, withheld));
        FreeSpace { for_records, for_blocks }
    }

    pub fn has_block(&self, block: BlockId) -> bool {
        self.folders.contains(block.to_key())
    }

    pub async fn write(&self, block: BlockId, data: Bytes) -> Result<(), Error> {
        let _turn = self.writes.acquire().await;
        let pending = MAX_WRITES - self.writes.available_permits();
        let withheld = self.limits.withheld_bytes();
        self.run(move |folders| {
            folders.write(block.to_key(), &data, |path| can_take(path, pending, withheld))
        })
        .await?
    }

    pub async fn read(&self, block: BlockId, offset: u32, length: u32) -> Result<Bytes, Error> {
        // Log an error only if the block still counts as stored. A block no longer counts as stored after a
        // failed read. So each unreadable block is logged once, and nothing is logged if the whole folder is
        // gone.
        let is_news = self.has_block(block);
        let read = self.run(move |folders| folders.read(block.to_key(), offset, length)).await?;
        let read = read.inspect_err(|error| {
            if is_news {
                tracing::warn!(?block, "{error}");
            }
        });
        match read {
            Ok(data) => data.ok_or(Error::NotHere),
            Err(BlockError::Damaged { .. }) => Err(Error::Damaged),
            Err(_) => Err(Error::Unavailable),
        }
    }

    pub async fn remove(&self, removed: Vec<BlockId>) -> Result<(), Error> {
        let keys: Vec<_> = removed.into_iter().map(BlockId::to_key).collect();
        self.run(move |folders| folders.remove(&keys)).await?
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folders) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let folders = Arc::clone(&self.folders);
        self.runtime.spawn_blocking(move || work(&folders)).await.map_err(|_| Error::Unavailable)
    }
}

/// Returns false if this many full-size blocks would use [withheld](DiskLimits::withhold) space.
fn can_take(folder: &Path, blocks: usize, withheld_bytes: u64) -> bool {
    let needed = withheld_bytes.saturating_add((blocks * MAX_BLOCK_BYTES) as u64);
    withheld_bytes == 0 || Capacity::of(folder).is_none_or(|it| it.spare_bytes >= Some(needed))
}
