//! The consumer groups of a stream.
//!
//! All groups share five sorted trees, so a clone costs the same however many there are. The trees refer to
//! groups and consumers by numbers, which are local to this table and appear in no mutation.

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use crate::items::{Item, Iter};
use crate::tree::Tree;
use crate::wire::{Wire, stored};
use crate::{Edit, Sequence, StreamId};

#[derive(Clone, Debug, Default)]
pub(super) struct Groups {
    /// Maps a group's name to its internal number, `last_delivered` and `entries_read`.
    groups: Tree,
    /// Maps (group number, consumer name) to the consumer's internal number, `seen_ms` and `active_ms`.
    consumers: Tree,
    /// Maps (group number, entry id) to the pending entry's consumer number, `delivered_ms` and `count`.
    pending: Tree,
    /// An index of the pending entries by (consumer number, entry id).
    owned: Tree,
    /// Maps the internal number of a group or a consumer to its name.
    names: Tree,
    last_number: u64,
}

/// A read-only view of a consumer group.
#[derive(Clone, Copy, Debug)]
pub struct Group<'a> {
    pub name: &'a [u8],
    pub last_delivered: StreamId,
    pub entries_read: Option<u64>,
    all: &'a Groups,
    number: u64,
}

/// A read-only view of a consumer.
#[derive(Clone, Copy, Debug)]
pub struct Consumer<'a> {
    pub name: &'a [u8],
    pub seen_ms: u64,
    pub active_ms: Option<u64>,
    all: &'a Groups,
    group: u64,
    number: u64,
}

/// An entry that was delivered and is not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending<'a> {
    pub id: StreamId,
    pub consumer: &'a [u8],
    pub delivered_ms: u64,
    pub count: u64,
}

impl<'a> Group<'a> {
    pub fn consumer(self, name: &[u8]) -> Option<Consumer<'a>> {
        self.all.consumers.search(self.number, name).1.map(|item| self.all.consumer_of(item))
    }

    /// Returns the consumers, sorted by name.
    pub fn consumers(self) -> impl Sequence<Item = Consumer<'a>> {
        let tree = &self.all.consumers;
        tree.items().range(tree.span(self.number)).map(move |item| self.all.consumer_of(item))
    }

    pub fn pending_len(self) -> usize {
        self.all.pending.span(self.number).len()
    }

    pub fn pending_entry(self, id: StreamId) -> Option<Pending<'a>> {
        self.all.pending.search(self.number, &id.to_be_bytes()).1.map(|item| self.all.pending_of(item))
    }

    pub fn pending(self, ids: RangeInclusive<StreamId>) -> impl Sequence<Item = Pending<'a>> {
        between(&self.all.pending, self.number, ids).map(move |item| self.all.pending_of(item))
    }
}

impl<'a> Consumer<'a> {
    pub fn pending_len(self) -> usize {
        self.all.owned.span(self.number).len()
    }

    pub fn pending(self, ids: RangeInclusive<StreamId>) -> impl Sequence<Item = Pending<'a>> {
        between(&self.all.owned, self.number, ids).map(move |owned| {
            let (_, item) = self.all.pending.search(self.group, owned.name);
            self.all.pending_of(item.expect("what a consumer owns is pending in its group"))
        })
    }
}

fn between(tree: &Tree, number: u64, ids: RangeInclusive<StreamId>) -> Iter<'_> {
    let (start, _) = tree.search(number, &ids.start().to_be_bytes());
    let (end, last) = tree.search(number, &ids.end().to_be_bytes());
    tree.items().range(start..end + usize::from(last.is_some()))
}

/// Returns the internal number of the group or consumer that the item `(order, name)` of `tree` refers to.
fn number_at(tree: &Tree, order: u64, name: &[u8]) -> Option<u64> {
    tree.search(order, name).1.map(|mut item| stored(&mut item.data))
}

fn pack<'a>(number: u64, first: impl Wire<'a>, second: impl Wire<'a>) -> Vec<u8> {
    let mut data = Vec::with_capacity(32);
    number.put(&mut data);
    first.put(&mut data);
    second.put(&mut data);
    data
}

fn unpack<'a, A: Wire<'a>, B: Wire<'a>>(mut data: &'a [u8]) -> (u64, A, B) {
    (stored(&mut data), stored(&mut data), stored(&mut data))
}

