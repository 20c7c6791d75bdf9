//! A Chord node's interface: its configuration, the events that it takes, and the effects that it emits.
//!
//! The node's state changes only in [`Chord::step`](crate::Chord::step). It has no clock (ticks are events),
//! no socket, and no randomness but a seed. Messages may be lost, delayed, duplicated and reordered; requests
//! without an answer are retried or abandoned. Nothing is durable: a node that restarts joins again.

use alloc::vec::Vec;

use quorate_protocol::NodeId;

use crate::id::{Id, Peer};
use crate::message::Message;

/// The configuration of a node. The host defines the length of a tick.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    pub own: Peer,
    /// The length r of the successor list. For n expected nodes, 2 log₂ n is ample (the journal version of
    /// the Chord paper proves in §V.A.3 that O(log n) suffices).
    pub successors: usize,
    /// Mean ticks between two rounds of stabilisation; each wait is drawn from 0.5 to 1.5 times this. If it
    /// is 0, only [`Event::Stabilise`] starts a round.
    pub stabilise_ticks: u32,
    /// Mean ticks between two refreshes of a *finger*, an entry of the routing table (the paper's
    /// `fix_fingers`). Each wait is drawn from 0.5 to 1.5 times this. If it is 0, fingers are never
    /// refreshed.
    pub finger_ticks: u32,
    /// The timeout of a request, in ticks.
    pub timeout_ticks: u32,
    /// How many times a query is sent before its receiver is considered dead.
    pub tries: u32,
    /// The maximum number of concurrent lookups; more are refused.
    pub max_lookups: usize,
}

impl Config {
    /// Returns the default settings for ten ticks a second: stabilise every three seconds, refresh a finger
    /// every second, and consider a node dead after three unanswered tries of one second each.
    pub fn new(own: Peer, successors: usize) -> Self {
        Config {
            own,
            successors,
            stabilise_ticks: 30,
            finger_ticks: 10,
            timeout_ticks: 10,
            tries: 3,
            max_lookups: 1_024,
        }
    }
}

/// The caller's id of a lookup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LookupId(pub u64);

/// How a lookup is routed (the Chord paper, §6.2: "iterative or recursive").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Manner {
    /// The node queries one node after another. That takes twice the messages of a recursive lookup, but the
    /// node notices when a queried node does not answer, and tries another.
    Iterative,
    /// Each node forwards the request; the last one answers. After a timeout the lookup continues
    /// iteratively.
    Recursive,
}

#[derive(Clone, Debug)]
pub enum Event {
    Tick,
    /// A message has arrived.
    Receive {
        /// The sender, as the transport identifies it.
        from: NodeId,
        message: Message,
    },
    /// Join the ring through this member.
    Join(NodeId),
    /// Start a round of stabilisation now, if none is running.
    Stabilise,
    /// Find the node responsible for a key.
    Lookup {
        lookup: LookupId,
        key: Id,
        manner: Manner,
    },
    /// Notify the neighbours, hand over the keys, and leave the ring.
    Leave,
}

/// Why a request was refused. Nothing was changed; a retry may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This node is not a member of the ring.
    NotMember,
    /// Too many lookups are running: the node has reached `max_lookups`.
    TooMany,
    /// The request ran out of nodes to try, because nodes that it needed did not answer.
    NoAnswer,
    /// Another member of the ring has this node's identifier. Join with a different identifier.
    Taken,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a message; it may be lost.
    Send {
        to: NodeId,
        message: Message,
    },
    Found {
        lookup: LookupId,
        owner: Peer,
        /// The number of hops from this node to the key's predecessor on the ring; 0 if this node is
        /// that predecessor.
        hops: u32,
        /// The number of this lookup's requests that timed out or reached a node that is not a member.
        timeouts: u32,
    },
    /// The lookup failed.
    Failed {
        lookup: LookupId,
        why: Refusal,
    },
    Joined,
    JoinFailed(Refusal),
    /// This node is now responsible for the keys after `from`, up to and including `upto`. `at` is the node
    /// that still has their data, after a join or a departure. If it is `None`, their previous owner is
    /// unknown or dead, and the data must come from replicas.
    Gained {
        from: Id,
        upto: Id,
        at: Option<Peer>,
    },
    /// `to` is now responsible for the keys after `from`, up to and including `upto`: hand them over.
    Given {
        from: Id,
        upto: Id,
        to: Peer,
    },
    /// No successor is left: this node is no longer a member of the ring, and should join again.
    Lost,
    /// This node has left the ring.
    Left,
}

pub type Effects = Vec<Effect>;
