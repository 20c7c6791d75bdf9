//! Asynchronous access to the member's blocks. Calls that wait for the disk run on blocking threads.
//!
//! This module removes only the blocks that its caller names, and only from [`Folders`] that are known to be
//! the member's own.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_blocks::{
    BlockError, Capacity, MAX_BLOCK_BYTES, MIN_DIRECT_BYTES, has_room, has_room_in_reserve,
};
use quorate_config::Config;
use quorate_disks::{Folders, device};
use quorate_volumes::{BlockId, Error, FreeSpace};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::recent_reads::RecentReads;
use crate::node::disk_limits::DiskLimits;
use crate::node::{NodeContext, descriptors, threads};

/// The maximum number of concurrent block writes, which share an fdatasync. The limit keeps the other
/// blocking threads free for reads.
const MAX_WRITES: usize = 32;

/// How often a call that waits checks whether a disk was found to hang.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The blocks that downloads keep using in the page cache take at most this part of the memory limit.
const CACHED_MEMORY_DIVISOR: u64 = 4;

/// Returns the limit on the blocking threads for block I/O.
pub fn max_threads(config: &Config) -> usize {
    descriptors::for_disk(config.nodes_in_process).min(threads::for_disk(config.nodes_in_process))
}

/// Converts the failure of a lookup in the index of blocks.
pub fn lookup_error(error: BlockError) -> Error {
    if matches!(error, BlockError::Damaged { .. }) { Error::IndexDamaged } else { Error::Unavailable }
}

pub struct Disk {
    pub folders: Arc<Folders>,
    runtime: Handle,
    writes: Semaphore,
    /// Limits the reads of each of several folders, so that a disk that hangs cannot take all threads.
    reads: Vec<Arc<Semaphore>>,
    recent_reads: Mutex<RecentReads>,
    /// The directories that hold the log and the groups' state files.
    record_directories: Vec<PathBuf>,
    record_devices: [Option<u64>; 2],
    limits: Arc<DiskLimits>,
}

impl Disk {
    pub fn new(folders: &Arc<Folders>, node: &NodeContext, runtime: &Handle) -> Self {
        let config = &node.config;
        let max_reads = max_threads(config).div_ceil(folders.count().min(3));
        Disk {
            folders: Arc::clone(folders),
            runtime: runtime.clone(),
            writes: Semaphore::new(MAX_WRITES),
            reads: (0..folders.count()).map(|_| Arc::new(Semaphore::new(max_reads))).collect(),
            recent_reads: RecentReads::new(config.memory_limit().0 / CACHED_MEMORY_DIVISOR).into(),
            record_directories: config.wal_dir.iter().chain([&config.data_dir]).cloned().collect(),
            record_devices: [device(&config.data_dir), config.wal_dir.as_deref().and_then(device)],
            limits: Arc::clone(&node.disk_limits),
        }
    }

    fn withheld(&self) -> Withheld {
        Withheld { bytes: self.limits.withheld_bytes(), devices: self.record_devices }
    }

    pub fn free_space(&self) -> FreeSpace {
        let for_records = self.record_directories.iter().all(|directory| has_room(directory));
        let withheld = self.withheld();
        let for_blocks =
            self.folders.usable_paths().any(|path| has_room(path) && can_take(path, 1, withheld));
        FreeSpace { for_records, for_blocks }
    }

    pub fn has_block(&self, block: BlockId) -> bool {
        self.folders.contains(block.to_key())
    }

    /// With `may_use_reserve`, the block may take withheld space, and half of the reserve.
    pub async fn write(&self, block: BlockId, data: Bytes, may_use_reserve: bool) -> Result<(), Error> {
        let _turn = self.writes.acquire().await;
        let pending = MAX_WRITES - self.writes.available_permits();
        let withheld = self.withheld();
        let write = self.run(move |folders| match may_use_reserve {
            true => folders.write_if(block.to_key(), &data, |path| {
                has_room_in_reserve(path, (pending * data.len()) as u64)
            }),
            false => folders.write(block.to_key(), &data, |path| can_take(path, pending, withheld)),
        });
        self.unless_stalled(write).await?
    }

