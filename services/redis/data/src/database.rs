//! The table as a command sees it: one selected database, at one moment of time.
//!
//! Before a command runs, the engine [opens](Database::open) each of its keys. So the command itself only
//! reads views and writes edits. What else follows from a write is recorded as an [`Effect`], which is
//! carried out after the command, because a transaction or a script may still be rolled back.

mod events;
mod fields;
mod limits;
mod shard;
mod typed;

use alloc::vec::Vec;
use core::cell::{Cell, OnceCell, RefCell};

use bytes::Bytes;
use quorate_algorithms::glob;
use quorate_protocol::Random;
use quorate_table::{Db, Edit, Entry, Ownership, SYSTEM, Table, Value};

use crate::channels::{Channels, Message};
use crate::conditions::{ClientId, Conditions};
use crate::error::{Error, Result};
use crate::tracking::Trackers;
use crate::waits::Waits;
use crate::watches::{DbKey, Watches};
pub use events::{Backlog, Class, Event, Events, may_match_events};
use limits::Allowance;
pub use limits::{LARGE_REPLY_BYTES, TOO_MANY_WRITES};
pub use typed::system_hash;

/// The work that a call may do on a thread that other caches share. A unit is one element, or 256 bytes.
pub const QUICK_WORK: usize = 16_000;
const BYTES_PER_WORK: usize = 256;
const GLOB_STEPS_PER_WORK: usize = 32;
const PACKED_FIELDS_PER_WORK: usize = 16;

/// The work that a call may spend on matching keyspace events against subscribed patterns: on a shared thread
/// (quick), and on a thread of its own (slow).
const QUICK_EVENT_WORK: usize = 64 * QUICK_WORK;
const SLOW_EVENT_WORK: usize = 64 * QUICK_EVENT_WORK;

/// Up to this length, looking a key up counts as part of the work on an element.
pub const LONG_KEY_BYTES: usize = 1024;

/// The limit on the length of a long key times the number of its edits.
const MAX_LOOKUP_BYTES: usize = 1 << 30;

/// The key of the hash in the hidden database that describes the last import, and the field of that hash
/// which says whether the import is unfinished.
pub const IMPORT: &[u8] = b"import";
pub const IS_OPEN: &[u8] = b"open";

#[derive(Debug)]
pub enum Effect {
    /// A key has changed. The id is that of the client that changed it: `None` if no client did, or if a
    /// whole database was replaced.
    Changed(DbKey, Option<ClientId>),
    /// Expired fields of a hash have been deleted. They were hidden already, so `WATCH` ignores this.
    FieldsExpired(DbKey),
    /// A client may cache this key.
    Read(Bytes, ClientId),
    /// All clients must forget all that they cache.
    Flushed,
    Notified(Event),
    /// There was no room for an event, so the subscribers that may have missed it must be closed.
    EventLost,
    Published(Message, Vec<ClientId>),
}

/// What has happened on this replica while it led.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    pub connections: u64,
    pub commands: u64,
    pub errors: u64,
    pub hits: u64,
    pub misses: u64,
    pub expired: u64,
    pub expired_fields: u64,
    pub evicted: u64,
    pub input_bytes: u64,
    pub output_bytes: u64,
}

/// The limits of the nodes in which Redis would store a stream. 0 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamNodes {
    pub max_entries: i64,
    pub max_bytes: i64,
}

impl Default for StreamNodes {
    fn default() -> Self {
        StreamNodes { max_entries: 100, max_bytes: 4096 }
    }
}

#[derive(Clone, Copy)]
pub struct Savepoint {
    table: quorate_table::Savepoint,
    effects: usize,
    audited: usize,
    needs: u64,
    system_changed_at: u64,
    counters: Counters,
}

