//! What a command sees of a shard: only the first database, and only the keys of the slots that it serves.

use alloc::format;

use quorate_table::{Db, SlotSet};

use super::Database;
use crate::error::Result;

impl Database {
    /// Returns false if a key belongs to another shard, or is on its way from or to one.
    #[inline]
    pub fn is_served(&self, key: &[u8]) -> bool {
        self.shard.as_ref().is_none_or(|shard| shard.served.has_key(key))
    }

    /// Returns the number of keys that clients can see in a database.
    pub fn key_count(&self, db: Db) -> usize {
        let shard = self.shard.as_ref().filter(|_| db == 0 && self.may_have_hidden_keys);
        let hidden = shard.map(|shard| self.table.usage(&SlotSet::all().difference(&shard.served)).keys);
        self.table.len(db) - hidden.unwrap_or(0)
    }

    /// Refuses an action that needs several databases, if this is a shard.
    pub fn check_unsharded(&self, action: &str) -> Result {
        match self.shard {
            Some(_) => Err(format!("ERR {action} is not allowed in cluster mode").into()),
            None => Ok(()),
        }
    }
}
