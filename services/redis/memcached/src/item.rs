//! The stored form of an item, since level 7: a string of database 0, whose key begins with [`KEY_PREFIX`].
//!
//! So replication, eviction, resharding and backups need not know of items, and Memcached's clients cannot
//! reach the other keys. The data follow a header, whose numbers are big-endian:
//!
//! | bytes | field |
//! |---|---|
//! | 3 | `MAGIC`. A value without it counts as absent |
//! | 1 | `marks` |
//! | 4 | `client_flags` |
//! | 4 | `accessed_seconds` |
//! | 8 | `cas` |
//! | 8 | `generation` |

use alloc::vec::Vec;

use bytes::{Buf, BufMut};
use quorate_table::{Entry, Value};

pub const KEY_PREFIX: &[u8] = b"memcached:";
pub const HEADER_BYTES: usize = 28;
const MAGIC: &[u8] = b"\xffM\x01";

/// Memcached's default limit, and the part of it that Memcached takes for its own header.
pub const MAX_ITEM_BYTES: usize = 1 << 20;
const RESERVED_BYTES: usize = 59;

pub const STALE: u8 = 1;
/// A client has been told to recompute the item.
pub const CLAIMED: u8 = 1 << 1;
pub const FETCHED: u8 = 1 << 2;

pub fn is_too_large(key: &[u8], data_bytes: usize) -> bool {
    RESERVED_BYTES + key.len() + data_bytes > MAX_ITEM_BYTES
}

/// An item without its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Item {
    pub marks: u8,
    pub client_flags: u32,
    /// The Unix time of the last write or recorded read.
    pub accessed_seconds: u32,
    pub cas: u64,
    /// Identifies the last `flush_all` before the item was written.
    pub generation: u64,
    pub expires_ms: Option<u64>,
    pub data_bytes: usize,
}

impl Item {
    pub fn decode(entry: Entry) -> Option<Item> {
        let Value::String(text) = entry.value else { return None };
        let data_bytes = text.len().checked_sub(HEADER_BYTES).filter(|bytes| *bytes <= MAX_ITEM_BYTES)?;
        let header = text.range(0..HEADER_BYTES);
        let mut fields = header.strip_prefix(MAGIC)?;
        Some(Item {
            marks: fields.get_u8(),
            client_flags: fields.get_u32(),
            accessed_seconds: fields.get_u32(),
            cas: fields.get_u64(),
            generation: fields.get_u64(),
            expires_ms: entry.expires_ms,
            data_bytes,
        })
    }

    pub fn encode(&self, data: &[u8]) -> Vec<u8> {
        let mut value = Vec::with_capacity(HEADER_BYTES + data.len());
        value.put_slice(MAGIC);
        value.put_u8(self.marks);
        value.put_u32(self.client_flags);
        value.put_u32(self.accessed_seconds);
        value.put_u64(self.cas);
        value.put_u64(self.generation);
        value.put_slice(data);
        value
    }

    pub fn has(&self, mark: u8) -> bool {
        self.marks & mark != 0
    }

    /// Returns -1 if the item never expires.
    pub fn ttl_seconds(&self, now_ms: u64) -> i64 {
        self.expires_ms.map_or(-1, |ms| ms.saturating_sub(now_ms).div_ceil(1000) as i64)
    }

    pub fn idle_seconds(&self, now_ms: u64) -> u64 {
        (now_ms / 1000).saturating_sub(self.accessed_seconds.into())
    }
}
