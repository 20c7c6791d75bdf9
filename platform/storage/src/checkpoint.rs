//! Checkpoints make the state durable. The `Store` can be read and changed while a checkpoint is being
//! written.
//!
//! There are three steps. The middle one is long and needs no lock:
//!
//! | step | lock on the `Store` | work |
//! |---|---|---|
//! | [`Store::begin_checkpoint`](crate::Store::begin_checkpoint) | exclusive | freezes the changes in memory, by moving a pointer |
//! | [`Checkpoint::commit`] | none | writes them in one database transaction, with an fsync if `durable` is set |
//! | [`Store::finish_checkpoint`](crate::Store::finish_checkpoint) | exclusive | replaces the frozen changes and the handle for reading the file, by swapping two pointers |
//!
//! The last step returns the replaced values ([`Retired`]), to be freed after the lock is released.

use std::ops::Bound;
use std::sync::Arc;

use quorate_kv::{Meta, Record, Revision};
use redb::{Durability, ReadableTable, WriteTransaction};

use crate::database::{self, Db, Reading};
use crate::error::StorageError;
use crate::layer::Layer;
use crate::layout;
use crate::tally::{Kind, Tally};

/// A store's changes since the previous checkpoint, to be written to the checkpoint file.
#[must_use = "a checkpoint that is not committed keeps its changes in memory only"]
pub struct Checkpoint {
    pub(crate) db: Arc<Db>,
    pub(crate) layer: Arc<Layer>,
    /// The tally of the file before this checkpoint: the number of records and leases, and the sum of their
    /// checksums.
    pub(crate) tally: Tally,
}

/// A committed checkpoint.
#[must_use = "hand it to Store::finish_checkpoint"]
pub struct Committed {
    pub(crate) layer: Arc<Layer>,
    pub(crate) reading: Reading,
    durable: bool,
}

/// The values that a finished checkpoint has made obsolete: its changes in memory, and the previous handle
/// for reading the file. Drop this value after the store's lock is released.
pub struct Retired {
    pub(crate) _layer: Option<Arc<Layer>>,
    pub(crate) _reading: Reading,
}

impl Checkpoint {
    pub fn meta(&self) -> &Meta {
        &self.layer.meta
    }

    /// Writes the checkpoint atomically. If `durable` is true, this checkpoint and all earlier ones survive a
    /// crash. Otherwise a crash may lose this checkpoint.
    ///
    /// # Errors
    /// Fails on a disk error. The file then still holds the last durable checkpoint, but this process must
    /// exit.
    pub fn commit(self, durable: bool) -> Result<Committed, StorageError> {
        self.write(durable).map_err(|error| self.db.failed("write", error))?;
        let reading = self.db.reading()?;
        Ok(Committed { layer: self.layer, reading, durable })
    }

    fn write(&self, durable: bool) -> Result<(), redb::Error> {
        self.db.portion.adapt(self.layer.bytes);
        let mut txn = self.db.engine.begin_write()?;
        txn.set_durability(if durable { Durability::Immediate } else { Durability::None })?;
        // redb's two-phase commit costs one more fsync. Without it, redb could mistake a damaged commit for
        // one interrupted by a crash and roll back to the previous one, although the log may no longer have
        // the entries in between.
        txn.set_two_phase_commit(durable);
        let mut tally = self.tally;
        self.write_records(&txn, &mut tally)?;
        self.write_leases(&txn, &mut tally)?;
        database::put_metadata(&txn, &self.layer.meta, &tally)?;
        txn.commit()?;
        Ok(())
    }

    fn write_records(&self, txn: &WriteTransaction, tally: &mut Tally) -> Result<(), redb::Error> {
        let mut table = txn.open_table(database::RECORDS)?;
        // First delete the removed key-value records, and any record that a new one replaces. A record is
        // replaced only if an unfinished load of a snapshot was discarded: new records then reuse the
        // revisions of the discarded records.
        let last = table.last()?.map(|(key, _)| layout::revision(key.value()));
        let is_stale = |(revision, record): &(&Revision, &Option<Record>)| {
            record.is_none() || last.is_some_and(|last| **revision <= last)
        };
        for (revision, _) in self.layer.records.iter().filter(is_stale) {
            let key = layout::key(*revision);
            if let Some(value) = table.remove(key)? {
                let bytes = 16 + value.value().len() as u64;
                tally.remove(Kind::Record, key, layout::seal_of(value.value()), bytes);
            }
        }
        // New records have the highest revisions, so redb can append them without searching.
        let mut cursor = table.upper_bound_mut(Bound::<u128>::Unbounded)?;
        let mut sealed = Vec::new();
        for (revision, record) in &self.layer.records {
            let Some(record) = record else { continue };
            let key = layout::key(*revision);
            layout::seal(&mut sealed, key, |out| layout::put_body(out, record));
            cursor.insert_before(key, &sealed[..])?;
            tally.add(Kind::Record, key, layout::seal_of(&sealed), layout::record_bytes(record));
        }
        Ok(cursor.close()?)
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

impl Committed {
    pub fn meta(&self) -> &Meta {
        &self.layer.meta
    }

    /// Returns true if the checkpoint survives a crash. Only then may the log below its applied index be
    /// removed.
    pub fn durable(&self) -> bool {
        self.durable
    }
}
