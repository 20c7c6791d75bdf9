//! Routes dead letters. A letter ends in the same step in which its queues get the new message, so no failure
//! can lose or repeat it.
//!
//! From level 8 on, a letter that no queue takes waits, whatever the cause, unless its strategy is
//! `at-most-once`. Bindings that filter letters out on purpose cannot be told from a mistyped routing key.

use quorate_amqp_wire::{ShortString, Table};

use super::Execution;
use super::publishing::Routed;
use crate::deaths::{Death, Trail};
use crate::drops::DropReason;
use crate::limits::{CLEANUP_STEP, COPY_WORK_BYTES};
use crate::matching::Steps;
use crate::rules::{DeadLetterRoute, Overflow, QueueRules, Strategy};
use crate::state::letters::{Letter, remnant_name};
use crate::state::records::{ExchangeId, LetterId, ListId, QueueId};
use crate::state::timers::{Deadline, Purpose};
use crate::state::topology::Queue;
use crate::stored::Stored;

const FIRST_RETRY_MS: u64 = 1_000;
const LAST_RETRY_MS: u64 = 180_000;

/// Returns the pause before the next attempt to place a message. It doubles within bounds.
fn next_attempt(waited: Deadline) -> Deadline {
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

    /// From level 8 on, the letter takes the present route of its queue, or of a successor with that name.
    /// Otherwise, correcting a wrong route would not free the letters that wait because of it.
    pub(super) fn retry(&mut self, id: LetterId, waited: Deadline) {
        let mut letter = self.content.letters.take_postponed(id);
        let topology = &self.content.topology;
        if self.content.has_safeguards()
            && let Some(queue) = topology.queue_named(&letter.queue_name)
            && let Some(route) = &topology.queues[queue].rules.dead_letters
        {
            letter.route = DeadLetterRoute { strategy: letter.route.strategy, ..route.clone() };
        }
        self.forward(letter, waited);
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
            Err(reason) if may_wait && (reason != DropReason::Cycle || self.content.has_safeguards()) => {
                return self.postpone(letter, next_attempt(waited));
            }
            Err(reason) => self.content.counters.count_dropped(reason, 1),
        }
        self.content.messages.release(message);
    }

    /// Takes care of the postponed letters of a list that a purge or a deletion of its queue has ended.
    pub(super) fn leave_letters(&mut self, list: ListId, queue: &str) {
        if self.content.has_safeguards() && self.content.letters.postponed_count(list) != 0 {
            self.create_remnant(list, remnant_name(list, queue));
        } else {
            self.content.letters.abandon(list);
        }
    }

    /// A remnant refuses messages, since it can end at any time.
    fn create_remnant(&mut self, list: ListId, name: ShortString) {
        let remnant = Queue {
            name,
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
            self.create_remnant(letter.list, letter.remnant_name());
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
        let routed = match exchange {
            Some(exchange) if letter.is_delayed() => self.route_delayed(exchange, letter.message)?,
            _ => self.route_dead(exchange, letter)?,
        };
        let body_bytes = routed.stored.message.body.len() as u64;
        let is_full = |queue: &QueueId| match self.content.has_safeguards() {
            true => self.would_drop_forwarded(*queue, body_bytes),
            false => self.refuses_forwarded(*queue, body_bytes),
        };
        if may_wait && routed.reached.queues.iter().any(is_full) {
            return Err(DropReason::MaxLength);
        }
        Ok(routed)
    }

    /// Leaves out the queues in which the letter could circle. From level 8 on, one that has lost its
    /// dead-letter exchange is not among them.
    fn route_dead(&mut self, exchange: Option<ExchangeId>, letter: &Letter) -> Result<Routed, DropReason> {
        let stored = self.compose(letter).ok_or(DropReason::Unroutable)?;
        let headers = stored.message.properties.headers();
        let mut reached =
            self.route(exchange, &stored, &headers, &mut Steps::default()).or(Err(DropReason::Overload))?;
        if reached.count() == 0 {
            return Err(DropReason::Unroutable);
        }
        let has_safeguards = self.content.has_safeguards();
        let trail = Trail::new(&headers, has_safeguards);
        reached.queues.retain(|id| {
            let queue = &self.content.topology.queues[*id];
            !trail.has(&queue.name) || has_safeguards && queue.rules.dead_letters.is_none()
        });
        if reached.count() == 0 {
            return Err(DropReason::Cycle);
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
