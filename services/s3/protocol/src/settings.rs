//! What the program that hosts the service tells it, and what the service reports back.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::keys::Applications;
use crate::{MasterKeys, Network};

/// Is called once for every request, when its answer has ended or was abandoned. It must not block.
pub type Observer = Arc<dyn Fn(&Served) + Send + Sync>;

/// Tells a health probe whether this member can serve requests.
pub type Readiness = Arc<dyn Fn() -> Pin<Box<dyn Future<Output = bool> + Send>> + Send + Sync>;

#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Settings {
    pub master_keys: MasterKeys,
    /// The peers whose `X-Forwarded-For` and `X-Forwarded-Proto` count for a caller's rights.
    pub trusted_proxies: Vec<Network>,
    pub observer: Option<Observer>,
    pub applications: Option<Arc<dyn Applications>>,
    /// The check behind readiness probes. If it is `None`, the member always reports that it is ready.
    pub readiness: Option<Readiness>,
    /// The member's name, for `x-amz-id-2` and the `HostId` of errors.
    pub host_id: String,
}

/// The connection on which a request has arrived.
#[derive(Clone, Copy, Debug, Default)]
pub struct Connection {
    pub peer: Option<IpAddr>,
    pub is_tls: bool,
}

/// The record of one request. It has no query and no headers, and so no secret or signature.
#[derive(Clone, Debug, Default)]
pub struct Served {
    /// The value of `x-amz-request-id`.
    pub id: String,
    /// Amazon's name of the operation, or `Transaction`, `Health`, `Preflight` or `Unknown`.
    pub operation: &'static str,
    pub bucket: String,
    pub key: String,
    /// The id of the access key, if its signature was verified.
    pub access_key: Option<String>,
    /// The HTTP status, or 499 if the connection ended before there was an answer. A slow copy that fails
    /// after its 200 has been sent has the status of its error.
    pub status: u16,
    /// The error's code.
    pub code: Option<String>,
    /// The error's message, if the server is at fault.
    pub message: Option<String>,
    /// True if the whole answer was handed to the connection.
    pub is_complete: bool,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub duration: Duration,
    /// The client's address: the peer, or the one that a trusted proxy names.
    pub source: Option<IpAddr>,
}
