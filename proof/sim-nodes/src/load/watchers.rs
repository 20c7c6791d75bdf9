//! Clients that watch the store, over connections that can be lost, and record everything they receive.
//!
//! A watcher knows the next revision that it needs. Its connection ends if the node crashes, or if the
//! watcher itself closes the connection. The watcher then connects to any node, and continues from that
//! revision. The messages from all its connections form one `Stream`, which is compared with the history of
//! the store at the end of the run.

use bytes::Bytes;
use quorate_checker::watch::{Received, Stream};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_kv::{KeyRange, StreamId, WatchCreate, WatchMessage};

use crate::base::env::Env;
use crate::base::event::{Event, NodeEvent, WatcherEvent};
use crate::draw::one_of;
use crate::label;
use crate::plant::resume_from;
use crate::story::event::TraceEvent;
use crate::story::trace::record;
use crate::verdict::store::recorded_event;

#[derive(Debug)]
struct Watcher {
    template: WatchCreate,
    record: Stream,
    /// The first revision that the watcher has not received; unknown until a watch "from now" has been
    /// created.
    next: Option<u64>,
    stream: Option<StreamId>,
    node: usize,
    group: GroupId,
    /// The longest time that the watcher takes to consume a message.
    consume_us: u64,
    connected_before: bool,
}

#[derive(Debug, Default)]
pub struct Watchers {
    watchers: Vec<Watcher>,
    streams: u64,
    /// True in the recovery phase: watchers then keep their connections open and consume messages quickly.
    pub stable: bool,
}

impl Watchers {
    /// Creates the watchers of a run, with random settings.
    pub fn new(env: &mut Env) -> Self {
        let watchers: Vec<Watcher> = (0..env.swarm.load.watchers).map(|_| Watcher::draw(env)).collect();
        for watcher in 0..watchers.len() {
            let delay = env.random.watchers.below(1_000_000);
            env.schedule(delay, Event::Watcher(WatcherEvent::Connect { watcher }));
        }
        Watchers { watchers, streams: 0, stable: false }
    }

    pub fn handle(&mut self, event: WatcherEvent, env: &mut Env) {
        match event {
            WatcherEvent::Connect { watcher } => self.connect(watcher, env),
            WatcherEvent::Message { watcher, stream, message } => {
                env.trace.event(40, env.now, watcher as u64, message.revision as u64);
                if self.watchers[watcher].stream == Some(stream) {
                    self.received(watcher, stream, message, env);
                }
            }
            WatcherEvent::ConnectionLost { watcher, stream } => self.connection_lost(watcher, stream, env),
            WatcherEvent::Disconnect { watcher, stream } => {
                if !self.stable && self.watchers[watcher].stream == Some(stream) {
                    self.disconnect(watcher, stream, env);
                }
            }
        }
    }

    fn connect(&mut self, at: usize, env: &mut Env) {
        self.streams += 1;
        let stream = StreamId(self.streams);
        let watcher = &mut self.watchers[at];
        let groups = env.keyspaces();
        if !watcher.connected_before {
            watcher.group = groups[(at + 1) % groups.len()];
        } else if !groups.contains(&watcher.group) {
            return;
        }
        let nodes = env.serving(watcher.group);
        watcher.node = one_of(&mut env.random.watchers, &nodes);
        watcher.stream = Some(stream);
        let mut create = watcher.template.clone();
        if watcher.connected_before {
            let start_revision = watcher.next.map_or(0, |next| resume_from(env.plant, next));
            create.start_revision = start_revision as i64;
            watcher.record.received.push(Received::Reconnected { start_revision });
        }
        watcher.connected_before = true;
        env.trace.event(41, env.now, at as u64, create.start_revision as u64);
        let (node, start_revision) = (watcher.node as u64 + 1, create.start_revision as u64);
        record!(env, TraceEvent::Watch { watcher: at as u64, node, start_revision });
        let event = NodeEvent::Watch { watcher: at, stream, create };
        env.schedule(200, event.to(watcher.node, watcher.group));
        if env.random.watchers.percent(60) {
            let delay = env.random.watchers.between(1_000, 3_000_000 * env.swarm.stretch());
            env.schedule(delay, Event::Watcher(WatcherEvent::Disconnect { watcher: at, stream }));
        }
    }

