//! The server side of TLS.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};

use crate::renewal::Renewed;
use crate::verify::{Clients, Rules};
use crate::{KeyPair, ServerSettings, TlsError, files};

#[derive(Debug)]
pub struct Server {
    config: Renewed<ServerConfig>,
}

impl Server {
    /// Loads the server's TLS configuration from the files that `settings` names.
    ///
    /// # Errors
    /// Fails if a file cannot be read or used, or if the settings contradict each other.
    pub fn new(settings: ServerSettings) -> Result<Server, TlsError> {
        let KeyPair { cert_file, key_file } = settings.certificate.clone();
        let mut files: Vec<PathBuf> = vec![cert_file, key_file];
        files.extend(settings.trusted_ca_file.clone());
        files.extend(settings.crl_file.clone());
        Ok(Server { config: Renewed::new(files, move || load(&settings))? })
    }

    /// Returns the configuration for the next handshake, reloaded if the files have changed.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.get()
    }
}

fn load(settings: &ServerSettings) -> Result<ServerConfig, TlsError> {
    let provider = settings.policy.provider()?;
    let revoked = files::revoked(settings.crl_file.as_deref())?;
    let clients = match &settings.trusted_ca_file {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(path) => {
            let trusted = files::certificates(path)?;
            let roots = files::roots(path, &trusted)?;
            let rules = Rules { trusted, revoked, allowed: settings.allowed.clone() };
            Arc::new(Clients::new(roots, rules, &provider).map_err(|why| files::content(path, why))?)
        }
    };
    let identity = files::identity(&settings.certificate, &provider)?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&settings.policy.versions())
        .map_err(|error| TlsError::Settings(error.to_string()))?
        .with_client_cert_verifier(clients)
        .with_cert_resolver(identity);
    config.alpn_protocols = settings.protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
