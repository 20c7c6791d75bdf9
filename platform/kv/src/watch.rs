//! Watches: distributes changes to watchers.
//!
//! One task of the host owns the [`Hub`]. The task passes in clients' requests and, in order, the changes
//! of applied commands ([`Hub::publish`]). It also calls [`Hub::catch_up`] to read history for lagging
//! watchers. Responses are collected in an outbox. The host drains the outbox and writes the responses to the
//! streams. Source: `docs/etcd/reference.md`, Watch.
//!
//! # Terms
//!
//! A *stream* carries many *watchers*. The *published revision* is the latest revision that was passed to the
//! hub. A watcher is *synced* once every relevant change up to that revision has been put into the outbox.
//! Otherwise it is *lagging*: it started at a past revision, or its stream was full when a change was
//! published. A lagging watcher's `next` is the first revision it has not received. Its changes from there on
//! are read from history, batch by batch, until the watcher is synced again.
//!
//! # Guarantees for each watcher
//!
//! 1. *ordered*: changes arrive by ascending revision;
//! 2. *unique*: no change arrives twice;
//! 3. *reliable*: no change is missing, unless the watcher is cancelled because of a compaction;
//! 4. *atomic*: the changes of one revision are in one response (or one series of fragments);
//! 5. *resumable*: a watcher that starts at a revision receives all changes from that revision on;
//! 6. *bookmarkable*: a progress message with revision R is sent only after all changes up to R.
//!
//! # Cost
//!
//! A change is matched once for each distinct range. Watchers that get the same events share one message, so
//! the host can encode it once ([`Hub::drain_shared`]).
//!
//! # Bounds
//!
//! A stream has a capacity in messages and in bytes. When either is reached, the stream's watchers start to
//! lag at their next change, without any cost to other streams. The host frees capacity by reporting what the
//! client has received ([`Hub::delivered`]). Responses to requests are queued even beyond the capacity, so
//! the host must stop reading requests from a stream that [is full](Hub::is_full).
//!
//! # Obligations of the host
//!
//! First, the host must publish changes before it responds to the commands that made them. Otherwise a client
//! could write, then create a watch, and still receive that earlier write as an event. Second, the host must
//! call [`Hub::jump`] when a snapshot has replaced the state.
//!
//! The state passed to the hub may be ahead of the published revision; nothing beyond that revision is sent.
//! The host need not announce compactions: a watcher that needs a compacted revision is cancelled when its
//! history is read.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::record::{Event, KeyValue, Record};
use crate::span::Span;
use crate::state::State;
use crate::storage::Storage;

mod catch_up;
mod check;
mod interest;
mod message;
mod response;
mod size;
mod stream;

pub use message::{
    CancelReason, HubOptions, NO_WATCHER, StreamId, WatchCreate, WatchEvent, WatchMessage, WatcherKey,
};

use interest::Interests;
use response::Response;
use stream::{Status, Stream, Watcher};

/// Distributes changes to watchers. A watcher is *synced* if it is up to date, and *lagging* if it must still
/// catch up from history. [`Hub::check`] verifies these invariants:
/// 1. `interests` indexes every watcher by its key range, except the *dead* watchers, which were cancelled
///    because of a compaction.
/// 2. A lagging watcher is in `queue`, keyed by a ticket that gives its position. If it waits for space in
///    its stream, it is in that stream's `blocked` set instead. No other watcher is in `queue` or `blocked`.
/// 3. A synced watcher has been sent every relevant change up to the revision `published`. A lagging watcher
///    has been sent every relevant change before its revision `next`, and `next <= published`.
#[derive(Clone, Debug)]
pub struct Hub {
    published: i64,
    options: HubOptions,
    streams: BTreeMap<StreamId, Stream>,
    interests: Interests,
    /// The lagging watchers that are not blocked by a full stream, in the order in which they are served.
    queue: BTreeMap<u64, WatcherKey>,
    tickets: u64,
    outbox: VecDeque<(WatcherKey, Arc<WatchMessage>)>,
}

