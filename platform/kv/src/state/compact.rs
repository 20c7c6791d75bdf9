//! Compaction (`docs/etcd/reference.md`, Compaction).
//!
//! A compaction has two parts. The *logical* one happens when its command is applied: from then on no older
//! revision can be read. The *physical* one removes superseded records from the index and the storage. The
//! host runs this removal in small steps, so its progress differs between members. No read, watch or hash may
//! show that difference, so they all skip records that have yet to be removed ([`State::survives`]).
//!
//! The removal runs in *passes*. A pass visits, in key order, the keys that have records to remove. A new
//! compaction does not restart a running pass, because with frequent compactions the last keys would then
//! never be reached. Instead, another pass follows. If the index is in memory, the running pass already uses
//! the new compaction's revision for its remaining keys. After the member restarts, a new pass begins at the
//! first key. That is safe because a key's records are removed oldest first, so any partial removal leaves a
//! valid state.

use alloc::boxed::Box;

use super::State;
use crate::Error;
use crate::outcome::Outcome;
use crate::record::Revision;
use crate::storage::{Meta, Storage};

/// One pass over the keys, which removes compacted records from the index and the storage.
#[derive(Clone, Debug)]
pub struct Compaction {
    /// The revision of the compaction that this pass over the keys completes.
    target: i64,
    /// Where the next step begins in the index.
    cursor: Box<[u8]>,
}

impl Compaction {
    /// Returns a new pass over the keys if `meta` has a compaction whose records are not all removed yet.
    pub fn pending(meta: &Meta) -> Option<Self> {
        let target = meta.compact_revision;
        (meta.finished_compaction < target).then(|| Compaction { target, cursor: Box::default() })
    }
}

impl<S: Storage> State<S> {
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), Error> {
        if revision <= self.meta.compact_revision {
            return Err(Error::Compacted);
        }
        if revision > self.meta.revision {
            return Err(Error::FutureRevision);
        }
        self.discard_load();
        self.meta.compact_revision = revision;
        if self.compaction.is_none() {
            self.compaction = Compaction::pending(&self.meta);
        }
        Ok(())
    }

    /// Raises the revision to `to`, and compacts all earlier ones. Outside of a command, only a replica that
    /// all others will copy may do this.
    pub fn skip_revisions(&mut self, to: i64) {
        if to > self.meta.revision {
            self.discard_load();
            self.meta.revision = to;
            self.meta.compact_revision = to;
            self.compaction = self.compaction.take().or_else(|| Compaction::pending(&self.meta));
            self.is_meta_changed = true;
        }
    }

    pub(super) fn skip_revisions_if_below(&mut self, below: i64, to: i64) -> Outcome {
        if self.meta.revision < below {
            self.skip_revisions(to);
        }
        Outcome::Compact
    }

    /// Removes up to `budget` compacted records, visiting no more than `budget` keys. A paged index may
    /// exceed that by one page. Returns true if there is more to do.
    ///
    /// The last step of a pass records in [`Meta`] that the compaction is finished, and stores that `Meta`.
    pub fn compact_step(&mut self, budget: usize) -> bool {
        let Some(pass) = &self.compaction else { return false };
        let target = pass.target;
        // A key's versions can span pages. With a higher revision for the later pages, the pass would remove
        // newer versions while older ones remain.
        let revision = if self.is_index_paged() { target } else { self.meta.compact_revision };
        let removed = self.index.compact(&mut self.storage, &pass.cursor, revision, budget.max(1));
        self.storage.remove(&removed.revisions);
        self.removed_through = self.removed_through.max(revision);
        match removed.cursor {
            Some(cursor) => self.compaction = Some(Compaction { target, cursor }),
            None => {
                self.meta.finished_compaction = target;
                self.storage.set_meta(&self.meta);
                self.compaction = Compaction::pending(&self.meta);
            }
        }
        self.compaction.is_some()
    }

    /// Returns true if the record of `key` at `revision` survives all compactions that have been applied.
    ///
    /// Of a key's records at or below the compaction's revision, only the newest can survive. If it is a
    /// tombstone, it survives only at exactly that revision, for the sake of watchers that start there.
    pub(super) fn survives(&self, revision: Revision, key: &[u8]) -> bool {
        let compact = self.meta.compact_revision;
        if revision.main > compact {
            return true;
        }
        let newest = self.index.find(&self.storage, key, compact).map(|found| found.version);
        newest.is_some_and(|newest| {
            newest.revision() == revision && (!newest.is_tombstone() || revision.main == compact)
        })
    }
}
