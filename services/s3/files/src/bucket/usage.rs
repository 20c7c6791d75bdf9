//! Keeps a running total of a bucket's bytes, so that a query for the total needs to read only one record.
//!
//! The count adds up the sizes, as clients see them, of all object versions and of the parts of unfinished
//! multipart uploads. If copies of an object share their blocks, each copy still counts in full.
//!
//! A bucket written by release 0.3 has no such count. So, like the [index of null versions](super::nulls),
//! the count is built step by step, starting at the bucket's first
//! [`Command::BuildIndexes`](crate::Command::BuildIndexes). Each of these commands counts the next batch
//! (*section*) of records. When any other command changes records that have already been counted, the count
//! is adjusted. The adjustment is derived from the command's writes, so no command needs its own code for it.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

use super::change::{Change, View, decode};
use super::documents::QUOTA;
use super::keys;
use crate::command::Outcome;
use crate::error::Error;
use crate::object::{Part, Summary};

/// The number of records that one command reads while the bucket's count of bytes is first being built.
const SECTION: usize = 1000;

/// The first key bytes of the records that have a size (object versions and upload parts), in ascending
/// order.
const TABLES: [u8; 3] = [keys::LATEST, keys::PART, keys::NONCURRENT];

struct Usage {
    /// The total size of the object versions and upload parts counted so far. It wraps on overflow, so that
    /// no size can make a command fail.
    bytes: u64,
    /// The records from this store key on are not counted yet. `None` if all are.
    uncounted: Option<Bytes>,
}

layout!(struct Usage { bytes, uncounted });

fn size(key: &[u8], value: Option<Bytes>) -> Result<u64, Error> {
    Ok(match key.first() {
        Some(&keys::PART) => decode::<Part>(value)?.map_or(0, |part| part.blob.size),
        _ => decode::<Summary>(value)?.map_or(0, |version| version.size),
    })
}

impl View<'_> {
    /// Returns the bucket's count of bytes, or `None` if the count is not complete yet.
    pub fn bytes(&self) -> Result<Option<u64>, Error> {
        Ok(self.get::<Usage>(keys::USAGE)?.filter(|usage| usage.uncounted.is_none()).map(|usage| usage.bytes))
    }
}

impl Change<'_> {
    /// Adds the next batch of records to the count of bytes.
    pub fn count_section(&mut self) -> Result<Outcome, Error> {
        let usage = self.get(keys::USAGE)?.unwrap_or(Usage { bytes: 0, uncounted: Some(Bytes::new()) });
        let Usage { mut bytes, uncounted: Some(from) } = usage else { return Ok(Outcome::Done) };
        let mut section = Vec::new();
        for table in TABLES.into_iter().filter(|table| from.first().is_none_or(|first| first <= table)) {
            section.extend(self.before.keys(&from, &[table], SECTION - section.len()));
        }
        for key in &section {
            bytes = bytes.wrapping_add(size(key, self.before.value(key))?);
        }
        let uncounted = section.get(SECTION - 1).map(|last| keys::after(last).into());
        let outcome = if uncounted.is_some() { Outcome::Unfinished } else { Outcome::Done };
        self.put(keys::USAGE.into(), &Usage { bytes, uncounted });
        Ok(outcome)
    }

    /// Adjusts the count of bytes for the records that the command has written or removed.
    ///
    /// # Errors
    /// Fails if the count grows, and ends above the bucket's quota. A restore is exempt, because a bucket may
    /// have been above its quota when it was saved.
    pub fn count_writes(&mut self) -> Result<(), Error> {
        let has_size = |key: &&[u8]| key.first().is_some_and(|table| TABLES.contains(table));
        let Some(Usage { bytes: before, uncounted }) = self.get(keys::USAGE)? else { return Ok(()) };
        let is_counted = |key: &&[u8]| uncounted.as_deref().is_none_or(|from| *key < from);
        let mut bytes = before;
        for key in self.written().filter(has_size).filter(is_counted) {
            bytes = bytes.wrapping_sub(size(key, self.before.value(key))?);
            bytes = bytes.wrapping_add(size(key, self.value(key))?);
        }
        if bytes > before
            && self.system_document::<u64>(QUOTA)?.is_some_and(|quota| bytes > quota)
            && !self.before.is_restoring()
        {
            return Err(Error::QuotaExceeded);
        }
        if bytes != before {
            self.put(keys::USAGE.into(), &Usage { bytes, uncounted });
        }
        Ok(())
    }
}
