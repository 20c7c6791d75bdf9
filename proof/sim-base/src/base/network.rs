//! The links between nodes, which lose, delay, duplicate, corrupt and reorder packets.
//!
//! A packet holds the bytes of one send: the frame of a message, or a chunk of a snapshot (the last chunk is
//! followed by the consensus core's message that announces the snapshot). Each direction of a link can be
//! cut; this is checked when a packet is sent and when it arrives. If the run's settings ask for ordered
//! links, a packet is never overtaken by a later one on the same link, as with TCP. Chunks of a snapshot have
//! a connection of their own, which always keeps the order and never duplicates.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};

use super::env::{Env, draw_within};
use super::event::{Event, NodeEvent};
use crate::faults::{Fault, FaultClass};
use crate::story::event::Delivery;

/// One direction of the link between two nodes: the sender and the receiver.
pub type Link = (usize, usize);

#[derive(Default)]
pub struct Network {
    cut: BTreeSet<Link>,
    /// Flapping links that are down at the moment.
    flapping: BTreeSet<Link>,
    /// For each slow link, the time until which it is slow, and its extra delay in microseconds.
    slow: BTreeMap<Link, (u64, u64)>,
    /// For each link, the latest time for which the arrival of a packet has been scheduled.
    messages: BTreeMap<Link, u64>,
    /// Like `messages`, for the connections that carry snapshots.
    images: BTreeMap<Link, u64>,
    /// Changes whenever the set of cut links is replaced, so that a scheduled repair does not end a later
    /// cut.
    pub cuts: u64,
}

