//! Asynchronous access to the member's blocks. Calls that wait for the disk run on blocking threads.
//!
//! This module removes only the blocks that its caller names, and only from a [`Folder`] that is known to be
//! the member's own.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorate_blocks::{BlockError, Capacity, MAX_BLOCK_BYTES, has_room};
use quorate_volumes::{BlockId, Error, FreeSpace};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::folder::Folder;
use crate::node::NodeContext;
use crate::node::disk_limits::DiskLimits;

/// The maximum number of concurrent block writes, which share an fdatasync. The limit keeps the other
/// blocking threads free for reads.
const MAX_WRITES: usize = 32;

pub struct Disk {
    pub folder: Arc<Folder>,
    runtime: Handle,
    writes: Semaphore,
    /// The directory of the blocks.
    directory: PathBuf,
    /// The directories that hold the log and the groups' state files.
    record_directories: Vec<PathBuf>,
    limits: Arc<DiskLimits>,
}

impl Disk {
    pub fn new(folder: &Arc<Folder>, node: &NodeContext, runtime: &Handle) -> Self {
        let config = &node.config;
        Disk {
            folder: Arc::clone(folder),
            runtime: runtime.clone(),
            writes: Semaphore::new(MAX_WRITES),
            directory: config.files_directory(),
            record_directories: config.wal_dir.iter().chain([&config.data_dir]).cloned().collect(),
            limits: Arc::clone(&node.disk_limits),
        }
    }

    pub fn free_space(&self) -> FreeSpace {
        let for_records = self.record_directories.iter().all(|directory| has_room(directory));
        FreeSpace { for_records, for_blocks: has_room(&self.directory) && self.has_room_for(1) }
    }

    /// Returns false if this many full-size blocks would use [withheld](DiskLimits::withhold) space.
    fn has_room_for(&self, blocks: usize) -> bool {
        let withheld = self.limits.withheld_bytes();
        let needed = withheld.saturating_add((blocks * MAX_BLOCK_BYTES) as u64);
        withheld == 0 || Capacity::of(&self.directory).is_none_or(|it| it.spare_bytes >= Some(needed))
    }

    pub fn has_block(&self, block: BlockId) -> bool {
        !self.folder.is_gone() && self.folder.blocks.contains(block.to_key())
    }

    pub async fn write(&self, block: BlockId, data: Bytes) -> Result<(), Error> {
        let _turn = self.writes.acquire().await;
        if !self.has_room_for(MAX_WRITES - self.writes.available_permits()) && !self.has_block(block) {
            return Err(Error::Full);
        }
        self.change(move |folder| {
            folder.begin_write().and_then(|()| folder.blocks.write_bytes(block.to_key(), data))
        })
        .await
    }

    pub async fn read(&self, block: BlockId, offset: u32, length: u32) -> Result<Bytes, Error> {
        // Log an error only if the block still counts as stored. A block no longer counts as stored after a
        // failed read. So each unreadable block is logged once, and nothing is logged if the whole folder is
        // gone.
        let is_news = self.has_block(block);
        let read = self.run(move |folder| folder.blocks.read(block.to_key(), offset, length)).await?;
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
        self.change(move |folder| folder.blocks.remove(&keys)).await
    }

    /// Runs a write or a removal. A failing disk does not stop the member: other members have the blocks, and
    /// this member's log may be on another disk.
    async fn change(
        &self,
        work: impl FnOnce(&Folder) -> Result<(), BlockError> + Send + 'static,
    ) -> Result<(), Error> {
        if self.folder.has_failed() {
            return Err(Error::Unavailable);
        }
        self.run(work).await?.map_err(|error| {
            match &error {
                BlockError::Full => return Error::Full,
                BlockError::Io { .. } | BlockError::Locked { .. } if !error.is_exhaustion() => {
                    self.folder.report(&error)
                }
                _ => tracing::error!("{error}"),
            }
            Error::Unavailable
        })
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let folder = Arc::clone(&self.folder);
        self.runtime.spawn_blocking(move || work(&folder)).await.map_err(|_| Error::Unavailable)
    }
}
