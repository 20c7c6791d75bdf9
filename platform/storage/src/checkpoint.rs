//! Checkpoints make the state durable. The `Store` can be read and changed while a checkpoint is being
//! written.
//!
//! There are three steps. The middle one is long and needs no lock:
//!
//! | step | lock on the `Store` | work |
//! |---|---|---|
//! | [`Store::begin_checkpoint`](crate::Store::begin_checkpoint) | exclusive | freezes the changes in memory, by moving a pointer |
//! | [`Checkpoint::commit`] | none | writes them atomically, with an fsync if `durable` is set |
//! | [`Store::finish_checkpoint`](crate::Store::finish_checkpoint) | exclusive | replaces the frozen changes and the handle for reading the file, by swapping two pointers |
//!
//! The last step returns the replaced values ([`Retired`]), to be freed after the lock is released.
//!
//! redb computes the checksums of pages when it commits. If a transaction exceeds half of redb's cache, redb
//! writes each page, reads it back for the checksum, and writes it again. To avoid that, a checkpoint is
//! split into *slices*: transactions that fit the cache. Only the last slice is committed durably, so a crash
//! keeps all slices or none.
//!
//! Removals fill a slice until redb begins to evict pages, because what they write is hard to foresee: a
//! large record only frees its page. And after the first slice, each page that redb reads makes it search its
//! whole write buffer for one to evict.

use std::cell::Cell;
use std::ops::Bound;
use std::sync::Arc;

use quorate_kv::{Meta, Record, Revision, StoredPage};
use redb::{Durability, Table, WriteTransaction};

use crate::database::{self, Db};
use crate::error::StorageError;
use crate::layer::Layer;
use crate::layout;
use crate::paced::{PacedFile, lock};
use crate::pages::{PAGE_BYTES, PageWriter};
use crate::state_file::{ReleaseGuard, Saved, StateFile};
use crate::tally::{Kind, Tallies, Tally};
use crate::verification::{Progress, guard_write};

/// The approximate number of bytes that the removal of a record makes redb write.
const REMOVAL_BYTES: u64 = 256;

/// Removals share a scan if their revisions differ by at most this much. It reads the records between them.
const MAX_SCANNED_GAP: u64 = 4;

/// A store's changes since the previous checkpoint, to be written to the checkpoint file.
#[must_use = "a checkpoint that is not committed keeps its changes in memory only"]
pub struct Checkpoint {
    pub(crate) file: Arc<StateFile>,
    pub(crate) meta: Meta,
    pub(crate) layer: Arc<Layer>,
    /// The tallies of the file before this checkpoint.
    pub(crate) tallies: Tallies,
    /// True if the state has only a part of an incremental image, and so must not become durable.
    pub(crate) is_partial: bool,
}

/// A committed checkpoint.
#[must_use = "hand it to Store::finish_checkpoint"]
pub struct Committed {
    pub(crate) layer: Arc<Layer>,
    pub(crate) saved: Saved,
    meta: Meta,
    durable: bool,
}

/// The values that a finished checkpoint has made obsolete: its changes in memory, and the previous handle
/// for reading the file. Drop this value after the store's lock is released.
pub struct Retired {
    pub(crate) _layer: Option<Arc<Layer>>,
    pub(crate) _saved: Saved,
    pub(crate) _release: ReleaseGuard,
}

impl Checkpoint {
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Writes the checkpoint atomically. If `durable` is true, this checkpoint and all earlier ones survive a
    /// crash. Otherwise a crash may lose this checkpoint.
    ///
    /// # Errors
    /// Fails on a disk error. The file then still holds the last durable checkpoint, but this process must
    /// exit.
    pub fn commit(self, durable: bool) -> Result<Committed, StorageError> {
        self.commit_with_progress(durable, &|_| {})
    }