impl Groups {
    pub fn get(&self, name: &[u8]) -> Option<Group<'_>> {
        self.groups.search(0, name).1.map(|item| self.group_of(item))
    }

    pub fn starting_at(&self, index: usize) -> impl Sequence<Item = Group<'_>> {
        self.groups.items().starting_at(index).map(|item| self.group_of(item))
    }

    pub fn trees(&self) -> impl Iterator<Item = &Tree> {
        [&self.groups, &self.consumers, &self.pending, &self.owned, &self.names].into_iter()
    }

    fn group_of<'a>(&'a self, item: Item<'a>) -> Group<'a> {
        let (number, last_delivered, entries_read) = unpack(item.data);
        Group { name: item.name, last_delivered, entries_read, all: self, number }
    }

    fn consumer_of<'a>(&'a self, item: Item<'a>) -> Consumer<'a> {
        let (number, seen_ms, active_ms) = unpack(item.data);
        Consumer { name: item.name, seen_ms, active_ms, all: self, group: item.order, number }
    }

    fn pending_of(&self, item: Item<'_>) -> Pending<'_> {
        let (consumer, delivered_ms, count) = unpack(item.data);
        let id = StreamId::from_be_bytes(item.name.try_into().expect("an id has 16 bytes"));
        Pending { id, consumer: self.name(consumer), delivered_ms, count }
    }

    fn name(&self, number: u64) -> &[u8] {
        self.names.search(number, &[]).1.expect("each number in use has a name").data
    }

    fn new_number(&mut self, name: &[u8]) -> u64 {
        self.last_number += 1;
        self.names.push(Item { order: self.last_number, name: &[], data: name });
        self.last_number
    }

    /// Applies an edit of the consumer groups. Returns `None` if it is skipped, as when its group does not
    /// exist.
    pub fn apply(&mut self, edit: Edit<'_>) -> Option<()> {
        match edit {
            Edit::SetGroup { group: name, last_delivered, entries_read } => {
                let number = number_at(&self.groups, 0, name).unwrap_or_else(|| self.new_number(name));
                self.groups.set(Item { order: 0, name, data: &pack(number, last_delivered, entries_read) });
            }
            Edit::RemoveGroup(name) => self.remove_group(self.get(name)?.number, name),
            Edit::SetConsumer { group, consumer: name, seen_ms, active_ms } => {
                let order = self.get(group)?.number;
                let number = number_at(&self.consumers, order, name).unwrap_or_else(|| self.new_number(name));
                self.consumers.set(Item { order, name, data: &pack(number, seen_ms, active_ms) });
            }
            Edit::RemoveConsumer { group, consumer } => {
                let Consumer { group, number, .. } = self.get(group)?.consumer(consumer)?;
                let owned = self.owned.span(number);
                for item in self.owned.items().range(owned.clone()) {
                    self.pending.remove(group, item.name);
                }
                self.owned.splice(owned, None);
                self.names.remove(number, &[]);
                self.consumers.remove(group, consumer);
            }
            Edit::SetPending { group, id, consumer, delivered_ms, count } => {
                let Consumer { group, number, .. } = self.get(group)?.consumer(consumer)?;
                let name = &id.to_be_bytes();
                if let Some(owner) = number_at(&self.pending, group, name) {
                    self.owned.remove(owner, name);
                }
                self.owned.set(Item::ordered(number, name));
                self.pending.set(Item { order: group, name, data: &pack(number, delivered_ms, count) });
            }
            Edit::RemovePending { group, id } => {
                let group = self.get(group)?.number;
                let name = &id.to_be_bytes();
                self.owned.remove(number_at(&self.pending, group, name)?, name);
                self.pending.remove(group, name);
            }
            _ => return None,
        }
        Some(())
    }

    fn remove_group(&mut self, number: u64, name: &[u8]) {
        let consumers = self.consumers.span(number);
        for mut item in self.consumers.items().range(consumers.clone()) {
            let consumer = stored(&mut item.data);
            self.owned.splice(self.owned.span(consumer), None);
            self.names.remove(consumer, &[]);
        }
        self.consumers.splice(consumers, None);
        self.pending.splice(self.pending.span(number), None);
        self.names.remove(number, &[]);
        self.groups.remove(0, name);
    }

    pub fn fill<'a>(&'a self, skip: usize, visit: &mut dyn FnMut(Edit<'a>) -> bool) -> bool {
        let groups = self.starting_at(skip).map(|Group { name, last_delivered, entries_read, .. }| {
            Edit::SetGroup { group: name, last_delivered, entries_read }
        });
        let skip = skip.saturating_sub(self.groups.len());
        let consumers = self.consumers.items().starting_at(skip).map(|item| {
            let Consumer { name, seen_ms, active_ms, group, .. } = self.consumer_of(item);
            Edit::SetConsumer { group: self.name(group), consumer: name, seen_ms, active_ms }
        });
        let skip = skip.saturating_sub(self.consumers.len());
        let pending = self.pending.items().starting_at(skip).map(|item| {
            let Pending { id, consumer, delivered_ms, count } = self.pending_of(item);
            Edit::SetPending { group: self.name(item.order), id, consumer, delivered_ms, count }
        });
        groups.chain(consumers).chain(pending).all(visit)
    }
}
