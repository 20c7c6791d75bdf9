//! Routes delayed messages. The bindings at the end of the delay count, and a message's TTL begins then.
//!
//! Such a message has been confirmed, so nobody could be told of a refusal. From level 8 on, it therefore
//! waits like a dead letter while one of its queues is full.

use quorate_amqp_wire::Exception;

use super::Execution;
use super::dead_letters::next_attempt;
use super::publishing::Routed;
use crate::drops::DropReason;
use crate::limits::{CLEANUP_STEP, COPY_WORK_BYTES};
use crate::matching::Steps;
use crate::output::MessageId;
use crate::state::records::ExchangeId;
use crate::state::timers::{Deadline, Purpose, Timer};
use crate::{delay, rules};

impl Execution<'_> {
    pub(super) fn end_delay(&mut self, exchange: ExchangeId, message: MessageId, ended: Timer) {
        let was_stalled = ended.deadline.is_stalled();
        let retry = Purpose::DelayRetry(exchange, message);
        let has_waited = ended.purpose == retry;
        let pause = next_attempt(if has_waited { ended.deadline } else { Deadline::After(0) });
        match self.route_delayed(exchange, message) {
            Ok(routed) if self.must_wait_for_queue(&routed) => return self.set_timer(retry, pause),
            // The full queue may be between its deletion and its new binding.
            Err(DropReason::Unroutable) if has_waited => return self.set_timer(retry, pause),
            Ok(routed) => {
                if let Some(lacks) =
                    self.content.shortage(message, routed.reached.count(), was_stalled, self.quota_bytes)
                {
                    return self.set_timer(ended.purpose, Deadline::Stalled { lacks, message });
                }
                self.enqueue_forwarded(routed);
            }
            Err(reason) => self.content.counters.count_dropped(reason, 1),
        }
        self.content.messages.release(message);
    }

    fn must_wait_for_queue(&self, routed: &Routed) -> bool {
        let body_bytes = routed.stored.message.body.len() as u64;
        self.content.has_safeguards()
            && routed.reached.queues.iter().any(|queue| self.would_drop_forwarded(*queue, body_bytes))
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
            let Some((purpose, message)) = content.timers.first_delayed_by(exchange) else {
                content.topology.abandoned.remove(exchange);
                continue;
            };
            content.remove_timer(purpose);
            content.messages.release(message);
            content.counters.count_dropped(DropReason::ExchangeDeleted, 1);
        }
    }

    fn route_delayed(&mut self, exchange: ExchangeId, message: MessageId) -> Result<Routed, DropReason> {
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