pub struct Database {
    /// Commands write through the methods below, never to the table itself.
    pub table: Table,
    pub selected: Db,
    pub conditions: Conditions,
    /// True if the `maxmemory-policy` makes room by evicting keys.
    pub evicts: bool,
    pub is_importing: bool,
    /// `None` unless the table is a shard of a cache.
    pub shard: Option<Ownership>,
    /// False if the shard is known to have only keys that it serves.
    pub may_have_hidden_keys: bool,
    /// The command may fail with [`Error::Block`]. This is false within a transaction or a script.
    pub can_block: bool,
    /// The table is a follower's, so reads skip their cleanup: expired keys look absent, but are not deleted.
    pub is_read_only: bool,
    pub watches: Watches,
    pub waits: Waits,
    pub channels: Channels,
    pub events: Events,
    pub trackers: Trackers,
    /// The client whose command is being executed.
    pub author: Option<ClientId>,
    /// The memory of the messages that the current call has published.
    pub published_bytes: usize,
    /// The work that the current call has left for matching its events with patterns.
    pub event_budget: usize,
    /// A message has been published in this epoch, whether or not anybody received it.
    pub has_published: bool,
    /// The current call has popped from a key that has a time of expiry.
    pub has_expiring_pop: Cell<bool>,
    pub effects: Vec<Effect>,
    /// The user and the words of each administrative command that the current request has executed.
    pub audited: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
    pub counters: Counters,
    /// The position of the newest mutation that the current call has seen.
    pub needs: u64,
    /// The position of the newest change of the hidden database.
    pub system_changed_at: u64,
    /// This is set while a transaction or script runs.
    pub allowance: Option<Allowance>,
    /// The memory of the current call's [`Effect::Changed`] and [`Effect::FieldsExpired`].
    changed_bytes: usize,
    pub stream_nodes: StreamNodes,
    /// The first script of a call sets the processor time at which all its scripts must have ended.
    pub script_deadline_us: OnceCell<u64>,
    work: Cell<usize>,
    random: RefCell<Random>,
}

impl Database {
    pub fn new(table: Table, random: Random) -> Self {
        Database {
            table,
            selected: 0,
            conditions: Conditions::default(),
            evicts: false,
            is_importing: false,
            shard: None,
            may_have_hidden_keys: false,
            can_block: false,
            is_read_only: false,
            watches: Watches::default(),
            waits: Waits::default(),
            channels: Channels::default(),
            events: Events::default(),
            trackers: Trackers::default(),
            author: None,
            published_bytes: 0,
            event_budget: QUICK_EVENT_WORK,
            has_published: false,
            has_expiring_pop: Cell::new(false),
            effects: Vec::new(),
            audited: Vec::new(),
            counters: Counters::default(),
            needs: 0,
            system_changed_at: 0,
            allowance: None,
            changed_bytes: 0,
            stream_nodes: StreamNodes::default(),
            script_deadline_us: OnceCell::new(),
            work: Cell::new(0),
            random: random.into(),
        }
    }

    #[inline]
    pub fn begin_call(&mut self, conditions: Conditions) {
        self.conditions = conditions;
        if self.is_importing {
            self.conditions.time.expiry_ms = 0;
        }
        self.needs = 0;
        self.has_expiring_pop.set(false);
        self.published_bytes = 0;
        self.changed_bytes = 0;
        self.event_budget = if conditions.may_take_long { SLOW_EVENT_WORK } else { QUICK_EVENT_WORK };
        self.script_deadline_us.take();
        self.work.set(0);
    }

