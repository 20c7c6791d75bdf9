//! Executes the leader's entry that brings the time, and sets the timers that it fires.

use alloc::collections::VecDeque;

use quorate_amqp_wire::Exception;

use super::Execution;
use crate::arguments::precondition_failed;
use crate::limits::ENTRY_WORK;
use crate::state::clients::Channel;
use crate::state::records::{QueueId, TimerId};
use crate::state::timers::{Deadline, Purpose, Timer};

/// How often a queue that has reached its `x-expires` checks whether its dead letters have left.
const OWED_LETTERS_INTERVAL_MS: u64 = 1_000;

impl Execution<'_> {
    /// Each of the parts may do the work of an entry, so that none of them starves another.
    pub(super) fn expire(&mut self, now_ms: u64, last_id: u64, leading_since_ms: u64) {
        self.set_time(now_ms);
        self.set_arrival(last_id, now_ms);
        self.content.ages.mark(&self.content.messages, last_id, now_ms);
        for has_source in [false, true] {
            self.start_timers(has_source, last_id, now_ms);
        }
        self.work = 0;
        while self.work < ENTRY_WORK
            && let Some(timer) = self.content.next_to_resume(self.quota_bytes)
        {
            self.run_and_dispatch(|this| this.fire(timer));
        }
        self.work = 0;
        while self.work < ENTRY_WORK
            && let Some(timer) = self.content.timers.next_due(None, now_ms)
        {
            self.run_and_dispatch(|this| this.fire_or_extend(timer, leading_since_ms));
        }
        self.fire_by_source(now_ms);
        self.work = 0;
        while self.work < ENTRY_WORK
            && let Some(letter) = self.content.letters.pop(|| self.content.counters.next_id())
        {
            self.run_and_dispatch(|this| this.forward(letter, Deadline::After(0)));
        }
    }

    /// Takes the leader's time.
    pub(super) fn set_time(&mut self, now_ms: u64) {
        self.content.counters.now_ms = now_ms;
        self.proposed_ms = now_ms;
    }

    pub(super) fn set_arrival(&mut self, last_id: u64, time_ms: u64) {
        let is_paged = self.content.has_safeguards();
        self.content.arrivals.set_time(last_id, time_ms, is_paged);
    }

    fn start_timers(&mut self, has_source: bool, last_id: u64, now_ms: u64) {
        self.work = 0;
        while self.work < ENTRY_WORK
            && let Some(timer) = self.content.timers.next_unstarted(has_source, last_id)
        {
            self.run_and_dispatch(|this| match timer.deadline.duration() {
                0 => this.fire(timer),
                duration => this.set_timer(
                    timer.purpose,
                    Deadline::At { time: now_ms.saturating_add(duration), duration },
                ),
            });
        }
    }

    /// The sources take turns timer by timer, and the next entry continues where this one stops.
    fn fire_by_source(&mut self, now_ms: u64) {
        self.work = 0;
        let mut sources =
            VecDeque::from(self.content.timers.due_sources(now_ms, self.content.counters.last_source));
        while self.work < ENTRY_WORK
            && let Some(source) = sources.pop_front()
        {
            let Some(timer) = self.content.timers.next_due(Some(source), now_ms) else { continue };
            self.run_and_dispatch(|this| this.fire(timer));
            self.content.counters.last_source = source;
            sources.push_back(source);
        }
    }

    pub(super) fn set_timer(&mut self, purpose: Purpose, deadline: Deadline) {
        let id = TimerId(self.content.counters.next_id());
        self.content.add_timer(id, Timer { purpose, deadline });
    }

    /// Notes a use of a queue. Its `x-expires` begins anew, and runs only while it has no consumer.
    pub(super) fn renew(&mut self, queue: QueueId) {
        let Some(expires_ms) = self.content.topology.queues[queue].rules.expires_ms else { return };
        if self.content.clients.consumers_by_queue().count(queue) == 0 {
            self.set_timer(Purpose::Unused(queue), Deadline::After(expires_ms));
        } else {
            self.content.timers.cancel(Purpose::Unused(queue));
        }
    }

    /// Ends the grace of an auto-delete queue whose clients are back.
    pub(super) fn end_grace(&mut self, queue: QueueId) {
        if self.content.has_safeguards() && self.content.topology.queues[queue].is_auto_delete {
            self.content.timers.cancel(Purpose::Unused(queue));
        }
    }

    /// A timer that waits for a client must have run for its whole duration while clients could act.
    fn fire_or_extend(&mut self, timer: Timer, leading_since_ms: u64) {
        let duration = timer.deadline.duration();
        let time = leading_since_ms.saturating_add(duration);
        if matches!(timer.purpose, Purpose::Unused(_) | Purpose::Delivery(..))
            && time > self.content.counters.now_ms
        {
            self.set_timer(timer.purpose, Deadline::At { time, duration });
        } else {
            self.fire(timer);
        }
    }

    fn fire(&mut self, Timer { purpose, deadline }: Timer) {
        self.content.remove_timer(purpose);
        match purpose {
            Purpose::Head(queue) => self.to_dispatch.push_back(queue),
            Purpose::Unused(queue) if self.owes_dead_letters(queue) => {
                self.set_timer(purpose, Deadline::After(OWED_LETTERS_INTERVAL_MS))
            }
            Purpose::Unused(queue) => self.remove_queue(queue),
            Purpose::Delivery(channel, _) => {
                let Channel { connection, number, .. } = self.content.clients.channels[channel];
                self.raise(connection, number, timed_out(number, deadline.duration()));
            }
            Purpose::Delay(exchange, message) => self.end_delay(exchange, message, deadline),
            Purpose::Retry(_, letter) => self.retry(letter, deadline),
        }
    }
}

fn timed_out(channel: u16, timeout_ms: u64) -> Exception {
    precondition_failed(format_args!(
        "delivery acknowledgement on channel {channel} timed out. Timeout value used: {timeout_ms} ms. This \
         timeout value can be configured, see consumers doc guide to learn more"
    ))
}
