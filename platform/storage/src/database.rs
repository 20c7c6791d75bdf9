//! The tables, schema and read handles of the checkpoint file, which is a redb database. A *sealed* value is
//! prefixed with a checksum.
//!
//! | table | key → value |
//! |---|---|
//! | `records` | revision → sealed record, see [`layout`](crate::layout) |
//! | `leases` | id → sealed granted seconds |
//! | `facts` | `format`, `meta`, [`tally`](crate::tally) → sealed bytes |
//! | `summaries`, `pages` | the [pages](crate::pages) of the index, if it is paged |
//!
//! redb is a copy-on-write B-tree: a write transaction commits atomically, and a reader keeps the version it
//! started with until it is dropped. Reading through a handle never waits for a lock of a write transaction.
//! redb verifies its page checksums when a file is opened, not when a page is read, so everything stored has
//! a checksum of its own, and the *tally* (counts and a sum over everything stored) shows whether anything is
//! missing. redb can panic on a damaged file that it has not verified. So a panic is caught and reported
//! as damage while a file is opened, and while a file with a paged index is used. So a panic hook must not
//! end the process if [`is_panic_expected`] returns true.

use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_kv::{LeaseId, Meta, Record, Revision};
use redb::backends::FileBackend;
use redb::{
    BackendError, Builder, CompactionError, CompactionMode, Database, ReadOnlyTable, ReadableDatabase,
    ReadableTable, StorageBackend, TableDefinition, WriteTransaction,
};

use crate::error::StorageError;
use crate::layout;
use crate::paced::{Access, Disk, PacedFile, lock};
use crate::pages::PageTables;
use crate::tally::{Kind, Tallies, Tally};
use crate::verification::Progress;

pub(crate) const RECORDS: TableDefinition<u128, &[u8]> = TableDefinition::new("records");
pub(crate) const LEASES: TableDefinition<LeaseId, &[u8]> = TableDefinition::new("leases");
/// The table of metadata. Its name, `facts`, is part of the file format and must not change.
pub(crate) const METADATA: TableDefinition<u128, &[u8]> = TableDefinition::new("facts");

/// The keys in [`METADATA`] under which the file stores its format version, its `Meta` and its `Tally`.
const FORMAT: u128 = 1;
const META: u128 = 2;
const TALLY: u128 = 3;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size of the page cache in bytes. It holds pages that were read, and pages that wait to be written.
    /// It is meant for the inner pages of the tree, because the operating system caches the file too.
    pub cache_bytes: usize,
    /// If true, opening the file verifies the checksums of all pages and records, and that no record is
    /// missing. This costs two more passes over the file, but reports damage at once, not at a later read. A
    /// file with a paged index is normally [verified later](crate::Verifier).
    pub verify: bool,
    /// Called when a record that must exist cannot be read. The state machine cannot continue, so this must
    /// end the process (a test may panic).
    pub fatal: fn(StorageError) -> !,
}

impl Default for Options {
    fn default() -> Self {
        Options { cache_bytes: 4 << 20, verify: true, fatal: |error| panic!("{error}") }
    }
}

impl Options {
    /// Returns true if a state is small enough to be kept entirely in memory. The default limit is 32 KiB.
    pub(crate) fn is_small(&self, tallies: &Tallies) -> bool {
        !tallies.has_pages() && tallies.data.in_use <= self.cache_bytes as u64 / 128
    }
}

pub(crate) struct Db {
    /// While [`Db::atomically`] runs, the state from before it began. New readers get this state.
    pinned: Mutex<Option<Arc<Reading>>>,
    /// This comes before `engine`, so that it is dropped first.
    partial: PartialGuard,
    pub(crate) engine: Database,
    pub(crate) path: PathBuf,
    pub(crate) file: PacedFile,
}

/// A guard that, when dropped, fences the file: all later writes to the file fail.
struct FenceGuard<'a>(&'a PacedFile);

impl Drop for FenceGuard<'_> {
    fn drop(&mut self) {
        self.0.fence();
    }
}

/// Fences the file when dropped, if the last commit has only a part of an incremental image. Otherwise redb
/// would make that commit durable when it closes.
struct PartialGuard {
    file: PacedFile,
    is_partial: AtomicBool,
}

impl Drop for PartialGuard {
    fn drop(&mut self) {
        if *self.is_partial.get_mut() {
            self.file.fence();
        }
    }
}

impl Db {
    /// Creates a file with an empty state. The path must not exist.
    pub(crate) fn create(path: &Path, options: &Options) -> Result<Db, StorageError> {
        let disk = locked(path, "create", crate::private::file().read(true).create_new(true).open(path))?;
        let db = Db::open(path, disk, Access::Write, &Options { verify: false, ..*options })?;
        db.initialise()?;
        Ok(db)
    }

