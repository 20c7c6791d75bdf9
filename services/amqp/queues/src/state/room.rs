//! Keeps dead letters and delayed messages from growing a virtual host without end.
//!
//! Routing either of them stores a new message, and releases the old one. Blocking publishers does not stop
//! that, so one that needs what the virtual host lacks is *stalled*: it gets a timer without a time.
//!
//! | it needs | if | it resumes when |
//! |---|---|---|
//! | bytes | the old message has other references | there is room, or it has the last reference |
//! | references | it reaches more than one queue or exchange | there is room |
//!
//! One that needs neither only moves, and is never stalled, so it can overtake those that are. A dead letter
//! that moves still grows by its headers, which [`MAX_DEATHS`](crate::limits::MAX_DEATHS) bounds.

use super::Content;
use super::records::TimerId;
use super::timers::{Deadline, Purpose, Resource, Timer};
use crate::limits::{HEADROOM_FRACTION, MAX_REFERENCES, MIN_HEADROOM_BYTES};
use crate::output::MessageId;

impl Content {
    /// Returns what is lacking to route a message to this many targets. Unless it has been stalled before, it
    /// also waits behind those that are.
    pub(super) fn shortage(
        &self,
        message: MessageId,
        targets: usize,
        was_stalled: bool,
        quota_bytes: u64,
    ) -> Option<Resource> {
        let needs =
            [(Resource::Bytes, self.messages.is_shared(message)), (Resource::References, targets > 1)];
        let is_lacking = |resource| {
            !self.has_room(resource, quota_bytes)
                || !was_stalled && self.timers.first_stalled(resource).is_some()
        };
        needs.into_iter().find(|(resource, is_needed)| *is_needed && is_lacking(*resource)).map(|it| it.0)
    }

    /// Returns a stalled timer whose shortage has ended.
    pub(super) fn next_to_resume(&self, quota_bytes: u64) -> Option<Timer> {
        let with_room =
            [Resource::Bytes, Resource::References].into_iter().filter(|it| self.has_room(*it, quota_bytes));
        let oldest = with_room.filter_map(|resource| self.timers.first_stalled(resource)).min();
        oldest.or_else(|| self.messages.next_unshared()).map(|id| self.timers.get(id))
    }

    /// Sets a timer that may be stalled. A stalled one must stand for a reference, and replace no other.
    pub(super) fn add_timer(&mut self, id: TimerId, timer: Timer) {
        if let Deadline::Stalled { lacks: Resource::Bytes, message } = timer.deadline {
            self.messages.watch(message, id);
        }
        self.timers.set(id, timer);
    }

    /// Cancels a timer that may be stalled.
    pub(super) fn remove_timer(&mut self, purpose: Purpose) {
        if let Some(id) = self.timers.find(purpose)
            && let Deadline::Stalled { message, .. } = self.timers.get(id).deadline
        {
            self.messages.unwatch(message, id);
        }
        self.timers.cancel(purpose);
    }

    fn has_room(&self, resource: Resource, quota_bytes: u64) -> bool {
        match resource {
            Resource::Bytes => {
                let headroom_bytes = MIN_HEADROOM_BYTES.max(quota_bytes / HEADROOM_FRACTION);
                self.messages.bytes() < quota_bytes.saturating_add(headroom_bytes)
            }
            Resource::References => self.references() < MAX_REFERENCES + MAX_REFERENCES / HEADROOM_FRACTION,
        }
    }
}
