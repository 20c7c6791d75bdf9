//! The connections between the members of a cluster. Two members use one pair of connections for all groups.
//!
//! Each member dials every other member and sends on that connection; it receives on the connections that
//! others have dialled. Each connection has a thread, but a message does not wait for that thread: the sender
//! writes to the socket at once (see [`link`]), and the connection's thread writes only what the socket did
//! not take. If the backlog is full, the message is dropped, which the consensus protocols tolerate. A lost
//! connection is reported to every group, so that what was in flight is sent again.
//!
//! Members exchange four kinds of traffic:
//! - messages of consensus cores;
//! - questions (about leases, members, promotions) and their answers;
//! - snapshots, each on a connection of its own so that heartbeats never wait behind one (see [`images`]);
//! - tunnels, for clients' calls that are passed on and for the services' own calls (see [`tunnel`]).
//!
//! A member keeps a link to each peer that one of its groups needs
//! ([`Peers::follow`](registry::Peers::follow)). A peer that is not in the members table may still dial,
//! because this member may not have applied its addition yet. The connection is accepted. Both ends first
//! send their *roster*, the list of members with their URLs, so this member learns where to send its answers.
//! Only members known to have been removed are refused, with the reason.

#[doc(hidden)]
pub mod any_group;
pub mod images;
pub mod link;
pub mod names;
pub mod question;
mod rate_limit;
pub mod receiver;
pub mod registry;
pub mod sender;
pub mod socket;
pub mod stream;
pub mod traffic;
pub mod tunnel;
