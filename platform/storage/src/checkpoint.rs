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

use std::cell::Cell;
use std::ops::Bound;
use std::sync::Arc;

use quorate_kv::{Meta, Record, Revision};
use redb::{Durability, Table, WriteTransaction};

use crate::database::{self, Db};
use crate::error::StorageError;
use crate::layer::Layer;
use crate::layout;
use crate::state_file::{ReleaseGuard, Saved, StateFile};
use crate::tally::{Kind, Tally};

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
    /// The tally of the file before this checkpoint: the number of records and leases, and the sum of their
    /// checksums.
    pub(crate) tally: Tally,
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

    /// Like [`commit`](Self::commit). Tells `report` repeatedly which part of the records is done, up to 1.
    ///
    /// # Errors
    /// Fails if `commit` fails.
    pub fn commit_with_progress(
        self,
        durable: bool,
        report: &dyn Fn(f64),
    ) -> Result<Committed, StorageError> {
        let db = self.file.db()?;
        let is_copied = db.atomically(|| self.write(&db, durable, report))?;
        Ok(Committed { saved: Saved::of(&db, is_copied)?, layer: self.layer, meta: self.meta, durable })
    }

    /// Writes the checkpoint's slices. Returns true if the new state is durable and small enough to be copied
    /// into memory, so that redb need not stay open.
    fn write(&self, db: &Db, durable: bool, report: &dyn Fn(f64)) -> Result<bool, redb::Error> {
        db.file.adapt(self.layer.bytes);
        // Keep a slice far smaller than redb's cache: its pages may be half empty, and redb evicts pages only
        // roughly in order.
        let slice_bytes = (self.file.options.cache_bytes as u64 / 16).max(128 << 10);
        let mut tally = self.tally;
        let records = self.layer.removed.len() + self.layer.range(layout::FIRST).count();
        let done = Cell::new(0_usize);
        let mut removed = self.layer.removed.iter().copied().inspect(|_| done.set(done.get() + 1));
        let mut added = self.layer.range(layout::FIRST).inspect(|_| done.set(done.get() + 1));
        let mut txn = db.engine.begin_write()?;
        while write_slice(&txn, slice_bytes, &mut removed, &mut added, &mut tally)? {
            txn.set_durability(Durability::None)?;
            txn.commit()?;
            db.file.flush()?;
            report(done.get() as f64 / records as f64);
            txn = db.engine.begin_write()?;
        }
        report(1.0);
        txn.set_durability(if durable { Durability::Immediate } else { Durability::None })?;
        // redb's two-phase commit costs one more fsync. Without it, redb could mistake a damaged commit for
        // one interrupted by a crash and roll back to the previous one, although the log may no longer have
        // the entries in between.
        txn.set_two_phase_commit(durable);
        self.write_leases(&txn, &mut tally)?;
        database::put_metadata(&txn, &self.meta, &tally)?;
        let is_copied = durable && self.file.options.is_small(&tally);
        txn.set_quick_repair(is_copied);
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

/// Writes about `slice_bytes` of changes. Returns true if more may be left.
fn write_slice<'a>(
    txn: &WriteTransaction,
    slice_bytes: u64,
    removed: impl Iterator<Item = Revision>,
    added: impl Iterator<Item = (Revision, &'a Record)>,
    tally: &mut Tally,
) -> Result<bool, redb::Error> {
    let mut table = txn.open_table(database::RECORDS)?;
    // Removals come first: after an unfinished load of a snapshot was discarded, new records reuse the
    // revisions of the discarded records.
    let removed = Vec::from_iter(removed.take(slice_bytes.div_ceil(REMOVAL_BYTES) as usize));
    remove(&mut table, &removed, tally)?;
    let mut written = removed.len() as u64 * REMOVAL_BYTES;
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
    tally: &mut Tally,
) -> Result<(), redb::Error> {
    let mut subtract =
        |key, value: &[u8]| tally.remove(Kind::Record, key, layout::seal_of(value), 16 + value.len() as u64);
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
