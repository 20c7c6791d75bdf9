//! The settings of servers and clients.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::{NamedGroup, SupportedProtocolVersion, version};

use crate::TlsError;

/// A certificate with its chain, and its key, both in PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPair {
    pub cert_file: PathBuf,
    pub key_file: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerSettings {
    pub certificate: KeyPair,
    /// Clients must show a certificate that one of these authorities has signed. With `None`, clients are not
    /// asked for a certificate.
    pub trusted_ca_file: Option<PathBuf>,
    /// A file that lists revoked certificates, in PEM or DER.
    pub crl_file: Option<PathBuf>,
    pub allowed: Allowed,
    pub policy: Policy,
    /// Application protocols (ALPN), the preferred one first.
    pub protocols: &'static [&'static str],
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientSettings {
    /// The certificate presented to servers that ask for one.
    pub certificate: Option<KeyPair>,
    /// The authorities trusted to sign server certificates. `None` uses the system's.
    pub trusted_ca_file: Option<PathBuf>,
    pub crl_file: Option<PathBuf>,
    pub allowed: Allowed,
    /// Talk to any server, whatever its certificate says.
    pub skips_verification: bool,
    pub policy: Policy,
    pub protocols: &'static [&'static str],
}

/// Restricts which certificates are accepted, among those that an authority has signed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Allowed {
    #[default]
    Anyone,
    /// The subject's common name is one of these.
    CommonNames(Vec<String>),
    /// The certificate is valid for one of these host names or addresses.
    HostNames(Vec<String>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    Tls12,
    Tls13,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    pub min: Version,
    pub max: Version,
    /// The cipher suites for TLS 1.2, by their IANA names. Empty allows all. The suites of TLS 1.3 are always
    /// enabled, as in Go.
    pub cipher_suites: Vec<String>,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy { min: Version::Tls12, max: Version::Tls13, cipher_suites: Vec::new() }
    }
}

/// Suites that etcd accepts and Quorate does not, because they are weak: they have no forward secrecy, or use
/// CBC mode.
const WEAK_SUITES: [&str; 16] = [
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

impl Policy {
    /// Checks that these settings are usable.
    ///
    /// # Errors
    /// Fails if no handshake could succeed with these settings, or if the name of a cipher suite is unknown.
    pub fn validate(&self) -> Result<(), TlsError> {
        self.provider().map(drop)
    }

    /// Returns the names in `cipher_suites` that etcd accepts, but that Quorate does not offer because
    /// they are weak.
    pub fn weak_suites(&self) -> Vec<&str> {
        let weak = |name: &&str| WEAK_SUITES.contains(name);
        self.cipher_suites.iter().map(String::as_str).filter(weak).collect()
    }

    pub(crate) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let all = [(Version::Tls13, &version::TLS13), (Version::Tls12, &version::TLS12)];
        all.into_iter()
            .filter(|(at, _)| (self.min..=self.max).contains(at))
            .map(|(_, version)| version)
            .collect()
    }

    #[expect(
        deprecated,
        reason = "it has no post-quantum key exchange, and the providers that have one need cmake"
    )]
    pub(crate) fn provider(&self) -> Result<Arc<CryptoProvider>, TlsError> {
        if self.min > self.max {
            return Err(TlsError::Settings("the least TLS version is above the greatest".into()));
        }
        let mut provider = ring::default_provider();
        // A client sends a key share for the first group, which should be the cheapest and most widely used.
        provider.kx_groups.sort_by_key(|group| group.name() == NamedGroup::secp384r1);
        if self.cipher_suites.is_empty() {
            return Ok(Arc::new(provider));
        }
        if self.min == Version::Tls13 {
            let why = "cipher suites can be chosen for TLS 1.2 only, which the least TLS version excludes";
            return Err(TlsError::Settings(why.into()));
        }
        let known = |name: &str| {
            let served = provider.cipher_suites.iter().any(|suite| name_of(suite) == canonical(name));
            served || WEAK_SUITES.contains(&name)
        };
        if let Some(unknown) = self.cipher_suites.iter().find(|name| !known(name)) {
            return Err(TlsError::Settings(format!("no cipher suite is called \"{unknown}\"")));
        }
        let chosen = |suite: &rustls::SupportedCipherSuite| {
            suite.tls13().is_some() || self.cipher_suites.iter().any(|name| canonical(name) == name_of(suite))
        };
        provider.cipher_suites.retain(chosen);
        let is_for = |version: Version, suite: &rustls::SupportedCipherSuite| {
            suite.tls13().is_some() == (version == Version::Tls13)
        };
        if !provider.cipher_suites.iter().any(|suite| is_for(self.max, suite)) {
            let why = "none of these cipher suites is strong enough to be served; name one with ECDHE and GCM or POLY1305";
            return Err(TlsError::Settings(why.into()));
        }
        Ok(Arc::new(provider))
    }
}

/// Returns the IANA name of a cipher suite.
fn name_of(suite: &rustls::SupportedCipherSuite) -> String {
    // In `rustls`, the names of TLS 1.3 suites begin with `TLS13_`. IANA's begin with `TLS_`.
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// Returns the IANA name for the configured name of a cipher suite. Like Go, it also accepts the names of the
/// two ChaCha20 suites without their suffix `_SHA256`.
fn canonical(name: &str) -> String {
    if name.ends_with("_CHACHA20_POLY1305") { format!("{name}_SHA256") } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suites(names: &[&str]) -> Policy {
        Policy { cipher_suites: names.iter().map(|name| (*name).to_owned()).collect(), ..Policy::default() }
    }

    #[test]
    fn suites_by_name() {
        let policy =
            suites(&["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"]);
        let provider = policy.provider().expect("two good names");
        let of_tls12 = provider.cipher_suites.iter().filter(|suite| suite.tls13().is_none()).count();
        assert_eq!((of_tls12, provider.cipher_suites.len()), (2, 5));
        let refusal = |policy: Policy| policy.validate().expect_err("a refusal").to_string();
        assert!(refusal(suites(&["TLS_FOO"])).contains("\"TLS_FOO\""));
        let weak = suites(&["TLS_RSA_WITH_AES_128_GCM_SHA256"]);
        assert_eq!(weak.weak_suites(), ["TLS_RSA_WITH_AES_128_GCM_SHA256"]);
        weak.validate().expect("TLS 1.3 remains");
        assert!(refusal(Policy { max: Version::Tls12, ..weak }).contains("strong enough"));
    }

    #[test]
    fn versions_are_a_range() {
        let count = |min, max| Policy { min, max, ..Policy::default() }.versions().len();
        assert_eq!(count(Version::Tls12, Version::Tls13), 2);
        assert_eq!(count(Version::Tls13, Version::Tls13), 1);
        let turned = Policy { min: Version::Tls13, max: Version::Tls12, ..Policy::default() };
        turned.validate().expect_err("no version is left");
    }
}
