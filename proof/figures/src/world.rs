//! A minimal host for the consensus cores: an event queue with delays, and ticks.
//!
//! Like the simulations in the papers, it has no log and no state machine. A write becomes durable after a
//! delay, a message arrives after a delay, and nothing is lost. `proof/sim` simulates faults; this host is
//! for measurements, and runs a hundred thousand elections in seconds.
//!
//! # Time
//!
//! Times are in nanoseconds. The ticks of each node have a random phase, so two nodes' timeouts can expire
//! any amount of time apart, not just whole ticks. Each timeout is counted in whole ticks, which distorts it
//! by less than one tick.
//!
//! # Disks
//!
//! Like the log thread of a real node, a node syncs its writes in batches: writes that are made during a sync
//! wait for the next sync. With a delay of 0 a write is durable at once.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use quorate_protocol::codec::Writer;
use quorate_protocol::{Consensus, Effect, Effects, Event, NodeId, Outbox, Random, Role, Seq};

/// A time or a duration, in nanoseconds.
pub(crate) type Time = u64;

/// One millisecond.
pub(crate) const MS: Time = 1_000_000;

/// One microsecond.
pub(crate) const US: Time = 1_000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Delay {
    Fixed(Time),
    /// A delay that is uniform between the two values.
    Uniform(Time, Time),
    /// A minimum delay (first field) plus an exponentially distributed time with a median (second field).
    Tail(Time, Time),
}

impl Delay {
    fn draw(self, random: &mut Random) -> Time {
        match self {
            Delay::Fixed(time) => time,
            Delay::Uniform(low, high) => random.between(low, high + 1),
            Delay::Tail(least, median) => {
                // Draw a uniform number in (0, 1] with 53 bits. Its negated binary logarithm is exponentially
                // distributed with a median of 1.
                let uniform = ((random.next_u64() >> 11) + 1) as f64 / (1u64 << 53) as f64;
                least + (-uniform.log2() * median as f64) as Time
            }
        }
    }
}

/// The timing of the simulated clocks, network and disks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Environment<M> {
    /// The length of a tick.
    pub tick: Time,
    /// The one-way delay of requests.
    pub request: Delay,
    /// The one-way delay of all other messages.
    pub reply: Delay,
    pub is_request: fn(&M) -> bool,
    /// The duration of a sync.
    pub sync: Delay,
    /// Whether a message waits until all previous writes are durable.
    pub syncs_before_sending: bool,
}

/// Messages and bytes sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    /// The number of messages, including those that did not arrive.
    pub messages: u64,
    /// The size of the encoded messages, without frames and addresses.
    pub bytes: u64,
}

struct Node<C: Consensus> {
    core: C,
    up: bool,
    outbox: Outbox<C::Message>,
    next_tick: Time,
    /// The sequence number of the last write.
    written: Seq,
    /// The sequence number of the last write that the running sync includes.
    syncing: Option<Seq>,
    durable: Seq,
    role: Role,
    round: u64,
    commit: u64,
}

struct Scheduled<M> {
    at: Time,
    order: u64,
    node: usize,
    event: Event<M>,
}

impl<M> PartialEq for Scheduled<M> {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.order) == (other.at, other.order)
    }
}

impl<M> Eq for Scheduled<M> {}

impl<M> PartialOrd for Scheduled<M> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<M> Ord for Scheduled<M> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.order).cmp(&(other.at, other.order))
    }
}

pub(crate) struct World<C: Consensus> {
    pub now: Time,
    environment: Environment<C::Message>,
    nodes: Vec<(NodeId, Node<C>)>,
    queue: BinaryHeap<Reverse<Scheduled<C::Message>>>,
    order: u64,
    random: Random,
    /// Pairs of nodes without a connection, the lower id first.
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// The traffic so far; `None` until `count` is called. Counting is optional because it has to encode each
    /// message, which takes longer than delivering the message.
    traffic: Option<Traffic>,
    /// The number of times that a node became leader.
    elections: u64,
    effects: Effects<C::Message>,
}

