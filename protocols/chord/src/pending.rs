//! Requests that wait for an answer. These are lookups, and the *exchange*: a query whose answer may change
//! this node's predecessor or successors. A node has at most one exchange at a time.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::contract::{LookupId, Manner};
use crate::id::{Id, Peer};
use crate::message::Token;

/// Why a node queries another for its predecessor and successors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// Join: this node wants to enter the ring right after the queried node.
    Join,
    /// Stabilisation: the queried node is this node's first successor.
    Successor,
    /// Stabilisation: the queried node is the first successor's predecessor, and may be a nearer successor.
    Nearer,
    /// Rectification (correcting the predecessor): the given peer claims to be this node's predecessor, and
    /// the query checks whether the current predecessor is alive.
    Rectify(Peer),
    /// The queried node sent a `Notify` after it had announced its departure. The query checks whether it has
    /// rejoined, or whether the `Notify` was only delayed.
    Returned,
}

/// A query without an answer yet.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    pub reason: Reason,
    pub to: Peer,
    pub token: Token,
    pub tries: u32,
    pub deadline: u64,
}

/// The maximum number of nodes that a lookup remembers as candidates for its next query.
const CANDIDATES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Caller(LookupId),
    /// The lookup refreshes the finger (routing table entry) with this number.
    Finger(u8),
    /// The lookup finds this node's position in the ring.
    Join,
}

#[derive(Clone, Debug)]
pub(crate) struct Lookup {
    pub purpose: Purpose,
    pub key: Id,
    pub manner: Manner,
    /// The node queried last; `None` for a recursive lookup.
    pub asked: Option<Peer>,
    /// The nodes to query next, sorted so that the node nearest to the key comes last.
    pub candidates: Vec<Peer>,
    /// Nodes that have been queried.
    pub asked_nodes: BTreeSet<NodeId>,
    pub hops: u32,
    pub timeouts: u32,
    pub deadline: u64,
}

impl Lookup {
    pub fn new(purpose: Purpose, key: Id, manner: Manner) -> Self {
        let (candidates, asked_nodes) = (Vec::new(), BTreeSet::new());
        Lookup {
            purpose,
            key,
            manner,
            asked: None,
            candidates,
            asked_nodes,
            hops: 0,
            timeouts: 0,
            deadline: 0,
        }
    }

    /// Adds `peers` to the candidates, except those that are already listed or were already queried.
    pub fn add_candidates(&mut self, peers: impl IntoIterator<Item = Peer>) {
        for peer in peers {
            if !self.asked_nodes.contains(&peer.node) && !self.candidates.contains(&peer) {
                self.candidates.push(peer);
            }
        }
        self.keep_closest();
    }

    fn keep_closest(&mut self) {
        let key = self.key;
        self.candidates.sort_by_key(|peer| core::cmp::Reverse((peer.id.distance(key), peer.node)));
        let surplus = self.candidates.len().saturating_sub(CANDIDATES);
        self.candidates.drain(..surplus);
    }
}
