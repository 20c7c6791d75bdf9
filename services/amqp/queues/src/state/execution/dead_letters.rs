//! Routes dead letters. A letter ends in the same step in which its queues get the new message, so no failure
//! can lose or repeat it.

use super::Execution;
use super::publishing::Routed;
use crate::deaths::{Death, Trail};
use crate::drops::DropReason;
use crate::limits::{CLEANUP_STEP, COPY_WORK_BYTES};
use crate::matching::Steps;
use crate::state::letters::Letter;
use crate::state::records::LetterId;
use crate::state::timers::{Deadline, Purpose};
use crate::stored::Stored;

/// The pause between the attempts of the strategy `at-least-once` doubles within these bounds.
const FIRST_RETRY_MS: u64 = 1_000;
const LAST_RETRY_MS: u64 = 180_000;

impl Execution<'_> {
    /// `waited` is the deadline that has ended. It has no duration before the first attempt.
    pub(super) fn forward(&mut self, letter: Letter, waited: Deadline) {
        let has_queue = self.content.lists.is_owned(letter.list);
        if letter.is_postponed && !has_queue {
            return self.drop_with_queue(&letter);
        }
        let may_wait = letter.route.is_at_least_once && has_queue;
        let message = letter.message;
        match self.route_letter(&letter, may_wait) {
            Ok(routed) => {
                match self.content.shortage(
                    message,
                    routed.reached.count(),
                    waited.is_stalled(),
                    self.quota_bytes,
                ) {
                    None => _ = self.enqueue(routed),
                    Some(lacks) if has_queue => {
                        return self.postpone(letter, Deadline::Stalled { lacks, message });
                    }
                    // It would have waited in its queue, and has ended with the other messages there.
                    Some(_) => return self.drop_with_queue(&letter),
                }
            }
            Err(reason) if may_wait && reason != DropReason::Cycle => {
                let pause_ms = waited.duration().saturating_mul(2).clamp(FIRST_RETRY_MS, LAST_RETRY_MS);
                return self.postpone(letter, Deadline::After(pause_ms));
            }
            Err(reason) => self.content.counters.count_dropped(reason, 1),
        }
        self.content.messages.release(message);
    }

    pub(super) fn drop_abandoned_letters(&mut self) {
        for _ in 0..CLEANUP_STEP + self.content.messages.new_count() {
            let Some(id) = self.content.letters.next_abandoned() else { break };
            let letter = self.content.letters.take_postponed(id);
            self.content.remove_timer(Purpose::Retry(letter.queue, id));
            self.drop_with_queue(&letter);
        }
    }

    /// Ends a letter whose queue has been purged or deleted.
    fn drop_with_queue(&mut self, letter: &Letter) {
        let is_purged = self.content.topology.queues.get(letter.queue).is_some();
        let reason = if is_purged { DropReason::Purged } else { DropReason::QueueDeleted };
        self.content.counters.count_dropped(reason, 1);
        self.content.messages.release(letter.message);
    }

    fn postpone(&mut self, letter: Letter, deadline: Deadline) {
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
        let trail = Trail::new(&headers);
        reached.queues.retain(|queue| !trail.has(&self.content.topology.queues[*queue].name));
        if reached.count() == 0 {
            return Err(DropReason::Cycle);
        }
        if may_wait
            && reached.queues.iter().any(|queue| self.refuses(*queue, 1, stored.message.body.len() as u64))
        {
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
