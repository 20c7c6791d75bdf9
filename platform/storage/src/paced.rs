//! The backend through which redb, the embedded database that holds the checkpoints, reaches its file.
//!
//! redb writes one page at a time, in the order of a hash table, and sometimes on a reader's thread. So a
//! write only queues its pages. [`PacedFile::flush`] sorts them, and writes adjacent pages with one call.
//! That is safe, because writes between two syncs may reach a disk in any order anyway.
//!
//! A checkpoint writes many megabytes. If a single fsync at the end flushed them all, they would fill the
//! device's queue. That would delay the log's fdatasync, for which clients are waiting. So the file is synced
//! after each portion.
//!
//! Many syncs make a large checkpoint slow, though. If changes arrived faster than checkpoints could write
//! them, the changes would pile up in memory without bound. So the portions grow with the size of the
//! checkpoint.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redb::BackendError;

use crate::backend::StorageBackend;

const PAGE_BYTES: usize = 4096;

/// The number of queued pages at which a write flushes them all to the disk.
const MAX_QUEUED_PAGES: usize = 2048;

/// The maximum number of adjacent pages that are written to the disk in one call.
const MAX_RUN_PAGES: usize = 32;

/// The minimum size of a portion, which an SSD writes in a few milliseconds. With smaller portions, the syncs
/// themselves would delay the log.
const MIN_PORTION_BYTES: u64 = 2 << 20;

/// The approximate number of portions in which a checkpoint is written. Each portion ends with an fdatasync.
const PORTIONS: u64 = 64;

/// A file, or a simulated disk. It stays open and locked until it is dropped, also while redb is closed.
#[derive(Debug)]
pub(crate) struct Disk(pub(crate) Box<dyn StorageBackend>);

impl Drop for Disk {
    fn drop(&mut self) {
        // An error is harmless: `close` only releases the file's lock, which the kernel does anyway.
        let _ = self.0.close();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Write,
    /// Writes stay in the queue and syncs do nothing, so the disk never changes.
    DryRun,
}

#[derive(Clone, Debug)]
pub(crate) struct PacedFile(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    disk: Arc<Disk>,
    access: Access,
    is_fenced: AtomicBool,
    /// The pages that are not written yet, by offset. This mutex is never held during I/O.
    queue: Mutex<BTreeMap<u64, Arc<[u8]>>>,
    /// Locked for a whole flush, so that an older version of a page never overwrites a newer one.
    portion: Mutex<Portion>,
}

/// Counts the bytes written since the last fdatasync. The next one is due when `written` reaches `limit`.
#[derive(Debug)]
struct Portion {
    written: u64,
    limit: u64,
}

impl PacedFile {
    pub(crate) fn new(disk: Arc<Disk>, access: Access) -> PacedFile {
        let portion = Mutex::new(Portion { written: 0, limit: MIN_PORTION_BYTES });
        PacedFile(Arc::new(Shared {
            disk,
            access,
            is_fenced: false.into(),
            queue: Mutex::default(),
            portion,
        }))
    }

    /// Sets how many bytes are written between two fdatasyncs, for a new checkpoint with `changed_bytes` of
    /// changes.
    pub(crate) fn adapt(&self, changed_bytes: u64) {
        lock(&self.0.portion).limit = MIN_PORTION_BYTES.max(changed_bytes / PORTIONS);
    }

    /// Returns true if redb has written pages since the last flush.
    pub(crate) fn has_queued_pages(&self) -> bool {
        !lock(&self.0.queue).is_empty()
    }

    /// Makes everything but reads fail from now on. The file stays as a killed process would leave it.
    pub(crate) fn fence(&self) {
        self.0.is_fenced.store(true, Ordering::SeqCst);
    }

    /// Writes the queued pages. A failure is final: a later sync could succeed although pages were lost.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.flush_and(|_| Ok(()))
    }

    fn flush_and(&self, then: impl FnOnce(&mut Portion) -> io::Result<()>) -> io::Result<()> {
        let mut portion = lock(&self.0.portion);
        self.check_fence()?;
        if self.0.access == Access::DryRun {
            return Ok(());
        }
        self.write_queue(&mut portion).and_then(|()| then(&mut portion)).inspect_err(|_| self.fence())
    }

    fn write_queue(&self, portion: &mut Portion) -> io::Result<()> {
        let pages = self.queued(0, u64::MAX);
        let adjacent = pages.chunk_by(|(offset, page), (next, _)| offset + page.len() as u64 == *next);
        let mut bytes = Vec::with_capacity(pages.len().min(MAX_RUN_PAGES) * PAGE_BYTES);
        for run in adjacent.flat_map(|pages| pages.chunks(MAX_RUN_PAGES)) {
            if portion.written >= portion.limit {
                self.sync(portion)?;
            }
            bytes.clear();
            run.iter().for_each(|(_, page)| bytes.extend_from_slice(page));
            self.disk().write(run[0].0, &bytes)?;
            portion.written += bytes.len() as u64;
        }
        // Remove the written pages from the queue, but keep pages that were queued during the writes.
        lock(&self.0.queue).retain(|offset, page| {
            let written = pages.binary_search_by_key(offset, |(offset, _)| *offset);
            !written.is_ok_and(|at| Arc::ptr_eq(&pages[at].1, page))
        });
        Ok(())
    }