impl Hub {
    /// Creates a `Hub` without watch streams, for a state at `revision`.
    pub fn new(revision: i64, options: HubOptions) -> Self {
        Hub {
            published: revision,
            options,
            streams: BTreeMap::new(),
            interests: Interests::default(),
            queue: BTreeMap::new(),
            tickets: 0,
            outbox: VecDeque::new(),
        }
    }

    /// Returns the published revision: the latest revision that the host has passed to this `Hub`.
    pub fn revision(&self) -> i64 {
        self.published
    }

    /// Returns the number of watchers on all streams, including those cancelled by compactions.
    pub fn watchers(&self) -> usize {
        self.streams.values().map(|stream| stream.watchers.len()).sum()
    }

    /// Returns the number of lagging watchers on all streams.
    pub fn lagging(&self) -> usize {
        self.queue.len() + self.streams.values().map(|stream| stream.blocked.len()).sum::<usize>()
    }

    /// Returns true if [`Hub::catch_up`] has something to do.
    pub fn has_lagging(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Changes [`HubOptions::batch_bytes`].
    pub fn set_batch_bytes(&mut self, bytes: usize) {
        self.options.batch_bytes = bytes;
    }

    /// Opens a watch stream. Its watchers start to lag when `capacity` messages await delivery to the client.
    pub fn open(&mut self, stream: StreamId, capacity: usize) {
        self.close(stream);
        self.streams.insert(stream, Stream::new(capacity, self.options.stream_bytes));
    }

    /// Closes a watch stream and drops its messages.
    pub fn close(&mut self, stream: StreamId) {
        if let Some(closed) = self.streams.remove(&stream) {
            for (id, watcher) in closed.watchers {
                self.forget(WatcherKey { stream, id }, &watcher);
            }
            self.outbox.retain(|(to, _)| to.stream != stream);
        }
    }

    /// Takes all messages from the outbox, in order. They remain *outstanding*, and count against the
    /// capacity of their stream, until the host calls [`Hub::delivered`].
    pub fn drain(&mut self) -> impl Iterator<Item = (StreamId, WatchMessage)> {
        self.drain_shared().map(|(to, message)| {
            (to.stream, WatchMessage { watch_id: to.id, ..Arc::unwrap_or_clone(message) })
        })
    }

    /// Like [`Hub::drain`], but does not copy the messages that several watchers share. The watch id to send
    /// is the one in the key, not the one in the message.
    pub fn drain_shared(&mut self) -> impl Iterator<Item = (WatcherKey, Arc<WatchMessage>)> {
        self.outbox.drain(..)
    }

    /// Records that the client has received the oldest `count` outstanding messages of a stream.
    pub fn delivered(&mut self, stream: StreamId, count: usize) {
        let Some(taken) = self.streams.get_mut(&stream) else { return };
        taken.taken(count);
        if taken.has_room_again() {
            for id in core::mem::take(&mut taken.blocked) {
                self.lag(WatcherKey { stream, id });
            }
        }
    }

    /// Returns true if a watch stream has reached its capacity.
    pub fn is_full(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_some_and(Stream::is_full)
    }

    /// Returns the number of a stream's messages that its client has not received yet.
    pub fn outstanding(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, Stream::outstanding)
    }

    /// Creates a watcher. Returns its id, unless the request is refused.
    ///
    /// `compact_revision` is the revision up to which the state's history is compacted. A watcher that starts
    /// before that revision is cancelled at once. An outdated `compact_revision` is harmless: the watcher is
    /// then cancelled later, when its history is read.
    pub fn create(&mut self, stream: StreamId, request: WatchCreate, compact_revision: i64) -> Option<i64> {
        let on = self.streams.get_mut(&stream)?;
        let reason = if Span::from(&request.range).is_empty() {
            Some(CancelReason::EmptyRange)
        } else if request.watch_id != 0 && on.watchers.contains_key(&request.watch_id) {
            Some(CancelReason::DuplicateId)
        } else if request.start_revision < 0 {
            Some(CancelReason::Compacted)
        } else {
            None
        };
        if let Some(reason) = reason {
            self.refuse(stream, reason);
            return None;
        }
        let id = if request.watch_id == 0 { on.choose_id() } else { request.watch_id };
        let start = request.start_revision;
        let watcher = Watcher::new(request, if start == 0 { self.published + 1 } else { start });
        let who = WatcherKey { stream, id };
        self.interests.add(&watcher.range, who);
        on.watchers.insert(id, watcher);
        let (created, revision) = (true, self.published);
        self.send(stream, WatchMessage { watch_id: id, revision, created, ..WatchMessage::default() });
        if start > 0 && start < compact_revision {
            self.cancel_compacted(who, compact_revision);
        } else if start > 0 && start <= self.published {
            self.lag(who);
        }
        Some(id)
    }

