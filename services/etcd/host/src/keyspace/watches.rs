//! The watch thread: sends events to watchers, so that the thread that applies entries does not have to.
//!
//! The thread owns the [`Hub`], which decides which events go to which watcher. A single queue brings it the
//! events and the clients' requests to create a watcher, cancel one, or report progress. So a progress
//! notification never overtakes the events that it covers. While no watch stream is open, the thread gets no
//! events. When the next stream opens, the hub skips ahead to the state's current revision. Watchers that
//! have fallen behind are served from the state's history, in batches, with the state's read lock released in
//! between.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use quorate_kv::{CancelReason, Hub, HubOptions, StreamId, WatchMessage};
use tokio::sync::mpsc::UnboundedSender;

use super::KeyspaceReplica;
use super::inputs::WatchInput;
use quorate_node::mailbox::Receiver;

/// The maximum number of outstanding messages per stream. Beyond it, the stream's watchers
/// fall behind and are served from history.
const STREAM_CAPACITY: usize = 1024;

/// The approximate number of key changes that are read from history for lagging watchers before the state's
/// read lock is released.
const CATCH_UP_RECORDS: usize = 4096;

pub struct Watches {
    group: Arc<KeyspaceReplica>,
    inputs: Receiver<WatchInput>,
    hub: Hub,
    streams: BTreeMap<StreamId, UnboundedSender<WatchMessage>>,
    next_progress: Instant,
}

impl Watches {
    /// Creates the state of the watch thread. Its `Hub` starts at the store's current revision.
    pub fn new(group: Arc<KeyspaceReplica>, inputs: Receiver<WatchInput>) -> Self {
        let hub = Hub::new(group.state.read().revision(), HubOptions::default());
        let next_progress = Instant::now() + group.node.config.watch_progress_notify_interval;
        Watches { group, inputs, hub, streams: BTreeMap::new(), next_progress }
    }

    /// Runs the watch thread until told to stop.
    pub fn run(mut self) {
        let mut inputs = Vec::new();
        loop {
            let wake_at = match self.streams.is_empty() {
                true => None,
                // Do not wait for input while a watcher is behind: it must be served from history.
                false if self.hub.has_lagging() => Some(Instant::now()),
                false => Some(self.next_progress),
            };
            self.inputs.take_all(&mut inputs, wake_at);
            for input in inputs.drain(..) {
                if !self.take(input) {
                    return;
                }
            }
            self.catch_up();
            self.tick_progress();
            self.send();
            self.group.watchers.store(self.hub.watchers() as i64, Ordering::Relaxed);
            self.group.lagging_watchers.store(self.hub.lagging() as i64, Ordering::Relaxed);
        }
    }

    fn take(&mut self, input: WatchInput) -> bool {
        match input {
            WatchInput::Events(batches) => {
                let state = self.group.state.read();
                batches.iter().for_each(|(revision, events)| self.hub.publish(*revision, events, &state));
            }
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
            WatchInput::Close(stream) => self.close(stream),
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
            WatchInput::Delivered(stream) => self.hub.delivered(stream, 1),
            WatchInput::Stop => return false,
        }
        true
    }

    fn close(&mut self, stream: StreamId) {
        self.hub.close(stream);
        self.streams.remove(&stream);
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

    fn send(&mut self) {
        let mut gone = Vec::new();
        for (stream, message) in self.hub.drain() {
            if self.streams.get(&stream).is_some_and(|sender| sender.send(message).is_err()) {
                gone.push(stream);
            }
        }
        gone.into_iter().for_each(|stream| self.close(stream));
    }
}
