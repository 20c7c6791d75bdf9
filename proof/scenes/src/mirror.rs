//! A ring of mirror nodes whose store holds a single number. A `Mirror` never sees the bytes of a value, so
//! the number is encoded in the value's digest.

use std::net::{Ipv4Addr, SocketAddr};

use quorate_mirror::{
    ALL_PIECES, Config, Digest, Effect, Event, Failure, Mirror, Name, Outcome, Record, RequestId, TICK_MS,
};

/// The time that a datagram or a transfer takes.
const HOP_MS: usize = crate::raft::TICK_MS;
const TIMEOUT_MS: usize = 7_000;
const NAME: Name = Name([b'x'; 32]);
const SIZE: u64 = 4;

pub struct Store {
    nodes: Vec<Mirror>,
    /// Each node's copy of the single number that the store holds; 0 if the node has no copy.
    pub values: Vec<u32>,
    /// Partitions the network: nodes with an index below this value are cut off from the remaining nodes.
    pub split: usize,
    now_ms: u64,
    /// The events to deliver after the next `HOP_MS`, each with the index of the node that receives it.
    due: Vec<(usize, Event)>,
    request: RequestId,
    /// The answer to `request`, once it has arrived: the number that a get has found, or else 0.
    answer: Option<u32>,
}

impl Store {
    pub fn new(size: usize) -> Self {
        let config = |at| Config::at(address(at), 0, 1 << 30);
        let mut peers: Vec<_> = (0..size).map(|at| config(at).own).collect();
        peers.sort_unstable_by_key(|peer| peer.id);
        Store {
            nodes: (0..size).map(|at| Mirror::among(config(at), &peers, at as u64)).collect(),
            values: vec![0; size],
            split: 0,
            now_ms: 0,
            due: (0..size).map(|at| (at, Event::Seeds((0..size).map(address).collect()))).collect(),
            request: RequestId(0),
            answer: None,
        }
    }

    pub fn run(&mut self, ms: usize) {
        for _ in 0..ms / HOP_MS {
            self.now_ms += HOP_MS as u64;
            for (at, event) in std::mem::take(&mut self.due) {
                self.step(at, event);
            }
            if self.now_ms.is_multiple_of(TICK_MS) {
                (0..self.nodes.len()).for_each(|at| self.step(at, Event::Tick));
            }
        }
    }

    /// Stores `value` through the node `at`. Returns the milliseconds until the put is acknowledged, or
    /// `None` after a timeout.
    pub fn put(&mut self, at: usize, value: u32) -> Option<usize> {
        let mut digest = Digest([0; 32]);
        digest.0[..4].copy_from_slice(&value.to_le_bytes());
        let request = self.request;
        self.step(at, Event::Reserve { request, bytes: SIZE });
        self.step(at, Event::Put { request, name: NAME, digest, size: SIZE, time_us: self.now_ms * 1_000 });
        self.wait(at).map(|(_, ms)| ms)
    }

    /// Reads the stored number through the node `at`. Returns the number and the milliseconds that the read
    /// took, or `None` after a timeout.
    pub fn get(&mut self, at: usize) -> Option<(u32, usize)> {
        self.step(at, Event::Get { request: self.request, name: NAME, pieces: ALL_PIECES });
        self.wait(at)
    }

    fn wait(&mut self, at: usize) -> Option<(u32, usize)> {
        let mut ms = 0;
        while self.answer.is_none() && ms < TIMEOUT_MS {
            self.run(HOP_MS);
            ms += HOP_MS;
        }
        self.step(at, Event::Close(self.request));
        self.request.0 += 1;
        self.answer.take().map(|value| (value, ms))
    }

    fn step(&mut self, at: usize, event: Event) {
        let mut effects = Vec::new();
        self.nodes[at].step(self.now_ms, event, &mut effects);
        let reaches = |peer| (at < self.split) == (index(peer) < self.split);
        for effect in effects {
            match effect {
                Effect::Send { to, message } if reaches(to) => {
                    self.due.push((index(to), Event::Receive { from: address(at), message }));
                }
                Effect::Pull { transfer, from, .. } => {
                    let result = if reaches(from) { Ok(()) } else { Err(Failure::Broken) };
                    self.due.push((at, Event::Finished { transfer, result }));
                }
                Effect::SaveRecord(record) => self.values[at] = value(&record),
                Effect::DeleteRecord(_) => self.values[at] = 0,
                Effect::Found { record, .. } => self.answer = Some(value(&record)),
                Effect::End { outcome: Outcome::Complete | Outcome::Missing, .. } => self.answer = Some(0),
                _ => {}
            }
        }
    }
}

fn address(at: usize) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, at as u16 + 1).into()
}

fn index(address: SocketAddr) -> usize {
    usize::from(address.port()) - 1
}

fn value(record: &Record) -> u32 {
    u32::from_le_bytes(std::array::from_fn(|at| record.digest.0[at]))
}
