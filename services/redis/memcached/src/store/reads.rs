//! `get`, `gat`, `touch`, `mg` and `me`.

use alloc::format;

use super::Execution;
use super::replies::{MISS, NOT_FOUND};
use crate::item::{CLAIMED, FETCHED, HEADER_BYTES, Item, STALE};

impl Execution<'_> {
    fn count_read(&mut self, is_hit: bool) {
        match self.operation.flags.exptime {
            Some(_) => self.store.counters.touch.count(is_hit),
            None => self.store.counters.get.count(is_hit),
        }
    }

    /// The adapter adds `END` after the last key.
    pub(super) fn get(&mut self, item: Option<Item>, shows_cas: bool) {
        self.count_read(item.is_some());
        let Some(item) = item else { return };
        self.write("VALUE ");
        self.write_key();
        self.write(&format!(" {} {}", item.client_flags, item.data_bytes));
        if shows_cas {
            self.write(&format!(" {}", item.cas));
        }
        self.write("\r\n");
        self.write_data();
        self.update(item, self.touched(item));
    }

    pub(super) fn touch(&mut self, item: Option<Item>) {
        self.count_read(item.is_some());
        let Some(item) = item else { return self.write_status(NOT_FOUND, None) };
        self.update(item, self.touched(item));
        self.write_line("TOUCHED");
    }

    pub(super) fn meta_get(&mut self, old: Option<Item>) {
        let flags = &self.operation.flags;
        self.count_read(old.is_some());
        let mut item = match old {
            Some(item) => item,
            None if flags.vivify.is_some() && self.has_room => self.new_item(),
            None => return self.write_status(MISS, None),
        };
        // A client that names the item's CAS number has its data already.
        let has_data = flags.has(b'v') && flags.cas != Some(item.cas);
        self.write_hit(item.data_bytes, has_data);
        let expires_soon = self.apply_flags(if old.is_some() { "cfhlstTR" } else { "cfhlstTN" }, &mut item);
        let wins = !item.has(CLAIMED) && (old.is_none() || expires_soon || item.has(STALE));
        for (holds, flag) in [(item.has(CLAIMED), " Z"), (item.has(STALE), " X"), (wins, " W")] {
            self.write(if holds { flag } else { "" });
        }
        self.write("\r\n");
        if has_data {
            // After a miss, the table may still have the data of a flushed item.
            if old.is_some() { self.write_data() } else { self.write("\r\n") }
        }
        if wins {
            item.marks |= CLAIMED;
        }
        if flags.records_access() {
            item.marks |= FETCHED;
            item.accessed_seconds = self.now_seconds();
        }
        match old {
            Some(old) => self.update(old, item),
            None => self.put(item, &[]),
        }
    }

    pub(super) fn describe(&mut self, item: Option<Item>) {
        let Some(item) = item else { return self.write_line("EN") };
        let now_ms = self.db.now_ms();
        self.write("ME ");
        self.write_key();
        self.write_line(&format!(
            " exp={} la={} cas={} fetch={} cls=1 size={}",
            item.ttl_seconds(now_ms),
            item.idle_seconds(now_ms),
            item.cas,
            if item.has(FETCHED) { "yes" } else { "no" },
            self.key.len() + HEADER_BYTES + item.data_bytes,
        ));
    }
}
