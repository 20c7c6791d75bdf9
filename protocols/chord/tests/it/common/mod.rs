//! Helpers shared by the tests. They create peers, and pass each node's view of its neighbours to
//! `quorate-checker`, which checks Zave's invariant of the Chord ring.

pub mod subject;
pub mod variants;
pub mod world;

use quorate_checker::chord_ring::{self, Node};
use quorate_chord::{Id, Peer, Phase, View};
use quorate_protocol::NodeId;

/// Returns a peer whose address equals its identifier.
pub fn peer(id: u64) -> Peer {
    Peer { id: Id(id), node: NodeId(id) }
}

/// Converts a node's view into the form that the ring checker, [`chord_ring`], takes as input.
pub fn node(view: &View) -> Node {
    Node {
        id: view.own.id.0,
        member: view.phase == Phase::Member,
        alone: view.alone,
        predecessor: view.predecessor.map(|peer| peer.id.0),
        successors: view.successors.iter().map(|peer| peer.id.0).collect(),
    }
}

pub fn nodes(views: &[View]) -> Vec<Node> {
    views.iter().map(node).collect()
}

/// Checks a ring, and returns the violation, if any. The ring must have at least `principals` members that no
/// successor list skips. Zave's invariant requires r + 1 of them, where r is the length of a successor list.
pub fn wrong(views: &[View], principals: usize) -> Option<String> {
    chord_ring::check(&nodes(views), principals).err().map(|violation| violation.detail)
}

/// Returns true if the ring is ideal: all predecessors and successor lists are correct for the set of
/// members.
pub fn ideal(views: &[View], limit: usize) -> bool {
    chord_ring::ideal(&nodes(views), limit)
}
