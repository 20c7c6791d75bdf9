//! Ports for any protocol: binding, sockets, TLS handshakes and draining.
//!
//! This crate knows nothing of the member that listens. `quorate_node::ports` accepts the connections of a
//! [`Port`], admits them, and passes them to a [`Frontend`]. [`peer_stream`] has the connections of peers.
#![forbid(unsafe_code)]

mod bind;
mod connection;
pub mod drain;
mod frontend;
mod owner;
pub mod peer_stream;
mod port;
pub mod secured;
pub mod socket;
mod tls;

pub use bind::{BindError, Binder, bind_peers, check_free, ipv6_ports};
pub use connection::ConnectionInfo;
pub use frontend::{Accepted, Frontend, Listener};
pub use port::Port;
pub use tls::{Acceptor, Handshakes};
