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

use quorate_egress::feed;
use quorate_kv::{CancelReason, Event, Hub, HubOptions, StreamId};

use super::KeyspaceReplica;
use super::inputs::WatchInput;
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

/// The approximate number of key changes that are read from history for lagging watchers before the state's
/// read lock is released.
const CATCH_UP_RECORDS: usize = 4096;

pub struct Watches {
    group: Arc<KeyspaceReplica>,
    inputs: Receiver<WatchInput>,
    /// The inputs that earlier calls of `turn` had no time to process.
    backlog: VecDeque<WatchInput>,
    hub: Hub,
    streams: BTreeMap<StreamId, feed::Sender>,
    next_progress: Instant,
}

impl Watches {
    /// Creates the state of the watch task. Its `Hub` starts at the store's current revision.
    pub fn new(group: Arc<KeyspaceReplica>, inputs: Receiver<WatchInput>) -> Self {
        let hub = Hub::new(group.state.read().revision(), HubOptions::default());
        let next_progress = Instant::now() + group.node.config.watch_progress_notify_interval;
        Watches { group, inputs, backlog: VecDeque::new(), hub, streams: BTreeMap::new(), next_progress }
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
        if self.hub.has_lagging() || !self.backlog.is_empty() {
            return Some(start);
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
                self.streams.insert(stream, sender);
            }
            WatchInput::Close(stream) => {
                self.hub.close(stream);
                self.streams.remove(&stream);
            }
            WatchInput::Create(stream, request) => {
                let compacted = self.group.state.read().compact_revision();
                self.hub.create(stream, request, compacted);
            }
            WatchInput::Refuse(stream, why) => self.hub.refuse(stream, CancelReason::Host(why)),
            WatchInput::Cancel(stream, id) => self.hub.cancel(stream, id),
            WatchInput::Progress(stream) => {
                // The watch hub ignores a progress request while a watcher lags. Serve the lagging watchers
                // first, so that a brief lag does not make the client ask again.
                self.catch_up();
                self.hub.progress(stream);
            }
            WatchInput::Delivered(stream, count) => self.hub.delivered(stream, count),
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

    fn catch_up(&mut self) {
        if self.hub.has_lagging() {
            self.hub.catch_up(&self.group.state.read(), CATCH_UP_RECORDS);
        }
    }

    fn tick_progress(&mut self) {
        if Instant::now() >= self.next_progress {
            self.next_progress = Instant::now() + self.group.node.config.watch_progress_notify_interval;
            self.hub.tick_progress();
        }
    }
}
