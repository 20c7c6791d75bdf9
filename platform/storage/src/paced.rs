//! A file backend that syncs its writes in small portions. It is used by redb, the embedded database that
//! holds the checkpoints.
//!
//! A checkpoint writes many megabytes. If a single fsync at the end flushed them all, they would fill the
//! device's queue. That would delay the log's fdatasync, for which clients are waiting. So the file is synced
//! after each portion.
//!
//! Many syncs make a large checkpoint slow, though. If changes arrived faster than checkpoints could write
//! them, the changes would pile up in memory without bound. So the portions grow with the size of the
//! checkpoint.

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};

const MIN_PORTION_BYTES: u64 = 128 << 10;

/// The approximate number of portions in which a checkpoint is written. Each portion ends with an fdatasync.
const PORTIONS: u64 = 64;

/// The number of bytes that are written between two fdatasyncs.
#[derive(Clone, Debug)]
pub struct Portion(Arc<AtomicU64>);

impl Default for Portion {
    fn default() -> Self {
        Portion(Arc::new(MIN_PORTION_BYTES.into()))
    }
}

impl Portion {
    /// Adapts the number of bytes between two fdatasyncs to a new checkpoint, which has `changed_bytes` of
    /// changes.
    pub fn adapt(&self, changed_bytes: u64) {
        self.0.store(MIN_PORTION_BYTES.max(changed_bytes / PORTIONS), Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub struct PacedFile {
    file: FileBackend,
    portion: Portion,
    /// Bytes written since the last fdatasync.
    unsynced: AtomicU64,
}

impl PacedFile {
    /// Wraps a file for redb, the storage engine.
    ///
    /// # Errors
    /// Fails if redb cannot use the file.
    pub fn new(file: File, portion: Portion) -> Result<Self, DatabaseError> {
        Ok(PacedFile { file: FileBackend::new(file)?, portion, unsynced: AtomicU64::new(0) })
    }
}

impl StorageBackend for PacedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.unsynced.store(0, Ordering::Relaxed);
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write(offset, data)?;
        let before = self.unsynced.fetch_add(data.len() as u64, Ordering::Relaxed);
        match before + data.len() as u64 >= self.portion.0.load(Ordering::Relaxed) {
            true => self.sync_data(),
            false => Ok(()),
        }
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_with_much_to_write_has_larger_portions() {
        let portion = Portion::default();
        let file = tempfile::tempfile().expect("a file");
        let file = PacedFile::new(file, portion.clone()).expect("nobody else uses it");
        let unsynced_after_write = || {
            file.write(0, &[0; MIN_PORTION_BYTES as usize]).expect("written");
            file.unsynced.load(Ordering::Relaxed)
        };
        assert_eq!(unsynced_after_write(), 0);
        portion.adapt(2 * PORTIONS * MIN_PORTION_BYTES);
        assert_eq!([unsynced_after_write(), unsynced_after_write()], [MIN_PORTION_BYTES, 0]);
    }
}
