//! Routes dead letters. A letter ends in the same step in which its queues get the new message, so no failure
//! can lose or repeat it.

use alloc::format;

use quorate_amqp_wire::{ShortString, Table};

use super::Execution;
use super::publishing::Routed;
use crate::deaths::{Death, Trail};
use crate::drops::DropReason;
use crate::limits::{CLEANUP_STEP, COPY_WORK_BYTES};
use crate::matching::Steps;
use crate::rules::{Overflow, QueueRules, Strategy};
use crate::state::letters::Letter;
use crate::state::records::{LetterId, ListId, QueueId};
use crate::state::timers::{Deadline, Purpose};
use crate::state::topology::Queue;
use crate::stored::Stored;

const FIRST_RETRY_MS: u64 = 1_000;
const LAST_RETRY_MS: u64 = 180_000;

/// Returns the pause before the next attempt to place a message. It doubles within bounds.
pub(super) fn next_attempt(waited: Deadline) -> Deadline {
    Deadline::After(waited.duration().saturating_mul(2).clamp(FIRST_RETRY_MS, LAST_RETRY_MS))
}

impl Execution<'_> {
    /// `waited` is the deadline that has ended. It has no duration before the first attempt.
    pub(super) fn forward(&mut self, letter: Letter, waited: Deadline) {
        let list = letter.list;
        self.route_or_postpone(letter, waited);
        if let Some(remnant) = self.content.remnant_of(list)
            && self.content.letters.postponed_count(list) == 0
        {
            self.remove_queue(remnant);
        }
    }

    fn route_or_postpone(&mut self, letter: Letter, waited: Deadline) {
        let has_place = self.content.has_place_for_letters(letter.list);
        if letter.is_postponed && !has_place {
            return self.drop_with_queue(&letter);
        }
        let can_postpone = has_place || self.content.has_safeguards();
        let may_wait = letter.route.strategy != Strategy::AtMostOnce && can_postpone;
        let message = letter.message;
        match self.route_letter(&letter, may_wait) {
            Ok(routed) => {
                match self.content.shortage(
                    message,
                    routed.reached.count(),
                    waited.is_stalled(),
                    self.quota_bytes,
                ) {
                    None => self.enqueue_forwarded(routed),
                    Some(lacks) if can_postpone => {
                        return self.postpone(letter, Deadline::Stalled { lacks, message });
                    }
                    Some(_) => return self.drop_with_queue(&letter),
                }
            }
            Err(reason) if may_wait && !self.is_final(&letter, reason) => {
                return self.postpone(letter, next_attempt(waited));
            }
            Err(reason) => self.content.counters.count_dropped(reason, 1),
        }
        self.content.messages.release(message);
    }

    /// Returns true if a letter that may wait ends nevertheless.
    ///
    /// The default exchange does not filter: its key names a queue, which may be declared later. A letter
    /// that has waited is kept, too, since its attempt may fall between a declaration and a binding.
    fn is_final(&self, letter: &Letter, reason: DropReason) -> bool {
        let exchange = &letter.route.exchange;
        let can_be_filtered = letter.route.strategy == Strategy::UnlessFiltered
            && !letter.is_postponed
            && !exchange.is_empty()
            && self.content.topology.exchange_named(exchange).is_some();
        reason == DropReason::Cycle || reason == DropReason::Unroutable && can_be_filtered
    }

    /// Takes care of the postponed letters of a list that a purge or a deletion of its queue has ended.
    pub(super) fn leave_letters(&mut self, list: ListId, queue: &str) {
        if self.content.has_safeguards() && self.content.letters.postponed_count(list) != 0 {
            self.create_remnant(list, queue);
        } else {
            self.content.letters.abandon(list);
        }
    }

    /// A remnant refuses messages, since it can end at any time.
    fn create_remnant(&mut self, list: ListId, queue: &str) {
        let remnant = Queue {
            name: ShortString::truncated(&format!("amq.dead-letters.{}.{queue}", list.0)),
            owner: None,
            ready: self.create_list(),
            arguments: Table::default(),
            rules: QueueRules {
                max_length: Some(0),
                overflow: Overflow::RejectPublish,
                ..QueueRules::default()
            },
            is_durable: true,
            is_auto_delete: false,
        };
        self.content.topology.add_queue(QueueId(list.0), remnant);
        self.content.letters.adopt(list);
    }

    pub(super) fn drop_abandoned_letters(&mut self) {
        for _ in 0..CLEANUP_STEP + self.content.messages.new_count() {
            let Some(id) = self.content.letters.next_abandoned() else { break };
            let letter = self.content.letters.take_postponed(id);
            self.content.remove_timer(Purpose::Retry(letter.queue, id));
            self.drop_with_queue(&letter);
        }
    }

    /// Ends a letter that has neither a queue nor a remnant.
    fn drop_with_queue(&mut self, letter: &Letter) {
        let is_purged = self.content.topology.queues.get(letter.queue).is_some();
        let reason = if is_purged { DropReason::Purged } else { DropReason::QueueDeleted };
        self.content.counters.count_dropped(reason, 1);
        self.content.messages.release(letter.message);
    }

    fn postpone(&mut self, letter: Letter, deadline: Deadline) {
        if !self.content.has_place_for_letters(letter.list) {
            self.create_remnant(letter.list, &letter.queue_name);
        }
        let id = LetterId(self.content.counters.next_id());
        self.set_timer(Purpose::Retry(letter.queue, id), deadline);
        self.content.letters.push(id, Letter { is_postponed: true, ..letter });
    }

    /// A letter that may wait goes to all its queues, or to none.
    fn route_letter(&mut self, letter: &Letter, may_wait: bool) -> Result<Routed, DropReason> {
        let exchange = match &*letter.route.exchange {
            "" => None,
            name => Some(self.content.topology.exchange_named(name).ok_or(DropReason::Unroutable)?),
        };
        let stored = self.compose(letter).ok_or(DropReason::Unroutable)?;
        let headers = stored.message.properties.headers();
        let mut reached =
            self.route(exchange, &stored, &headers, &mut Steps::default()).or(Err(DropReason::Overload))?;
        if reached.count() == 0 {
            return Err(DropReason::Unroutable);
        }
        let trail = Trail::new(&headers, self.content.has_safeguards());
        reached.queues.retain(|queue| !trail.has(&self.content.topology.queues[*queue].name));
        if reached.count() == 0 {
            return Err(DropReason::Cycle);
        }
        let body_bytes = stored.message.body.len() as u64;
        let is_full = |queue: &QueueId| match letter.route.strategy {
            Strategy::UnlessFiltered => self.would_drop_forwarded(*queue, body_bytes),
            _ => self.refuses_forwarded(*queue, body_bytes),
        };
        if may_wait && reached.queues.iter().any(is_full) {
            return Err(DropReason::MaxLength);
        }
        Ok(Routed { stored, ttl_ms: None, reached })
    }

    fn compose(&mut self, letter: &Letter) -> Option<Stored> {
        let stored = self.content.messages.read(letter.message, self.store)?;
        self.work += stored.message.size() / COPY_WORK_BYTES;
        let death =
            Death { queue: &letter.queue_name, reason: letter.reason, time_ms: self.content.counters.now_ms };
        Some(death.letter(stored, &letter.route))
    }
}
