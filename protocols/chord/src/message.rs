//! The messages between nodes, and their encoding.
//!
//! Each message is a variant of `Message`; `docs/learn/chord.md` has a table of their senders and receivers.
//! Decoding never panics, and no list is longer than [`LIST`].

use alloc::vec::Vec;

use quorate_protocol::codec::{Malformed, Reader};
use quorate_protocol::layout;

use crate::id::{Id, Peer};

/// The maximum number of peers in a message.
pub(crate) const LIST: usize = 256;

/// The id of a request, repeated in its answer. After each restart, a node numbers its requests from a new
/// random start. So an answer to a request from before the restart does not match a new request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// Asks for the receiver's predecessor and successors, so that the sender can update its own.
    Query {
        token: Token,
    },
    State {
        token: Token,
        own: Peer,
        predecessor: Option<Peer>,
        successors: Vec<Peer>,
    },
    /// The sender awaits the answer to a query of its own, which may change its predecessor or successors.
    /// The receiver should retry later.
    Busy {
        token: Token,
    },
    /// The sender is not a member of the ring.
    Absent {
        token: Token,
    },
    /// The sender considers the receiver its successor, so the sender may be the receiver's predecessor.
    Notify {
        own: Peer,
    },
    /// One step of an iterative lookup: asks the receiver for the owner of `key`, or for nodes nearer to it.
    Step {
        token: Token,
        key: Id,
    },
    /// The sender is the key's predecessor; the sender's first successor owns the key.
    Owner {
        token: Token,
        own: Peer,
        /// The sender's successors; empty if it is alone.
        successors: Vec<Peer>,
    },
    /// Nodes to query next, the nearest to the key first.
    Closer {
        token: Token,
        /// Nodes between the sender and the key.
        peers: Vec<Peer>,
    },
    /// A recursive lookup, which each node forwards until it reaches the key's predecessor.
    Route {
        token: Token,
        /// The identifier of the intended receiver. If a node with another identifier has taken over the
        /// address, it drops the request. Otherwise the request could be forwarded in a circle.
        to: Id,
        asker: Peer,
        key: Id,
        /// The number of nodes visited.
        hops: u32,
    },
    /// The result of a recursive lookup.
    Routed {
        token: Token,
        owner: Peer,
        /// The number of nodes visited up to the one just before the key on the ring.
        hops: u32,
    },
    /// The sender leaves the ring.
    Leaving {
        own: Peer,
        successors: Vec<Peer>,
    },
}

layout!(struct Token { 0 });
layout!(enum Message "chord message" {
    1 => Query { token },
    2 => State { token, own, predecessor, successors <- peers },
    3 => Busy { token },
    4 => Absent { token },
    5 => Notify { own },
    6 => Step { token, key },
    7 => Owner { token, own, successors <- peers },
    8 => Closer { token, peers <- peers },
    9 => Route { token, to, asker, key, hops },
    10 => Routed { token, owner, hops },
    11 => Leaving { own, successors <- peers },
});

fn peers(input: &mut Reader) -> Result<Vec<Peer>, Malformed> {
    let peers: Vec<Peer> = input.list()?;
    if peers.len() > LIST {
        return Err(Malformed("chord peers"));
    }
    Ok(peers)
}
