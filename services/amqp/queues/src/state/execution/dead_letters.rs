//! Routes dead letters. A letter ends in the same step in which its queues get the new message, so no failure
//! can lose or repeat it.

use super::Execution;
use super::publishing::Routed;
use crate::deaths::{Death, Trail};
use crate::drops::DropReason;
use crate::limits::COPY_WORK_BYTES;
use crate::matching::Steps;
use crate::state::letters::Letter;
use crate::state::records::LetterId;
use crate::state::timers::{Deadline, Purpose};
use crate::stored::Stored;

/// The pause between the attempts of the strategy `at-least-once` doubles within these bounds.
const FIRST_RETRY_MS: u64 = 1_000;
const LAST_RETRY_MS: u64 = 180_000;

impl Execution<'_> {
    /// `paused_ms` is the pause since the last attempt, or 0 for the first.
    pub(super) fn forward(&mut self, letter: Letter, paused_ms: u64) {
        // A purge or a deletion of its queue also ends a letter that waits for another attempt.
        let may_wait = letter.route.is_at_least_once && self.content.lists.is_owned(letter.list);
        let routed = match self.content.topology.queues.get(letter.queue) {
            _ if may_wait || !letter.is_postponed => self.route_letter(&letter, may_wait),
            Some(_) => Err(DropReason::Purged),
            None => Err(DropReason::QueueDeleted),
        };
        match routed {
            Ok(routed) => _ = self.enqueue(routed),
            Err(reason) if may_wait && reason != DropReason::Cycle => {
                return self.postpone(letter, paused_ms);
            }
            Err(reason) => self.content.counters.count_dropped(reason, 1),
        }
        self.content.messages.release(letter.message);
    }

    fn postpone(&mut self, letter: Letter, paused_ms: u64) {
        let id = LetterId(self.content.counters.next_id());
        self.content.letters.push(id, Letter { is_postponed: true, ..letter });
        let pause_ms = paused_ms.saturating_mul(2).clamp(FIRST_RETRY_MS, LAST_RETRY_MS);
        self.set_timer(Purpose::Retry(id), Deadline::After(pause_ms));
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
        // The first queue takes over the letter's own reference.
        let further = reached.count().checked_sub(1).ok_or(DropReason::Cycle)?;
        self.check_references(further).or(Err(DropReason::Overload))?;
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
