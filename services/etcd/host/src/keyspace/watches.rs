//! The watch task: sends events to watchers, so that the thread that applies entries does not have to.
//!
//! The task owns the [`Hub`], which decides which events go to which watcher. A single queue brings it the
//! events and the clients' requests to create a watcher, cancel one, or report progress. So a progress
//! notification never overtakes the events that it covers. While no watch stream is open, the task gets no
//! events. When the next stream opens, the hub skips ahead to the state's current revision. Watchers that
//! have fallen behind are served from the state's history, in batches, with the state's read lock released in
//! between.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_budget::Charge;
use quorate_egress::feed;
use quorate_kv::{CancelReason, Event, Hub, HubOptions, StreamId, WatchCreate};

use super::KeyspaceReplica;
use super::inputs::WatchInput;
use quorate_etcd_memory::{ClientMemory, STALL_TIMEOUT};
use quorate_node::mailbox::Receiver;

/// The maximum number of outstanding messages per stream. Beyond it, the stream's watchers
/// fall behind and are served from history.
pub const STREAM_CAPACITY: usize = 8192;

/// The task drops queued events that are more than this many revisions behind the state, and serves the
/// watchers from history instead. This bounds the task's queue.
const MAX_BACKLOG_REVISIONS: i64 = 32_768;

/// The length of a *turn*, one run of the watch task. After this time the task takes no further input: it
/// releases the state's read lock, sends the messages that are ready, and yields its thread to other tasks.
const TURN: Duration = Duration::from_millis(2);

/// The batches of history that a turn reads for lagging watchers, however long that takes.
const MIN_BATCHES: usize = 4;

/// The least size to which a lack of memory reduces a batch of history, and the capacity of a stream.
const MIN_BATCH_BYTES: usize = 4 << 10;
const MIN_STREAM_BYTES: usize = 4 << 20;

/// How often the task looks for memory while that is scarce.
const SCARCITY_INTERVAL: Duration = Duration::from_millis(20);

/// The memory of a watcher beside its range, which is stored twice.
const WATCHER_BYTES: usize = 512;

/// The client of a stream, and the charge for each of its watchers.
type Owner = (Arc<ClientMemory>, BTreeMap<i64, Charge>);

pub struct Watches {
    group: Arc<KeyspaceReplica>,
    inputs: Receiver<WatchInput>,
    /// The inputs that earlier calls of `turn` had no time to process.
    backlog: VecDeque<WatchInput>,
    hub: Hub,
    streams: BTreeMap<StreamId, feed::Sender>,
    owners: BTreeMap<StreamId, Owner>,
    next_progress: Instant,
    next_eviction: Instant,
}

impl Watches {
    /// Creates the state of the watch task. Its `Hub` starts at the store's current revision.
    pub fn new(group: Arc<KeyspaceReplica>, inputs: Receiver<WatchInput>) -> Self {
        let usual = HubOptions::default();
        let stream_bytes = (group.memory.events.limit() / 8).clamp(MIN_STREAM_BYTES, usual.stream_bytes);
        let hub = Hub::new(group.state.read().revision(), HubOptions { stream_bytes, ..usual });
        let next_progress = Instant::now() + group.node.config.watch_progress_notify_interval;
        Watches {
            group,
            inputs,
            backlog: VecDeque::new(),
            hub,
            streams: BTreeMap::new(),
            owners: BTreeMap::new(),
            next_progress,
            next_eviction: Instant::now(),
        }
    }

    /// Processes queued inputs for up to about `TURN`, and sends the resulting watch messages. Returns the
    /// time at which to call it again even if no input arrives.
    pub fn turn(&mut self) -> Option<Instant> {
        let start = Instant::now();
        let mut inputs = Vec::new();
        self.inputs.take_ready(&mut inputs);
        self.backlog.extend(inputs);
        while let Some(input) = self.backlog.pop_front() {
            self.take(input);
            if start.elapsed() >= TURN {
                break;
            }
        }
        self.catch_up();
        self.tick_progress();
        feed::distribute(&mut self.hub, &self.streams, self.group.answering());
        self.group.watchers.store(self.hub.watchers() as i64, Ordering::Relaxed);
        self.group.lagging_watchers.store(self.hub.lagging() as i64, Ordering::Relaxed);
        let room = self.group.memory.events.room();
        let is_scarce = room <= self.group.memory.events.used();
        if is_scarce && start >= self.next_eviction {
            self.evict_unread();
        }
        if self.hub.has_lagging() && room > 0 || !self.backlog.is_empty() {
            return Some(start);
        }
        if is_scarce {
            return Some(start + SCARCITY_INTERVAL);
        }
        (!self.streams.is_empty()).then_some(self.next_progress)
    }

