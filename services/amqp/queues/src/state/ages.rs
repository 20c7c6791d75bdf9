//! About when each message has arrived, so that operators see for how long the oldest of a queue has waited.
//!
//! Ids only grow, so a *mark* of an id and a time dates all messages since the mark before. While messages
//! wait there is one a second, and the older they get, the fewer are kept. A message is never taken for older
//! than it is. Nothing expires by these times: TTLs have exact [arrivals](super::arrivals).

use alloc::vec::Vec;

use super::keys;
use super::messages::Messages;
use super::records::{Records, Writes};
use crate::output::MessageId;

const INTERVAL_MS: u64 = 1_000;

/// With this many, an age of up to a year is at most about a tenth too low.
const MAX_MARKS: usize = 256;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Ages {
    /// The times, by the last id that each covers.
    marks: Records<u64, u64>,
}

impl Ages {
    /// Returns 0 for a message that has no mark yet.
    pub fn age_ms(&self, message: MessageId, now_ms: u64) -> u64 {
        self.marks.first_from(message.0).map_or(0, |(_, time)| now_ms.saturating_sub(*time))
    }

    /// Returns true if a message has no mark, and it is time for the next.
    pub fn needs_mark(&self, messages: &Messages, now_ms: u64) -> bool {
        messages.last().is_some_and(|last| self.is_due(last.0, now_ms))
    }

    /// Dates the messages up to `last_id`, if it is time for the next mark.
    pub fn mark(&mut self, messages: &Messages, last_id: u64, now_ms: u64) {
        if self.is_due(last_id, now_ms) {
            self.remove_unused(messages);
            self.marks.insert(last_id, now_ms);
            self.thin_out(now_ms);
        }
    }

    pub fn load(&mut self, last_id: u64, time: u64) {
        self.marks.insert(last_id, time);
    }

    pub fn mark_stored(&mut self) {
        self.marks.mark_stored();
    }

    /// A virtual host without messages keeps no marks.
    pub fn flush(&mut self, messages: &Messages, writes: &mut Writes) {
        if messages.count() == 0 {
            self.remove_unused(messages);
        }
        self.marks.flush(keys::AGE_MARK, writes);
    }

    fn is_due(&self, id: u64, now_ms: u64) -> bool {
        let latest = self.marks.iter().next_back();
        latest.is_none_or(|(last_id, time)| last_id < id && now_ms.abs_diff(*time) >= INTERVAL_MS)
    }

    fn remove_unused(&mut self, messages: &Messages) {
        let mut first_id = 0;
        for last_id in Vec::from_iter(self.marks.iter().map(|(last_id, _)| last_id)) {
            if !messages.has_any(MessageId(first_id)..=MessageId(last_id)) {
                self.marks.remove(last_id);
            }
            first_id = last_id + 1;
        }
    }

    /// Removes the mark whose neighbours are closest to each other, in proportion to their age.
    fn thin_out(&mut self, now_ms: u64) {
        if self.marks.count() <= MAX_MARKS {
            return;
        }
        let marks = Vec::from_iter(self.marks.iter().map(|(last_id, time)| (last_id, *time)));
        let errors = marks.array_windows().map(|&[(_, before), (last_id, _), (_, after)]| {
            ((u128::from(after.abs_diff(before)) << 32) / (u128::from(now_ms.abs_diff(before)) + 1), last_id)
        });
        if let Some((_, last_id)) = errors.min() {
            self.marks.remove(last_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_marks_date_the_messages_of_a_year() {
        let mut ages = Ages::default();
        let mut messages = Messages::default();
        // The messages follow each other ever more closely, so that every order of magnitude needs marks.
        let true_ages = core::iter::successors(Some(365 * 86_400_000_u64), |age| {
            age.checked_sub(INTERVAL_MS.max(age / 100))
        });
        let true_ages = Vec::from_iter((1..).map(MessageId).zip(true_ages));
        let now_ms = 1_800_000_000_000;
        for (id, age) in &true_ages {
            messages.load(*id, 0);
            ages.mark(&messages, id.0, now_ms - age);
        }
        assert!(true_ages.len() > 4 * MAX_MARKS && ages.marks.count() == MAX_MARKS);
        for (id, age) in true_ages {
            let shown = ages.age_ms(id, now_ms);
            assert!((age * 9 / 10..=age).contains(&shown), "{shown} instead of {age}");
        }

        ages.mark(&Messages::default(), u64::MAX, now_ms + INTERVAL_MS);
        assert_eq!(ages.marks.count(), 1);
    }
}
