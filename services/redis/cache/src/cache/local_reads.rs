//! Reads from a follower's table, and the proof that this table is recent enough.
//!
//! A read that the group confirms gives a *mark*: all that was committed when it was requested lies before an
//! offset of the journal. The table follows the journal with a delay, so a mark counts once it gets there.

use alloc::vec::Vec;

use quorate_commands::{Answer, LocalCall};

use super::{Cache, Role};
use crate::contract::{Clock, Mark, Output};
use crate::rules::Rules;

/// The shortest interval between two requests for a new `Mark`, which shows how current the table is.
const MIN_RENEWAL_MS: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct LocalReads {
    /// The last two `Mark`s, oldest first. The older is used until the table has reached the newer one's
    /// offset.
    marks: [Option<Mark>; 2],
    requested_ms: Option<u64>,
    is_requesting: bool,
}

impl LocalReads {
    pub fn on_mark(&mut self, mark: Option<Mark>) {
        self.is_requesting = false;
        if mark.is_some() {
            self.marks = [self.marks[1], mark];
        }
    }

    fn is_within(&self, bound_ms: u64, offset: u64, now_ms: u64) -> bool {
        let is_recent = |mark: &Mark| now_ms.saturating_sub(mark.requested_ms) < bound_ms;
        self.marks.iter().flatten().any(|mark| mark.end <= offset && is_recent(mark))
    }

    /// Returns true if a new `Mark` is due. The caller must then request it with `Output::Confirm`.
    fn renew(&mut self, bound_ms: u64, now_ms: u64) -> bool {
        let interval_ms = MIN_RENEWAL_MS.max(bound_ms / 2);
        let is_due = !self.is_requesting && self.requested_ms.is_none_or(|ms| now_ms - ms >= interval_ms);
        if is_due {
            self.is_requesting = true;
            self.requested_ms = Some(now_ms);
        }
        is_due
    }
}

impl<R: Rules> Cache<R> {
    /// Answers the first requests of a call from a follower's table. Returns `None` if the call must go to
    /// the leader, as even a read must if it would take long or if the table is not known to be recent
    /// enough.
    pub fn read_locally(&mut self, call: LocalCall, clock: Clock, out: &mut Vec<Output>) -> Option<Answer> {
        self.begin_step(clock);
        if !matches!(self.role, Role::Follower) || !self.is_loaded() || self.engine.table().is_loading() {
            return None;
        }
        let conditions = self.conditions(false)?;
        let offset = self.replay.offset;
        if self.engine.table_mut().take_system_change() {
            self.engine.read_system();
        }
        self.engine.run_locally(call, conditions, &mut |bound_ms| {
            if self.local_reads.renew(bound_ms, self.now_ms) {
                out.push(Output::Confirm(self.confirmations));
                self.confirmations += 1;
            }
            self.local_reads.is_within(bound_ms, offset, self.now_ms)
        })
    }
}
