//! The connections of a replica's watchers. The simulator serves them with the real server's `Hub`, the type
//! that sends events to watchers.

use std::collections::BTreeMap;

use quorate_kv::{Hub, HubOptions, MemoryStorage, State, StreamId, WatchCreate};

use crate::base::env::Env;
use crate::base::event::{Connection, NodeEvent};
use crate::plant::{self, Plant};

/// The maximum number of messages that have been sent to a watcher but not consumed by it yet.
const STREAM_CAPACITY: usize = 4;

pub struct Watches {
    pub hub: Hub,
    connections: BTreeMap<StreamId, (Connection, WatchCreate)>,
}

impl Watches {
    pub fn new() -> Self {
        let options =
            HubOptions { batch_revisions: 7, batch_bytes: 400, fragment_bytes: 120, ..HubOptions::default() };
        Watches { hub: Hub::new(1, options), connections: BTreeMap::new() }
    }

    pub fn handle(&mut self, event: NodeEvent, store: &State<MemoryStorage>, env: &mut Env) {
        match event {
            NodeEvent::Watch { watcher, stream, create } => {
                let start_revision = plant::serve_from(env.plant, create.start_revision);
                self.connections.insert(stream, (Connection { watcher, arrives: 0 }, create));
                self.open(stream, start_revision, store);
                self.send(store, env);
            }
            NodeEvent::Consumed { stream } => self.hub.delivered(stream, 1),
            NodeEvent::RequestProgress { stream } => {
                self.hub.progress(stream);
                self.send(store, env);
            }
            NodeEvent::Unwatch { stream } => {
                self.hub.close(stream);
                self.connections.remove(&stream);
            }
            _ => {}
        }
    }

    fn open(&mut self, stream: StreamId, start_revision: i64, store: &State<MemoryStorage>) {
        let create = WatchCreate { start_revision, ..self.connections[&stream].1.clone() };
        self.hub.open(stream, STREAM_CAPACITY);
        self.hub.create(stream, create, store.compact_revision());
    }

    pub fn tick(&mut self, ticks: u64, store: &State<MemoryStorage>, env: &mut Env) {
        if self.connections.is_empty() {
            return;
        }
        self.hub.catch_up(store, 20);
        if ticks.is_multiple_of(40) {
            self.hub.tick_progress();
        }
        self.send(store, env);
    }

    pub fn send(&mut self, store: &State<MemoryStorage>, env: &mut Env) {
        for (stream, mut message) in self.hub.drain().collect::<Vec<_>>() {
            let Some((connection, _)) = self.connections.get_mut(&stream) else { continue };
            message.fragment &= env.plant != Some(Plant::FragmentUnmarked);
            if message.canceled && env.plant == Some(Plant::CancelLost) {
                // The planted bug: instead of telling the watcher that a compaction has cancelled its watch,
                // reopen the watch at the oldest revision that is left.
                self.hub.close(stream);
                self.open(stream, message.compact_revision, store);
            } else {
                env.send_to_watcher(connection, stream, message);
            }
        }
    }

    pub fn end(&self, env: &mut Env) {
        self.connections
            .iter()
            .for_each(|(stream, (connection, _))| env.disconnect_watcher(connection.watcher, *stream));
    }
}