    fn take(&mut self, input: WatchInput) {
        match input {
            WatchInput::Events(revisions) => self.publish(revisions),
            WatchInput::Jump(revision) => self.hub.jump(revision),
            WatchInput::Open(stream, sender) => {
                // The watch hub got no events while no watch stream was open, so move it to the current
                // revision.
                if self.streams.is_empty() {
                    self.hub.jump(self.group.state.read().revision());
                }
                self.hub.open(stream, STREAM_CAPACITY);
                sender.charge_to(&self.group.memory.events);
                self.streams.insert(stream, sender);
            }
            WatchInput::Owner(stream, client) => _ = self.owners.insert(stream, (client, BTreeMap::new())),
            WatchInput::Close(stream) => self.close(stream),
            WatchInput::Create(stream, request) => self.create(stream, request),
            WatchInput::Refuse(stream, why) => self.hub.refuse(stream, CancelReason::Host(why)),
            WatchInput::Cancel(stream, id) => {
                self.hub.cancel(stream, id);
                self.owners.entry(stream).and_modify(|(_, charges)| _ = charges.remove(&id));
            }
            WatchInput::Progress(stream) => {
                // The watch hub ignores a progress request while a watcher lags. Serve the lagging watchers
                // first, so that a brief lag does not make the client ask again.
                self.catch_up();
                self.hub.progress(stream);
            }
            WatchInput::Delivered(stream, count) => self.hub.delivered(stream, count),
        }
    }

    fn create(&mut self, stream: StreamId, request: WatchCreate) {
        let compacted = self.group.state.read().compact_revision();
        let Some((client, charges)) = self.owners.get_mut(&stream) else {
            self.hub.create(stream, request, compacted);
            return;
        };
        let mut charge = client.accounts.streams.charge(0);
        match client
            .grow(&mut charge, WATCHER_BYTES + 2 * (request.range.key.len() + request.range.end.len()))
        {
            Ok(()) => charges.extend(self.hub.create(stream, request, compacted).map(|id| (id, charge))),
            Err(error) => self.hub.refuse(stream, CancelReason::Host(error.text().into())),
        }
    }

    fn close(&mut self, stream: StreamId) {
        self.hub.close(stream);
        self.streams.remove(&stream);
        self.owners.remove(&stream);
    }

    /// Ends the streams whose clients have taken no message since the last call.
    fn evict_unread(&mut self) {
        self.next_eviction = Instant::now() + STALL_TIMEOUT;
        self.group.memory.note_shortage();
        let unread = self.streams.iter().filter(|(_, sender)| sender.evict_if_unread());
        for stream in Vec::from_iter(unread.map(|(stream, _)| *stream)) {
            self.close(stream);
            self.group.memory.events.count_eviction();
        }
    }

    /// Publishes the events of these revisions until `TURN` has passed. Puts the remaining revisions back
    /// into the backlog.
    fn publish(&mut self, revisions: Vec<(i64, Vec<Event>)>) {
        let state = self.group.state.read();
        if let Some(&(last, _)) = revisions.last()
            && state.revision() - last > MAX_BACKLOG_REVISIONS
        {
            return self.hub.jump(last);
        }
        // Start timing only after the lock is acquired. Otherwise the wait could use up the turn, and only
        // one revision would be published.
        let start = Instant::now();
        let mut revisions = revisions.into_iter();
        while let Some((revision, events)) = revisions.next() {
            self.hub.publish(revision, &events, &state);
            if start.elapsed() >= TURN && revisions.len() > 0 {
                return self.backlog.push_front(WatchInput::Events(revisions.collect()));
            }
        }
    }

    /// Reads history while there is memory for it. The batches are so small that every lagging watcher gets
    /// one before that is used up.
    fn catch_up(&mut self) {
        if !self.hub.has_lagging() {
            return;
        }
        let start = Instant::now();
        let events = &self.group.memory.events;
        let share = events.room() / self.hub.lagging();
        self.hub.set_batch_bytes(share.clamp(MIN_BATCH_BYTES, HubOptions::default().batch_bytes));
        let mut batches = 0;
        while self.hub.has_lagging() && events.room() > 0 && (batches < MIN_BATCHES || start.elapsed() < TURN)
        {
            self.hub.catch_up(&self.group.state.read(), 1);
            feed::distribute(&mut self.hub, &self.streams, self.group.answering());
            batches += 1;
        }
    }

    fn tick_progress(&mut self) {
        if Instant::now() >= self.next_progress {
            self.next_progress = Instant::now() + self.group.node.config.watch_progress_notify_interval;
            self.hub.tick_progress();
        }
    }
}