impl<C: Consensus> World<C> {
    /// Creates a world. Messages to nodes that are not in `cores` are dropped.
    pub fn new(
        environment: Environment<C::Message>,
        cores: impl IntoIterator<Item = (NodeId, C)>,
        mut random: Random,
    ) -> Self {
        let node = |(id, core): (NodeId, C)| {
            let node = Node {
                core,
                up: true,
                outbox: Outbox::default(),
                next_tick: random.below(environment.tick),
                written: Seq(0),
                syncing: None,
                durable: Seq(0),
                role: Role::Follower,
                round: 0,
                commit: 0,
            };
            (id, node)
        };
        let nodes = cores.into_iter().map(node).collect();
        World {
            now: 0,
            environment,
            nodes,
            queue: BinaryHeap::new(),
            order: 0,
            random,
            cuts: BTreeSet::new(),
            traffic: None,
            elections: 0,
            effects: Vec::new(),
        }
    }

    /// Starts to count messages, from 0.
    pub fn count(&mut self) {
        self.traffic = Some(Traffic::default());
    }

    pub fn traffic(&self) -> Traffic {
        self.traffic.unwrap_or_default()
    }

    /// Returns the number of times that a node became leader.
    pub fn elections(&self) -> u64 {
        self.elections
    }

    /// Stops a node. If `noticed`, the other nodes are notified of their broken connections.
    pub fn stop(&mut self, id: NodeId, noticed: bool) {
        let at = self.position(id);
        (self.nodes[at].1.up, self.nodes[at].1.role) = (false, Role::Follower);
        let others: Vec<usize> = (0..self.nodes.len()).filter(|&other| self.nodes[other].1.up).collect();
        for other in others.into_iter().filter(|_| noticed) {
            self.step(other, Event::LinkReset(id));
        }
    }

    /// Cuts the connection between two nodes, without notifying either of them.
    pub fn cut(&mut self, a: NodeId, b: NodeId) {
        self.cuts.insert((a.min(b), a.max(b)));
    }

    pub fn repair_links(&mut self) {
        self.cuts.clear();
    }

    pub fn core(&self, id: NodeId) -> &C {
        &self.nodes[self.position(id)].1.core
    }