    fn sync(&self, portion: &mut Portion) -> io::Result<()> {
        portion.written = 0;
        self.disk().sync_data()
    }

    fn queued(&self, from: u64, to: u64) -> Vec<(u64, Arc<[u8]>)> {
        lock(&self.0.queue).range(from..to).map(|(offset, page)| (*offset, Arc::clone(page))).collect()
    }

    fn check_fence(&self) -> io::Result<()> {
        match self.0.is_fenced.load(Ordering::SeqCst) {
            true => Err(io::Error::other("an earlier write has failed")),
            false => Ok(()),
        }
    }

    fn disk(&self) -> &dyn StorageBackend {
        &*self.0.disk.0
    }
}

impl redb::StorageBackend for PacedFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.disk().len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        check_alignment(offset)?;
        // Look in the queue before reading the disk. A page leaves the queue only after it has been written,
        // so in this order a concurrent flush cannot make the read miss a page.
        let end = offset.saturating_add(out.len() as u64);
        let queued = self.queued(offset, end);
        let covered: usize = queued.iter().map(|(at, page)| page.len().min((end - at) as usize)).sum();
        if covered < out.len() {
            self.disk().read(offset, out)?;
        }
        for (at, page) in queued {
            let out = &mut out[(at - offset) as usize..];
            let len = page.len().min(out.len());
            out[..len].copy_from_slice(&page[..len]);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        match self.0.access {
            Access::Write => Ok(self.flush_and(|_| self.disk().set_len(len))?),
            Access::DryRun => Err(BackendError::Io(io::ErrorKind::Unsupported.into())),
        }
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.flush_and(|portion| self.sync(portion))?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.check_fence()?;
        check_alignment(offset)?;
        for (offset, page) in (offset..).step_by(PAGE_BYTES).zip(data.chunks(PAGE_BYTES)) {
            let mut page = Arc::<[u8]>::from(page);
            let mut queue = lock(&self.0.queue);
            if let Some(longer) = queue.get(&offset).filter(|queued| queued.len() > page.len()) {
                page = [&page[..], &longer[page.len()..]].concat().into();
            }
            queue.insert(offset, page);
            if queue.len() >= MAX_QUEUED_PAGES {
                drop(queue);
                self.flush()?;
            }
        }
        Ok(())
    }
}

/// Checks that an access begins at the start of a page. redb's accesses always do, and the queue relies on
/// that.
fn check_alignment(offset: u64) -> io::Result<()> {
    match offset.is_multiple_of(PAGE_BYTES as u64) {
        true => Ok(()),
        false => Err(io::Error::new(io::ErrorKind::InvalidData, "an offset is not that of a page")),
    }
}

/// Locks a mutex, ignoring poisoning. The values in this crate's mutexes are valid after each statement.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;

    fn file(access: Access) -> PacedFile {
        let disk = InMemoryBackend::new();
        disk.set_len(4 * MIN_PORTION_BYTES).unwrap();
        PacedFile::new(Arc::new(Disk(Box::new(disk))), access)
    }

    #[test]
    fn a_checkpoint_with_much_to_write_has_larger_portions() {
        let file = file(Access::Write);
        let unsynced_after_write = || {
            file.write(0, &vec![0; MIN_PORTION_BYTES as usize]).unwrap();
            file.flush().unwrap();
            lock(&file.0.portion).written / MIN_PORTION_BYTES
        };
        assert_eq!([unsynced_after_write(), unsynced_after_write()], [1, 1]);
        file.adapt(2 * PORTIONS * MIN_PORTION_BYTES);
        assert_eq!([unsynced_after_write(), unsynced_after_write()], [2, 1]);
    }

    #[test]
    fn reads_see_overlapping_writes_before_and_after_a_sync() {
        let content = |file: &dyn StorageBackend| {
            let mut bytes = vec![9; 5 * PAGE_BYTES];
            file.read(0, &mut bytes).unwrap();
            bytes
        };
        for access in [Access::Write, Access::DryRun] {
            let file = file(access);
            let mut expected = content(&file);
            for (byte, offset, len) in [(1, 4096, 12288), (2, 0, 320), (3, 8192, 4096), (4, 4096, 7)] {
                file.write(offset as u64, &vec![byte; len]).unwrap();
                expected[offset..][..len].fill(byte);
                assert_eq!(content(&file), expected);
            }
            file.sync_data().unwrap();
            assert_eq!(content(&file), expected);
            assert_eq!(content(file.disk()) == expected, access == Access::Write);
        }
    }
}
