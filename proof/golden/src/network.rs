//! A queue for each link. Messages move only when the script says so.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_protocol::NodeId;

use crate::disk::Image;

#[derive(Clone, Debug)]
pub struct Packet<M> {
    pub message: M,
    /// The snapshot, if the message carries one.
    pub image: Option<Image>,
    /// The sender's incarnation at the time of sending. The incarnation changes with each restart.
    pub life: u64,
}

#[derive(Debug)]
pub struct Network<M> {
    queues: BTreeMap<(NodeId, NodeId), VecDeque<Packet<M>>>,
    cut: BTreeSet<(NodeId, NodeId)>,
}

impl<M> Default for Network<M> {
    fn default() -> Self {
        Network { queues: BTreeMap::new(), cut: BTreeSet::new() }
    }
}

impl<M: Clone> Network<M> {
    /// Queues a packet. Returns false if the link is cut and the packet is lost.
    pub fn send(&mut self, from: NodeId, to: NodeId, packet: Packet<M>) -> bool {
        if self.is_cut(from, to) {
            return false;
        }
        self.queues.entry((from, to)).or_default().push_back(packet);
        true
    }

    pub fn take(&mut self, from: NodeId, to: NodeId, at: usize) -> Option<Packet<M>> {
        self.queues.get_mut(&(from, to))?.remove(at)
    }

    /// Adds a copy of a packet to the end of its link's queue. Returns false if there is no such packet.
    pub fn duplicate(&mut self, from: NodeId, to: NodeId, at: usize) -> bool {
        let Some(queue) = self.queues.get_mut(&(from, to)) else { return false };
        let Some(copy) = queue.get(at).cloned() else { return false };
        queue.push_back(copy);
        true
    }

    /// Returns the queue of a link.
    pub fn queue(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = &Packet<M>> {
        self.queues.get(&(from, to)).into_iter().flatten()
    }

    /// Returns the links whose queues are not empty.
    pub fn busy(&self) -> Vec<(NodeId, NodeId)> {
        self.queues.iter().filter(|(_, queue)| !queue.is_empty()).map(|(&link, _)| link).collect()
    }

    /// Drops the messages in flight between two nodes, both ways.
    pub fn clear(&mut self, a: NodeId, b: NodeId) {
        self.queues.remove(&(a, b));
        self.queues.remove(&(b, a));
    }

    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Cuts a link in one direction: later messages are lost, those in flight may still arrive.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Restores every link for which `mends` returns true.
    pub fn heal(&mut self, mends: impl Fn(NodeId, NodeId) -> bool) {
        self.cut.retain(|&(from, to)| !mends(from, to));
    }
}
