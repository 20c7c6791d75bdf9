//! The server side of TLS.
//!
//! The client chooses the key exchange group. By itself, `rustls` insists on P-384 whenever the client
//! supports it, whatever the provider's order. That costs most clients a further round trip, and the server
//! several times the processor time. So there is a configuration for each group, which offers no other.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{Acceptor, ClientHello, NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{NamedGroup, ServerConfig, ServerConnection};

use crate::renewal::Renewed;
use crate::verify::{Clients, Recheck, Rules};
use crate::watchlist::{Presented, Source};
use crate::{KeyPair, ServerSettings, TlsError, files};

#[derive(Debug)]
pub struct Server {
    configs: Arc<Renewed<Configs>>,
}

struct Configs {
    any_group: Arc<ServerConfig>,
    by_group: Vec<(NamedGroup, Arc<ServerConfig>)>,
    /// `None` if clients are not asked for certificates.
    clients: Option<Arc<Clients>>,
}

impl Source for Renewed<Configs> {
    fn verifier(&self) -> Option<Arc<dyn Recheck>> {
        Some(Arc::clone(self.get().clients.as_ref()?) as _)
    }
}

impl Server {
    /// Loads the server's TLS configuration from the files that `settings` names.
    ///
    /// # Errors
    /// Fails if a file cannot be read or used, or if the settings contradict each other.
    pub fn new(settings: ServerSettings) -> Result<Server, TlsError> {
        Server::open(settings, true)
    }

    /// Like [`Server::new`], but a client that has no certificate is accepted, too.
    ///
    /// # Errors
    /// Fails as [`Server::new`] does.
    pub fn with_optional_certificates(settings: ServerSettings) -> Result<Server, TlsError> {
        Server::open(settings, false)
    }

    fn open(settings: ServerSettings, needs_certificates: bool) -> Result<Server, TlsError> {
        let KeyPair { cert_file, key_file } = settings.certificate.clone();
        let mut files: Vec<PathBuf> = vec![cert_file, key_file];
        files.extend(settings.trusted_ca_file.clone());
        files.extend(settings.crl_file.clone());
        Ok(Server { configs: Arc::new(Renewed::new(files, move || load(&settings, needs_certificates))?) })
    }

    /// Describes the certificates that a client has just presented, for a watchlist.
    pub fn presented(&self, chain: &[CertificateDer<'static>]) -> Option<Presented> {
        Presented::new(Arc::clone(&self.configs) as _, chain, None)
    }

    /// Returns a configuration that suits any client, reloaded if the files have changed.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.configs.get().any_group)
    }

    /// Like [`Server::config`], but the handshake uses the key exchange group that this client prefers.
    pub fn config_for(&self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let configs = self.configs.get();
        let find = |offered: &NamedGroup| configs.by_group.iter().find(|(group, _)| group == offered);
        let preferred = hello.named_groups().unwrap_or_default().iter().find_map(find);
        Arc::clone(preferred.map_or(&configs.any_group, |(_, config)| config))
    }

    /// Reads a client's hello from a blocking socket. Returns the connection that continues the handshake.
    ///
    /// # Errors
    /// Fails if the socket does, or if the hello is refused. The client then gets an alert with the reason.
    pub fn accept(&self, socket: &mut (impl Read + Write)) -> io::Result<ServerConnection> {
        let mut acceptor = Acceptor::default();
        let accepted = loop {
            match acceptor.read_tls(socket) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
            if let Some(accepted) = acceptor.accept().transpose() {
                break accepted;
            }
        };
        let connection = accepted.and_then(|accepted| {
            let config = self.config_for(&accepted.client_hello());
            accepted.into_connection(config)
        });
        connection.map_err(|(error, mut alert)| {
            _ = alert.write_all(socket);
            io::Error::new(io::ErrorKind::InvalidData, error)
        })
    }
}

fn load(settings: &ServerSettings, needs_certificates: bool) -> Result<Configs, TlsError> {
    let provider = settings.policy.provider()?;
    let revoked = files::revoked(settings.crl_file.as_deref())?;
    let clients = match &settings.trusted_ca_file {
        None => None,
        Some(path) => {
            let trusted = files::certificates(path)?;
            let roots = files::roots(path, &trusted)?;
            let rules = Rules::new(trusted, revoked, settings.allowed.clone());
            let mut clients =
                Clients::new(roots, rules, &provider).map_err(|why| files::content(path, why))?;
            clients.is_mandatory = needs_certificates;
            Some(Arc::new(clients))
        }
    };
    let verifier = clients.clone().map_or_else(WebPkiClientVerifier::no_client_auth, |clients| clients as _);
    let identity = files::identity(&settings.certificate, &provider)?;
    let build = |kx_groups| -> Result<_, TlsError> {
        let provider = CryptoProvider { kx_groups, ..CryptoProvider::clone(&provider) };
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&settings.policy.versions())
            .map_err(|error| TlsError::Settings(error.to_string()))?
            .with_client_cert_verifier(Arc::clone(&verifier))
            .with_cert_resolver(Arc::clone(&identity) as _);
        config.alpn_protocols = settings.protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    };
    let mut by_group = Vec::new();
    for &group in &provider.kx_groups {
        by_group.push((group.name(), build(vec![group])?));
    }
    Ok(Configs { any_group: build(provider.kx_groups.clone())?, by_group, clients })
}
