//! What a service provides for its ports.

use std::pin::Pin;
use std::sync::Arc;

use quorate_budget::Connections;
use quorate_config::Url;

use crate::connection::ConnectionInfo;
use crate::drain::DrainGuard;
use crate::socket::Socket;

/// The URLs given in one flag, such as `--listen-s3-urls`. Those with `https` use the certificate of the
/// client ports.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The flag's name, for messages.
    pub flag: &'static str,
    pub urls: Vec<Url>,
    /// Whether TLS offers HTTP/2 (ALPN).
    pub has_http2: bool,
    /// If true, TLS asks clients for certificates, provided that a trusted CA is configured. If false, it
    /// never asks.
    pub asks_for_certificates: bool,
}

/// A client connection that has been admitted and has completed its TLS handshake, if any.
pub struct Accepted {
    pub socket: Socket,
    pub info: Arc<ConnectionInfo>,
    /// The bytes already read from the socket to detect the [preface](Frontend::preface).
    pub begun: Vec<u8>,
    /// Holds the connection's permit under the connection limit, and signals when the connection must close.
    pub open: DrainGuard,
}

/// Serves the connections of a port.
pub trait Frontend: Send + Sync {
    /// Returns the budget of this port's connections. As long as a client is not
    /// [authenticated](quorate_budget::Standing), its connection may be evicted to make room for a new one.
    fn connections(&self) -> &Arc<Connections>;

    /// Returns the opening bytes that distinguish one protocol from the others on this port, such as HTTP/2's
    /// preface.
    fn preface(&self) -> &'static [u8] {
        &[]
    }

    /// Returns true if no connections are accepted until the member is ready.
    fn waits_for_readiness(&self) -> bool {
        true
    }

    /// Returns true if the port is served while the member has dropped out. Otherwise its connections are
    /// closed, so that clients turn to another member as they do after a crash.
    fn serves_during_dropout(&self) -> bool {
        false
    }

    /// Returns true if requests may take minutes. A stopping member finishes such requests first, while its
    /// other ports are still served.
    fn has_long_transfers(&self) -> bool {
        false
    }

    /// Serves a connection until it ends, or hands it to another thread. Called in the clients' runtime.
    fn serve(self: Arc<Self>, connection: Accepted) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}