    pub(crate) fn open(
        path: &Path,
        disk: Arc<Disk>,
        access: Access,
        options: &Options,
    ) -> Result<Db, StorageError> {
        let file = PacedFile::new(disk, access);
        let engine = Builder::new()
            .set_cache_size(options.cache_bytes)
            .set_check_integrity_on_open(options.verify)
            .create_with_backend(file.clone())
            .map_err(|error| StorageError::engine("open", path, error))?;
        let partial = PartialGuard { file: file.clone(), is_partial: false.into() };
        Ok(Db { pinned: Mutex::default(), partial, engine, path: path.to_owned(), file })
    }

    /// Sets whether the file may have a state that is ahead of its applied index.
    pub(crate) fn set_partial(&self, is_partial: bool) {
        self.partial.is_partial.store(is_partial, Ordering::SeqCst);
    }

    pub(crate) fn is_partial(&self) -> bool {
        self.partial.is_partial.load(Ordering::SeqCst)
    }

    /// Runs several transactions as if they were one; only the last may be durable. No reader sees an
    /// intermediate state. After an error or a panic the file accepts no more writes, because redb would
    /// otherwise make an intermediate state durable when it closes.
    pub(crate) fn atomically<T>(
        &self,
        write: impl FnOnce() -> Result<T, redb::Error>,
    ) -> Result<T, StorageError> {
        let before = self.reading()?;
        *lock(&self.pinned) = Some(before);
        let guard = FenceGuard(&self.file);
        let written = write().map_err(|error| self.failed("write", error))?;
        std::mem::forget(guard);
        *lock(&self.pinned) = None;
        Ok(written)
    }

    pub(crate) fn compact(&mut self) -> Result<(), StorageError> {
        match self.engine.compact(CompactionMode::Balanced) {
            Ok(_) | Err(CompactionError::TransactionInProgress) => Ok(()),
            Err(error) => Err(self.failed("shrink", error)),
        }
    }

    /// Closes the database. Unlike a drop, this reports errors.
    pub(crate) fn close(self) -> Result<(), StorageError> {
        self.engine.close().map_err(|error| StorageError::engine("close", &self.path, error))
    }

    pub(crate) fn is_blank(&self) -> Result<bool, StorageError> {
        let failed = |error: redb::Error| StorageError::engine("read", &self.path, error);
        let txn = self.engine.begin_read().map_err(|error| failed(error.into()))?;
        let mut tables = txn.list_tables().map_err(|error| failed(error.into()))?;
        Ok(tables.next().is_none())
    }

    pub(crate) fn initialise(&self) -> Result<(), StorageError> {
        let write = || -> Result<(), redb::Error> {
            let txn = self.engine.begin_write()?;
            txn.open_table(RECORDS)?;
            txn.open_table(LEASES)?;
            put_item(&txn, FORMAT, &layout::FORMAT.to_le_bytes())?;
            put_metadata(&txn, &Meta::default(), &Tallies::default())?;
            Ok(txn.commit()?)
        };
        write().map_err(|error| StorageError::engine("write", &self.path, error))
    }

    pub(crate) fn check_format(&self) -> Result<(), StorageError> {
        let bytes = self.item(FORMAT, "format")?;
        let found = bytes.get(..).and_then(|bytes| bytes.try_into().ok()).map(u32::from_le_bytes);
        match found {
            Some(layout::FORMAT | layout::PAGED_FORMAT) => Ok(()),
            Some(found) => {
                Err(StorageError::Format { path: self.path.clone(), found, expected: layout::FORMAT })
            }
            None => Err(StorageError::damaged(&self.path, "its format is not told")),
        }
    }

    fn item(&self, name: u128, what: &str) -> Result<Bytes, StorageError> {
        let txn = self.engine.begin_read().map_err(|error| self.failed("read", error))?;
        let metadata = txn.open_table(METADATA).map_err(|error| self.failed("read", error))?;
        self.unseal_item(&metadata, name, what)
    }

    fn unseal_item(
        &self,
        metadata: &impl ReadableTable<u128, &'static [u8]>,
        name: u128,
        what: &str,
    ) -> Result<Bytes, StorageError> {
        let value = metadata.get(name).map_err(|error| self.failed("read", error))?;
        let value =
            value.ok_or_else(|| StorageError::damaged(&self.path, format!("its {what} is missing")))?;
        match layout::unseal(name, value.value()) {
            Ok(body) => Ok(Bytes::copy_from_slice(body)),
            Err(_) => Err(StorageError::damaged(&self.path, format!("its {what} fails its checksum"))),
        }
    }

    pub(crate) fn failed(&self, action: &'static str, error: impl Into<redb::Error>) -> StorageError {
        StorageError::engine(action, &self.path, error)
    }