    /// Like [`commit`](Self::commit). Tells `report` repeatedly which part of the changes is done, up to 1.
    ///
    /// # Errors
    /// Fails if `commit` fails.
    pub fn commit_with_progress(
        self,
        durable: bool,
        report: &dyn Fn(f64),
    ) -> Result<Committed, StorageError> {
        if durable && self.is_partial {
            return Err(StorageError::partial("write to", &self.file.path));
        }
        let db = self.file.db()?;
        db.set_partial(self.is_partial || db.is_partial());
        let mut verification = lock(&self.file.verification);
        let mut write = || db.atomically(|| self.write(&db, durable, verification.as_mut(), report));
        let written = if self.tallies.has_pages() { guard_write(&self.file, write) } else { write() };
        // After a failure, the verification has seen removals that the file lacks.
        let is_copied = written.inspect_err(|_| *verification = None)?;
        drop(verification);
        db.set_partial(self.is_partial);
        if !self.tallies.has_pages() && !self.layer.pages.is_empty() {
            self.file.allow_later_verification();
        }
        Ok(Committed { saved: Saved::of(&db, is_copied)?, layer: self.layer, meta: self.meta, durable })
    }

    /// Writes the checkpoint's slices. Returns true if the new state is durable and small enough to be copied
    /// into memory, so that redb need not stay open.
    fn write(
        &self,
        db: &Db,
        durable: bool,
        mut verification: Option<&mut Progress>,
        report: &dyn Fn(f64),
    ) -> Result<bool, redb::Error> {
        db.file.adapt(self.layer.all_bytes());
        // Keep a slice far smaller than redb's cache: its pages may be half empty, and redb evicts pages only
        // roughly in order.
        let slice_bytes = (self.file.options.cache_bytes as u64 / 16).max(128 << 10);
        let mut tallies = self.tallies;
        let changes =
            self.layer.removed.len() + self.layer.range(layout::FIRST).count() + self.layer.pages.len();
        let done = Cell::new(0_usize);
        let mut removed = self.layer.removed.iter().copied().inspect(|_| done.set(done.get() + 1));
        let mut added = self.layer.range(layout::FIRST).inspect(|_| done.set(done.get() + 1));
        let mut pages = self.layer.pages.iter().inspect(|_| done.set(done.get() + 1));
        let mut on_removal = |key, value: &[u8]| verification.iter_mut().for_each(|it| it.forget(key, value));
        let mut txn = db.engine.begin_write()?;
        while write_slice(
            &txn,
            &db.file,
            slice_bytes,
            &mut removed,
            &mut added,
            (&mut tallies.data, &mut on_removal),
        )? || write_pages(&txn, slice_bytes, &mut pages, &mut tallies.pages)?
        {
            txn.set_durability(Durability::None)?;
            txn.commit()?;
            db.file.flush()?;
            report(done.get() as f64 / changes as f64);
            txn = db.engine.begin_write()?;
        }
        report(1.0);
        txn.set_durability(if durable { Durability::Immediate } else { Durability::None })?;
        // redb's two-phase commit costs one more fsync. Without it, redb could mistake a damaged commit for
        // one interrupted by a crash and roll back to the previous one, although the log may no longer have
        // the entries in between.
        txn.set_two_phase_commit(durable);
        self.write_leases(&txn, &mut tallies.data)?;
        database::put_metadata(&txn, &self.meta, &tallies)?;
        let is_copied = durable && self.file.options.is_small(&tallies);
        // Without a saved state of its allocator, redb reads the whole file after a crash.
        txn.set_quick_repair(is_copied || durable && tallies.has_pages());
        txn.commit()?;
        Ok(is_copied)
    }

    fn write_leases(&self, txn: &WriteTransaction, tally: &mut Tally) -> Result<(), redb::Error> {
        if self.layer.leases.is_empty() {
            return Ok(());
        }
        let mut table = txn.open_table(database::LEASES)?;
        let mut sealed = Vec::new();
        for (id, ttl) in &self.layer.leases {
            let key = layout::lease_key(*id);
            if let Some(ttl) = ttl {
                layout::seal_lease(&mut sealed, *id, *ttl);
                tally.add(Kind::Lease, key, layout::seal_of(&sealed), layout::LEASE_BYTES);
            }
            let before = match ttl {
                Some(_) => table.insert(id, &sealed[..])?,
                None => table.remove(id)?,
            };
            if let Some(before) = before {
                tally.remove(Kind::Lease, key, layout::seal_of(before.value()), layout::LEASE_BYTES);
            }
        }
        Ok(())
    }
}

