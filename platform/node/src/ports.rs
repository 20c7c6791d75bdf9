//! The client ports, for any protocol.
//!
//! A service has one [`Listener`] for each command-line flag that gives it URLs to listen on. The ports of
//! these listeners are [bound](Binder) early in the member's startup. Later the service
//! [opens](PortOpener::open) each port by attaching a [`Frontend`], which serves the port's connections. The
//! frontend gets a connection only after it has been admitted and its TLS handshake is complete.

mod bind;
mod connection;
pub mod drain;
mod frontend;
mod groups;
mod listener;
mod port;
pub mod socket;
mod tls;

pub use bind::{BindError, Binder, bind_peers, check_free, ipv6_ports};
pub use connection::ConnectionInfo;
pub use frontend::{Accepted, Frontend, Listener};
pub use groups::GroupPorts;
pub use listener::{ClientPorts, PortOpener, read_preface};
pub use port::Port;
pub use tls::Handshakes;
