//! Routes delayed messages. The bindings at the end of the delay count, and a message's TTL begins then.
//!
//! Such a message has been confirmed, so nobody could be told of a refusal. From level 8 on, it therefore
//! becomes a [letter](crate::state::letters), which waits until its queues take it.

use quorate_amqp_wire::{Exception, ShortString};

use super::Execution;
use super::publishing::Routed;
use crate::delay;
use crate::drops::DropReason;
use crate::limits::{CLEANUP_STEP, COPY_WORK_BYTES};
use crate::matching::Steps;
use crate::output::MessageId;
use crate::rules::{self, DeadLetterRoute, Strategy};
use crate::state::letters::{Letter, delayed_remnant_name};
use crate::state::records::{ExchangeId, ListId, QueueId};
use crate::state::timers::{Deadline, Purpose};

impl Execution<'_> {
    pub(super) fn end_delay(&mut self, exchange: ExchangeId, message: MessageId, ended: Deadline) {
        let was_stalled = ended.is_stalled();
        if self.content.has_safeguards()
            && let Some(record) = self.content.topology.exchanges.get(exchange)
        {
            let letter = self.delayed_letter(record.name.clone(), message);
            return self.forward(letter, if was_stalled { ended } else { Deadline::After(0) });
        }
        match self.route_delayed(exchange, message) {
            Ok(routed) => {
                if let Some(lacks) =
                    self.content.shortage(message, routed.reached.count(), was_stalled, self.quota_bytes)
                {
                    return self
                        .set_timer(Purpose::Delay(exchange, message), Deadline::Stalled { lacks, message });
                }
                self.enqueue_forwarded(routed);
            }
            Err(reason) => self.content.counters.count_dropped(reason, 1),
        }
        self.content.messages.release(message);
    }

    /// The letter belongs to the remnant of its exchange, or to a new one. It counts towards no length limit.
    fn delayed_letter(&mut self, exchange: ShortString, message: MessageId) -> Letter {
        let remnant = self.content.topology.queue_named(&delayed_remnant_name(&exchange));
        let queue = remnant.unwrap_or_else(|| QueueId(self.content.counters.next_id()));
        Letter {
            message,
            body_bytes: 0,
            queue,
            queue_name: ShortString::default(),
            list: ListId(queue.0),
            reason: DropReason::Unroutable,
            route: DeadLetterRoute { exchange, routing_key: None, strategy: Strategy::AtLeastOnce },
            is_postponed: false,
        }
    }

    /// Returns true if a message reaches no queue: neither at once, nor after its delay if the bindings stay
    /// as they are.
    pub(super) fn is_unroutable(&mut self, routed: &Routed, steps: &mut Steps) -> Result<bool, Exception> {
        let Routed { stored, reached, .. } = routed;
        if !reached.queues.is_empty() || reached.delays.is_empty() || !self.content.has_safeguards() {
            return Ok(reached.count() == 0);
        }
        let headers = delay::mark_as_served(&stored.message.properties).headers();
        for (exchange, _) in &reached.delays {
            if self.route(Some(*exchange), stored, &headers, steps)?.count() != 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn drop_abandoned_delays(&mut self) {
        let content = &mut *self.content;
        for _ in 0..CLEANUP_STEP + content.messages.new_count() {
            let Some((exchange, _)) = content.topology.abandoned.first_from(ExchangeId(0)) else { break };
            let Some(message) = content.timers.first_delayed_by(exchange) else {
                content.topology.abandoned.remove(exchange);
                continue;
            };
            content.remove_timer(Purpose::Delay(exchange, message));
            content.messages.release(message);
            content.counters.count_dropped(DropReason::ExchangeDeleted, 1);
        }
    }

    pub(super) fn route_delayed(
        &mut self,
        exchange: ExchangeId,
        message: MessageId,
    ) -> Result<Routed, DropReason> {
        self.content.topology.exchanges.get(exchange).ok_or(DropReason::ExchangeDeleted)?;
        let mut stored = self.content.messages.read(message, self.store).ok_or(DropReason::Unroutable)?;
        self.work += stored.message.size() / COPY_WORK_BYTES;
        stored.message.properties = delay::mark_as_served(&stored.message.properties);
        let headers = stored.message.properties.headers();
        let reached = self
            .route(Some(exchange), &stored, &headers, &mut Steps::default())
            .or(Err(DropReason::Overload))?;
        if reached.count() == 0 {
            return Err(DropReason::Unroutable);
        }
        let ttl_ms = rules::expiration_ms(&stored.message.properties).ok().flatten();
        Ok(Routed { stored, ttl_ms, reached })
    }
}
