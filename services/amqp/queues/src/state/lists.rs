//! Ordered lists of references to messages.
//!
//! | owner of a list | the list has | a position is |
//! |---|---|---|
//! | a queue | the ready messages | the message's priority and place, which a requeue keeps |
//! | a channel | the unacknowledged deliveries | the delivery tag |
//! | a connection | the deliveries that its member has not yet written | their order |
//!
//! A list can outlive its owner as an *orphan*, which is emptied in steps. So purging or deleting a long
//! queue does not hold up the other clients.
//!
//! The references are stored in pages of consecutive positions, so that a message needs no second key.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use quorate_protocol::codec::Writer;
use quorate_protocol::layout;

use super::keys;
use super::pages::{Pages, page_of};
use super::records::{ConsumerId, ListId, QueueId, Records, Writes};
use crate::output::MessageId;

/// The bits of a position above these hold the inverted priority, so that higher priorities come first.
const PLACE_BITS: u32 = 56;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference {
    pub message: MessageId,
    /// The message's queue, and its position there. The queue may have been deleted since the delivery.
    pub queue: QueueId,
    pub position: u64,
    /// In a channel's list, the consumer that got the delivery. It may have been cancelled since.
    pub consumer: Option<ConsumerId>,
    /// How often the message has returned to its queue.
    pub returns: u32,
    pub body_bytes: u32,
    /// The lower of the message's and the queue's TTL. It runs from the message's [arrival](super::arrivals).
    pub ttl_ms: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct List {
    last_position: u64,
    is_orphan: bool,
}

pub type Page = Vec<(u64, Reference)>;

layout!(struct Reference { message, queue, position, consumer, returns, body_bytes, ttl_ms });
layout!(struct List { last_position, is_orphan });

#[derive(Debug, Default, PartialEq, Eq)]
struct Items {
    references: Pages<Reference>,
    body_bytes: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Lists {
    lists: Records<ListId, List>,
    /// Only lists that have references are here.
    items: BTreeMap<ListId, Items>,
    references: u64,
    orphans: BTreeSet<ListId>,
    changed_pages: BTreeSet<(ListId, u64)>,
}

impl Lists {
    pub fn references(&self) -> u64 {
        self.references
    }

    pub fn is_owned(&self, list: ListId) -> bool {
        self.lists.get(list).is_some_and(|list| !list.is_orphan)
    }

    pub fn count(&self, list: ListId) -> usize {
        self.items.get(&list).map_or(0, |items| items.references.count())
    }

    pub fn body_bytes(&self, list: ListId) -> u64 {
        self.items.get(&list).map_or(0, |items| items.body_bytes)
    }

    pub fn first(&self, list: ListId) -> Option<&Reference> {
        self.iter(list).next()
    }

    /// Returns the earliest message of a queue's list, whatever its priority.
    pub fn oldest(&self, list: ListId) -> Option<MessageId> {
        let references = &self.items.get(&list)?.references;
        let of_next_priority = |(position, _): &&(u64, _)| {
            references.first_from((position | ((1 << PLACE_BITS) - 1)).checked_add(1)?)
        };
        core::iter::successors(references.first_from(0), of_next_priority).map(|(_, it)| it.message).min()
    }

    pub fn iter(&self, list: ListId) -> impl Iterator<Item = &Reference> {
        self.items.get(&list).into_iter().flat_map(|items| items.references.iter()).map(|(_, it)| it)
    }

    pub fn has(&self, list: ListId, position: u64) -> bool {
        let first = self.items.get(&list).and_then(|items| items.references.first_from(position));
        first.is_some_and(|(first, _)| *first == position)
    }

    pub fn create(&mut self, list: ListId) {
        self.lists.insert(list, List { last_position: 0, is_orphan: false });
    }

    /// Makes `old` an orphan, and creates `new` with positions that continue those of `old`.
    pub fn replace(&mut self, old: ListId, new: ListId) {
        self.lists.insert(new, List { last_position: self.lists[old].last_position, is_orphan: false });
        self.orphan(old);
    }

    /// Returns a position after all that the list has ever had. The first is 1.
    pub fn next_position(&mut self, list: ListId) -> u64 {
        let list = &mut self.lists[list];
        list.last_position += 1;
        list.last_position
    }

    /// Returns a position after all of the same or a higher priority, and before all of a lower one.
    pub fn next_position_with(&mut self, list: ListId, priority: u8) -> u64 {
        u64::from(!priority) << PLACE_BITS | self.next_position(list)
    }

    pub fn insert(&mut self, list: ListId, position: u64, reference: Reference) {
        let items = self.items.entry(list).or_default();
        items.references.insert(position, reference);
        items.body_bytes += u64::from(reference.body_bytes);
        self.references += 1;
        self.changed_pages.insert((list, page_of(position)));
    }

    /// Removes the first reference within these positions, and returns it with its position.
    pub fn take(&mut self, list: ListId, positions: RangeInclusive<u64>) -> Option<(u64, Reference)> {
        let items = self.items.get_mut(&list)?;
        let (position, reference) = items.references.take(positions)?;
        items.body_bytes -= u64::from(reference.body_bytes);
        if items.references.count() == 0 {
            self.items.remove(&list);
        }
        self.references -= 1;
        self.changed_pages.insert((list, page_of(position)));
        Some((position, reference))
    }

    pub fn pop(&mut self, list: ListId) -> Option<Reference> {
        self.take(list, 0..=u64::MAX).map(|(_, reference)| reference)
    }

    pub fn orphan(&mut self, list: ListId) {
        if self.count(list) == 0 {
            self.lists.remove(list);
            return;
        }
        self.lists[list].is_orphan = true;
        self.orphans.insert(list);
    }

    pub fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    pub fn pop_orphaned(&mut self) -> Option<Reference> {
        let list = *self.orphans.first()?;
        let reference = self.pop(list);
        if self.count(list) == 0 {
            self.orphans.remove(&list);
            self.lists.remove(list);
        }
        reference
    }

    pub fn load(&mut self, id: ListId, list: List) {
        self.orphans.extend(list.is_orphan.then_some(id));
        self.lists.insert(id, list);
    }

    /// Returns true if the list exists, and [`next_position`](Self::next_position) has returned this one.
    pub fn has_assigned(&self, list: ListId, position: u64) -> bool {
        self.lists.get(list).is_some_and(|list| position % (1 << PLACE_BITS) <= list.last_position)
    }

    pub fn mark_stored(&mut self) {
        self.lists.mark_stored();
        self.changed_pages.clear();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.lists.flush(keys::LIST, writes);
        for (list, number) in core::mem::take(&mut self.changed_pages) {
            let page =
                Vec::from_iter(self.items.get(&list).into_iter().flat_map(|it| it.references.page(number)));
            writes.push((
                keys::of(keys::PAGE, &[list.0, number]),
                (!page.is_empty()).then(|| Writer::whole(&page)),
            ));
        }
    }
}
