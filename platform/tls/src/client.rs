//! The client side of TLS.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};

use crate::renewal::Renewed;
use crate::verify::{Recheck, Rules, Servers};
use crate::watchlist::{Presented, Source};
use crate::{ClientSettings, TlsError, files};

#[derive(Debug)]
pub struct Client {
    loaded: Arc<Renewed<Loaded>>,
}

struct Loaded {
    config: Arc<ClientConfig>,
    servers: Arc<Servers>,
}

impl Source for Renewed<Loaded> {
    fn verifier(&self) -> Option<Arc<dyn Recheck>> {
        Some(Arc::clone(&self.get().servers) as _)
    }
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
        Ok(Client { loaded: Arc::new(Renewed::new(files, move || load(&settings))?) })
    }

    /// Returns the configuration for the next handshake, reloaded if the files have changed.
    pub fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.loaded.get().config)
    }

    /// Describes the certificates that the server `name` has just presented, for a watchlist.
    pub fn presented(
        &self,
        chain: &[CertificateDer<'static>],
        name: ServerName<'static>,
    ) -> Option<Presented> {
        Presented::new(Arc::clone(&self.loaded) as _, chain, Some(name))
    }
}

fn load(settings: &ClientSettings) -> Result<Loaded, TlsError> {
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
    let rules = Rules::new(trusted, revoked, settings.allowed.clone());
    let servers = Arc::new(Servers::new(roots, rules, &provider).map_err(TlsError::Settings)?);
    let identity = settings.certificate.as_ref().map(|pair| files::identity(pair, &provider)).transpose()?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&settings.policy.versions())
        .map_err(|error| TlsError::Settings(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(&servers) as _);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some(identity) => builder.with_client_cert_resolver(identity),
    };
    config.alpn_protocols = settings.protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    config.resumption = Resumption::disabled();
    Ok(Loaded { config: Arc::new(config), servers })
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