impl Network {
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from, to)) || self.flapping.contains(&(from, to))
    }

    pub fn cut(&mut self, from: usize, to: usize) {
        self.cut.insert((from, to));
    }

    pub fn mend(&mut self, from: usize, to: usize) {
        self.cut.remove(&(from, to));
    }

    /// Takes both directions of a flapping link down, or restores them.
    pub fn flap(&mut self, (a, b): Link, down: bool) {
        for link in [(a, b), (b, a)] {
            if down {
                self.flapping.insert(link)
            } else {
                self.flapping.remove(&link)
            };
        }
    }

    pub fn slow_down(&mut self, link: Link, until: u64, by_us: u64) {
        self.slow.insert(link, (until, by_us));
    }

    /// Repairs all cut links and returns them.
    pub fn repair(&mut self) -> BTreeSet<Link> {
        self.cuts += 1;
        std::mem::take(&mut self.cut)
    }

    /// Restores all flapping links and all slow links to normal.
    pub fn stabilize(&mut self) {
        self.flapping.clear();
        self.slow.clear();
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PacketState {
    #[default]
    Intact,
    Corrupted,
    /// The receiver cannot decode the message, because its sender runs a later release.
    Unknown,
}

/// The time to transmit 1024 bytes, in microseconds.
const US_PER_KIB: u64 = 10;

impl Env {
    pub fn transmit(&mut self, from: usize, to: usize, bytes: Bytes, state: PacketState) {
        let faults = &self.swarm.faults;
        let (loss, duplicates) = (faults.level(FaultClass::Loss), faults.level(FaultClass::Duplicates));
        if self.is_lost(from, to, &bytes, loss) {
            return;
        }
        let twice = duplicates > 0 && self.random.network.below(1000) < duplicates;
        let mut arrives = vec![self.deliver(from, to, bytes.clone(), state)];
        if twice {
            self.stats.count(Fault::Duplicate);
            arrives.push(self.deliver(from, to, bytes.clone(), state));
        }
        self.trace.record_send(self.now, from, to, &bytes, Delivery::Arrives(arrives));
    }

    /// Sends a chunk of a snapshot. Returns false if it is lost.
    pub fn transmit_chunk(&mut self, from: usize, to: usize, bytes: Bytes) -> bool {
        if self.is_lost(from, to, &bytes, self.swarm.faults.level(FaultClass::Loss) / 10) {
            return false;
        }
        let delay = self.delay(from, to, bytes.len());
        let last = self.network.images.entry((from, to)).or_default();
        *last = (self.now + delay).max(*last + 1);
        let arrives = *last;
        let wait = arrives - self.now;
        self.trace.record_send(self.now, from, to, &bytes, Delivery::Arrives(vec![arrives]));
        let event = NodeEvent::Packet { from, bytes, state: PacketState::Intact };
        self.schedule(wait, Event::Node { node: to, life: None, event });
        true
    }

    /// Breaks the connections to the previous incarnation of a restarted process. Each peer is notified with
    /// a probability of one half.
    pub fn reset_links(&mut self, of: usize) {
        for node in (0..self.node_count).filter(|&node| node != of) {
            self.may_notice_reset(node, of);
        }
    }

    /// Repairs all cut links. For each link, with a probability of one half, the sending node is told that
    /// its connection was lost.
    pub fn repair_links(&mut self) {
        for (node, peer) in self.network.repair() {
            self.may_notice_reset(node, peer);
        }
    }

    fn may_notice_reset(&mut self, node: usize, peer: usize) {
        if self.random.network.percent(50) {
            let delay = self.random.network.between(100, 5_000);
            let event = NodeEvent::LinkReset { peer };
            self.schedule(delay, Event::Node { node, life: None, event });
        }
    }

    /// Closes a connection, which both ends notice.
    pub fn reset_both(&mut self, a: usize, b: usize) {
        for (node, peer) in [(a, b), (b, a)] {
            self.schedule(500, Event::Node { node, life: None, event: NodeEvent::LinkReset { peer } });
        }
    }

    fn is_lost(&mut self, from: usize, to: usize, bytes: &Bytes, loss: u64) -> bool {
        if self.network.is_cut(from, to) {
            self.stats.count(Fault::Cut);
            self.trace.record_send(self.now, from, to, bytes, Delivery::Cut);
            return true;
        }
        if loss > 0 && self.random.network.below(1000) < loss {
            self.stats.count(Fault::Loss);
            self.trace.record_send(self.now, from, to, bytes, Delivery::Lost);
            return true;
        }
        false
    }

    fn delay(&mut self, from: usize, to: usize, bytes: usize) -> u64 {
        let timing = &self.swarm.timing;
        let mut delay = draw_within(&mut self.random.network, timing.network_us);
        if timing.tail_percent > 0 && self.random.network.percent(timing.tail_percent) {
            self.stats.count(Fault::Slow);
            delay += self.random.network.below(timing.tail_us + 1);
        }
        if let Some((until, by_us)) = self.network.slow.get(&(from, to))
            && self.now < *until
        {
            delay += by_us;
        }
        delay + bytes as u64 * US_PER_KIB / 1024
    }

    /// Schedules the arrival of a packet and returns the arrival time.
    fn deliver(&mut self, from: usize, to: usize, bytes: Bytes, state: PacketState) -> u64 {
        let mut at = self.now + self.delay(from, to, bytes.len());
        let fifo = self.swarm.timing.fifo;
        let last = self.network.messages.entry((from, to)).or_default();
        if at <= *last && fifo {
            at = *last + 1;
        } else if at < *last {
            self.stats.count(Fault::Reorder);
        }
        *last = at.max(*last);
        let (bytes, state) = self.may_corrupt(bytes, state);
        let event = NodeEvent::Packet { from, bytes, state };
        self.schedule(at - self.now, Event::Node { node: to, life: None, event });
        at
    }

    fn may_corrupt(&mut self, bytes: Bytes, state: PacketState) -> (Bytes, PacketState) {
        let corrupt = self.swarm.faults.level(FaultClass::Corrupt);
        if corrupt == 0 || self.random.network.below(10_000) >= corrupt {
            return (bytes, state);
        }
        let bit = self.random.network.below(bytes.len() as u64 * 8);
        let mut corrupted = BytesMut::from(bytes.as_ref());
        corrupted[bit as usize / 8] ^= 1 << (bit % 8);
        self.stats.count(Fault::Corrupt);
        (corrupted.freeze(), PacketState::Corrupted)
    }
}
