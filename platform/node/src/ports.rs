//! The client ports, for any protocol.
//!
//! A service has one [`Listener`] for each command-line flag that gives it URLs to listen on. The ports of
//! these listeners are [bound](Binder) before the member runs. The service then [opens](PortOpener::open)
//! each port with a [`Frontend`]. The frontend gets each connection once the connection has been admitted and
//! its TLS handshake is complete.

mod bind;
mod connection;
pub mod drain;
mod frontend;
mod listener;
mod port;
pub mod socket;
mod tls;

pub use bind::{BindError, Binder, bind_peers, check_free, ipv6_ports};
pub use connection::ConnectionInfo;
pub use frontend::{Accepted, Frontend, Listener};
pub use listener::{ClientPorts, PortOpener, read_preface};
pub use port::Port;
pub use tls::Handshakes;