    /// Returns a handle on the last committed state.
    pub(crate) fn reading(&self) -> Result<Arc<Reading>, StorageError> {
        let pinned = lock(&self.pinned);
        if let Some(reading) = &*pinned {
            return Ok(Arc::clone(reading));
        }
        let txn = self.engine.begin_read().map_err(|error| self.failed("read", error))?;
        drop(pinned);
        let open = || -> Result<_, redb::Error> {
            Ok((txn.open_table(RECORDS)?, txn.open_table(LEASES)?, txn.open_table(METADATA)?))
        };
        let (records, leases, metadata) = open().map_err(|error| self.failed("read", error))?;
        let meta = layout::decode_meta(self.unseal_item(&metadata, META, "applied index")?)
            .map_err(|error| StorageError::damaged(&self.path, error))?;
        let tallies = Tallies::decode(self.unseal_item(&metadata, TALLY, "tally")?)
            .map_err(|error| StorageError::damaged(&self.path, error))?;
        let pages = tallies.has_pages().then(|| PageTables::open(&txn, tallies.pages));
        let pages = pages.transpose().map_err(|error| self.failed("read", error))?;
        // If the backend is not a file, `path` does not exist. The bytes in use then stand in for the length.
        let total = fs::metadata(&self.path).map_or(tallies.data.in_use, |metadata| metadata.len());
        Ok(Arc::new(Reading { records, leases, pages, meta, tallies, total }))
    }
}

/// Locks a file that has just been opened, if its file system has locks.
pub(crate) fn locked(
    path: &Path,
    action: &'static str,
    file: io::Result<File>,
) -> Result<Arc<Disk>, StorageError> {
    let file = FileBackend::new(file.map_err(|error| StorageError::io(action, path, error))?);
    match file.try_lock_range(Bound::Unbounded, Bound::Unbounded) {
        Ok(false) => Err(StorageError::InUse { path: path.to_owned() }),
        Err(BackendError::Io(error)) => Err(StorageError::io("lock", path, error)),
        _ => Ok(Arc::new(Disk(Box::new(file)))),
    }
}

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Returns true if a panic of this thread would be caught now, and reported as a damaged file.
pub fn is_panic_expected() -> bool {
    IS_GUARDED.get()
}

/// Runs an operation on a possibly damaged file, and converts a panic of the engine into an error.
pub(crate) fn guarded<T>(
    path: &Path,
    work: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    let was_guarded = IS_GUARDED.replace(true);
    // `AssertUnwindSafe` is justified: after the error, the database is dropped or the process ends.
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_GUARDED.set(was_guarded);
    result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("it does not say why");
        Err(StorageError::damaged(path, format!("the engine gave up on it: {text}")))
    })
}

fn put_item(txn: &WriteTransaction, name: u128, body: &[u8]) -> Result<(), redb::Error> {
    let mut sealed = Vec::new();
    layout::seal(&mut sealed, name, |out| out.extend_from_slice(body));
    txn.open_table(METADATA)?.insert(name, &sealed[..])?;
    Ok(())
}

/// Writes the metadata of a checkpoint.
pub(crate) fn put_metadata(
    txn: &WriteTransaction,
    meta: &Meta,
    tallies: &Tallies,
) -> Result<(), redb::Error> {
    if tallies.has_pages() {
        put_item(txn, FORMAT, &layout::PAGED_FORMAT.to_le_bytes())?;
    }
    put_item(txn, META, &layout::encode_meta(meta))?;
    put_item(txn, TALLY, &tallies.encode())
}

/// The state as of one commit. Many threads may read through it concurrently.
pub(crate) struct Reading {
    pub(crate) records: ReadOnlyTable<u128, &'static [u8]>,
    pub(crate) leases: ReadOnlyTable<LeaseId, &'static [u8]>,
    pub(crate) pages: Option<PageTables>,
    pub(crate) meta: Meta,
    /// The stored tallies: the expected number of records, leases and pages, and the sums of their checksums.
    pub(crate) tallies: Tallies,
    /// The length of the database file in bytes, as of the commit that is being read.
    pub(crate) total: u64,
}

impl Reading {
    /// Runs a read, and [guards](guarded) it if the file has pages, since such a file may be unverified.
    pub(crate) fn guarded<T>(
        &self,
        path: &Path,
        read: impl FnOnce() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if self.pages.is_some() { guarded(path, read) } else { read() }
    }

    pub(crate) fn get(&self, path: &Path, revision: Revision) -> Result<Option<Record>, StorageError> {
        let key = layout::key(revision);
        let found = self.records.get(key).map_err(|error| StorageError::engine("read", path, error))?;
        found
            .map(|value| layout::take_record(key, value.value()))
            .transpose()
            .map_err(|_| StorageError::record(path, revision))
    }

