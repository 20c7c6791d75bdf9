//! The foundation of every world: nodes, the environment that they share, the event loop and the nemesis.
//!
//! Worlds differ in their nodes. A node with replicas has a disk and is managed by a simulated operator; a
//! Chord node has only memory. The faults that can hit any kind of node are implemented here once, for every
//! [`SimNode`]: links fail, processes crash, pause and restart, clocks go wrong.
//!
//! | subject | file |
//! |---|---|
//! | the event loop, from the first event to the report | `simulation` |
//! | time, the event queue, randomness, observers | `env` |
//! | everything that can be in the queue | `event` |
//! | links between nodes | `network` |
//! | connections to clients and watchers | `replies`, `routes` |
//! | the nemesis: choosing faults, link faults, process faults | `nemesis`, `links`, `processes` |
//! | notices from nodes to the object store that runs on them | `notice` |
//! | the periods (*epochs*) that limit how long a transaction's id can be used | `epochs` |

pub mod env;
pub mod epochs;
pub mod event;
mod links;
pub mod nemesis;
pub mod network;
pub mod notice;
mod processes;
pub mod releases;
mod replies;
pub mod routes;
pub mod simulation;

use bytes::Bytes;

use crate::faults::Fault;
use env::Env;
use event::{Event, NodeEvent};

/// The times until which a node is paused or its clock is frozen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stall {
    /// The time until which the process is paused.
    pub paused_until: u64,
    /// The time until which the clock does not tick.
    pub frozen_until: u64,
}

/// A node of any kind, as the event loop and the nemesis (the fault injector) see it.
pub trait SimNode {
    /// Returns the node's incarnation, which counts its restarts. An event for an earlier incarnation is
    /// dropped.
    fn life(&self) -> u64;

    fn is_up(&self) -> bool;

    /// Returns true if the node is up and believes that it is the leader. Some faults target such nodes.
    fn is_leader(&self) -> bool;

    fn stall(&mut self) -> &mut Stall;

    fn handle(&mut self, event: NodeEvent, env: &mut Env);

    /// Ends the process and restarts it after `down_us`. With `power`, the crash is a power failure: unsynced
    /// writes are lost or torn. Returns false if the node is down already or must not crash now.
    fn crash(&mut self, power: bool, down_us: u64, env: &mut Env) -> bool;

    /// Sets the length of a tick, in thousandths of an accurate tick.
    fn set_clock_rate(&mut self, permille: u64, env: &Env);

    fn advance_clock(&mut self, ticks: u64, env: &mut Env);

    /// Returns a frame with a message that only a later release knows, or `None` if the node is down.
    fn unknown_message(&self) -> Option<Bytes>;
}

/// What every kind of simulated world has: its nodes, and the environment that they share.
pub struct Base<N> {
    pub env: Env,
    pub nodes: Vec<N>,
}

impl<N: SimNode> Base<N> {
    /// Delivers an event to a node, unless the node has restarted since or the link is cut. A paused node
    /// receives it later.
    pub fn deliver(&mut self, at: usize, life: Option<u64>, event: NodeEvent) {
        let node = &mut self.nodes[at];
        if life.is_some_and(|life| life != node.life()) {
            return;
        }
        if let NodeEvent::Packet { from, bytes, .. } = &event
            && self.env.network.is_cut(*from, at)
        {
            self.env.trace.record_arrival(self.env.now, *from, at, bytes, Some("the link has failed"));
            return self.env.stats.count(Fault::Cut);
        }
        let paused_until = node.stall().paused_until;
        if paused_until > self.env.now {
            let wait = paused_until - self.env.now;
            return self.env.schedule(wait, Event::Node { node: at, life, event });
        }
        if let NodeEvent::Packet { from, bytes, .. } = &event {
            let dropped = (!node.is_up()).then_some("the node is down");
            self.env.trace.record_arrival(self.env.now, *from, at, bytes, dropped);
        }
        node.handle(event, &mut self.env);
    }

    pub fn is_leader(&self, node: usize) -> bool {
        self.nodes[node].is_leader()
    }
}
