//! What a service provides for its ports.

use std::sync::Arc;

use quorate_budget::Connections;
use quorate_config::Url;

use super::connection::ConnectionInfo;
use super::drain::DrainGuard;
use super::socket::Socket;
use crate::node::Task;

/// The URLs of one flag. Those with `https` use the certificate for clients.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The flag's name, for messages.
    pub flag: &'static str,
    pub urls: Vec<Url>,
    /// TLS offers HTTP/2.
    pub has_http2: bool,
    /// TLS asks clients for certificates, if the configuration says so.
    pub asks_for_certificates: bool,
}

/// A connection whose client has begun to speak.
pub struct Accepted {
    pub socket: Socket,
    pub info: Arc<ConnectionInfo>,
    /// The bytes that were read in search of the [preface](Frontend::preface).
    pub begun: Vec<u8>,
    /// The connection's place in its budget. It also says when the connection must close.
    pub open: DrainGuard,
}

/// Serves the connections of a port.
pub trait Frontend: Send + Sync {
    /// Returns the budget of the connections. One may be evicted for a new one until its client is
    /// [known](quorate_budget::Standing).
    fn connections(&self) -> &Arc<Connections>;

    /// Returns the first bytes of a protocol that must be told from others on the same port.
    fn preface(&self) -> &'static [u8] {
        &[]
    }

    /// Returns true if clients wait until the member is [ready](crate::readiness).
    fn waits_for_readiness(&self) -> bool {
        true
    }

    /// Returns true if requests may take minutes. A member that stops finishes those first, while it still
    /// serves everything else.
    fn has_long_transfers(&self) -> bool {
        false
    }

    /// Serves a connection until it ends, or hands it to another thread. Called in the clients' runtime.
    fn serve(self: Arc<Self>, connection: Accepted) -> Task<'static, ()>;
}