/// Receives the key and the stored value of a record that is removed.
type OnRemoval<'a> = dyn FnMut(u128, &[u8]) + 'a;

/// Writes about `slice_bytes` of pages. Returns true if more are left.
fn write_pages<'a>(
    txn: &WriteTransaction,
    slice_bytes: u64,
    pages: &mut impl ExactSizeIterator<Item = (&'a u64, &'a Option<StoredPage>)>,
    tally: &mut Tally,
) -> Result<bool, redb::Error> {
    if pages.len() > 0 {
        let mut writer = PageWriter::open(txn, tally)?;
        let mut slice = pages.by_ref().take(slice_bytes as usize / PAGE_BYTES);
        slice.try_for_each(|(id, page)| writer.write(*id, page.as_ref()))?;
    }
    Ok(pages.len() > 0)
}

/// Writes about `slice_bytes` of records. Returns true if more may be left.
fn write_slice<'a>(
    txn: &WriteTransaction,
    file: &PacedFile,
    slice_bytes: u64,
    mut removed: impl Iterator<Item = Revision>,
    added: impl Iterator<Item = (Revision, &'a Record)>,
    (tally, on_removal): (&mut Tally, &mut OnRemoval<'_>),
) -> Result<bool, redb::Error> {
    let mut table = txn.open_table(database::RECORDS)?;
    // Removals come first: after an unfinished load of a snapshot was discarded, new records reuse the
    // revisions of the discarded records.
    let batch_length = slice_bytes.div_ceil(REMOVAL_BYTES) as usize;
    let mut written = 0;
    loop {
        let batch = Vec::from_iter(removed.by_ref().take(batch_length));
        remove(&mut table, &batch, &mut |key, value| {
            tally.remove(Kind::Record, key, layout::seal_of(value), layout::stored_bytes(value));
            on_removal(key, value);
        })?;
        written += batch.len() as u64 * REMOVAL_BYTES;
        if batch.len() < batch_length || file.has_queued_pages() {
            break;
        }
    }
    if written >= slice_bytes {
        return Ok(true);
    }
    // New records have the highest revisions, so redb can append them without searching.
    let mut cursor = table.upper_bound_mut(Bound::<u128>::Unbounded)?;
    let mut sealed = Vec::new();
    for (revision, record) in added {
        let key = layout::key(revision);
        layout::seal(&mut sealed, key, |out| layout::put_body(out, record));
        cursor.insert_before(key, &sealed[..])?;
        tally.add(Kind::Record, key, layout::seal_of(&sealed), layout::record_bytes(record));
        written += layout::record_bytes(record);
        if written >= slice_bytes {
            break;
        }
    }
    cursor.close()?;
    Ok(written >= slice_bytes)
}

/// Removes the records of these ascending revisions. redb rebuilds a page for each single removal, but only
/// once for all removals of one scan.
fn remove(
    table: &mut Table<u128, &[u8]>,
    revisions: &[Revision],
    subtract: &mut OnRemoval<'_>,
) -> Result<(), redb::Error> {
    for run in revisions.chunk_by(|one, next| one.main.abs_diff(next.main) <= MAX_SCANNED_GAP) {
        let first = layout::key(run[0]);
        if let [_, .., last] = run {
            table.retain_in(first..=layout::key(*last), |key, value| {
                run.binary_search(&layout::revision(key)).inspect(|_| subtract(key, value)).is_err()
            })?;
        } else if let Some(value) = table.remove(first)? {
            subtract(first, value.value());
        }
    }
    Ok(())
}

impl Committed {
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Returns true if the checkpoint survives a crash. Only then may the log below its applied index be
    /// removed.
    pub fn durable(&self) -> bool {
        self.durable
    }
}