    /// Answers a create request with a refusal. The host calls this if it rejects a request itself.
    pub fn refuse(&mut self, stream: StreamId, reason: CancelReason) {
        let message = WatchMessage {
            watch_id: NO_WATCHER,
            revision: self.published,
            created: true,
            canceled: true,
            cancel_reason: Some(reason),
            ..WatchMessage::default()
        };
        self.send(stream, message);
    }

    /// Cancels a watcher at its client's request. As in etcd, an unknown id gets no response.
    pub fn cancel(&mut self, stream: StreamId, watch_id: i64) {
        self.end(stream, watch_id, None);
    }

    /// Cancels a watcher for a reason that the host gives.
    pub fn cancel_because(&mut self, stream: StreamId, watch_id: i64, reason: CancelReason) {
        self.end(stream, watch_id, Some(reason));
    }

    fn end(&mut self, stream: StreamId, watch_id: i64, cancel_reason: Option<CancelReason>) {
        let Some(on) = self.streams.get_mut(&stream) else { return };
        let Some(watcher) = on.watchers.remove(&watch_id) else { return };
        on.blocked.remove(&watch_id);
        self.forget(WatcherKey { stream, id: watch_id }, &watcher);
        let (revision, canceled) = (self.published, true);
        self.send(
            stream,
            WatchMessage { watch_id, revision, canceled, cancel_reason, ..WatchMessage::default() },
        );
    }

    /// Answers a progress request with the published revision (the latest one passed to `publish`). Sends
    /// nothing if the stream is full or one of its watchers lags; the client then repeats the request.
    ///
    /// Nothing is sent either if a watcher's start revision is above `published + 1`. If the revision were
    /// sent, a client that reconnects would resume that watcher from there, and so receive changes from
    /// before the watcher's start revision.
    pub fn progress(&mut self, stream: StreamId) {
        let Some(on) = self.streams.get(&stream) else { return };
        let reached = |watcher: &Watcher| watcher.is_dead() || watcher.has_reached(self.published);
        if !on.is_full() && on.watchers.values().all(reached) {
            let revision = self.published;
            self.send(stream, WatchMessage { watch_id: NO_WATCHER, revision, ..WatchMessage::default() });
        }
    }

    /// Sends a progress notification to each watcher that has `progress_notify` set. A watcher is skipped if
    /// it lags, starts above `published + 1`, was sent events since the last call, or has a full stream.
    pub fn tick_progress(&mut self) {
        let mut due = Vec::new();
        for (stream, on) in &mut self.streams {
            let mut room = on.room();
            for (id, watcher) in &mut on.watchers {
                let quiet = core::mem::replace(&mut watcher.quiet, true);
                if watcher.progress_notify && quiet && watcher.has_reached(self.published) && room > 0 {
                    room -= 1;
                    due.push((*stream, *id));
                }
            }
        }
        for (stream, watch_id) in due {
            let revision = self.published;
            self.send(stream, WatchMessage { watch_id, revision, ..WatchMessage::default() });
        }
    }

    /// Publishes `events`, which must be all changes made at `revision`, in order. The caller publishes
    /// revisions in ascending order. `state` must have applied this revision, and may have applied later
    /// ones.
    ///
    /// Does nothing if there are no changes or the revision was published before. If the caller has skipped
    /// revisions, their changes are read from history.
    pub fn publish<S: Storage>(&mut self, revision: i64, events: &[Event], state: &State<S>) {
        if events.is_empty() || revision <= self.published {
            return;
        }
        if revision > self.published + 1 {
            self.jump(revision - 1);
        }
        self.published = revision;
        for (who, response) in self.responses(revision, events, state) {
            if self.is_full(who.stream) {
                self.fall_behind(who, revision);
            } else {
                self.send_events(who, &response);
            }
        }
    }

