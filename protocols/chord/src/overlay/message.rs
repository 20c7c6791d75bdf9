//! The messages between the nodes of an overlay, and their encoding.

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::layout;

use super::addresses::AddressBook;
use super::{Peer, SUCCESSORS};
use crate::{Id, Message as Core, Token};

/// No message that a node sends or decodes is longer than this.
pub const MAX_MESSAGE_BYTES: usize = 1_000;

/// The first six variants are those of [the core](crate::Message). A field `id` is the sender's identifier.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    Query {
        token: Token,
    },
    State {
        token: Token,
        own: Peer,
        predecessor: Option<Peer>,
        successors: Vec<Peer>,
    },
    Busy {
        token: Token,
    },
    Absent {
        token: Token,
    },
    Notify {
        own: Peer,
    },
    Leaving {
        own: Peer,
        successors: Vec<Peer>,
    },
    /// Asks to join right after the receiver. The receiver answers `State` to admit the sender, or `Absent`
    /// to refuse it.
    Join {
        token: Token,
        id: Id,
    },
    /// The sender's predecessor or successors have changed, so the receiver should stabilise.
    Changed,
    /// One step of a lookup: asks the receiver for the owner of `key`, or for nodes nearer to it.
    Find {
        token: Token,
        key: Id,
    },
    /// The answer to `Find`.
    Near {
        token: Token,
        id: Id,
        /// Nodes between the sender and the key; empty if the sender is the key's predecessor.
        closer: Vec<Peer>,
        /// The key's owner and the nodes after it, if the sender's successor list extends as far as the key.
        owners: Option<Owners>,
    },
    /// Greets a seed. This message and its answer carry their sender's address, because a load balancer may
    /// hide that address.
    Hello {
        own: Peer,
        standing: Standing,
    },
    Welcome {
        own: Peer,
        standing: Standing,
        /// The node that the sender expects to found the ring.
        founder: Option<Peer>,
    },
    /// The sender belongs right after the receiver, but is missing from the receiver's ring.
    Meet {
        id: Id,
    },
}

/// The owner of a key, followed by its successors.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Owners {
    /// The identifier of the owner's predecessor.
    pub after: Id,
    pub nodes: Vec<Peer>,
}

/// Whether a node is in a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    Outside,
    /// The node is the only member of its ring.
    Alone,
    Together,
}

impl Message {
    /// Converts a message of the core into an overlay message. Returns `None` for the core's lookup messages,
    /// because an overlay runs its own lookups instead.
    pub(super) fn from_core(message: Core, book: &AddressBook) -> Option<Self> {
        let resolve = |peer| book.resolve(peer);
        Some(match message {
            Core::Query { token } => Self::Query { token },
            Core::State { token, own, predecessor, successors } => Self::State {
                token,
                own: resolve(own),
                predecessor: predecessor.map(resolve),
                successors: successors.into_iter().map(resolve).collect(),
            },
            Core::Busy { token } => Self::Busy { token },
            Core::Absent { token } => Self::Absent { token },
            Core::Notify { own } => Self::Notify { own: resolve(own) },
            Core::Leaving { own, successors } => {
                Self::Leaving { own: resolve(own), successors: successors.into_iter().map(resolve).collect() }
            }
            _ => return None,
        })
    }

    pub(super) fn into_core(self, book: &mut AddressBook) -> Option<Core> {
        let mut intern = |peer| book.intern(peer);
        Some(match self {
            Self::Query { token } => Core::Query { token },
            Self::State { token, own, predecessor, successors } => Core::State {
                token,
                own: intern(own),
                predecessor: predecessor.map(&mut intern),
                successors: successors.into_iter().map(intern).collect(),
            },
            Self::Busy { token } => Core::Busy { token },
            Self::Absent { token } => Core::Absent { token },
            Self::Notify { own } => Core::Notify { own: intern(own) },
            Self::Leaving { own, successors } => {
                Core::Leaving { own: intern(own), successors: successors.into_iter().map(intern).collect() }
            }
            _ => return None,
        })
    }
}

layout!(struct Peer { id, node in address });
layout!(struct Owners { after, nodes <- peers });
layout!(enum Standing "overlay standing" { 0 => Outside, 1 => Alone, 2 => Together });
layout!(enum Message "overlay message" {
    1 => Query { token },
    2 => State { token, own, predecessor, successors <- peers },
    3 => Busy { token },
    4 => Absent { token },
    5 => Notify { own },
    6 => Leaving { own, successors <- peers },
    7 => Join { token, id },
    8 => Changed,
    9 => Find { token, key },
    10 => Near { token, id, closer <- peers, owners },
    11 => Hello { own, standing },
    12 => Welcome { own, standing, founder },
    13 => Meet { id },
});

/// Reads a list of peers. Fails if it has more entries than one node plus a full successor list.
fn peers(input: &mut Reader) -> Result<Vec<Peer>, Malformed> {
    let peers: Vec<Peer> = input.list()?;
    if peers.len() > SUCCESSORS + 1 {
        return Err(Malformed("overlay peers"));
    }
    Ok(peers)
}

mod address {
    pub(super) use super::{read_address as decode, write_address as encode};
}

/// Writes an address in 7 or 19 bytes. IPv6's scope and flow label mean nothing elsewhere, and are left out.
pub fn write_address(address: &SocketAddr, out: &mut Writer) {
    let (version, octets): (u8, &[u8]) = match address.ip() {
        IpAddr::V4(ip) => (4, &ip.octets()),
        IpAddr::V6(ip) => (6, &ip.octets()),
    };
    out.u8(version);
    octets.iter().chain(&address.port().to_le_bytes()).for_each(|byte| out.u8(*byte));
}

/// Reads an address that [`write_address`] wrote.
pub fn read_address(input: &mut Reader) -> Result<SocketAddr, Malformed> {
    let ip = match input.u8()? {
        4 => IpAddr::from(array::<4>(input)?),
        6 => IpAddr::from(array::<16>(input)?),
        _ => return Err(Malformed("address")),
    };
    Ok(SocketAddr::new(ip, u16::from_le_bytes(array(input)?)))
}

fn array<const N: usize>(input: &mut Reader) -> Result<[u8; N], Malformed> {
    let mut bytes = [0; N];
    for byte in &mut bytes {
        *byte = input.u8()?;
    }
    Ok(bytes)
}
