//! Reads history for lagging watchers.
//!
//! Lagging watchers are served in turn, one batch each. If a watcher's range has few keys, the changes of
//! these keys are looked up in the index, for that watcher alone. Otherwise a range of revisions is scanned.
//! That scan also serves the other queued watchers, except those that lag further behind. So when hundreds of
//! watchers reconnect and need about the same revisions, those revisions are read only once.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Hub, Status, StreamId, WatchEvent, WatcherKey, before, size};
use crate::record::{Event, Record, Revision};
use crate::span::Span;
use crate::state::{RevisionRange, State};
use crate::storage::Storage;

/// The events that one scan of history collects for one watcher.
#[derive(Default)]
struct Batch {
    events: Vec<WatchEvent>,
    bytes: usize,
    /// The revision (`Revision::main`) at which the batch reached its size limit, or `None` if the batch
    /// still has room. Events of later revisions are not added.
    closed: Option<i64>,
}

/// One scan of history, with the batches that it fills for the watchers.
struct Round<'h, S> {
    hub: &'h Hub,
    state: &'h State<S>,
    batches: BTreeMap<WatcherKey, Batch>,
    open: usize,
    read: usize,
}

impl Hub {
    /// Reads history for lagging watchers, until about `budget` records have been read or nothing is left to
    /// do. Returns true if work remains. The host should then call again, and may release its lock on the
    /// state in between.
    ///
    /// A call exceeds `budget` by at most the records of one batch.
    pub fn catch_up<S: Storage>(&mut self, state: &State<S>, budget: usize) -> bool {
        let mut spent = 0;
        while spent < budget
            && let Some((_, who)) = self.queue.first_key_value()
        {
            match self.serve(*who, state) {
                Some(read) => spent += 1 + read,
                None => break,
            }
        }
        self.has_lagging()
    }

    /// Serves the first watcher in the queue of lagging watchers. Returns the number of records read, or
    /// `None` if `state` has not yet reached the next revision that the watcher needs.
    fn serve<S: Storage>(&mut self, first: WatcherKey, state: &State<S>) -> Option<usize> {
        let from = self.watcher(first).map_or(0, |watcher| watcher.next);
        if self.is_full(first.stream) {
            self.lag(first);
            return Some(0);
        }
        if from < state.compact_revision() {
            self.cancel_compacted(first, state.compact_revision());
            return Some(0);
        }
        let to = self.published.min(state.revision());
        if from > to {
            return None;
        }
        let stretch = RevisionRange { from, to, max_revisions: self.options.batch_revisions.max(1) };
        let (next, batches, read) = self.gather(first, stretch, state);
        for (who, batch) in batches {
            self.finish(who, batch, next, who == first);
        }
        Some(read)
    }

    /// Reads the revisions in `stretch` for the first watcher in the queue of lagging watchers. If this needs
    /// a full scan rather than index lookups, the scan also serves other queued watchers. Returns the first
    /// unread revision, each watcher's batch of events, and the number of records read.
    fn gather<S: Storage>(
        &self,
        first: WatcherKey,
        stretch: RevisionRange,
        state: &State<S>,
    ) -> (i64, BTreeMap<WatcherKey, Batch>, usize) {
        let range = self.watcher(first).map(|watcher| &watcher.range);
        let mut round = Round::new(self, state, [first]);
        let narrow = range.and_then(|range| {
            state
                .walk_narrow(Span::from(range), stretch, &mut |revision, record| round.read(revision, record))
        });
        let next = narrow.unwrap_or_else(|| {
            round = Round::new(self, state, self.fellows(first, stretch.from));
            state.walk(stretch, &mut |revision, record| round.read(revision, record))
        });
        (next, round.batches, round.read)
    }

    /// Returns the watchers that share a scan from revision `from`. These are `first`, and every other queued
    /// watcher that needs no earlier revision and has room in its stream.
    fn fellows(&self, first: WatcherKey, from: i64) -> Vec<WatcherKey> {
        let mut fellows = Vec::new();
        let mut room: BTreeMap<StreamId, usize> = BTreeMap::new();
        for who in self.queue.values() {
            let (Some(stream), Some(watcher)) = (self.streams.get(&who.stream), self.watcher(*who)) else {
                continue;
            };
            let left = room.entry(who.stream).or_insert_with(|| stream.room());
            if *who == first || (*left > 0 && watcher.next >= from) {
                *left = left.saturating_sub(1);
                fellows.push(*who);
            }
        }
        fellows
    }

    /// Sends a watcher its batch of past events, which comes from a scan of history that ended before
    /// revision `next`. Marks the watcher as synced (no longer lagging) if it has caught up. `first` is true
    /// for the watcher at the head of the queue, which is requeued if it still lags.
    fn finish(&mut self, who: WatcherKey, batch: Batch, next: i64, first: bool) {
        let published = self.published;
        let Some(watcher) = self.watcher_mut(who) else { return };
        watcher.next = watcher.next.max(batch.closed.map_or(next, |last| last + 1));
        let reached = watcher.next - 1;
        let status = watcher.status;
        if !batch.events.is_empty() {
            self.send_events(who, reached.min(published), batch.events);
        }
        if reached >= published {
            if let Status::Queued(ticket) = status {
                self.queue.remove(&ticket);
            }
            if let Some(watcher) = self.watcher_mut(who) {
                watcher.status = Status::Synced;
            }
        } else if first || self.is_full(who.stream) {
            self.lag(who);
        }
    }
}

impl<'h, S: Storage> Round<'h, S> {
    fn new(hub: &'h Hub, state: &'h State<S>, who: impl IntoIterator<Item = WatcherKey>) -> Self {
        let batches: BTreeMap<_, _> = who.into_iter().map(|who| (who, Batch::default())).collect();
        Round { hub, state, open: batches.len(), batches, read: 0 }
    }

    /// Adds a record to the batch of each watcher that wants it. Returns false once every batch has reached
    /// its size limit.
    fn read(&mut self, revision: Revision, record: Record) -> bool {
        self.read += 1;
        let mut found = Vec::new();
        self.hub.interests.watchers(record.key(), &mut found);
        let event = Event { revision, record };
        let mut previous = None;
        for who in found {
            let (Some(batch), Some(watcher)) = (self.batches.get_mut(&who), self.hub.watcher(who)) else {
                continue;
            };
            let past = batch.closed.is_some_and(|last| last < revision.main);
            if past || revision.main < watcher.next || !watcher.wants(&event) {
                continue;
            }
            let previous = match watcher.prev_kv {
                true => previous.get_or_insert_with(|| before(self.state, &event)).clone(),
                false => None,
            };
            let event = (event.clone(), previous);
            batch.bytes += size::of_event(&event);
            batch.events.push(event);
            if batch.bytes >= self.hub.options.batch_bytes && batch.closed.is_none() {
                batch.closed = Some(revision.main);
                self.open -= 1;
            }
        }
        self.open > 0
    }
}
