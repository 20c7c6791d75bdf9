//! A watch stream and its watchers.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use bytes::Bytes;

use super::WatchCreate;
use crate::command::KeyRange;
use crate::record::{Event, Record};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The watcher has caught up with the store (it is *synced*), or starts at a future revision.
    Synced,
    /// The watcher lags, and waits in the `Hub`'s queue of watchers that must catch up. The number is its key
    /// in that queue.
    Queued(u64),
    /// The watcher lags, and waits for space in its stream.
    Blocked,
    /// The watcher was cancelled because of a compaction; its id is still in use.
    Dead,
}

/// The options that determine which messages a watcher gets for the changes in its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct View {
    pub prev_kv: bool,
    pub fragment: bool,
    no_put: bool,
    no_delete: bool,
}

impl View {
    /// Returns true unless `no_put` or `no_delete` filters the event out.
    pub fn wants(self, event: &Event) -> bool {
        match event.record {
            Record::Put(_) => !self.no_put,
            Record::Tombstone { .. } => !self.no_delete,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Watcher {
    pub range: KeyRange,
    /// The first revision that the watcher still needs. It is not advanced while the status is `Synced`.
    pub next: i64,
    pub status: Status,
    pub view: View,
    pub progress_notify: bool,
    /// True if the watcher was sent no events since progress notifications were last due.
    pub quiet: bool,
}

impl Watcher {
    /// Creates a watcher that starts at revision `next`.
    pub fn new(request: WatchCreate, next: i64) -> Self {
        Watcher {
            range: compact(&request.range),
            next,
            status: Status::Synced,
            view: View {
                prev_kv: request.prev_kv,
                fragment: request.fragment,
                no_put: request.no_put,
                no_delete: request.no_delete,
            },
            progress_notify: request.progress_notify,
            quiet: true,
        }
    }

    /// Creates a watcher with [`Status::Dead`].
    pub fn dead() -> Self {
        Watcher { status: Status::Dead, ..Watcher::new(WatchCreate::default(), i64::MAX) }
    }

    /// Returns a key for grouping lagging watchers: those with equal keys need the same messages.
    pub fn needs(&self) -> (i64, View, &[u8], &[u8]) {
        (self.next, self.view, &self.range.key, &self.range.end)
    }

    pub fn is_dead(&self) -> bool {
        self.status == Status::Dead
    }

    /// Returns true if the watcher has received everything up to `revision`, the latest revision that has
    /// been published to watchers. Returns false for a watcher that starts after `revision + 1`.
    pub fn has_reached(&self, revision: i64) -> bool {
        self.status == Status::Synced && self.next <= revision + 1
    }
}

/// Copies the bytes of `range`, so that a watcher does not keep the whole buffer of its request alive.
fn compact(range: &KeyRange) -> KeyRange {
    KeyRange { key: Bytes::copy_from_slice(&range.key), end: Bytes::copy_from_slice(&range.end) }
}

#[derive(Clone, Debug)]
pub struct Stream {
    pub watchers: BTreeMap<i64, Watcher>,
    /// The ids of the lagging watchers that wait for space in this stream.
    pub blocked: BTreeSet<i64>,
    next_id: i64,
    capacity: usize,
    capacity_bytes: usize,
    /// The size in bytes of each queued message that the client has not received yet.
    outstanding: VecDeque<usize>,
    outstanding_bytes: usize,
}

impl Stream {
    pub fn new(capacity: usize, capacity_bytes: usize) -> Self {
        Stream {
            watchers: BTreeMap::new(),
            blocked: BTreeSet::new(),
            next_id: 0,
            capacity: capacity.max(1),
            capacity_bytes,
            outstanding: VecDeque::new(),
            outstanding_bytes: 0,
        }
    }

    /// Returns the first unused watcher id from `next_id` on, and advances `next_id` past it.
    pub fn choose_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Counts a newly queued message of `bytes` bytes as outstanding.
    pub fn sent(&mut self, bytes: usize) {
        self.outstanding.push_back(bytes);
        self.outstanding_bytes += bytes;
    }

    /// Stops counting the oldest `count` messages as outstanding, because the client has received them.
    pub fn taken(&mut self, count: usize) {
        let count = count.min(self.outstanding.len());
        self.outstanding_bytes -= self.outstanding.drain(..count).sum::<usize>();
    }

    pub fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// Returns true if the stream cannot take any events.
    pub fn is_full(&self) -> bool {
        self.room() == 0
    }

    /// Returns the number of messages that the stream can still take.
    pub fn room(&self) -> usize {
        let open = self.outstanding_bytes < self.capacity_bytes;
        if open { self.capacity.saturating_sub(self.outstanding.len()) } else { 0 }
    }

    /// Returns true if the stream is at most half full, so its blocked watchers may continue. If one free
    /// slot were enough, they would all be requeued and blocked again for every message that the client
    /// receives.
    pub fn has_room_again(&self) -> bool {
        self.outstanding.len() <= self.capacity / 2 && self.outstanding_bytes <= self.capacity_bytes / 2
    }
}
