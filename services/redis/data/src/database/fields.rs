//! The expiry of the fields of hashes.
//!
//! Millions of fields can expire at one moment, so they are deleted a few at a time: when a command names
//! their key, and in the background. Until then, and at followers, the view of the hash hides them. A hash
//! whose fields have all expired is absent.

use quorate_table::{Db, Edit, Entry, Hash, Value};

use super::{Class, Database, Effect};
use crate::error::{Error, Result};
use crate::watches::{DbKey, Stamp};

/// The most fields that one step deletes, and the cost of each.
const STEP_FIELDS: usize = 64;
const DELETION_WORK: usize = 32;

const NEEDS_LEVEL: Error = Error::limit(
    "ERR fields can expire only once the cluster is at level 7: finish the upgrade of all members",
);

impl Database {
    /// Returns what is left of an entry at the current time.
    #[inline]
    pub fn unexpired<'a>(&self, mut entry: Entry<'a>) -> Option<Entry<'a>> {
        if let Value::Hash(hash) = &mut entry.value {
            *hash = hash.as_of(self.conditions.time.expiry_ms);
            if hash.is_empty() && hash.expired_len() > 0 {
                return None;
            }
        }
        (!self.is_expired(entry.expires_ms)).then_some(entry)
    }

    /// Returns true unless an entry has expired, or is not served. This is for keys that are not opened, and
    /// charges the work.
    pub fn is_live(&self, entry: Entry<'_>) -> Result<bool> {
        if let Value::Hash(hash) = entry.value {
            self.spend_scans(hash.expiry_scan_len(), 1)?;
        }
        Ok(self.unexpired(entry).is_some() && self.is_served(entry.key))
    }

    /// Checks that all members can replay these edits.
    pub fn check_level<'a>(&self, edits: impl IntoIterator<Item = Edit<'a>>) -> Result {
        let is_new = |edit| matches!(edit, Edit::ExpireField { .. });
        self.check_field_expiry()
            .or_else(|error| if edits.into_iter().any(is_new) { Err(error) } else { Ok(()) })
    }

    pub fn check_field_expiry(&self) -> Result {
        if self.conditions.has_field_expiry { Ok(()) } else { Err(NEEDS_LEVEL) }
    }

    /// Deletes some expired fields of one hash. Returns false if no hash has any.
    pub fn expire_some_fields(&mut self) -> bool {
        let Some((db, key)) = self.table.hash_with_expired_field(self.conditions.time.expiry_ms) else {
            return false;
        };
        _ = self.spend(DELETION_WORK);
        self.open(db, &key, false);
        true
    }

    /// Deletes at least one expired field of a hash that has some. Returns true if the key still exists.
    #[cold]
    pub(super) fn expire_fields(&mut self, db: Db, key: &[u8]) -> bool {
        let Some(hash) = self.current_hash(db, key) else { return false };
        let expired = hash.expired_len();
        let remains = !hash.is_empty();
        if self.is_read_only {
            return remains;
        }
        // Redis has this event in the class of hashes, and Valkey in that of expiry.
        let class = if self.events.has(Class::Hash) { Class::Hash } else { Class::Expired };
        self.notify_in(db, class, "hexpired", key);
        if !remains {
            self.counters.expired_fields += expired as u64;
            self.discard(db, key, Class::Generic, "del");
            return false;
        }
        if !self.trackers.clients().is_empty() {
            self.changed_bytes += size_of::<Effect>() + key.len();
            self.effects.push(Effect::FieldsExpired((db, key.into())));
        }
        for _ in 0..expired.min(STEP_FIELDS) {
            let Some((_, field)) = self.current_hash(db, key).and_then(Hash::first_expiring) else { break };
            let field = field.to_vec();
            self.table.write(db, key, Edit::RemoveField(&field));
            self.counters.expired_fields += 1;
            _ = self.spend(DELETION_WORK).and(self.spend_bytes(key.len() + field.len()));
            if self.has_worked_long() {
                break;
            }
        }
        true
    }

    /// Returns the current state of a watched key.
    pub fn stamp(&self, key: &DbKey) -> Stamp {
        Stamp {
            version: self.watches.version(key),
            fields: self.current_hash(key.0, &key.1).map_or(0, Hash::len),
        }
    }

    fn current_hash(&self, db: Db, key: &[u8]) -> Option<Hash<'_>> {
        let Value::Hash(hash) = self.table.get(db, key)?.value else { return None };
        Some(hash.as_of(self.conditions.time.expiry_ms))
    }
}
