//! Replaying the leader's log: on a follower, and on a table that is loaded from a rewrite.

use quorate_protocol::codec::Malformed;

use super::write::Role;
use crate::{BatchReader, Mutation, OWNERSHIP_KEY, PREFETCHED_KEYS, SYSTEM, Table};

impl Table {
    /// Returns an empty table for loading, which applies a rewrite's `Mutation::Copies`. Replay must start
    /// with the first batch of a rewrite.
    pub fn loading(seed: [u64; 2]) -> Self {
        Table { loading: true, ..Table::new(seed) }
    }

    pub fn is_loading(&self) -> bool {
        self.loading
    }

    /// Makes the table ignore `Mutation::Copies` from now on. Call it after the batch that completes the
    /// rewrite.
    pub fn finish_loading(&mut self) {
        self.loading = false;
        self.held = None;
        self.complete_census();
    }

    /// Returns true if the table is new, or if replay has changed the hidden database since the last call.
    pub fn take_system_change(&mut self) -> bool {
        core::mem::take(&mut self.has_system_changed)
    }

    /// Applies a batch without logging it or keeping before-images. No write may be uncommitted.
    ///
    /// # Errors
    /// Fails at the first malformed mutation. Those before it stay applied.
    pub fn replay(&mut self, batch: &[u8]) -> Result<(), Malformed> {
        let mut reader = BatchReader::new(batch);
        let mut prefetched = 0usize;
        while let Some(mutation) = reader.read()? {
            prefetched = prefetched.checked_sub(1).unwrap_or_else(|| self.prefetch_edits(reader.clone()));
            self.has_system_changed |= self.loading
                || matches!(mutation, Mutation::Edit { db: SYSTEM, .. } | Mutation::Flush(SYSTEM));
            match (mutation, &mut self.held) {
                (Mutation::BeginRewrite | Mutation::Copies { .. }, _) if !self.loading => {}
                (Mutation::BeginRewrite, _) => {
                    // An earlier rewrite may have been abandoned in the middle of a value.
                    self.held = None;
                    (0..=SYSTEM).for_each(|db| self.clear(db, Role::Follower));
                }
                (Mutation::Copies { batch, unfinished }, _) => self.load(batch, unfinished)?,
                (_, Some(held)) => held.push(mutation),
                (Mutation::Edit { db, key, edit }, None) => _ = self.apply(db, key, edit, Role::Follower),
                (Mutation::Flush(db), None) => self.clear(db, Role::Follower),
                (Mutation::Swap(a, b), None) => self.databases.swap(a.into(), b.into()),
            }
        }
        if !self.has_census() && self.get(SYSTEM, OWNERSHIP_KEY).is_some() {
            self.advance_census();
        }
        Ok(())
    }

    /// Prefetches the keys of the next edits of one database, and returns their number.
    fn prefetch_edits(&self, mut reader: BatchReader<'_>) -> usize {
        let mut keys = [&[][..]; PREFETCHED_KEYS];
        let mut count = 0;
        let mut first_db = None;
        while count < PREFETCHED_KEYS
            && let Ok(Some(Mutation::Edit { db, key, .. })) = reader.read()
            && *first_db.get_or_insert(db) == db
        {
            keys[count] = key;
            count += 1;
        }
        first_db.inspect(|db| self.prefetch(*db, &keys[..count]));
        count
    }

    fn load(&mut self, copies: &[u8], unfinished: bool) -> Result<(), Malformed> {
        let mut reader = BatchReader::new(copies);
        while let Some(mutation) = reader.read()? {
            let Mutation::Edit { db, key, edit } = mutation else { return Err(Malformed("copy")) };
            self.apply(db, key, edit, Role::Follower);
        }
        if unfinished {
            self.held.get_or_insert_default();
        } else if let Some(mut held) = self.held.take() {
            // Copies are never held back, so this recursion has one level.
            self.replay(&held.take())?;
        }
        Ok(())
    }
}
