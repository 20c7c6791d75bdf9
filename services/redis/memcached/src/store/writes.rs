//! The operations that store, delete, increment and decrement.

use alloc::string::ToString;

use quorate_data::database::Class;
use quorate_table::Edit;

use super::replies::{DELETED, EXISTS, NOT_FOUND, NOT_STORED, STORED, Status};
use super::{Execution, data_of};
use crate::item::{CLAIMED, HEADER_BYTES, Item, STALE, is_too_large};
use crate::request::{Action, Mode};
use crate::words::number;

impl Execution<'_> {
    pub(super) fn set(&mut self, old: Option<Item>, mode: Mode, data: Option<&[u8]>) {
        let Some(data) = data.filter(|_| self.has_room) else {
            // As in Memcached, a failed write must not leave the outdated value to be read.
            if mode == Mode::Set && self.operation.flags.cas.is_none() {
                self.remove();
            }
            return self.write_line(match data {
                Some(_) => "SERVER_ERROR out of memory storing object",
                None => "SERVER_ERROR object too large for cache",
            });
        };
        let flags = &self.operation.flags;
        let outcome = match (mode, old, flags.cas) {
            (Mode::Set | Mode::Replace, _, Some(cas)) => self.compare_and_swap(old, cas, data),
            (Mode::Set, ..) | (Mode::Add, None, _) | (Mode::Replace, Some(_), _) => {
                Ok(self.overwrite(data, flags.exptime))
            }
            (Mode::Append | Mode::Prepend, None, _) if flags.vivify.is_some() => {
                Ok(self.overwrite(data, flags.vivify))
            }
            (Mode::Append | Mode::Prepend, Some(old), _) => self.concatenate(old, mode, data),
            _ => Err(NOT_STORED),
        };
        self.store.counters.sets += 1;
        self.store.counters.stored += u64::from(outcome.is_ok());
        let refused = Item { data_bytes: data.len(), ..Item::default() };
        self.write_status(outcome.err().unwrap_or(STORED), Some(outcome.unwrap_or(refused)));
    }

    /// Returns the new item, as do the next two functions.
    fn overwrite(&mut self, data: &[u8], exptime: Option<i64>) -> Item {
        let item = Item {
            client_flags: self.operation.flags.client_flags,
            expires_ms: self.deadline_ms(exptime),
            data_bytes: data.len(),
            ..self.new_item()
        };
        self.put(item, data);
        item
    }

    fn compare_and_swap(&mut self, old: Option<Item>, cas: u64, data: &[u8]) -> Result<Item, Status> {
        let flags = &self.operation.flags;
        if old.is_some_and(|old| cas == 0 || if flags.has(b'I') { cas > old.cas } else { cas != old.cas }) {
            self.store.counters.cas_conflicts += 1;
            return Err(EXISTS);
        }
        self.store.counters.cas.count(old.is_some());
        let old = old.ok_or(NOT_FOUND)?;
        if old.cas == cas {
            return Ok(self.overwrite(data, flags.exptime));
        }
        let marks = STALE | (old.marks & CLAIMED);
        let item =
            Item { marks, client_flags: flags.client_flags, expires_ms: old.expires_ms, ..self.new_item() };
        self.put(item, data);
        Ok(Item { data_bytes: data.len(), ..item })
    }

    fn concatenate(&mut self, old: Item, mode: Mode, data: &[u8]) -> Result<Item, Status> {
        if self.has_conflict(old) {
            return Err(EXISTS);
        }
        if is_too_large(&self.operation.key, old.data_bytes + data.len()) {
            return Err(NOT_STORED);
        }
        let item = self.successor(old);
        if mode == Mode::Append {
            self.update(old, item);
            self.db.write(self.key, Edit::SetRange { offset: HEADER_BYTES + old.data_bytes, bytes: data });
            self.db.notify(Class::String, "append", self.key);
        } else {
            let joined = [data, &data_of(self.db, self.key)[..]].concat();
            self.put(item, &joined);
        }
        Ok(Item { data_bytes: old.data_bytes + data.len(), ..item })
    }

    /// For appending and for arithmetic, the CAS number 0 matches every item.
    fn has_conflict(&self, item: Item) -> bool {
        self.operation.flags.cas.is_some_and(|cas| cas != 0 && cas != item.cas)
    }

    fn successor(&mut self, old: Item) -> Item {
        Item { client_flags: old.client_flags, expires_ms: old.expires_ms, ..self.new_item() }
    }

    pub(super) fn delete(&mut self, item: Option<Item>) {
        let flags = &self.operation.flags;
        let status = match item {
            None => NOT_FOUND,
            Some(item) if flags.cas.is_some_and(|cas| cas != item.cas) => EXISTS,
            // Memcached keeps the CAS number unless `I` or `E` is given. A client that had read the old data
            // could then overwrite the tombstone.
            Some(_) if flags.has(b'x') => {
                let marks = if flags.has(b'I') { STALE } else { 0 };
                let tombstone = Item { marks, client_flags: flags.client_flags, ..self.new_item() };
                self.put(self.touched(tombstone), &[]);
                DELETED
            }
            Some(item) if flags.has(b'I') => {
                let cas = self.new_cas();
                self.update(item, Item { cas, marks: STALE | (item.marks & !CLAIMED), ..self.touched(item) });
                DELETED
            }
            Some(_) => {
                self.remove();
                DELETED
            }
        };
        self.store.counters.delete.count(status == DELETED);
        self.write_status(status, None);
    }

    pub(super) fn add_delta(&mut self, old: Option<Item>) {
        let flags = &self.operation.flags;
        let increments = self.operation.action == Action::Increment;
        let counters = &mut self.store.counters;
        let lookups = if increments { &mut counters.incr } else { &mut counters.decr };
        lookups.count(old.is_some());
        let delta = flags.delta.unwrap_or(1);
        let stored = number::<u64>(&data_of(self.db, self.key));
        let value = match (old, stored) {
            (None, _) if flags.vivify.is_none() => return self.write_status(NOT_FOUND, None),
            (None, _) if self.has_room => flags.initial,
            (None, _) => return self.write_line("SERVER_ERROR Out of memory allocating new item"),
            (Some(old), _) if old.data_bytes > 0 && self.has_conflict(old) => {
                return self.write_status(EXISTS, None);
            }
            (_, None) => {
                return self.write_line("CLIENT_ERROR cannot increment or decrement non-numeric value");
            }
            (_, Some(value)) if increments => value.wrapping_add(delta),
            (_, Some(value)) => value.saturating_sub(delta),
        };
        let digits = value.to_string();
        let mut item = match old {
            Some(old) if digits.len() <= old.data_bytes => Item { cas: self.new_cas(), ..old },
            _ => self.successor(old.unwrap_or_default()),
        };
        if self.operation.is_meta {
            self.write_hit(digits.len(), flags.has(b'v'));
            self.apply_flags(if old.is_some() { "ctT" } else { "ctTN" }, &mut item);
            self.write("\r\n");
        }
        if !self.operation.is_meta || flags.has(b'v') {
            self.write_line(&digits);
        }
        if flags.has(b'q') {
            self.output.clear();
        }
        // As in Memcached, a number that has become shorter is padded.
        let mut data = digits.into_bytes();
        data.resize(data.len().max(item.data_bytes), b' ');
        self.put(item, &data);
    }
}
