//! The messages that have left their queues as dead letters, and are yet to be routed.
//!
//! The leader's next entry routes them: it has the time for their headers, and can bound the work of copying
//! them. The letters of one queue keep their order, and the queues take turns.
//!
//! A letter that must wait is *postponed*, and counts for its queue. When that is purged or deleted, a
//! *remnant* takes its place: an empty queue with the id of the list that has ended. It shows the letters to
//! operators, who discard them by deleting it, and it ends with the last of them. Without a remnant, letters
//! that can never be routed would fill the virtual host unseen.
//!
//! From level 8 on, a delayed message becomes a letter when it is due. It comes from no queue, so it waits in
//! a remnant that has the name of its exchange.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;

use quorate_amqp_wire::ShortString;
use quorate_protocol::layout;

use super::keys;
use super::records::{LetterId, ListId, MultiMap, QueueId, Records, Writes};
use super::turns::Turns;
use crate::drops::DropReason;
use crate::output::MessageId;
use crate::rules::DeadLetterRoute;

/// A letter has all that routing needs, because its queue may be deleted before.
#[derive(Debug, PartialEq, Eq)]
pub struct Letter {
    pub message: MessageId,
    pub body_bytes: u32,
    pub queue: QueueId,
    /// Empty for a delayed message.
    pub queue_name: ShortString,
    /// The queue's list of ready messages, which a purge or a deletion ends.
    pub list: ListId,
    pub reason: DropReason,
    pub route: DeadLetterRoute,
    /// The letter is not in line, but waits for a timer.
    pub is_postponed: bool,
}

layout!(struct Letter { message, body_bytes, queue, queue_name, list, reason, route, is_postponed });

impl Letter {
    pub fn is_delayed(&self) -> bool {
        self.queue_name.is_empty()
    }

    pub fn remnant_name(&self) -> ShortString {
        match self.is_delayed() {
            true => delayed_remnant_name(&self.route.exchange),
            false => remnant_name(self.list, &self.queue_name),
        }
    }
}

pub fn remnant_name(list: ListId, queue: &str) -> ShortString {
    ShortString::truncated(&format!("amq.dead-letters.{}.{queue}", list.0))
}

pub fn delayed_remnant_name(exchange: &str) -> ShortString {
    ShortString::truncated(&format!("amq.delayed.{exchange}"))
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Letters {
    letters: Records<LetterId, Letter>,
    pub turns: Turns<QueueId, LetterId>,
    postponed: MultiMap<ListId, LetterId>,
    postponed_body_bytes: BTreeMap<ListId, u64>,
    /// The lists that have ended, and whose postponed letters await cleanup.
    abandoned: BTreeSet<ListId>,
}

impl Letters {
    pub fn count(&self) -> usize {
        self.letters.count()
    }

    pub fn is_postponed(&self, id: LetterId) -> bool {
        self.letters.get(id).is_some_and(|letter| letter.is_postponed)
    }

    pub fn postponed_count(&self, list: ListId) -> u64 {
        self.postponed.count(list) as u64
    }

    pub fn postponed_total(&self) -> u64 {
        self.postponed_body_bytes.keys().map(|list| self.postponed_count(*list)).sum()
    }

    pub fn postponed_body_bytes(&self, list: ListId) -> u64 {
        self.postponed_body_bytes.get(&list).copied().unwrap_or(0)
    }

    /// Returns the queue whose letter is next.
    pub fn next(&self) -> Option<QueueId> {
        self.turns.next()
    }

    pub fn push(&mut self, id: LetterId, letter: Letter) {
        if letter.is_postponed {
            self.postponed.insert(letter.list, id);
            *self.postponed_body_bytes.entry(letter.list).or_default() += u64::from(letter.body_bytes);
        } else {
            self.turns.push(letter.queue, id);
        }
        self.letters.insert(id, letter);
    }

    /// Takes the next letter in line. `turn` must return a new id.
    pub fn pop(&mut self, turn: impl FnOnce() -> u64) -> Option<Letter> {
        let queue = self.next()?;
        let id = self.turns.pop(queue)?;
        self.turns.end_turn(queue, turn());
        Some(self.letters.remove(id))
    }

    pub fn take_postponed(&mut self, id: LetterId) -> Letter {
        let letter = self.letters.remove(id);
        self.postponed.remove(letter.list, id);
        *self.postponed_body_bytes.entry(letter.list).or_default() -= u64::from(letter.body_bytes);
        if self.postponed.count(letter.list) == 0 {
            self.postponed_body_bytes.remove(&letter.list);
            self.abandoned.remove(&letter.list);
        }
        letter
    }

    /// Notes that a list has neither a queue nor a remnant any more.
    pub fn abandon(&mut self, list: ListId) {
        if self.postponed.count(list) != 0 {
            self.abandoned.insert(list);
        }
    }

    /// Notes that a list has got a remnant.
    pub fn adopt(&mut self, list: ListId) {
        self.abandoned.remove(&list);
    }

    pub fn next_abandoned(&self) -> Option<LetterId> {
        self.postponed.first(*self.abandoned.first()?)
    }

    pub fn mark_stored(&mut self) {
        self.letters.mark_stored();
        self.turns.mark_stored();
    }

    pub fn flush(&mut self, writes: &mut Writes) {
        self.letters.flush(keys::LETTER, writes);
        self.turns.flush(keys::LETTER_TURN, writes);
    }
}
