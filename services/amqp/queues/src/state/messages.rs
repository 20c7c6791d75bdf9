//! The sizes and reference counts of messages. A message is stored once, however many queues have it, and its
//! content is only in the store.

use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::RangeInclusive;

use bytes::Bytes;
use quorate_protocol::codec::{Reader, Writer};

use super::keys;
use super::records::{MultiMap, TimerId, Writes};
use crate::limits::CLEANUP_STEP;
use crate::output::MessageId;
use crate::stored::Stored;

/// Reads the value of a key from the store.
pub type Store<'a> = &'a dyn Fn(&[u8]) -> Option<Bytes>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Head {
    size: u32,
    references: u32,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Messages {
    heads: BTreeMap<MessageId, Head>,
    /// The messages that are waiting to be deleted.
    unreferenced: BTreeSet<MessageId>,
    /// The [stalled](super::room) timers that wait for a message's other references to end.
    watchers: MultiMap<MessageId, TimerId>,
    /// The watched messages that have only one reference.
    unshared: BTreeSet<MessageId>,
    bytes: u64,
    /// The messages that the current entry has published.
    new: BTreeMap<MessageId, Stored>,
}

impl Messages {
    pub fn count(&self) -> u64 {
        self.heads.len() as u64
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn last(&self) -> Option<MessageId> {
        self.heads.keys().next_back().copied()
    }

    pub fn has_any(&self, ids: RangeInclusive<MessageId>) -> bool {
        self.heads.range(ids).next().is_some()
    }

    pub fn size(&self, id: MessageId) -> Option<u32> {
        self.heads.get(&id).map(|head| head.size)
    }

    pub fn read(&self, id: MessageId, store: Store) -> Option<Stored> {
        self.new.get(&id).cloned().or_else(|| Reader::whole(store(&keys::message(id, self.size(id)?))?).ok())
    }

    pub fn has_unreferenced(&self) -> bool {
        !self.unreferenced.is_empty()
    }

    pub fn new_count(&self) -> usize {
        self.new.len()
    }

    /// Adds a message that has no references yet.
    pub fn insert(&mut self, id: MessageId, stored: Stored) {
        let size = stored.message.size() + stored.hidden_headers.as_bytes().len();
        self.load(id, u32::try_from(size).expect("an entry is shorter than 4 GiB"));
        self.new.insert(id, stored);
    }

    /// Like `insert`, for a message that is in the store.
    pub fn load(&mut self, id: MessageId, size: u32) {
        self.heads.insert(id, Head { size, references: 0 });
        self.unreferenced.insert(id);
        self.bytes += u64::from(size);
    }

    pub fn retain(&mut self, id: MessageId) {
        let head = self.heads.get_mut(&id).expect("a referenced message exists");
        if head.references == 0 {
            self.unreferenced.remove(&id);
        }
        head.references += 1;
        self.unshared.remove(&id);
    }

    pub fn release(&mut self, id: MessageId) {
        let head = self.heads.get_mut(&id).expect("a referenced message exists");
        head.references -= 1;
        if head.references == 0 {
            self.unreferenced.insert(id);
        } else {
            self.note_if_unshared(id);
        }
    }

    pub fn is_shared(&self, id: MessageId) -> bool {
        self.heads.get(&id).is_some_and(|head| head.references > 1)
    }

    /// The timer must stand for one of the message's references.
    pub fn watch(&mut self, id: MessageId, timer: TimerId) {
        self.watchers.insert(id, timer);
        self.note_if_unshared(id);
    }

    pub fn unwatch(&mut self, id: MessageId, timer: TimerId) {
        self.watchers.remove(id, timer);
        self.unshared.remove(&id);
    }

    /// Returns a watcher that has the only reference to its message.
    pub fn next_unshared(&self) -> Option<TimerId> {
        self.watchers.first(*self.unshared.first()?)
    }

    fn note_if_unshared(&mut self, id: MessageId) {
        if self.watchers.count(id) != 0 && !self.is_shared(id) {
            self.unshared.insert(id);
        }
    }

    /// Appends the new messages, and the deletions of some unreferenced ones. Returns the bytes that these
    /// free.
    pub fn flush(&mut self, writes: &mut Writes) -> u64 {
        let before = self.bytes;
        for _ in 0..CLEANUP_STEP + self.new.len() {
            let Some(id) = self.unreferenced.pop_first() else { break };
            let head = self.heads.remove(&id).expect("an unreferenced message exists");
            self.bytes -= u64::from(head.size);
            if self.new.remove(&id).is_none() {
                writes.push((keys::message(id, head.size), None));
            }
        }
        // Encoding copies the message, so the store does not keep the rest of its entry in memory.
        let write = |(id, message)| (keys::message(id, self.heads[&id].size), Some(Writer::whole(&message)));
        writes.extend(core::mem::take(&mut self.new).into_iter().map(write));
        before - self.bytes
    }
}
