//! The steps by which a shard gains and loses slots.
//!
//! Pieces may contain uncommitted mutations. That is safe because a migration ends with the epoch of either
//! leader: the commit of the freeze covers all that the source has sent, and the commit of the new ownership
//! covers all that the target has applied. Each version of the map has at most one attempt at a migration.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::Writer;
use quorate_table::{BatchReader, DATABASES, Edit, Mutation, OWNERSHIP_KEY, Ownership, SYSTEM, SlotSet};

use super::shared::system_string;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::server::transfer::is_restoring;
use crate::server::transfer::returns;
use crate::session::Client;
use crate::shard_steps::{Piece, ShardReply, ShardStatus};
use crate::sharding::{Migration, Pace, Side};

/// The key, in the hidden database, of the big-endian counter from which Memcached's CAS numbers come.
const CAS_COUNTER: &[u8] = quorate_memcached::CAS_KEY;

/// A batch has about one element, with its key and perhaps its field.
const MAX_BATCH_BYTES: usize = 2 << 30;

const OUTDATED: Error = Error::text("ERR it has seen a later version of the cache's map");
const BUSY: Error = Error::text("ERR it is not ready for these slots");
const MALFORMED: Error = Error::text("ERR the piece is malformed, or out of order");

impl Engine {
    /// Returns why resharding is stalled, if this is the leader of a cache's first shard.
    pub fn stall(&self) -> &str {
        &self.sharding.stall
    }

    pub(super) fn store_ownership(&mut self, ownership: &Ownership) {
        let value = Writer::whole(ownership);
        self.db.write_in(SYSTEM, OWNERSHIP_KEY, Edit::Put { value: &value, expires_ms: None });
        self.read_ownership();
    }

    pub(super) fn check_databases(&self) -> Result {
        match (1..DATABASES).find(|db| self.db.table.len(*db) > 0) {
            Some(db) => {
                Err(format!("ERR database {db} has keys, but a sharded cache has only database 0").into())
            }
            None => Ok(()),
        }
    }

    pub(super) fn complete_census(&mut self) -> Result {
        while !self.db.table.advance_census() {
            self.db.spend(usize::MAX)?;
        }
        Ok(())
    }

    fn is_loading(&self) -> bool {
        self.db.is_importing || is_restoring(&self.db)
    }

    fn current_ownership(&mut self) -> Result<Ownership> {
        if let Some(ownership) = self.db.table.ownership() {
            return Ok(ownership);
        }
        self.complete_census()?;
        Ok(Ownership { served: self.db.table.occupied_slots(), ..Ownership::default() })
    }

    pub(super) fn survey(&mut self, slots: &SlotSet) -> Result<ShardReply> {
        let ownership = self.current_ownership()?;
        let table = &self.db.table;
        let is_clean = table.has_census() && !table.can_unpark() && self.stray_slots().is_none();
        let free_bytes = self.memory_limit().saturating_sub(table.memory() as u64);
        Ok(ShardReply::Status(ShardStatus {
            ownership,
            bytes: table.usage(slots).bytes as u64,
            room_bytes: if self.can_evict() { self.memory_limit() } else { free_bytes },
            used_bytes: table.memory() as u64,
            can_evict: self.can_evict(),
            is_busy: !is_clean || self.shard_role.is_further && self.sharding.adopted.is_none(),
            is_loading: self.is_loading(),
        }))
    }

    pub(super) fn assign(&mut self, client: &mut Client, version: u64, slots: SlotSet) -> Result<ShardReply> {
        let old = self.current_ownership()?;
        let new = Ownership { version, served: slots, frozen: SlotSet::default() };
        if old.version >= version {
            return if old == new { Ok(ShardReply::Done) } else { Err(OUTDATED) };
        }
        self.check_databases()?;
        self.abandon_migration("the migration was cancelled");
        // Stray keys may be outdated or half copied, so they must never become visible.
        if self.db.table.usage(&new.served.difference(&old.served.union(&old.frozen))).keys > 0 {
            return Err(BUSY);
        }
        let loses_slots = !self.is_shard() || !old.served.is_subset(&new.served);
        self.store_ownership(&new);
        if loses_slots {
            self.release_clients(client);
        }
        Ok(ShardReply::Done)
    }

    fn begin_migration(&mut self, version: u64, slots: &SlotSet, side: Side) -> Result {
        let old = self.db.table.ownership().ok_or(BUSY)?;
        if old.version >= version {
            return Err(OUTDATED);
        }
        self.abandon_migration("the migration was cancelled");
        let is_ready = match side {
            Side::Source(_) => slots.is_subset(&old.served),
            Side::Target(_) => {
                slots.intersection(&old.served).is_empty() && self.db.table.usage(slots).keys == 0
            }
        };
        if !is_ready || !old.frozen.is_empty() || !self.db.table.has_census() || self.is_loading() {
            return Err(BUSY);
        }
        self.store_ownership(&Ownership { version, ..old });
        let active_ms = self.db.conditions.monotonic_ms;
        self.sharding.migration =
            Some(Migration { side, version, slots: slots.clone(), next_piece: 0, active_ms });
        self.sharding.abandoned = None;
        Ok(())
    }

    pub(super) fn begin_import(&mut self, version: u64, slots: SlotSet) -> Result<ShardReply> {
        self.begin_migration(version, &slots, Side::Target(Vec::new()))?;
        self.db.table.pin(slots);
        Ok(ShardReply::Done)
    }

