//! The client ports, for any protocol.
//!
//! A service has one [`Listener`] for each command-line flag that gives it URLs to listen on. The ports of
//! these listeners are [bound](Binder) early in the member's startup. Later the service
//! [opens](PortOpener::open) each port by attaching a [`Frontend`], which serves the port's connections. The
//! frontend gets a connection only after it has been admitted and its TLS handshake is complete.

mod groups;
mod listener;

pub use groups::GroupPorts;
pub use listener::{ClientPorts, PortOpener, read_preface};
pub use quorate_ports::*;
