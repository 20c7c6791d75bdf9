//! The limits on what one request may make a cache hold.
//!
//! Redis decides about memory once, before a transaction or script, and then lets it grow without a bound. A
//! cache decides at the same moment, and then grants an [`Allowance`]. A transaction or script that exceeds
//! it, or meets any other [`Error::Limit`], is rolled back as a whole. So the commands and scripts within it
//! need no savepoints of their own, and each key has one before-image.

use alloc::borrow::Cow;

use quorate_resp::MAX_BULK_BYTES;
use quorate_table::Value;

use super::Database;
use crate::error::{Error, OUT_OF_MEMORY, Result};

/// A reply, and the changes of a transaction, may always have this size, however small the cache is.
const MIN_REQUEST_ROOM: u64 = 64 << 20;

pub const TOO_MANY_WRITES: Error = Error::limit(
    "OOM the script or transaction was rolled back: it writes too much; split it, or raise --memory",
);

/// While the cache is congested, a write may reply with at most this much.
pub const LARGE_REPLY_BYTES: usize = 64 << 10;

const CONGESTED: Error = Error::limit(
    "OOM nothing was changed, because clients have not read earlier large replies; try again, or raise --memory",
);

/// What a running transaction with all its scripts, or a script by itself, may take.
pub struct Allowance {
    /// If the cache had no room at the beginning, the error for commands that add data.
    pub lack_of_room: Option<Cow<'static, [u8]>>,
    max_footprint: usize,
    request_bytes: usize,
    /// The sizes of the data and of the log at the beginning.
    data_bytes: usize,
    log_bytes: usize,
}

impl Database {
    #[inline]
    fn request_room(&self) -> usize {
        self.conditions.memory_limit.saturating_mul(2).max(MIN_REQUEST_ROOM).try_into().unwrap_or(usize::MAX)
    }

    #[inline]
    pub fn reply_limit(&self) -> usize {
        self.request_room().min(2 * MAX_BULK_BYTES)
    }

    /// Checks that a write's reply of this size can be kept until its client reads it.
    #[inline]
    pub fn check_deliverable(&self, bytes: usize) -> Result {
        if self.conditions.is_congested && bytes > LARGE_REPLY_BYTES { Err(CONGESTED) } else { Ok(()) }
    }

    fn footprint(&self) -> usize {
        self.table.memory() + self.table.undo_memory() + self.table.log_len() + self.changed_bytes
    }

    /// Begins a transaction or script. `room` is the outcome of making room for it.
    pub fn grant_allowance(&mut self, room: Result, request_bytes: usize) -> Result {
        self.allowance = Some(Allowance {
            lack_of_room: match room {
                Err(Error::Limit(text)) => Some(text),
                room => room.map(|()| None)?,
            },
            max_footprint: (self.footprint() + request_bytes).saturating_add(self.request_room()),
            request_bytes,
            data_bytes: self.table.memory(),
            log_bytes: self.table.log_len(),
        });
        Ok(())
    }

    /// Checks the allowance after a command. One that adds no data may run even in an overfull cache.
    #[inline]
    pub fn check_allowance(&self, adds_data: bool) -> Result {
        let Some(allowance) = &self.allowance else { return Ok(()) };
        let memory = self.table.memory();
        // Every member holds several copies of the mutations, so they must stay in proportion to the data.
        let base = MIN_REQUEST_ROOM.max(self.conditions.memory_limit / 4) as usize;
        let max_logged = base + allowance.request_bytes + 2 * memory.max(allowance.data_bytes);
        let is_exceeded = adds_data && memory as u64 / 2 > self.conditions.memory_limit
            || self.footprint() > allowance.max_footprint
            || self.table.log_len() > allowance.log_bytes + max_logged.min(self.reply_limit());
        if is_exceeded { Err(TOO_MANY_WRITES) } else { Ok(()) }
    }

    /// Checks that there is room for bytes that the request does not contain, such as padding or a copy, in
    /// the place of the `replaced` value. They may exceed the memory limit if eviction makes room afterwards,
    /// or if a transaction or script has been admitted already.
    pub fn reserve(&self, bytes: usize, replaced: Option<Value>) -> Result {
        let limit = self.conditions.memory_limit;
        let excess = if self.evicts || self.allowance.is_some() { limit } else { 0 };
        let kept = (self.table.memory() as u64).saturating_sub(excess);
        let growth = bytes.saturating_sub(replaced.map_or(0, Value::memory));
        if growth as u64 > limit.saturating_sub(kept) { Err(OUT_OF_MEMORY) } else { self.spend_bytes(bytes) }
    }

    /// Announces mutations of pending entries, each of which repeats the names of its group and consumer.
    pub fn reserve_log(&self, entries: usize, name_bytes: usize) -> Result {
        match entries.saturating_mul(name_bytes) {
            bytes if bytes <= self.reply_limit() => self.spend_bytes(bytes),
            _ => Err(Error::limit("OOM the request changes too many entries for this cache; use COUNT")),
        }
    }
}
