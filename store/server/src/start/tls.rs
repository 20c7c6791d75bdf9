//! Builds the TLS settings of the member's ports from the configuration.

use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use quorate_node::ports::Listener;
use quorate_tls::{Allowed, Client, KeyPair, Server, ServerSettings, issue};

use super::error::{StartError, io};
use quorate_config::{Config, Tls, Url};
use quorate_node::peers::stream::PeerTls;

/// The protocols that are offered to clients in ALPN. Go clients refuse a server that does not offer `h2`.
const CLIENT_PROTOCOLS: &[&str] = &["h2", "http/1.1"];

/// The TLS servers for the [listeners](Listener) that ask clients for certificates, and for those that do
/// not. Both present the same certificate.
#[derive(Default)]
pub struct ClientTls {
    pub with_certificates: Option<Server>,
    pub without_certificates: Option<Server>,
}

/// Returns the TLS servers for the client ports; none if no client URL has TLS.
///
/// # Errors
/// Fails if a TLS file cannot be read or used.
pub fn for_clients(config: &Config, listeners: &[Listener]) -> Result<ClientTls, StartError> {
    let urls: Vec<Url> = listeners.iter().flat_map(|listener| &listener.urls).cloned().collect();
    if !urls.iter().any(Url::is_secure) {
        return Ok(ClientTls::default());
    }
    // Warn of client ports without TLS. Metrics ports are exempt: they are often public, and reveal no data.
    let data = config.listen_client_urls.iter().chain(&config.listen_client_http_urls);
    if let Some(url) = data.into_iter().find(|url| !url.is_secure()) {
        tracing::warn!(%url, "clients are served in the clear, too: a client at this port needs no certificate");
    }
    warn_of_weak_suites(config);
    let made = certificate(config, &config.client_tls, "client", &urls)?;
    let settings = config.client_tls.server(made, &config.tls_policy, CLIENT_PROTOCOLS);
    let asks_for_none = |it: &Listener| !it.asks_for_certificates && it.urls.iter().any(Url::is_secure);
    let anonymous = settings.clone().filter(|_| listeners.iter().any(asks_for_none));
    let anonymous =
        anonymous.map(|settings| ServerSettings { trusted_ca_file: None, crl_file: None, ..settings });
    // Under the cluster's own authority, only administrators have certificates.
    let new = if config.authority.is_some() { Server::with_optional_certificates } else { Server::new };
    let server = |settings: Option<ServerSettings>| {
        settings.map(new).transpose().map_err(|error| StartError::Tls { who: "clients", error })
    };
    Ok(ClientTls { with_certificates: server(settings)?, without_certificates: server(anonymous)? })
}

/// Returns the TLS settings for peer connections in both directions. They are empty if no peer URL has TLS
/// and no TLS flag for peers is set.
///
/// # Errors
/// Fails if a TLS file cannot be read or used.
pub fn for_peers(config: &Config) -> Result<PeerTls, StartError> {
    let (tls, policy) = (&config.peer_tls, &config.tls_policy);
    let is_listening = config.listen_peer_urls.iter().any(Url::is_secure);
    let checks_owner = !config.has_closed_peer_port();
    if checks_owner && config.initial_cluster.len() > 1 {
        check_own_connection().map_err(io("this machine cannot tell which user a peer runs as"))?;
    }
    let mut dialled = config.initial_cluster.iter().flat_map(|(_, urls)| urls);
    if !is_listening && !tls.is_set() && !dialled.any(Url::is_secure) {
        return Ok(PeerTls { checks_owner, ..PeerTls::default() });
    }
    let made = certificate(config, tls, "peer", &config.listen_peer_urls)?;
    let refuse = |error| StartError::Tls { who: "peers", error };
    let server = tls.server(made.clone(), policy, &[]).filter(|_| is_listening).map(Server::new);
    Ok(PeerTls {
        server: server.transpose().map_err(refuse)?,
        client: Some(Client::new(tls.client(made, policy)).map_err(refuse)?),
        checks_owner,
        checks_address: !tls.skips_address_check,
        needs_member_host: is_listening && tls.trusted_ca_file.is_some() && tls.allowed == Allowed::Anyone,
    })
}

/// Fails if the kernel does not name the owners of sockets. The members would wait for each other for ever.
fn check_own_connection() -> std::io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let socket = TcpStream::connect(listener.local_addr()?)?;
    PeerTls { checks_owner: true, ..PeerTls::default() }.connect(socket, None, Duration::ZERO).map(drop)
}

fn warn_of_weak_suites(config: &Config) {
    let weak = config.tls_policy.weak_suites();
    if !weak.is_empty() {
        tracing::warn!(?weak, "these --cipher-suites are too weak to be served");
    }
}

/// Returns the member's self-signed certificate, if it is configured to generate one. As in etcd, it is kept
/// in the data directory.
fn certificate(config: &Config, tls: &Tls, kind: &str, urls: &[Url]) -> Result<Option<KeyPair>, StartError> {
    if !tls.auto || tls.cert_file.is_some() {
        return Ok(None);
    }
    let mut hosts: Vec<&str> = urls.iter().filter(|url| url.socket_path().is_none()).map(Url::host).collect();
    hosts.retain(|host| !host.is_empty());
    hosts.sort_unstable();
    hosts.dedup();
    let directory = config.data_dir.join("fixtures").join(kind);
    issue::self_signed(&directory, &hosts, config.self_signed_cert_validity)
        .map(Some)
        .map_err(|error| StartError::Tls { who: "a certificate of this node's own making", error })
}