    pub fn up(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, node)| node.up).map(|(id, _)| *id).collect()
    }

    fn position(&self, id: NodeId) -> usize {
        self.nodes.iter().position(|(node, _)| *node == id).expect("the node exists")
    }

    /// Returns the highest round (Raft's term) that a node has reported.
    pub fn round(&self) -> u64 {
        self.nodes.iter().map(|(_, node)| node.round).max().unwrap_or(0)
    }

    /// Returns the leader of the highest round.
    pub fn leader(&self) -> Option<NodeId> {
        let round = self.round();
        let leads = |node: &Node<C>| node.role == Role::Leader && node.round == round;
        self.nodes.iter().find(|(_, node)| leads(node)).map(|(id, _)| *id)
    }

    pub fn commit(&self, id: NodeId) -> u64 {
        self.nodes.iter().find(|(node, _)| *node == id).map_or(0, |(_, node)| node.commit)
    }

    /// Schedules the arrival of a message.
    pub fn deliver(&mut self, from: NodeId, to: NodeId, message: C::Message, delay: Delay) {
        let Some(at) = self.nodes.iter().position(|(id, _)| *id == to) else { return };
        let due = self.now + delay.draw(&mut self.random);
        self.schedule(due, at, Event::Receive { from, message });
    }

    /// Passes an event to a node now.
    pub fn inject(&mut self, id: NodeId, event: Event<C::Message>) {
        self.step(self.position(id), event);
    }

    /// Runs until `done` or until the deadline. Returns whether `done` holds.
    pub fn run(&mut self, deadline: Time, done: impl Fn(&Self) -> bool) -> bool {
        while !done(self) {
            let due = self.queue.peek().map_or(Time::MAX, |Reverse(due)| due.at);
            let up = self.nodes.iter().enumerate().filter(|(_, (_, node))| node.up);
            let ticks = up.map(|(at, (_, node))| (node.next_tick, at));
            let (tick, at) = ticks.min().expect("a node is up");
            if due.min(tick) > deadline {
                self.now = deadline;
                return false;
            }
            self.now = due.min(tick);
            if tick <= due {
                self.nodes[at].1.next_tick += self.environment.tick;
                self.step(at, Event::Tick);
            } else if let Some(Reverse(due)) = self.queue.pop() {
                self.dispatch(due);
            }
        }
        true
    }

    /// Delivers an event, or drops it if its node is down or its connection is cut.
    fn dispatch(&mut self, due: Scheduled<C::Message>) {
        let (id, node) = &self.nodes[due.node];
        let lost = match due.event {
            Event::Receive { from, .. } => self.cuts.contains(&(from.min(*id), from.max(*id))),
            _ => false,
        };
        if node.up && !lost {
            self.step(due.node, due.event);
        }
    }

    fn schedule(&mut self, at: Time, node: usize, event: Event<C::Message>) {
        self.order += 1;
        self.queue.push(Reverse(Scheduled { at, order: self.order, node, event }));
    }

    fn step(&mut self, at: usize, event: Event<C::Message>) {
        let mut next = Some(event);
        while let Some(event) = next {
            let mut effects = std::mem::take(&mut self.effects);
            if let Event::Durable(seq) = event {
                self.synced(at, seq);
            }
            self.nodes[at].1.core.step(event, &mut effects);
            for effect in effects.drain(..) {
                self.carry_out(at, effect);
            }
            self.effects = effects;
            next = self.sync(at).map(Event::Durable);
        }
    }

    fn carry_out(&mut self, at: usize, effect: Effect<C::Message>) {
        let syncs_before_sending = self.environment.syncs_before_sending;
        let node = &mut self.nodes[at].1;
        match effect {
            Effect::Write { seq, .. } => node.written = seq,
            Effect::Send { to, message, after } => {
                let after = if syncs_before_sending { node.written } else { after };
                if let Some((to, message)) = node.outbox.put(to, message, after) {
                    self.send(at, to, message);
                }
            }
            Effect::Commit(index) => node.commit = index.0,
            Effect::Role { role, round, .. } => {
                self.elections += u64::from(role == Role::Leader && node.role != Role::Leader);
                (node.role, node.round) = (role, round);
            }
            _ => {}
        }
    }

    fn send(&mut self, at: usize, to: NodeId, message: C::Message) {
        if let Some(traffic) = &mut self.traffic {
            traffic.messages += 1;
            traffic.bytes += Writer::whole(&message).len() as u64;
        }
        let environment = &self.environment;
        let delay = if (environment.is_request)(&message) { environment.request } else { environment.reply };
        self.deliver(self.nodes[at].0, to, message, delay);
    }

    /// Starts a sync if there are unsynced writes and no sync is running. If syncs take no time, returns the
    /// sequence number of the last write, which is now durable. Otherwise schedules the end of the sync.
    fn sync(&mut self, at: usize) -> Option<Seq> {
        let node = &mut self.nodes[at].1;
        if node.syncing.is_some() || node.written <= node.durable {
            return None;
        }
        let seq = node.written;
        node.syncing = Some(seq);
        match self.environment.sync {
            Delay::Fixed(0) => Some(seq),
            delay => {
                let due = self.now + delay.draw(&mut self.random);
                self.schedule(due, at, Event::Durable(seq));
                None
            }
        }
    }

    /// Completes a sync of the node `at` up to write `seq`, and sends the messages that waited for it.
    fn synced(&mut self, at: usize, seq: Seq) {
        let node = &mut self.nodes[at].1;
        (node.syncing, node.durable) = (None, seq);
        for (to, message) in node.outbox.durable(seq) {
            self.send(at, to, message);
        }
    }
}
