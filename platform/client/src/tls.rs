//! TLS for the client commands: etcdctl's flags, and opening TLS connections.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_tls::rustls::pki_types::ServerName;
use quorate_tls::{Client, ClientSettings, KeyPair, TlsError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::options::truth;

/// How the client verifies servers, and which certificate it presents. For endpoints with `https://`.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "TLS")]
pub struct TlsOptions {
    /// CA certificates used to verify the servers [default: the system's]
    #[arg(long, global = true, env = "ETCDCTL_CACERT", value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,
    /// Client certificate to present to the servers
    #[arg(long, global = true, env = "ETCDCTL_CERT", value_name = "FILE", requires = "key-file")]
    cert: Option<PathBuf>,
    /// Private key for --cert
    #[arg(
        id = "key-file",
        long = "key",
        global = true,
        env = "ETCDCTL_KEY",
        value_name = "FILE",
        requires = "cert"
    )]
    key: Option<PathBuf>,
    /// Do not verify the servers' certificates
    #[arg(long, global = true, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", value_parser = truth)]
    insecure_skip_tls_verify: bool,
    /// Set to false to use TLS for endpoints without http:// or https://, even with no other TLS flag
    #[arg(
        long,
        global = true,
        env = "ETCDCTL_INSECURE_TRANSPORT",
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = truth
    )]
    insecure_transport: Option<bool>,
}

impl TlsOptions {
    /// Returns options that require TLS. Without `cacert`, they accept any server.
    pub(crate) fn trusting(cacert: Option<PathBuf>) -> TlsOptions {
        let insecure_skip_tls_verify = cacert.is_none();
        TlsOptions { cacert, insecure_skip_tls_verify, insecure_transport: Some(false), ..Default::default() }
    }

    /// Returns these options with the CA file and the key pair replaced, where a replacement is given.
    pub(crate) fn with(self, cacert: Option<PathBuf>, pair: Option<(PathBuf, PathBuf)>) -> TlsOptions {
        let (cert, key) = pair.map_or((self.cert, self.key), |(cert, key)| (Some(cert), Some(key)));
        TlsOptions { cacert: cacert.or(self.cacert), cert, key, ..self }
    }

    /// Returns true if any flag asks for TLS. An endpoint without a scheme is then tried with TLS.
    pub fn is_set(&self) -> bool {
        self.is_required() || self.insecure_skip_tls_verify
    }

    /// Returns true if an endpoint without a scheme must use TLS. `--insecure-skip-tls-verify` alone does not
    /// require TLS, because scripts set that flag for plaintext clusters, too. With only that flag, TLS is
    /// used if the server supports it.
    pub(crate) fn is_required(&self) -> bool {
        self.cacert.is_some() || self.cert.is_some() || self.insecure_transport == Some(false)
    }

    /// Reads the certificate and key files that the flags name, and returns the TLS configuration.
    pub fn client(&self) -> Result<Arc<Client>, TlsError> {
        let pair = self.cert.clone().zip(self.key.clone());
        let client = Client::new(ClientSettings {
            certificate: pair.map(|(cert_file, key_file)| KeyPair { cert_file, key_file }),
            trusted_ca_file: self.cacert.clone(),
            skips_verification: self.insecure_skip_tls_verify,
            protocols: &["h2"],
            ..ClientSettings::default()
        });
        client.map(Arc::new)
    }
}

/// Opens a TCP connection to `authority` (`host:port`), and completes the TLS handshake.
/// It does not begin HTTP/2.
pub async fn dial(authority: &str, client: &Client) -> io::Result<TlsStream<TcpStream>> {
    let socket = TcpStream::connect(authority).await?;
    socket.set_nodelay(true)?;
    secure(socket, authority, client).await
}

/// Begins TLS on a connection to `authority` (`host:port`).
pub(crate) async fn secure<S: AsyncRead + AsyncWrite + Unpin>(
    socket: S,
    authority: &str,
    client: &Client,
) -> io::Result<TlsStream<S>> {
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(client.config()).connect(name, socket).await
}
