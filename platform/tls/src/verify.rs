//! Checks the other side's certificate, in this order: an authority has signed it, it is not revoked, and
//! its name is allowed.
//!
//! A certificate that is itself in the file of trusted authorities (the CA file) is trusted directly, as in
//! Go. This module checks that case itself. Such a certificate is usually self-signed with `openssl req
//! -x509`, which marks it as an authority, and the library `webpki` does not let a server or client present
//! an authority's certificate as its own.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};

use crate::certificate::{common_name, is_current, is_valid_for, serial};
use crate::legacy::{self, is_legacy};
use crate::settings::Allowed;

/// The requirements on a certificate in addition to an authority's signature.
#[derive(Debug)]
pub(crate) struct Rules {
    /// The certificates in the trusted CA file.
    trusted: Vec<CertificateDer<'static>>,
    revoked: BTreeSet<Vec<u8>>,
    allowed: Allowed,
    /// A hash of `trusted` and `revoked`. Open connections are verified again only when it changes.
    version: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("its common name or host names are not among the allowed ones")]
struct NotAllowed;

/// A verifier that can judge the certificates of a connection that is open already.
pub(crate) trait Recheck: Send + Sync {
    fn version(&self) -> u64;

    /// `name` is the host that was dialled, for a server's certificate.
    fn recheck(&self, chain: &[CertificateDer<'_>], name: Option<&ServerName<'_>>, at: UnixTime) -> bool;
}

impl Recheck for Clients {
    fn version(&self) -> u64 {
        self.rules.version
    }

    fn recheck(&self, chain: &[CertificateDer<'_>], _: Option<&ServerName<'_>>, at: UnixTime) -> bool {
        chain.split_first().is_some_and(|(leaf, rest)| self.verify_client_cert(leaf, rest, at).is_ok())
    }
}

impl Recheck for Servers {
    fn version(&self) -> u64 {
        self.rules.version
    }

    fn recheck(&self, chain: &[CertificateDer<'_>], name: Option<&ServerName<'_>>, at: UnixTime) -> bool {
        let presented = chain.split_first().zip(name);
        presented
            .is_some_and(|((leaf, rest), name)| self.verify_server_cert(leaf, rest, name, &[], at).is_ok())
    }
}

impl Rules {
    pub fn new(trusted: Vec<CertificateDer<'static>>, revoked: BTreeSet<Vec<u8>>, allowed: Allowed) -> Rules {
        let mut hasher = DefaultHasher::new();
        trusted.iter().for_each(|certificate| certificate[..].hash(&mut hasher));
        revoked.hash(&mut hasher);
        Rules { trusted, revoked, allowed, version: hasher.finish() }
    }

    fn is_itself_trusted(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
        self.trusted.iter().any(|trusted| trusted == certificate) && is_current(certificate, now)
    }

    fn check(&self, leaf: &CertificateDer<'_>, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let is_revoked = |certificate: &CertificateDer<'_>| {
            // If a serial number cannot be read, treat the certificate as revoked: it could be on the list.
            serial(certificate).is_none_or(|serial| self.revoked.contains(&serial))
        };
        if !self.revoked.is_empty() && (is_revoked(leaf) || chain.iter().any(is_revoked)) {
            return Err(CertificateError::Revoked.into());
        }
        let is_allowed = match &self.allowed {
            Allowed::Anyone => true,
            Allowed::CommonNames(names) => common_name(leaf).is_some_and(|name| names.contains(&name)),
            Allowed::HostNames(hosts) => hosts.iter().any(|host| is_valid_for(leaf, host)),
        };
        if is_allowed { Ok(()) } else { Err(Error::Other(OtherError(Arc::new(NotAllowed)))) }
    }
}

/// Defines the methods for handshake signatures, which the verifiers `Clients` and `Servers` share.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let verify =
                if is_legacy(certificate) { legacy::verify_tls12_signature } else { verify_tls12_signature };
            verify(message, certificate, signature, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let verify =
                if is_legacy(certificate) { legacy::verify_tls13_signature } else { verify_tls13_signature };
            verify(message, certificate, signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

/// Verifies clients' certificates.
#[derive(Debug)]
pub(crate) struct Clients {
    /// If true, every client must present one.
    pub is_mandatory: bool,
    inner: Arc<dyn ClientCertVerifier>,
    rules: Rules,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Clients {
    pub fn new(roots: RootCertStore, rules: Rules, provider: &Arc<CryptoProvider>) -> Result<Self, String> {
        let inner =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider)).build();
        let inner = inner.map_err(|error| error.to_string())?;
        Ok(Clients {
            is_mandatory: true,
            inner,
            rules,
            algorithms: provider.signature_verification_algorithms,
        })
    }
}

impl ClientCertVerifier for Clients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.rules.is_itself_trusted(leaf, now) {
            // The certificate itself is in the trusted CA file, so its signature need not be checked.
        } else if is_legacy(leaf) {
            legacy::verify_client(leaf, chain, &self.rules.trusted, &self.algorithms, now)?;
        } else {
            self.inner.verify_client_cert(leaf, chain, now)?;
        }
        self.rules.check(leaf, chain)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

/// Verifies servers' certificates.
#[derive(Debug)]
pub(crate) struct Servers {
    /// The verifier of the certificate chain. If `None`, any certificate is accepted, provided that the
    /// server holds its private key.
    inner: Option<Arc<WebPkiServerVerifier>>,
    rules: Rules,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Servers {
    /// Creates a verifier. If `roots` is `None`, it accepts any certificate.
    pub fn new(
        roots: Option<RootCertStore>,
        rules: Rules,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let build = |roots| {
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider)).build()
        };
        let inner = roots.map(build).transpose().map_err(|error| error.to_string())?;
        Ok(Servers { inner, rules, algorithms: provider.signature_verification_algorithms })
    }
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(inner) = &self.inner else { return Ok(ServerCertVerified::assertion()) };
        if self.rules.is_itself_trusted(leaf, now) {
            if !is_valid_for(leaf, &name.to_str()) {
                return Err(CertificateError::NotValidForName.into());
            }
        } else if is_legacy(leaf) {
            // An X.509 version 1 certificate has no alternative names, so it cannot match the host.
            return Err(CertificateError::NotValidForName.into());
        } else {
            inner.verify_server_cert(leaf, chain, name, ocsp, now)?;
        }
        self.rules.check(leaf, chain)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}
