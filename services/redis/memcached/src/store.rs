//! Executes operations on items at the leader.

mod reads;
mod replies;
mod writes;

use alloc::borrow::Cow;
use alloc::vec::Vec;

use quorate_data::database::{Class, Database};
use quorate_data::error::Result;
use quorate_resp::Reply;
use quorate_table::{Edit, Table, Value};

use crate::cas::CasNumbers;
use crate::flush::{Flush, Sweep};
use crate::item::{HEADER_BYTES, Item};
use crate::request::{Action, Operation};
use crate::stats::{Counters, Report};
use crate::words::deadline_ms;

/// What a leader keeps beside its table. Each epoch begins with a new one.
#[derive(Debug, Default)]
pub struct Store {
    cas: CasNumbers,
    flush: Flush,
    sweep: Sweep,
    counters: Counters,
}

/// An operation in progress.
struct Execution<'a> {
    store: &'a mut Store,
    db: &'a mut Database,
    operation: &'a Operation<'a>,
    /// The key in the table, with its prefix.
    key: &'a [u8],
    has_room: bool,
    output: Vec<u8>,
}

impl Store {
    /// Reads the last flush from the hidden database.
    pub fn read_system(&mut self, table: &Table) {
        self.flush = Flush::read(table).unwrap_or_default();
    }

    pub fn flush(&mut self, db: &mut Database, exptime: i64) {
        self.counters.flushes += 1;
        self.flush.schedule(db, exptime);
    }

    /// Returns the Unix time from which [`sweep`](Self::sweep) has work to do.
    pub fn sweep_ms(&self) -> Option<u64> {
        self.sweep.due_ms(&self.flush)
    }

    /// Deletes some of the flushed items.
    pub fn sweep(&mut self, db: &mut Database) {
        let generation = self.flush.generation(db);
        self.sweep.step(db, generation);
    }

    pub fn report(&mut self, db: &Database, report: Report, limit_bytes: u64, reply: &mut Reply) {
        if report == Report::Reset {
            self.counters = Counters::default();
        }
        self.counters.reply(db, limit_bytes, reply);
    }

    /// Executes an operation on `key`, which has been opened, and returns Memcached's reply. `data` is `None`
    /// if the client's data were too large.
    ///
    /// # Errors
    /// Fails, before any write, if the call has done too much work for its thread.
    pub fn execute(
        &mut self,
        db: &mut Database,
        operation: &Operation,
        key: &[u8],
        data: Option<&[u8]>,
        has_room: bool,
    ) -> Result<Vec<u8>> {
        let generation = self.flush.generation(db);
        let item = db.entry(key).and_then(Item::decode).filter(|item| item.generation >= generation);
        db.spend_bytes(item.map_or(0, |item| item.data_bytes))?;
        let mut execution = Execution { store: self, db, operation, key, has_room, output: Vec::new() };
        match operation.action {
            Action::Get { shows_cas, .. } => execution.get(item, shows_cas),
            Action::MetaGet => execution.meta_get(item),
            Action::Describe => execution.describe(item),
            Action::Store(mode) => execution.set(item, mode, data),
            Action::Delete => execution.delete(item),
            Action::Touch => execution.touch(item),
            Action::Increment | Action::Decrement => execution.add_delta(item),
        }
        Ok(execution.output)
    }
}

fn data_of<'a>(db: &'a Database, key: &[u8]) -> Cow<'a, [u8]> {
    match db.get(key) {
        Some(Value::String(text)) if text.len() > HEADER_BYTES => text.range(HEADER_BYTES..text.len()),
        _ => Cow::Borrowed(&[]),
    }
}

impl Execution<'_> {
    fn deadline_ms(&self, exptime: Option<i64>) -> Option<u64> {
        deadline_ms(exptime?, self.db.now_ms())
    }

    fn now_seconds(&self) -> u32 {
        (self.db.now_ms() / 1000) as u32
    }

    fn new_cas(&mut self) -> u64 {
        self.operation.flags.new_cas.unwrap_or_else(|| self.store.cas.take(self.db))
    }

    fn new_item(&mut self) -> Item {
        Item {
            cas: self.new_cas(),
            generation: self.store.flush.generation(self.db),
            accessed_seconds: self.now_seconds(),
            ..Item::default()
        }
    }

    /// Returns the item with the request's time of expiry, if the request has one.
    fn touched(&self, item: Item) -> Item {
        match self.operation.flags.exptime {
            None => item,
            exptime => Item { expires_ms: self.deadline_ms(exptime), ..item },
        }
    }

    fn put(&mut self, item: Item, data: &[u8]) {
        if self.db.is_expired(item.expires_ms) {
            return self.remove();
        }
        self.db.write(self.key, Edit::Put { value: &item.encode(data), expires_ms: item.expires_ms });
        self.db.notify(Class::String, "set", self.key);
    }

    /// Stores what has changed, without replicating the data again.
    fn update(&mut self, old: Item, new: Item) {
        if self.db.is_expired(new.expires_ms) {
            return self.remove();
        }
        if old.expires_ms != new.expires_ms {
            self.db.write(self.key, Edit::Expire(new.expires_ms));
        }
        if old != (Item { expires_ms: old.expires_ms, ..new }) {
            self.db.write(self.key, Edit::SetRange { offset: 0, bytes: &new.encode(&[]) });
        }
    }

    fn remove(&mut self) {
        if self.db.entry(self.key).is_some() {
            self.db.delete(self.key);
        }
    }
}
