//! The CAP theorem: a Raft group and the mirror's store get the same requests under the same partition.
//!
//! Requests do not overlap, so a read is stale if and only if it misses a write that the same system (the
//! group or the store) has acknowledged.

use quorate_protocol::{Event, Index, ReadId};
use serde_json::{Value, json};

use crate::mirror::Store;
use crate::raft::Group;
use crate::{Scene, number};

const NODES: usize = 5;
/// The simulated time that passes after each request.
const PAUSE_MS: usize = 500;
/// The simulated time that passes after a partition begins or heals.
const SETTLE_MS: usize = 60_000;

pub struct Cap {
    group: Group,
    store: Store,
    /// The number of writes so far. The n-th write stores the value n.
    writes: u32,
    acknowledged_by_group: Index,
    acknowledged_by_store: u32,
    history: Vec<Value>,
}

impl Cap {
    pub fn new() -> Self {
        Cap {
            group: Group::new(NODES as u64, 1_000),
            store: Store::new(NODES),
            writes: 0,
            acknowledged_by_group: Index(0),
            acknowledged_by_store: 0,
            history: Vec::new(),
        }
    }

    fn write(&mut self, at: usize) -> Value {
        self.writes += 1;
        let value = self.writes;
        self.group.propose(at, value);
        let ordered = self.group.wait(at, |replica| replica.value == value);
        if ordered.is_some() {
            self.acknowledged_by_group = self.group.replicas[at].applied;
        }
        let stored = self.store.put(at, value);
        if stored.is_some() {
            self.acknowledged_by_store = value;
        }
        let answers = [ordered, stored].map(|ms| ms.map(|ms| answer(value, ms, false)));
        json!({ "act": "write", "node": at + 1, "value": value, "answers": answers })
    }

    fn read(&mut self, at: usize) -> Value {
        let serializable = self.read_replica(at, 0);
        let id = ReadId(self.history.len() as u64 + 1);
        self.group.step(at, Event::Read(id));
        let linearizable = self.group.wait(at, |replica| replica.may_serve(id));
        let linearizable = linearizable.map(|ms| self.read_replica(at, ms));
        let stored =
            self.store.get(at).map(|(value, ms)| answer(value, ms, value < self.acknowledged_by_store));
        json!({ "act": "read", "node": at + 1, "answers": [linearizable, serializable, stored] })
    }

    fn read_replica(&self, at: usize, ms: usize) -> Value {
        let replica = &self.group.replicas[at];
        answer(replica.value, ms, replica.applied < self.acknowledged_by_group)
    }

    fn split(&mut self, nodes: usize) -> Value {
        self.group.split = nodes;
        self.store.split = nodes;
        json!({ "act": if nodes == 0 { "heal" } else { "split" }, "node": nodes, "answers": [] })
    }
}

fn answer(value: u32, ms: usize, is_stale: bool) -> Value {
    json!({ "value": value, "ms": ms, "isStale": is_stale })
}

impl Scene for Cap {
    fn act(&mut self, words: &[&str]) -> Option<()> {
        let (row, pause_ms) = match *words {
            ["write", node] => (self.write(number(node, 1..=NODES)? - 1), PAUSE_MS),
            ["read", node] => (self.read(number(node, 1..=NODES)? - 1), PAUSE_MS),
            ["split", nodes] => (self.split(number(nodes, 1..=NODES - 1)?), SETTLE_MS),
            ["heal"] => (self.split(0), SETTLE_MS),
            _ => return None,
        };
        self.history.push(row);
        self.group.run(pause_ms);
        self.store.run(pause_ms);
        Some(())
    }

    fn state(&self) -> Value {
        let nodes = self.group.replicas.iter().zip(&self.store.values);
        let nodes =
            nodes.map(|(it, stored)| json!({ "role": it.role(), "raft": it.value, "mirror": stored }));
        json!({ "split": self.group.split, "nodes": Value::from_iter(nodes), "history": self.history })
    }
}