    pub(crate) fn last(&self, path: &Path) -> Result<Option<Revision>, StorageError> {
        let last = self.records.last().map_err(|error| StorageError::engine("read", path, error))?;
        Ok(last.map(|(key, _)| layout::revision(key.value())))
    }

    /// Returns the records from `from` on, ascending.
    pub(crate) fn range(
        &self,
        path: &Path,
        from: Revision,
    ) -> Result<impl Iterator<Item = Result<(Revision, Record), StorageError>>, StorageError> {
        let range = self.records.range(layout::key(from)..);
        let range = range.map_err(|error| StorageError::engine("read", path, error))?;
        Ok(range.map(move |item| {
            let (key, value) = item.map_err(|error| StorageError::engine("read", path, error))?;
            let (key, revision) = (key.value(), layout::revision(key.value()));
            let record = layout::take_record(key, value.value());
            Ok((revision, record.map_err(|_| StorageError::record(path, revision))?))
        }))
    }

    /// Visits all records in ascending order, without copying them.
    pub(crate) fn each(
        &self,
        path: &Path,
        mut visit: impl FnMut(Revision, layout::Fields),
    ) -> Result<(), StorageError> {
        let failed = |error: redb::StorageError| StorageError::engine("read", path, error);
        for item in self.records.iter().map_err(failed)? {
            let (key, value) = item.map_err(failed)?;
            let revision = layout::revision(key.value());
            let fields = layout::unseal(key.value(), value.value()).and_then(layout::fields);
            visit(revision, fields.map_err(|_| StorageError::record(path, revision))?);
        }
        Ok(())
    }

    pub(crate) fn leases(&self, path: &Path) -> Result<Vec<(LeaseId, i64)>, StorageError> {
        let failed = |error: redb::StorageError| StorageError::engine("read", path, error);
        let mut all = Vec::new();
        for item in self.leases.iter().map_err(failed)? {
            let (id, value) = item.map_err(failed)?;
            let ttl = layout::take_lease(id.value(), value.value());
            all.push((id.value(), ttl.map_err(|_| StorageError::lease(path, id.value()))?));
        }
        Ok(all)
    }

    /// Reads all records, leases and pages, verifies their checksums, and checks that none is missing.
    pub(crate) fn verify(&self, path: &Path) -> Result<(), StorageError> {
        self.verify_summaries(path)?;
        let mut progress = Progress::default();
        while let Some(next) = progress.step(self, path, u64::MAX)? {
            progress = next;
        }
        Ok(())
    }

    pub(crate) fn verify_summaries(&self, path: &Path) -> Result<(), StorageError> {
        self.pages.as_ref().map_or(Ok(()), |pages| pages.all_summaries(path, |_, _| Ok(())))
    }

    /// Verifies about `bytes` of records from the key `from` on, and adds them to `found`. Returns the key
    /// of the next record, if there is one.
    pub(crate) fn verify_records(
        &self,
        path: &Path,
        from: u128,
        bytes: u64,
        found: &mut Tally,
    ) -> Result<Option<u128>, StorageError> {
        let failed = |error: redb::StorageError| StorageError::engine("read", path, error);
        let end = found.in_use.saturating_add(bytes);
        for item in self.records.range(from..).map_err(failed)? {
            let (key, value) = item.map_err(failed)?;
            let (key, value) = (key.value(), value.value());
            layout::unseal(key, value).map_err(|_| StorageError::record(path, layout::revision(key)))?;
            // A file with pages is written before redb has verified it. That can give a damaged inner node a
            // valid checksum, and only a lookup depends on the keys in such a node.
            if self.pages.is_some() && self.records.get(key).map_err(failed)?.is_none() {
                return Err(StorageError::record(path, layout::revision(key)));
            }
            if found.in_use >= end {
                return Ok(Some(key));
            }
            found.add(Kind::Record, key, layout::seal_of(value), layout::stored_bytes(value));
        }
        Ok(None)
    }

    /// Verifies the leases, and checks that no lease or record is missing. `found` is the tally of all
    /// records.
    pub(crate) fn verify_complete(&self, path: &Path, mut found: Tally) -> Result<(), StorageError> {
        let failed = |error: redb::StorageError| StorageError::engine("read", path, error);
        for item in self.leases.iter().map_err(failed)? {
            let (id, value) = item.map_err(failed)?;
            let (id, value) = (id.value(), value.value());
            layout::take_lease(id, value).map_err(|_| StorageError::lease(path, id))?;
            found.add(Kind::Lease, layout::lease_key(id), layout::seal_of(value), layout::LEASE_BYTES);
        }
        found.compare(&self.tallies.data).map_err(|what| StorageError::damaged(path, what))
    }
}
