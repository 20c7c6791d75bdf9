//! Reads history for lagging watchers.
//!
//! Lagging watchers are served in turn, one batch each. If a watcher's range has few keys, the changes of
//! these keys are looked up in the index. That lookup also serves the watchers directly behind it in the
//! queue, if they need the same messages. If the range has many keys, a range of revisions is scanned
//! instead. That scan also serves the other queued watchers, except those that lag further behind. So when
//! hundreds of watchers reconnect and need about the same revisions, those revisions are read only once.
//! Watchers that need the same messages share one batch.
//!
//! The host encodes each batch separately, so the total size of a scan's batches must be bounded. Once that
//! total reaches a stream's capacity in bytes, the scan finishes the current revision and ends. A batch that
//! would take the total beyond twice the capacity is dropped, and its watchers stay in the queue.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::interest::Interests;
use super::response::Response;
use super::stream::{View, Watcher};
use super::{Hub, Status, StreamId, WatchEvent, WatcherKey, before, size};
use crate::record::{Event, Record, Revision};
use crate::span::Span;
use crate::state::{RevisionRange, State};
use crate::storage::Storage;

/// The events that one scan of history collects for watchers that need the same messages.
struct Batch {
    watchers: Vec<WatcherKey>,
    /// The first revision that these watchers need.
    from: i64,
    view: View,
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
    /// The batches, each identified by its first watcher. `interests` indexes their key ranges under the same
    /// identifiers.
    batches: BTreeMap<WatcherKey, Batch>,
    interests: Interests,
    /// Identifies the batch of the first watcher in the queue of lagging watchers. Unlike the others, this
    /// batch is not dropped when the batches grow too large.
    head: Option<WatcherKey>,
    /// The total size of the batches.
    bytes: usize,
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
        let mut served = BTreeMap::new();
        for (id, batch) in batches {
            let next = batch.from.max(batch.closed.map_or(next, |last| last + 1));
            let response = self.response((next - 1).min(self.published), batch.events, batch.view);
            served.extend(batch.watchers.into_iter().map(|who| (who, (response.clone(), next, id == first))));
        }
        for (who, (response, next, is_first)) in served {
            self.finish(who, &response, next, is_first);
        }
        Some(read)
    }

    /// Reads the revisions in `stretch` for the first watcher in the queue of lagging watchers. If this needs
    /// a full scan rather than index lookups, the scan also serves other queued watchers. Returns the first
    /// unread revision, the batches of events, and the number of records read.
    fn gather<S: Storage>(
        &self,
        first: WatcherKey,
        stretch: RevisionRange,
        state: &State<S>,
    ) -> (i64, BTreeMap<WatcherKey, Batch>, usize) {
        let range = self.watcher(first).map(|watcher| &watcher.range);
        let needs = |who| self.watcher(who).map(Watcher::needs);
        let alike = self.queue.values().take_while(|who| needs(**who) == needs(first)).count();
        let mut round = Round::new(self, state, self.fellows(alike, stretch.from));
        let narrow = range.and_then(|range| {
            state
                .walk_narrow(Span::from(range), stretch, &mut |revision, record| round.read(revision, record))
        });
        let next = narrow.unwrap_or_else(|| {
            round = Round::new(self, state, self.fellows(self.queue.len(), stretch.from));
            state.walk(stretch, &mut |revision, record| round.read(revision, record))
        });
        (next, round.batches, round.read)
    }

    /// Returns the watchers that can share a scan from revision `from`. Only the first `count` watchers in
    /// the queue are considered. A watcher qualifies if it needs no earlier revision and its stream has room.
    fn fellows(&self, count: usize, from: i64) -> Vec<WatcherKey> {
        let mut fellows = Vec::new();
        let mut room: BTreeMap<StreamId, usize> = BTreeMap::new();
        for who in self.queue.values().take(count) {
            let (Some(stream), Some(watcher)) = (self.streams.get(&who.stream), self.watcher(*who)) else {
                continue;
            };
            let left = room.entry(who.stream).or_insert_with(|| stream.room());
            if *left > 0 && watcher.next >= from {
                *left -= 1;
                fellows.push(*who);
            }
        }
        fellows
    }

    /// Sends a watcher its past events before revision `next`, and marks it as synced if it has caught up.
    /// `is_first` is true if the watcher is in the batch at the head of the queue. Such a watcher is requeued
    /// if it still lags.
    fn finish(&mut self, who: WatcherKey, response: &Response, next: i64, is_first: bool) {
        let Some(watcher) = self.watcher_mut(who) else { return };
        watcher.next = next;
        let status = watcher.status;
        if !response.is_empty() {
            self.send_events(who, response);
        }
        if next > self.published {
            if let Status::Queued(ticket) = status {
                self.queue.remove(&ticket);
            }
            if let Some(watcher) = self.watcher_mut(who) {
                watcher.status = Status::Synced;
            }
        } else if is_first || self.is_full(who.stream) {
            self.lag(who);
        }
    }
}

impl<'h, S: Storage> Round<'h, S> {
    fn new(hub: &'h Hub, state: &'h State<S>, watchers: Vec<WatcherKey>) -> Self {
        let mut firsts = BTreeMap::new();
        let mut batches = BTreeMap::new();
        let mut interests = Interests::default();
        let head = watchers.first().copied();
        for who in watchers {
            let Some(watcher) = hub.watcher(who) else { continue };
            let first = *firsts.entry(watcher.needs()).or_insert(who);
            let batch = batches.entry(first).or_insert_with(|| {
                interests.add(&watcher.range, first);
                let Watcher { next: from, view, .. } = *watcher;
                Batch { watchers: Vec::new(), from, view, events: Vec::new(), bytes: 0, closed: None }
            });
            batch.watchers.push(who);
        }
        Round { hub, state, open: batches.len(), batches, interests, head, bytes: 0, read: 0 }
    }

    /// Adds a record to each batch that wants it. Returns false if the scan should end with this revision.
    fn read(&mut self, revision: Revision, record: Record) -> bool {
        self.read += 1;
        let max_bytes = self.hub.options.stream_bytes.max(self.hub.options.batch_bytes);
        let mut found = Vec::new();
        self.interests.each_range(record.key(), &mut |firsts| found.push(firsts));
        let event = Event { revision, record };
        let mut previous = None;
        for first in found.into_iter().flatten() {
            let Some(batch) = self.batches.get_mut(first) else { continue };
            let past = batch.closed.is_some_and(|last| last < revision.main);
            if past || revision.main < batch.from || !batch.view.wants(&event) {
                continue;
            }
            let previous = match batch.view.prev_kv {
                true => previous.get_or_insert_with(|| before(self.state, &event)).clone(),
                false => None,
            };
            let event = (event.clone(), previous);
            let bytes = size::of_event(&event);
            if (self.bytes + bytes) / 2 > max_bytes && self.head != Some(*first) {
                self.bytes -= batch.bytes;
                self.open -= usize::from(batch.closed.is_none());
                self.batches.remove(first);
                continue;
            }
            self.bytes += bytes;
            batch.bytes += bytes;
            batch.events.push(event);
            if batch.bytes >= self.hub.options.batch_bytes && batch.closed.is_none() {
                batch.closed = Some(revision.main);
                self.open -= 1;
            }
        }
        self.open > 0 && self.bytes < max_bytes
    }
}