    pub(super) fn begin_export(
        &mut self,
        version: u64,
        slots: SlotSet,
        piece_bytes: usize,
    ) -> Result<ShardReply> {
        let pace = Pace { step_bytes: piece_bytes / 2, ..Pace::default() };
        self.begin_migration(version, &slots, Side::Source(pace))?;
        self.db.table.begin_export(slots, piece_bytes);
        Ok(ShardReply::Done)
    }

    fn ended(&self) -> Error {
        format!("ERR {}", self.sharding.abandoned.unwrap_or("its leader has changed")).into()
    }

    pub(super) fn pull(&mut self, client: &mut Client, version: u64) -> Result<ShardReply> {
        let migration = self.sharding.migration.as_mut().filter(|it| it.version == version);
        let Some(Migration { side: Side::Source(pace), next_piece, active_ms, .. }) = migration else {
            return Err(self.ended());
        };
        let table = &mut self.db.table;
        let debt = table.export_backlog().unwrap_or(0).saturating_sub(pace.allowed_bytes);
        let exported = table.take_exported().ok_or(MALFORMED)?;
        pace.allowed_bytes = (table.export_backlog().unwrap_or(0) + pace.step_bytes).saturating_sub(debt);
        let mut piece = Piece {
            number: *next_piece,
            bytes: exported.bytes.into(),
            cas_counter: Bytes::copy_from_slice(system_string(table, CAS_COUNTER).unwrap_or_default()),
            is_partial: exported.is_partial,
            is_last: exported.is_complete,
        };
        *next_piece += 1;
        *active_ms = self.db.conditions.monotonic_ms;
        if let Some(Migration { slots, .. }) = self.sharding.migration.take_if(|_| piece.is_last) {
            self.db.table.end_export();
            piece.bytes = [&piece.bytes[..], &returns::export(&self.db)[..]].concat().into();
            let served = self.current_ownership()?.served.difference(&slots);
            self.store_ownership(&Ownership { version, served, frozen: slots });
            self.release_clients(client);
        }
        Ok(ShardReply::Piece(piece))
    }

    pub(super) fn take_piece(&mut self, version: u64, piece: &Piece) -> Result<ShardReply> {
        // If nothing else makes room, this abandons the import.
        self.make_room()?;
        let migration = self.sharding.migration.as_mut().filter(|it| it.version == version);
        let Some(Migration { side: Side::Target(partial), slots, next_piece, active_ms, .. }) = migration
        else {
            return Err(self.ended());
        };
        if piece.number != *next_piece || partial.len() > MAX_BATCH_BYTES || piece.is_partial && piece.is_last
        {
            return Err(MALFORMED);
        }
        if !piece.is_partial {
            self.db.spend_bytes(partial.len())?;
        }
        *next_piece += 1;
        *active_ms = self.db.conditions.monotonic_ms;
        partial.extend_from_slice(&piece.bytes);
        if !piece.is_partial {
            let batch = core::mem::take(partial);
            let slots = slots.clone();
            self.apply_batch(&batch, &slots)
                .inspect_err(|_| self.abandon_migration("it has refused a piece"))?;
        }
        if let Some(Migration { slots, .. }) = self.sharding.migration.take_if(|_| piece.is_last) {
            if system_string(&self.db.table, CAS_COUNTER).unwrap_or_default() < &piece.cas_counter[..] {
                self.db.write_in(
                    SYSTEM,
                    CAS_COUNTER,
                    Edit::Put { value: &piece.cas_counter, expires_ms: None },
                );
            }
            let old = self.current_ownership()?;
            self.store_ownership(&Ownership { served: old.served.union(&slots), ..old });
        }
        Ok(ShardReply::Done)
    }

    /// Writes to the table itself, since no client may notice these keys yet.
    fn apply_batch(&mut self, batch: &[u8], slots: &SlotSet) -> Result {
        let mut reader = BatchReader::new(batch);
        while let Some(mutation) = reader.read().map_err(|_| MALFORMED)? {
            if let Mutation::Edit { db: SYSTEM, key: returns::KEY, edit: Edit::SetField { field, value } } =
                mutation
            {
                returns::import(&mut self.db, field, value);
                continue;
            }
            let Mutation::Edit { db: 0, key, edit } = mutation else { return Err(MALFORMED) };
            let stays_within = match edit {
                Edit::Rename { db, key } | Edit::Duplicate { db, key } => db == 0 && slots.has_key(key),
                Edit::SetRange { offset, .. } if offset as u64 > self.db.conditions.memory_limit => {
                    return Err("ERR a string is larger than its memory; raise the cache's --memory".into());
                }
                _ => true,
            };
            if !stays_within || !slots.has_key(key) {
                return Err(MALFORMED);
            }
            self.db.table.write(0, key, edit);
        }
        Ok(())
    }

    pub(super) fn fence(&mut self, version: u64) -> Result<ShardReply> {
        let old = self.current_ownership()?;
        if old.version <= version {
            self.abandon_migration("the migration was cancelled");
        }
        // A shard that a recovery has set back further keeps its version, which dates its claim to its slots.
        if old.version.checked_add(1) == Some(version) {
            self.store_ownership(&Ownership { version, ..old });
        }
        self.survey(&SlotSet::default())
    }
}
