//! Drops the messages that a queue's rules do not let it keep. Only a queue's first message expires, or gives
//! way to a length limit.
//!
//! The state's time is that of the leader's last entry. A message that has not expired by it, but by the time
//! of the present entry, is *doubtful*: it is neither delivered nor dropped until the leader has decided.

use super::Execution;
use crate::drops::DropReason;
use crate::limits::ENTRY_WORK;
use crate::output::MessageId;
use crate::rules::Overflow;
use crate::state::letters::Letter;
use crate::state::lists::Reference;
use crate::state::records::{LetterId, QueueId};
use crate::state::timers::{Deadline, Purpose};

/// A command begins below [`ENTRY_WORK`], so this leaves it at least as much for dropping.
const DROPPING_WORK: usize = 2 * ENTRY_WORK;

impl Execution<'_> {
    /// Drops messages from the head of a queue, and returns true if one is then ready for delivery.
    ///
    /// When the entry has done its work, only one is dropped. The queue then delivers nothing until the
    /// leader's entries have dropped the rest.
    pub(super) fn trim(&mut self, queue: QueueId) -> bool {
        let ready = self.content.topology.queues[queue].ready;
        let mut has_dropped = false;
        while let Some(reason) = self.reason_to_drop_head(queue) {
            if has_dropped && self.work >= DROPPING_WORK {
                return false;
            }
            let Some(reference) = self.content.lists.pop(ready) else { break };
            self.discard(reference, reason);
            self.work += 1;
            has_dropped = true;
        }
        self.content.lists.first(ready).is_some_and(|head| !self.is_doubtful(head))
    }

    /// Drops all expired messages from the head of a queue that is about to lose the others, if they become
    /// dead letters.
    pub(super) fn dead_letter_expired(&mut self, id: QueueId) {
        let queue = &self.content.topology.queues[id];
        if !self.content.has_safeguards() || queue.rules.dead_letters.is_none() {
            return;
        }
        let ready = queue.ready;
        while self.content.lists.first(ready).is_some_and(|head| self.has_expired(head))
            && let Some(reference) = self.content.lists.pop(ready)
        {
            self.discard(reference, DropReason::Expired);
            self.work += 1;
        }
    }

    /// Makes the queue's timer agree with its first message.
    pub(super) fn watch_head(&mut self, queue: QueueId) {
        let purpose = Purpose::Head(queue);
        let has_more_to_drop = self.reason_to_drop_head(queue).is_some();
        let head = self.content.lists.first(self.content.topology.queues[queue].ready);
        let Some(head) = head.filter(|head| has_more_to_drop || head.ttl_ms.is_some()) else {
            return self.content.timers.cancel(purpose);
        };
        let deadline = match self.content.arrivals.deadline(head) {
            Some(time) if !has_more_to_drop => {
                let is_withheld =
                    self.is_doubtful(head) && self.content.clients.consumers_by_queue().count(queue) != 0;
                Deadline::At { time: if is_withheld { 0 } else { time }, duration: 0 }
            }
            _ => Deadline::After(0),
        };
        if self.content.timers.deadline(purpose) != Some(deadline) {
            self.set_timer(purpose, deadline);
        }
    }

    /// Returns true if a queue would exceed a length limit with further messages.
    pub(super) fn would_overflow(&self, queue: QueueId, messages: u64, body_bytes: u64) -> bool {
        let queue = &self.content.topology.queues[queue];
        let lists = &self.content.lists;
        queue.rules.has_length_limit()
            && queue.rules.is_exceeded_by(
                lists.count(queue.ready) as u64 + messages,
                lists.body_bytes(queue.ready) + body_bytes,
            )
    }

    /// Ends a reference that has been taken from its list.
    pub(super) fn discard(&mut self, reference: Reference, reason: DropReason) {
        self.dead_letter_or_drop(reference.queue, reference.message, reference.body_bytes, reason);
        self.content.release(&reference);
    }

    /// Ends a message for which a queue has no room.
    pub(super) fn refuse(&mut self, queue: QueueId, message: MessageId, body_bytes: u32) {
        if self.content.topology.queues[queue].rules.overflow == Overflow::RejectPublishDlx {
            self.dead_letter_or_drop(queue, message, body_bytes, DropReason::MaxLength);
        } else {
            self.content.counters.count_dropped(DropReason::MaxLength, 1);
        }
    }

    /// Returns true if a queue has dead letters that have not left it, or messages that are about to be such.
    /// From level 8 on, postponed letters do not count: they outlive the queue.
    pub(super) fn owes_dead_letters(&self, id: QueueId) -> bool {
        let queue = &self.content.topology.queues[id];
        let letters = &self.content.letters;
        letters.turns.has(id)
            || !self.content.has_safeguards() && letters.postponed_count(queue.ready) != 0
            || queue.rules.dead_letters.is_some() && self.reason_to_drop_head(id).is_some()
    }

    fn reason_to_drop_head(&self, id: QueueId) -> Option<DropReason> {
        let queue = &self.content.topology.queues[id];
        let head = self.content.lists.first(queue.ready)?;
        if queue.rules.overflow == Overflow::DropHead && self.would_overflow(id, 0, 0) {
            return Some(DropReason::MaxLength);
        }
        self.has_expired(head).then_some(DropReason::Expired)
    }

    pub(super) fn has_expired(&self, reference: &Reference) -> bool {
        self.content.arrivals.deadline(reference).is_some_and(|time| time <= self.content.counters.now_ms)
    }

    /// Is also true for a message that has expired.
    pub(super) fn is_doubtful(&self, reference: &Reference) -> bool {
        self.content.has_safeguards()
            && self.content.arrivals.deadline(reference).is_some_and(|time| time <= self.proposed_ms)
    }

    fn dead_letter_or_drop(
        &mut self,
        queue: QueueId,
        message: MessageId,
        body_bytes: u32,
        reason: DropReason,
    ) {
        let content = &mut *self.content;
        let record = content.topology.queues.get(queue);
        let Some((record, route)) = record.and_then(|it| Some((it, it.rules.dead_letters.clone()?))) else {
            return content.counters.count_dropped(reason, 1);
        };
        let queue_name = record.name.clone();
        let letter = Letter {
            message,
            body_bytes,
            queue,
            queue_name,
            list: record.ready,
            reason,
            route,
            is_postponed: false,
        };
        *content.counters.dead_lettered.entry(reason).or_default() += 1;
        content.messages.retain(message);
        content.letters.push(LetterId(content.counters.next_id()), letter);
    }
}
