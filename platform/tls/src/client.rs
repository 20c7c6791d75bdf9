//! The client side of TLS.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::{ClientConfig, RootCertStore};

use crate::renewal::Renewed;
use crate::verify::{Rules, Servers};
use crate::{ClientSettings, TlsError, files};

#[derive(Debug)]
pub struct Client {
    config: Renewed<ClientConfig>,
}

impl Client {
    /// Loads the client's TLS configuration from the files that `settings` names.
    ///
    /// # Errors
    /// Fails if a file cannot be read or used, or if the settings contradict each other.
    pub fn new(settings: ClientSettings) -> Result<Client, TlsError> {
        let mut files: Vec<PathBuf> = Vec::new();
        if let Some(pair) = &settings.certificate {
            files.extend([pair.cert_file.clone(), pair.key_file.clone()]);
        }
        files.extend(settings.trusted_ca_file.clone());
        files.extend(settings.crl_file.clone());
        Ok(Client { config: Renewed::new(files, move || load(&settings))? })
    }

    /// Returns the configuration for the next handshake, reloaded if the files have changed.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.config.get()
    }
}

fn load(settings: &ClientSettings) -> Result<ClientConfig, TlsError> {
    let provider = settings.policy.provider()?;
    let (trusted, roots) = match &settings.trusted_ca_file {
        _ if settings.skips_verification => (Vec::new(), None),
        Some(path) => {
            let trusted = files::certificates(path)?;
            let roots = files::roots(path, &trusted)?;
            (trusted, Some(roots))
        }
        None => (Vec::new(), Some(system_roots()?)),
    };
    let revoked = files::revoked(settings.crl_file.as_deref())?;
    let rules = Rules { trusted, revoked, allowed: settings.allowed.clone() };
    let servers = Servers::new(roots, rules, &provider).map_err(TlsError::Settings)?;
    let identity = settings.certificate.as_ref().map(|pair| files::identity(pair, &provider)).transpose()?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&settings.policy.versions())
        .map_err(|error| TlsError::Settings(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(servers));
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some(identity) => builder.with_client_cert_resolver(identity),
    };
    config.alpn_protocols = settings.protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn system_roots() -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if added == 0 {
        let why = "this system has no list of authorities: name a file with the one that has signed the server's certificate";
        return Err(TlsError::Settings(why.into()));
    }
    Ok(roots)
}
