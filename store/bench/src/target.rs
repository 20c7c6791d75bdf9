//! A server under test, and connections to it in plaintext or over TLS.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use quorate_client::{Client, ClientError, Endpoint, tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::hpack::{Metadatum, RequestHeaders};

pub(super) struct Target {
    /// `host:port`.
    pub(super) authority: String,
    /// The TLS configuration; `None` for a plaintext server.
    tls: Option<Arc<quorate_tls::Client>>,
    /// The metadata of each call: the user's token and the keyspace, if there are any.
    metadata: Vec<Metadatum>,
}

pub(super) type Targets = Rc<[Target]>;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// Returns the connection settings for each endpoint. If the client has a user, logs in first to get the
/// token.
///
/// # Errors
/// Fails if the login is refused, or if a TLS file cannot be used.
pub(super) async fn targets(client: &Client, endpoints: &[Endpoint]) -> Result<Targets, ClientError> {
    let metadata = client.connect().await?.metadata();
    let target = |endpoint: &Endpoint| {
        let (authority, tls) = (endpoint.authority.clone(), client.tls(endpoint)?);
        Ok(Target { authority, tls, metadata: metadata.clone() })
    };
    endpoints.iter().map(target).collect()
}

impl Target {
    pub(super) async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        if let Some(client) = &self.tls {
            return Ok(Box::new(tls::dial(&self.authority, client).await?));
        }
        let socket = TcpStream::connect(&self.authority).await?;
        socket.set_nodelay(true)?;
        Ok(Box::new(socket))
    }

    /// Returns the headers of calls to `path`.
    pub(super) fn headers(&self, path: &str) -> RequestHeaders {
        RequestHeaders::new(path, &self.authority, self.tls.is_some(), &self.metadata)
    }
}