    /// Announces that the state has advanced to `revision` without its changes being published, as when a
    /// snapshot is installed. Watchers that need these changes start to lag and get them from history, or are
    /// cancelled if the changes have been compacted.
    pub fn jump(&mut self, revision: i64) {
        if revision <= self.published {
            return;
        }
        let from = self.published + 1;
        self.published = revision;
        let mut behind = Vec::new();
        for (stream, on) in &mut self.streams {
            for (id, watcher) in &mut on.watchers {
                if watcher.status == Status::Synced && watcher.next <= revision {
                    watcher.next = watcher.next.max(from);
                    behind.push(WatcherKey { stream: *stream, id: *id });
                }
            }
        }
        for who in behind {
            self.lag(who);
        }
    }

    fn watcher(&self, who: WatcherKey) -> Option<&Watcher> {
        self.streams.get(&who.stream)?.watchers.get(&who.id)
    }

    fn watcher_mut(&mut self, who: WatcherKey) -> Option<&mut Watcher> {
        self.streams.get_mut(&who.stream)?.watchers.get_mut(&who.id)
    }

    /// Removes a watcher from `queue` and `interests`. The caller has already taken it out of its stream.
    fn forget(&mut self, who: WatcherKey, watcher: &Watcher) {
        if let Status::Queued(ticket) = watcher.status {
            self.queue.remove(&ticket);
        }
        if !watcher.is_dead() {
            self.interests.remove(&watcher.range, who);
        }
    }

    /// Marks a watcher as lagging, after it has missed `revision` because its stream is full.
    fn fall_behind(&mut self, who: WatcherKey, revision: i64) {
        if let Some(watcher) = self.watcher_mut(who) {
            watcher.next = watcher.next.max(revision);
            self.lag(who);
        }
    }

    /// Marks a watcher as lagging: puts it at the end of the catch-up queue or, if its stream is full, among
    /// the stream's blocked watchers.
    fn lag(&mut self, who: WatcherKey) {
        let ticket = self.tickets + 1;
        let Some(stream) = self.streams.get_mut(&who.stream) else { return };
        let full = stream.is_full();
        let Some(watcher) = stream.watchers.get_mut(&who.id) else { return };
        if let Status::Queued(old) = watcher.status {
            self.queue.remove(&old);
        }
        if full {
            watcher.status = Status::Blocked;
            stream.blocked.insert(who.id);
        } else {
            watcher.status = Status::Queued(ticket);
            self.tickets = ticket;
            self.queue.insert(ticket, who);
        }
    }

    /// Cancels a watcher whose next revision is compacted. As in etcd, its id stays in use until the client
    /// cancels it.
    fn cancel_compacted(&mut self, who: WatcherKey, compact_revision: i64) {
        let Some(watcher) = self.watcher_mut(who) else { return };
        let former = core::mem::replace(watcher, Watcher::dead());
        self.forget(who, &former);
        let message =
            WatchMessage { watch_id: who.id, canceled: true, compact_revision, ..WatchMessage::default() };
        self.send(who.stream, message);
    }

    fn send_events(&mut self, who: WatcherKey, response: &Response) {
        let Some(on) = self.streams.get_mut(&who.stream) else { return };
        let Some(watcher) = on.watchers.get_mut(&who.id) else { return };
        watcher.quiet = false;
        for (message, bytes) in response.iter() {
            on.sent(*bytes);
            self.outbox.push_back((who, Arc::clone(message)));
        }
    }

    /// Queues a message without events.
    fn send(&mut self, stream: StreamId, message: WatchMessage) {
        if let Some(on) = self.streams.get_mut(&stream) {
            on.sent(size::MESSAGE_OVERHEAD);
            self.outbox.push_back((WatcherKey { stream, id: message.watch_id }, Arc::new(message)));
        }
    }
}

/// Returns the key's record from before a change; `None` if the change created the key, or if that record has
/// been compacted.
fn before<S: Storage>(state: &State<S>, event: &Event) -> Option<KeyValue> {
    let main = event.revision.main;
    match &event.record {
        Record::Put(kv) if kv.create_revision == main => None,
        record => state.at(record.key(), main - 1),
    }
}
