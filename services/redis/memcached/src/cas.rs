//! The CAS numbers that a cache chooses, which only grow.
//!
//! A leader reserves them in blocks. The end of the last block is in the hidden database, which is replicated
//! under every durability, and a shard that receives slots raises its own to that of their source. A block
//! also begins no lower than the Unix time in microseconds. That covers a history that was cut off, as by
//! restoring an older backup.

use quorate_data::database::Database;
use quorate_table::{Edit, SYSTEM, Table, Value};

/// The key in the hidden database that has the end of the last block, in 8 big-endian bytes.
pub const CAS_KEY: &[u8] = b"memcached-cas";

/// The clock passes a block in 66 ms, which is less than any failover or restore takes.
const BLOCK: u64 = 1 << 16;

#[derive(Debug, Default)]
pub struct CasNumbers {
    next: u64,
    end: u64,
}

fn reserved(table: &Table) -> Option<u64> {
    let Value::String(text) = table.get(SYSTEM, CAS_KEY)?.value else { return None };
    Some(u64::from_be_bytes(*text.as_slice()?.first_chunk()?))
}

impl CasNumbers {
    pub fn take(&mut self, db: &mut Database) -> u64 {
        let reserved = reserved(&db.table).unwrap_or(1);
        if self.next >= self.end || self.end != reserved {
            self.next = reserved.max(self.next).max(db.conditions.time.now_us);
            self.end = self.next.saturating_add(BLOCK);
            db.write_in(SYSTEM, CAS_KEY, Edit::Put { value: &self.end.to_be_bytes(), expires_ms: None });
        }
        let number = self.next;
        self.next = number.saturating_add(1);
        number
    }
}
