//! The node's blocks, for tasks: what waits for the disk runs on threads that may.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorate_blocks::{BlockError, DiskBlocks, has_room};
use quorate_files::{BlockId, Error, Room};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::config::Config;

/// Blocks that are written at a time, and so share an fdatasync. The other threads remain for reads.
const MAX_WRITES: usize = 32;

pub struct Disk {
    pub blocks: Arc<DiskBlocks>,
    runtime: Handle,
    writes: Semaphore,
    /// Of the blocks.
    directory: PathBuf,
    /// Of the log and the states.
    record_directories: Vec<PathBuf>,
}

impl Disk {
    pub fn new(blocks: DiskBlocks, config: &Config, runtime: &Handle) -> Self {
        Disk {
            blocks: Arc::new(blocks),
            runtime: runtime.clone(),
            writes: Semaphore::new(MAX_WRITES),
            directory: config.files_directory(),
            record_directories: config.wal_dir.iter().chain([&config.data_dir]).cloned().collect(),
        }
    }

    pub fn room(&self) -> Room {
        let for_records = self.record_directories.iter().all(|directory| has_room(directory));
        Room { for_records, for_blocks: has_room(&self.directory) }
    }

    pub async fn write(&self, block: BlockId, data: Bytes) -> Result<(), Error> {
        let _turn = self.writes.acquire().await;
        self.run(move |blocks| blocks.write_bytes(block.to_key(), data)).await
    }

    pub async fn read(&self, block: BlockId, offset: u32, length: u32) -> Result<Bytes, Error> {
        self.run(move |blocks| blocks.read(block.to_key(), offset, length)).await?.ok_or(Error::NotHere)
    }

    pub async fn remove(&self, removed: Vec<BlockId>) -> Result<(), Error> {
        let keys: Vec<_> = removed.into_iter().map(BlockId::to_key).collect();
        self.run(move |blocks| blocks.remove(&keys)).await
    }

    /// A disk that fails does not end the node: other members have the blocks, and its log may be on another one.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&DiskBlocks) -> Result<T, BlockError> + Send + 'static,
    ) -> Result<T, Error> {
        let blocks = Arc::clone(&self.blocks);
        let result =
            self.runtime.spawn_blocking(move || work(&blocks)).await.map_err(|_| Error::Unavailable)?;
        result.map_err(|error| match error {
            BlockError::Full => Error::Full,
            BlockError::Damaged { .. } => {
                tracing::warn!("{error}");
                Error::Damaged
            }
            _ => {
                tracing::error!("{error}");
                Error::Unavailable
            }
        })
    }
}
