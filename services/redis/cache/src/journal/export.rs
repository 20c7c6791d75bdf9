//! Reads a journal from a checkpoint of its store.

use bytes::Bytes;
use quorate_kv::{Meta, Record};
use quorate_protocol::codec::Malformed;

use super::{RECORD_BYTES, read_head, record_key};

#[derive(Debug)]
pub struct Export {
    offset: u64,
    end: u64,
    unfinished: Bytes,
}

impl Export {
    pub fn new(meta: &Meta) -> Result<Self, Malformed> {
        let (head, unfinished) = read_head(meta)?;
        Ok(Export { offset: head.start, end: head.end, unfinished })
    }

    /// Returns the part of the journal that a record holds. The store's records must be passed in order. The
    /// part is empty for a record that a rewrite has deleted but that still awaits compaction.
    pub fn part_of<'a>(&mut self, record: &'a Record) -> &'a [u8] {
        let part = match record {
            Record::Put(put) if put.key == record_key(self.offset) => self.rest_of(&put.value),
            _ => &[],
        };
        self.offset += part.len() as u64;
        part
    }

    /// Returns the part after the last record.
    ///
    /// # Errors
    /// Fails if a record was missing.
    pub fn last_part(&self) -> Result<&[u8], Malformed> {
        let part = self.rest_of(&self.unfinished);
        (self.offset + part.len() as u64 == self.end)
            .then_some(part)
            .ok_or(Malformed("journal: missing record"))
    }

    fn rest_of<'a>(&self, record: &'a [u8]) -> &'a [u8] {
        record.get((self.offset % RECORD_BYTES) as usize..).unwrap_or_default()
    }
}