    fn received(&mut self, at: usize, stream: StreamId, message: WatchMessage, env: &mut Env) {
        let watcher = &mut self.watchers[at];
        record!(env, TraceEvent::WatchMessage { watcher: at as u64, label: label::of_watch(&message) });
        env.stats.watched += message.events.len() as u64;
        let consumed = NodeEvent::Consumed { stream }.to(watcher.node, watcher.group);
        // During recovery no watcher is slow: a slow one could not catch up with a long history before the
        // recovery's deadline.
        let consume_us = if self.stable { 300 } else { watcher.consume_us };
        let delay = 200 + env.random.watchers.below(consume_us + 1);
        env.schedule(delay, consumed);
        watcher.record(message);
        if let Some(Received::Compacted { .. }) = watcher.record.received.last() {
            self.disconnect(at, stream, env);
        }
    }

    fn disconnect(&mut self, at: usize, stream: StreamId, env: &mut Env) {
        let Watcher { node, group, .. } = self.watchers[at];
        env.schedule(100, NodeEvent::Unwatch { stream }.to(node, group));
        self.connection_lost(at, stream, env);
    }

    fn connection_lost(&mut self, at: usize, stream: StreamId, env: &mut Env) {
        let watcher = &mut self.watchers[at];
        if watcher.stream == Some(stream) {
            record!(env, TraceEvent::WatchLost { watcher: at as u64 });
            watcher.stream = None;
            let delay = if self.stable { 1_000 } else { env.random.watchers.between(500, 300_000) };
            env.schedule(delay, Event::Watcher(WatcherEvent::Connect { watcher: at }));
        }
    }

    /// Returns the number of watchers that have not received the whole history yet, and requests a progress
    /// notification for each of them that is connected.
    pub fn request_progress(&self, env: &mut Env) -> usize {
        let (mut lagging, groups) = (0, env.keyspaces());
        for watcher in self.watchers.iter().filter(|watcher| groups.contains(&watcher.group)) {
            if watcher.next.is_none_or(|next| next <= env.checks.store(watcher.group).revision()) {
                lagging += 1;
                if let Some(stream) = watcher.stream {
                    env.schedule(100, NodeEvent::RequestProgress { stream }.to(watcher.node, watcher.group));
                }
            }
        }
        lagging
    }

    /// Adds the watchers' streams to the histories. Each stream is required to be complete, unless its
    /// keyspace was deleted.
    pub fn finish(self, env: &mut Env) {
        for Watcher { group, record, .. } in self.watchers {
            let (exists, history) = (env.keyspaces().contains(&group), env.checks.store(group));
            history
                .streams
                .push(Stream { complete_through: if exists { history.revision() } else { 0 }, ..record });
        }
    }
}

impl Watcher {
    fn draw(env: &mut Env) -> Self {
        let random = &mut env.random.watchers;
        let single = format!("k{}", random.below(env.swarm.load.keys));
        let (key, end) = match random.below(3) {
            0 => (Bytes::from(single), Bytes::new()),
            1 => (Bytes::from_static(b"k"), Bytes::from_static(b"l")),
            _ => (Bytes::from_static(b"k"), Bytes::from_static(b"\0")),
        };
        let template = WatchCreate {
            range: KeyRange { key: key.clone(), end: end.clone() },
            start_revision: if random.percent(50) { 0 } else { random.between(1, 30) as i64 },
            progress_notify: random.percent(50),
            no_put: random.percent(10),
            no_delete: random.percent(15),
            prev_kv: random.percent(30),
            watch_id: 0,
            fragment: random.percent(30),
        };
        let start_revision = template.start_revision as u64;
        let record = Stream {
            key,
            range_end: end,
            no_put: template.no_put,
            no_delete: template.no_delete,
            start_revision,
            ..Stream::default()
        };
        let consume_us = if random.percent(30) { 200_000 } else { 300 };
        let next = (start_revision > 0).then_some(start_revision);
        Watcher {
            template,
            record,
            next,
            stream: None,
            node: 0,
            group: FIRST_GROUP,
            consume_us,
            connected_before: false,
        }
    }

    fn record(&mut self, message: WatchMessage) {
        let revision = message.revision as u64;
        let received = if message.canceled {
            // The next watch begins at the oldest revision that is not compacted.
            self.next = Some(message.compact_revision as u64);
            Received::Compacted { compact_revision: message.compact_revision as u64 }
        } else if message.created {
            self.next = self.next.or(Some(revision + 1));
            Received::Created { revision }
        } else if message.events.is_empty() {
            self.next = self.next.max(Some(revision + 1));
            Received::Progress { revision }
        } else {
            let events: Vec<_> = message.events.iter().map(|(event, _)| recorded_event(event)).collect();
            // A revision counts as received only once its last fragment has arrived.
            if !message.fragment {
                self.next = self.next.max(events.last().map(|event| event.revision + 1));
            }
            Received::Events { revision, events, fragment: message.fragment }
        };
        self.record.received.push(received);
    }
}
