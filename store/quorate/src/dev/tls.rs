//! Certificates for `quorate dev --tls`: an authority, one certificate for all members, and one for clients.
//!
//! They are created only if the authority's certificate, `ca.pem`, does not exist. If an I/O error makes it
//! impossible to tell whether that file exists, nothing is overwritten.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use quorate_server::config::{Config, Tls, Url};
use quorate_tls::issue::{Authority, Subject};
use quorate_tls::{KeyPair, TlsError};

use super::command::Variables;

/// The common name of the client's certificate. The name does not authenticate the client as a user, because
/// `--client-cert-auth` is off.
const CLIENT_NAME: &str = "root";

pub(super) struct Certificates {
    authority: PathBuf,
    member: KeyPair,
    client: KeyPair,
}

impl Certificates {
    /// Creates the certificates in `directory`. Existing ones are kept, because clients may have copies.
    pub(super) fn make(directory: &Path) -> Result<Certificates, TlsError> {
        let pair = |name: &str| KeyPair {
            cert_file: directory.join(format!("{name}.pem")),
            key_file: directory.join(format!("{name}-key.pem")),
        };
        let made = Certificates {
            authority: directory.join("ca.pem"),
            member: pair("member"),
            client: pair("client"),
        };
        if made
            .authority
            .try_exists()
            .map_err(|error| TlsError::Read { path: made.authority.clone(), error })?
        {
            return Ok(made);
        }
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(|error| TlsError::Write { path: directory.into(), error })?;
        let authority = Authority::new("quorate dev")?;
        authority.issue(&Subject::new("member", &[super::HOST, "localhost"]))?.write(&made.member)?;
        authority.issue(&Subject::new(CLIENT_NAME, &[]))?.write(&made.client)?;
        // The authority's certificate is written last, because its existence shows that the others are there.
        authority.write_certificate(&made.authority)?;
        Ok(made)
    }

    /// Configures a member to use these certificates, and changes all its URLs to `https`.
    pub(super) fn secure(&self, config: &mut Config) {
        let tls = Tls {
            cert_file: Some(self.member.cert_file.clone()),
            key_file: Some(self.member.key_file.clone()),
            trusted_ca_file: Some(self.authority.clone()),
            ..Tls::default()
        };
        (config.client_tls, config.peer_tls) = (tls.clone(), tls);
        let secure =
            |urls: &mut Vec<Url>| urls.iter_mut().for_each(|url| *url = Url::https(url.host(), url.port()));
        secure(&mut config.listen_client_urls);
        secure(&mut config.advertise_client_urls);
        quorate_server::REGISTRY.ports().for_each(|port| secure(config.listen_urls_mut(port.flag)));
        secure(&mut config.listen_peer_urls);
        secure(&mut config.initial_advertise_peer_urls);
        config.initial_cluster.iter_mut().for_each(|(_, urls)| secure(urls));
    }

    /// Returns the path of the CA certificate.
    pub(super) fn authority(&self) -> &Path {
        &self.authority
    }

    /// Returns the environment variables for clients, `etcdctl` as well as `quorate`.
    pub(super) fn variables(&self) -> Variables {
        let (ca, KeyPair { cert_file, key_file }) = (&self.authority, &self.client);
        [("ETCDCTL_CACERT", ca), ("ETCDCTL_CERT", cert_file), ("ETCDCTL_KEY", key_file)]
            .map(|(name, file)| (name, Some(file.into())))
            .into()
    }

    /// Returns the clients' TLS settings as flags.
    pub(super) fn flags(&self) -> String {
        let (ca, KeyPair { cert_file, key_file }) = (&self.authority, &self.client);
        format!(" --cacert {} --cert {} --key {}", ca.display(), cert_file.display(), key_file.display())
    }
}
