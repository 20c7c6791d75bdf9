//! A Raft group that replicates a single number. Each replica runs the server's `Orderer`, and its writes are
//! durable at once.

use std::collections::VecDeque;

use quorate_group::orderer::{Limits, Orderer, Output};
use quorate_protocol::{
    Config, Consensus, Effect, Event, Index, NodeId, Random, ReadId, Recovered, Role, Status,
};
use quorate_raft::Raft;

pub const TICK_MS: usize = 10;

type Message = <Raft as Consensus>::Message;

pub struct Replica {
    orderer: Orderer<Raft>,
    pub is_down: bool,
    /// The replica's state: the number written by the last command that it applied, or 0 if there is none.
    pub value: u32,
    pub applied: Index,
    /// The last read that was confirmed, and the index from which it may be served.
    confirmed: Option<(ReadId, Index)>,
}

impl Replica {
    pub fn status(&self) -> Status {
        self.orderer.core().status()
    }

    pub fn role(&self) -> &'static str {
        match self.status() {
            _ if self.is_down => "down",
            Status { role: Role::Leader, .. } => "leader",
            Status { leader: Some(_), .. } => "follower",
            _ => "leaderless",
        }
    }

    pub fn may_serve(&self, read: ReadId) -> bool {
        self.confirmed.is_some_and(|(id, index)| id == read && index <= self.applied)
    }
}

struct Packet {
    due_ms: usize,
    from: usize,
    to: usize,
    message: Message,
}

pub struct Group {
    pub replicas: Vec<Replica>,
    /// Partitions the network: replicas with an index below this value are cut off from the remaining ones.
    pub split: usize,
    pub delay_ms: usize,
    now_ms: usize,
    /// The packets in flight. They arrive in the order in which they were sent, as with TCP.
    network: VecDeque<Packet>,
}

impl Group {
    /// Starts a group, and runs it long enough for the first replica to become the leader.
    pub fn new(size: u64, timeout_ms: usize) -> Self {
        let election_ticks = (timeout_ms / TICK_MS) as u32;
        let replica = |id| {
            let config =
                Config { election_ticks, ..Config::new(NodeId(id), (1..=size).map(NodeId).collect()) };
            let core = Raft::recover(config, Recovered::default(), Random::new(id));
            let first_leader_ticks = if id == 1 { 2 * election_ticks } else { 0 };
            let orderer = Orderer::new(core, Limits { first_leader_ticks, ..Limits::default() });
            Replica { orderer, is_down: false, value: 0, applied: Index(0), confirmed: None }
        };
        let replicas = (1..=size).map(replica).collect();
        let mut group = Group { replicas, split: 0, delay_ms: 0, now_ms: 0, network: VecDeque::new() };
        group.run(500);
        group.delay_ms = TICK_MS;
        group
    }

    pub fn run(&mut self, ms: usize) {
        for _ in 0..ms / TICK_MS {
            self.now_ms += TICK_MS;
            (0..self.replicas.len()).for_each(|at| self.step(at, Event::Tick));
            while let Some(packet) = self.network.pop_front_if(|packet| packet.due_ms <= self.now_ms) {
                let Packet { from, to, message, .. } = packet;
                if (from < self.split) == (to < self.split) {
                    self.step(to, Event::Receive { from: NodeId(from as u64 + 1), message });
                }
            }
        }
    }

    /// Runs the group until `is_done` holds for the replica `at`. Returns the milliseconds that this took, or
    /// `None` if the server's request timeout expires first.
    pub fn wait(&mut self, at: usize, is_done: impl Fn(&Replica) -> bool) -> Option<usize> {
        (1..=Limits::default().request_ticks as usize).map(|ticks| ticks * TICK_MS).find(|_| {
            self.run(TICK_MS);
            is_done(&self.replicas[at])
        })
    }

    pub fn propose(&mut self, at: usize, value: u32) {
        self.step(at, Event::Propose(vec![value.to_le_bytes().to_vec().into()]));
    }

    pub fn step(&mut self, at: usize, event: Event<Message>) {
        let replica = &mut self.replicas[at];
        if replica.is_down {
            return;
        }
        let mut outputs = Vec::new();
        replica.orderer.step(event.into(), &mut outputs);
        let mut written = None;
        for output in outputs {
            match output {
                Output::Core(Effect::Write { seq, .. }) => written = Some(seq),
                Output::Core(Effect::Send { to, message, .. }) => {
                    let due_ms = self.now_ms + self.delay_ms;
                    self.network.push_back(Packet { due_ms, from: at, to: to.0 as usize - 1, message });
                }
                Output::Apply(entries) => {
                    for entry in entries {
                        replica.applied = entry.id.index;
                        replica.value = entry.data[..].try_into().map_or(replica.value, u32::from_le_bytes);
                    }
                }
                Output::ReadsConfirmed { ids, index } => {
                    replica.confirmed = ids.last().map(|id| (*id, index))
                }
                Output::Core(_) | Output::Rest { .. } => {}
            }
        }
        if let Some(seq) = written {
            self.step(at, Event::Durable(seq));
        }
    }
}
