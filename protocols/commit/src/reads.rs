//! Reads as of a timestamp, and closed timestamps.
//!
//! A timestamp is *closed* at a site once no further transaction can commit there with that timestamp or an
//! earlier one. This means that all transactions that are prepared now, or will prepare in the future, have
//! later timestamps. So a read at a closed timestamp needs no lock, sees no undecided data, and always
//! returns the same result. Reading several sites at the same closed timestamp gives a consistent snapshot.
//! Any replica can serve such a read.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::contract::{Effect, Effects, Refusal};
use crate::ids::{ReadId, Timestamp};
use crate::record::Record;
use crate::rules::Rules;
use crate::step::Step;
use crate::work::Resource;

impl<S: Resource, R: Rules> Step<'_, S, R> {
    pub(crate) fn read(&mut self, read: ReadId, at: Timestamp, payload: Bytes, effects: &mut Effects) {
        if at <= self.state.closed {
            effects.push(Effect::ReadDone { read, answer: self.state.resource.read(at, &payload) });
        } else if self.reads.waiting.len() >= self.config.max_reads {
            effects.push(Effect::ReadRefused { read, why: Refusal::Overloaded });
        } else {
            self.reads.waiting.insert((at, read), (payload, self.ticks + self.config.read_ticks));
        }
    }

    /// Serves the reads whose timestamps are closed, which means that nothing more can commit at or before
    /// them.
    pub(crate) fn serve_reads(&mut self, effects: &mut Effects) {
        while let Some(entry) = self.reads.waiting.first_entry()
            && entry.key().0 <= self.state.closed
        {
            let ((at, read), (payload, _)) = entry.remove_entry();
            effects.push(Effect::ReadDone { read, answer: self.state.resource.read(at, &payload) });
        }
    }

    /// Refuses reads that have waited too long.
    pub(crate) fn expire_reads(&mut self, effects: &mut Effects) {
        let late = |(_, (_, deadline)): &(&(Timestamp, ReadId), &(Bytes, u64))| *deadline <= self.ticks;
        let late: Vec<_> = self.reads.waiting.iter().filter(late).map(|(key, _)| *key).collect();
        for key in late {
            self.reads.waiting.remove(&key);
            effects.push(Effect::ReadRefused { read: key.1, why: Refusal::NotClosed });
        }
    }

    /// Proposes to advance the closed timestamp, at or before which nothing more commits. This happens
    /// periodically, or when a read waits for it. Does nothing if the timestamp cannot advance, for example
    /// because a prepared transaction holds it back.
    pub(crate) fn tick_closing(&mut self, effects: &mut Effects) {
        let wanted = !self.reads.waiting.is_empty();
        let due = self.config.close_ticks > 0 && self.ticks >= self.reads.close_at;
        if !wanted && !due {
            return;
        }
        self.reads.close_at = self.ticks + self.config.close_ticks;
        let lag = if wanted { 0 } else { self.config.close_lag };
        let ts = Timestamp(self.now.0.saturating_sub(lag));
        let first = self.state.prepared.values().map(|prepared| prepared.ts.prev()).min();
        if ts.min(first.unwrap_or(ts)) > self.state.closed {
            self.propose(Record::Close { ts }, effects);
        }
    }
}