    pub fn import_field(&self, name: &[u8]) -> &[u8] {
        system_hash(&self.table, IMPORT).and_then(|hash| hash.get(name)).unwrap_or_default()
    }

    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.conditions.time.now_us / 1000
    }

    pub fn random(&self) -> u64 {
        self.random.borrow_mut().next_u64()
    }

    /// Announces work on this many elements. A command whose cost grows with its data calls this before it
    /// does the work, and before its first write.
    #[inline]
    pub fn spend(&self, elements: usize) -> Result {
        self.work.set(self.work.get().saturating_add(elements));
        if self.has_worked_long() && !self.conditions.may_take_long { Err(Error::Slow) } else { Ok(()) }
    }

    #[inline]
    pub fn spend_bytes(&self, bytes: usize) -> Result {
        self.spend(bytes / BYTES_PER_WORK)
    }

    /// Charges the call for passing over a packed hash of `fields` fields `scans` times.
    #[inline]
    pub fn spend_scans(&self, fields: usize, scans: usize) -> Result {
        self.spend((fields / PACKED_FIELDS_PER_WORK).saturating_mul(scans))
    }

    /// Fails if the call has done too much work for a shared thread.
    #[inline]
    pub fn check_work(&self) -> Result {
        self.spend(0)
    }

    /// Charges the call for looking `key` up `edits` times. This is free unless the key is long.
    pub fn spend_lookups(&self, key: &[u8], edits: usize) -> Result {
        match key.len().saturating_mul(edits) {
            _ if key.len() <= LONG_KEY_BYTES => Ok(()),
            bytes @ ..=MAX_LOOKUP_BYTES => self.spend_bytes(bytes),
            _ => Err(Error::limit("ERR the key is too long for so many elements")),
        }
    }

    /// Matches a pattern, and [spends](Self::spend) the work.
    pub fn matches(&self, pattern: &[u8], text: &[u8]) -> Result<bool> {
        self.matches_counting(pattern, text, &mut 0)
    }

    /// Like `matches`, but also adds the work to `work`.
    pub fn matches_counting(&self, pattern: &[u8], text: &[u8], work: &mut usize) -> Result<bool> {
        let mut steps = 0;
        self.spend(text.len() / GLOB_STEPS_PER_WORK)?;
        let is_match = glob::matches(pattern, text, &mut steps);
        *work += 1 + (text.len() + steps) / GLOB_STEPS_PER_WORK;
        self.spend(steps / GLOB_STEPS_PER_WORK)?;
        is_match.map_err(|_| Error::limit("ERR the pattern takes too many steps to match"))
    }

    /// Returns the work that has been spent, and begins to count anew.
    #[inline]
    pub fn take_work(&mut self) -> usize {
        self.work.take()
    }

    #[inline]
    pub fn has_worked_long(&self) -> bool {
        self.work.get() > QUICK_WORK
    }

    #[inline]
    pub fn is_expired(&self, expires_ms: Option<u64>) -> bool {
        expires_ms.is_some_and(|expires_ms| expires_ms < self.conditions.time.expiry_ms)
    }

    /// Makes the current call depend on a key, and deletes the key if it has expired. Returns true if it
    /// exists. A command calls this itself only for a key in another database. The work is charged, so a
    /// caller that opens many keys must [check](Self::check_work) it.
    #[inline]
    pub fn open(&mut self, db: Db, key: &[u8], touches: bool) -> bool {
        let access = self.table.access(db, key, touches);
        self.needs = self.needs.max(access.changed_at);
        // The second scan is that of the command, when it takes its view of the hash.
        _ = self.spend_scans(access.scanned_fields, 2);
        let is_expired = self.is_expired(access.expires_ms);
        if is_expired {
            self.expire(db, key);
        } else if self.is_expired(access.field_expires_ms) {
            return self.expire_fields(db, key);
        }
        access.exists && !is_expired
    }

    pub fn expire(&mut self, db: Db, key: &[u8]) {
        self.counters.expired += u64::from(!self.is_read_only && self.is_served(key));
        self.discard(db, key, Class::Expired, "expired");
    }

    pub fn evict(&mut self, db: Db, key: &[u8]) {
        self.counters.evicted += 1;
        self.discard(db, key, Class::Evicted, "evicted");
    }

    fn discard(&mut self, db: Db, key: &[u8], class: Class, event: &str) {
        let author = self.author.take();
        self.write_in(db, key, Edit::Delete);
        self.author = author;
        self.notify_in(db, class, event, key);
    }

    /// Deletes a key that exists, and raises the keyspace event `del`.
    pub fn delete(&mut self, key: &[u8]) {
        self.write(key, Edit::Delete);
        self.notify(Class::Generic, "del", key);
    }

    pub fn track(&mut self, key: &[u8], id: ClientId) {
        if self.has_room_for_effect(key) {
            self.effects.push(Effect::Read(Bytes::copy_from_slice(key), id));
        } else {
            self.invalidate_all();
        }
    }

    pub fn invalidate_all(&mut self) {
        if !matches!(self.effects.last(), Some(Effect::Flushed)) {
            self.effects.push(Effect::Flushed);
        }
    }

    pub fn has_room_for_effect(&mut self, key: &[u8]) -> bool {
        self.published_bytes += size_of::<Effect>() + key.len();
        self.published_bytes <= self.reply_limit()
    }

    pub fn entry(&self, key: &[u8]) -> Option<Entry<'_>> {
        self.unexpired(self.table.get(self.selected, key)?)
    }

    pub fn get(&self, key: &[u8]) -> Option<Value<'_>> {
        self.entry(key).map(|entry| entry.value)
    }

    pub fn write(&mut self, key: &[u8], edit: Edit) {
        self.write_in(self.selected, key, edit);
    }

    /// Changes a stream's groups or counters. As in Redis, neither `WATCH` nor a blocked client notices that.
    pub fn write_unwatched(&mut self, key: &[u8], edit: Edit) {
        if !self.is_read_only {
            self.table.write(self.selected, key, edit);
        }
    }

    pub fn write_in(&mut self, db: Db, key: &[u8], edit: Edit) {
        if self.is_read_only {
            return;
        }
        if db != SYSTEM && !matches!(edit, Edit::Duplicate { .. }) {
            self.on_changed(db, key);
        }
        if let Edit::Rename { db, key } | Edit::Duplicate { db, key } = edit {
            self.on_changed(db, key);
            self.notify_in(db, Class::New, "new", key);
        } else if self.events.has(Class::New) && db != SYSTEM && self.table.get(db, key).is_none() {
            self.notify_in(db, Class::New, "new", key);
        }
        self.table.write(db, key, edit);
        if db == SYSTEM {
            self.system_changed_at = self.table.position();
        }
    }

    pub fn flush(&mut self, db: Db) {
        self.on_replaced([db, db]);
        self.table.flush(db);
    }

    pub fn swap(&mut self, first: Db, second: Db) {
        self.invalidate_all();
        self.on_replaced([first, second]);
        self.table.swap(first, second);
    }

    #[inline]
    pub fn savepoint(&mut self) -> Savepoint {
        let Database { needs, system_changed_at, counters, .. } = *self;
        Savepoint {
            table: self.table.savepoint(),
            effects: self.effects.len(),
            audited: self.audited.len(),
            needs,
            system_changed_at,
            counters,
        }
    }

    pub fn roll_back(&mut self, to: Savepoint) {
        self.table.roll_back(to.table);
        self.effects.truncate(to.effects);
        self.audited.truncate(to.audited);
        self.needs = to.needs;
        self.system_changed_at = to.system_changed_at;
        // Other clients get answers during a slow call's script. Only a quick call is run and counted again.
        let Counters { input_bytes, output_bytes, errors, .. } = self.counters;
        let errors = if self.conditions.may_take_long { errors } else { to.counters.errors };
        self.counters = Counters { input_bytes, output_bytes, errors, ..to.counters };
    }

    fn on_changed(&mut self, db: Db, key: &[u8]) {
        let is_repeated =
            matches!(self.effects.last(), Some(Effect::Changed(last, _)) if last.0 == db && last.1 == key);
        let is_observed = !self.watches.is_empty() || !self.trackers.clients().is_empty();
        if !is_repeated && (is_observed || self.waits.contains(db, key)) {
            self.changed_bytes += size_of::<Effect>() + key.len();
            self.effects.push(Effect::Changed((db, key.into()), self.author));
        }
    }

    fn on_replaced(&mut self, dbs: [Db; 2]) {
        let awaited = dbs.iter().flat_map(|db| self.waits.keys(*db).map(move |key| (db, key)));
        for (db, key) in self.watches.keys().map(|(db, key)| (db, key)).chain(awaited) {
            if dbs.contains(db) && dbs.iter().any(|db| self.table.get(*db, key).is_some()) {
                self.changed_bytes += size_of::<Effect>() + key.len();
                self.effects.push(Effect::Changed((*db, key.clone()), None));
            }
        }
    }
}
