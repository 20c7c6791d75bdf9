//! The translation between socket addresses and the numbers by which the core knows nodes.

use alloc::vec::Vec;
use core::net::SocketAddr;

use quorate_protocol::NodeId;

use crate::{Chord, Id, Reason, Rules, View};

/// Unused addresses are dropped whenever this many addresses have been added.
const SWEEP_AFTER: usize = 16;

/// A node and its position on the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    pub id: Id,
    /// The node's address.
    pub node: SocketAddr,
}

/// The addresses that the core refers to, and a few that it has seen lately. They are a few dozen, so a
/// linear search is enough.
///
/// Numbers are reused. Only the core may keep one from one step to the next.
#[derive(Clone, Debug, Default)]
pub(super) struct AddressBook {
    /// Slot i holds the address of `NodeId(i + 1)`.
    slots: Vec<Option<SocketAddr>>,
    /// The number of addresses added since unused ones were last dropped.
    added: usize,
}

fn slot(node: NodeId) -> usize {
    node.0 as usize - 1
}

impl AddressBook {
    fn find(&self, content: Option<SocketAddr>) -> Option<NodeId> {
        self.slots.iter().position(|slot| *slot == content).map(|at| NodeId(at as u64 + 1))
    }

    /// Returns the `NodeId` by which the core knows `address`, and assigns one if the address is new.
    pub fn number(&mut self, address: SocketAddr) -> NodeId {
        if let Some(node) = self.find(Some(address)) {
            return node;
        }
        let node = self.find(None).unwrap_or_else(|| {
            self.slots.push(None);
            NodeId(self.slots.len() as u64)
        });
        self.slots[slot(node)] = Some(address);
        self.added += 1;
        node
    }

    pub fn address(&self, node: NodeId) -> SocketAddr {
        self.slots[slot(node)].expect("a sweep keeps every address that the core refers to")
    }

    pub fn intern(&mut self, peer: Peer) -> crate::Peer {
        crate::Peer { id: peer.id, node: self.number(peer.node) }
    }

    pub fn resolve(&self, peer: crate::Peer) -> Peer {
        Peer { id: peer.id, node: self.address(peer.node) }
    }

    /// Removes `peer` from the finger table of `core`. An unknown address is not added to the address book.
    pub fn forget_finger<R>(&self, core: &mut Chord<R>, peer: Peer) {
        if let Some(node) = self.find(Some(peer.node)) {
            core.fingers.forget(crate::Peer { id: peer.id, node });
        }
    }

    /// Drops the addresses that `core` no longer refers to, if a sweep is due. The core of an overlay runs no
    /// lookups, so its view and its fingers are all that it knows.
    pub fn sweep<R: Rules>(&mut self, core: &Chord<R>) {
        if self.added < SWEEP_AFTER {
            return;
        }
        let View { own, phase: _, alone: _, predecessor, successors, asking, notified, departed } =
            core.view();
        let asked = asking.map(|(_, peer, _)| peer);
        let claimant = match asking {
            Some((Reason::Rectify(peer), ..)) => Some(peer),
            _ => None,
        };
        let others = [Some(own), predecessor, asked, claimant, notified, departed];
        let mut slots = alloc::vec![None; self.slots.len()];
        for peer in core.fingers.peers().chain(successors).chain(others.into_iter().flatten()) {
            slots[slot(peer.node)] = Some(self.address(peer.node));
        }
        *self = AddressBook { slots, added: 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Token;
    use crate::overlay::{Event, Message, Overlay};

    fn peer(port: u16) -> Peer {
        Peer { id: Id(port.into()), node: SocketAddr::from(([127, 0, 0, 1], port)) }
    }

    #[test]
    fn strangers_neither_fill_the_book_nor_displace_what_the_core_knows() {
        let mut node: Overlay = Overlay::among(peer(20), &[10, 20, 30, 40].map(peer), 1);
        let mut receive =
            |port, message| node.step(Event::Receive { from: peer(port).node, message }, &mut Vec::new());
        // Node 5's `Notify` makes the core query its predecessor, so node 6's `Notify` is deferred.
        receive(5, Message::Notify { own: peer(5) });
        receive(6, Message::Notify { own: peer(6) });
        (100..1_000).for_each(|port| receive(port, Message::Query { token: Token(1) }));
        assert!(node.book.slots.len() <= 6 + SWEEP_AFTER);
        assert_eq!(node.book.slots[..6], [20, 10, 30, 40, 5, 6].map(|port| Some(peer(port).node)));
    }
}