    pub async fn read(&self, block: BlockId, offset: u32, length: u32) -> Result<Bytes, Error> {
        // Log an error only if the block still counts as stored. A block no longer counts as stored after a
        // failed read. So each unreadable block is logged once, and nothing is logged if the whole folder is
        // gone.
        let is_news = self.has_block(block);
        let source = self.folders.source_of(block.to_key());
        let read = self.run_read(source, move |folders| folders.read(block.to_key(), offset, length)).await?;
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

    /// Records a read for a download. Returns true if it should go through the page cache, which
    /// [`read`](Self::read) would bypass.
    pub fn is_worth_caching(&self, block: BlockId, offset: u32, length: u32) -> bool {
        length as usize >= MIN_DIRECT_BYTES && self.recent_reads.lock().is_repeated(block, offset, length)
    }

    pub async fn read_cached(&self, block: BlockId, offset: u32, length: u32) -> Option<Bytes> {
        let source = self.folders.source_of(block.to_key());
        self.run_read(source, move |folders| folders.read_cached(block.to_key(), offset, length))
            .await
            .ok()?
    }

    pub async fn remove(&self, removed: Vec<BlockId>) -> Result<(), Error> {
        let keys: Vec<_> = removed.into_iter().map(BlockId::to_key).collect();
        let stalls = self.folders.stalls();
        self.unless_stalled(self.run(move |folders| folders.remove(&keys, stalls))).await?
    }

    pub async fn verify_slots(&self, blocks: &[BlockId]) -> Result<(), Error> {
        let keys: Arc<[_]> = blocks.iter().map(|block| block.to_key()).collect();
        for number in (0..self.reads.len()).filter(|number| self.folders.needs_verification(*number, &keys)) {
            let keys = Arc::clone(&keys);
            let verified =
                self.run_read(Some(number), move |folders| folders.verify_slots(number, &keys)).await?;
            verified.map_err(lookup_error)?;
        }
        Ok(())
    }

    pub async fn reload(&self) {
        // The status names what still cannot be read.
        _ = self.unless_stalled(self.run(Folders::reload)).await;
    }

    /// Runs a call within the limit on the reads of a folder.
    async fn run_read<T: Send + 'static>(
        &self,
        folder: Option<usize>,
        work: impl FnOnce(&Folders) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let read = async {
            let turn = match folder {
                Some(number) => Arc::clone(&self.reads[number]).acquire_owned().await.ok(),
                None => None,
            };
            self.run(move |folders| {
                let _turn = turn;
                work(folders)
            })
            .await
        };
        self.unless_stalled(read).await
    }

    /// Waits for a call, but gives up if a disk is found to hang meanwhile. A retry then avoids that disk.
    async fn unless_stalled<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let stalls = self.folders.stalls();
        let mut call = pin!(call);
        loop {
            match tokio::time::timeout(STALL_CHECK_INTERVAL, &mut call).await {
                Ok(result) => return result,
                Err(_) if self.folders.stalls() != stalls => return Err(Error::Unavailable),
                Err(_) => {}
            }
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folders) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let folders = Arc::clone(&self.folders);
        self.runtime.spawn_blocking(move || work(&folders)).await.map_err(|_| Error::Unavailable)
    }
}

/// The space that is [withheld](DiskLimits::withhold) on the devices of the state files and the log.
#[derive(Clone, Copy)]
struct Withheld {
    bytes: u64,
    devices: [Option<u64>; 2],
}

/// Returns false if this many full-size blocks would use withheld space.
fn can_take(folder: &Path, blocks: usize, withheld: Withheld) -> bool {
    let needed = withheld.bytes.saturating_add((blocks * MAX_BLOCK_BYTES) as u64);
    withheld.bytes == 0
        || !withheld.devices.contains(&device(folder))
        || Capacity::of(folder).is_none_or(|it| it.spare_bytes >= Some(needed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_withheld_only_on_the_devices_of_the_records() {
        let folder = Path::new(".");
        let all_of = |device| Withheld { bytes: u64::MAX, devices: [device, None] };
        assert!(!can_take(folder, 1, all_of(device(folder))));
        assert!(can_take(folder, 1, all_of(device(folder).map(|it| it ^ 1))));
    }
}
