//! The connections between the members of a cluster. Two members use one pair of connections for all groups.
//!
//! Each member dials every other member and sends on that connection; it receives on the connections that
//! others have dialled. Each connection has a thread, but a message does not wait for that thread. The sender
//! writes to the socket at once (see [`link`]). Bytes that the socket does not accept go into a backlog,
//! which the connection's thread writes later. If the backlog is full, the message is dropped, which the
//! consensus protocols tolerate. A lost connection is reported to every group, so that the group resends the
//! messages that were in flight.
//!
//! The [failure detector](registry::Peers::detector) closes the connections of a peer that has fallen silent.
//!
//! Members exchange four kinds of traffic:
//! - messages of consensus cores;
//! - queries (about leases, members, and promotions of learners) and their answers;
//! - snapshots, each on a connection of its own so that they never delay heartbeats (see [`images`]);
//! - tunnels, which carry relayed client calls and the services' own calls (see [`tunnel`]).
//!
//! A member stays connected to a peer as long as one of its groups needs that peer
//! ([`Peers::follow`](registry::Peers::follow)). A connection is accepted even from a peer that is not in the
//! members table, because this member may not have applied the peer's addition yet. Both ends first send
//! their *roster*, the list of members with their URLs, so this member learns where to send its answers. Only
//! members known to have been removed are refused, and they are told why.

#[doc(hidden)]
pub mod any_group;
mod barred;
pub mod images;
pub mod link;
mod liveness;
pub mod names;
mod pings;
pub mod question;
pub mod receiver;
pub mod registry;
pub mod sender;
pub mod socket;
pub mod traffic;
pub mod tunnel;

pub use quorate_ports::peer_stream as stream;
