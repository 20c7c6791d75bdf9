//! The settings of a member that issues its own certificates, with the cluster's authority.

use std::time::Duration;

use quorate_tls::Allowed;
use quorate_tls::authority::{Folder, MEMBER_NAME};

use super::{Config, ConfigError, Tls};

const MIN_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthoritySettings {
    pub folder: Folder,
    /// How long a certificate is valid.
    pub lifetime: Duration,
    /// The names in the member's certificate, besides the hosts of its advertised URLs.
    pub hosts: Vec<String>,
}

impl Config {
    /// Makes clients and peers use the certificates of `authority`.
    ///
    /// # Errors
    /// Fails if other certificates are configured, or if the lifetime is too short.
    pub fn use_authority(&mut self, authority: AuthoritySettings) -> Result<(), ConfigError> {
        let refuse = |flag: &str, why: &str| Err(ConfigError::Tls { flag: flag.into(), why: why.into() });
        if self.client_tls.is_set() || self.peer_tls.is_set() {
            return refuse("authority-dir", "it replaces the flags for certificates, so remove those");
        }
        if authority.lifetime < MIN_LIFETIME {
            return refuse("certificate-lifetime", "it must be at least 10s");
        }
        let member = authority.folder.member();
        self.client_tls = Tls {
            cert_file: Some(member.cert_file),
            key_file: Some(member.key_file),
            trusted_ca_file: Some(authority.folder.issuer()),
            client_cert_auth: true,
            ..Tls::default()
        };
        // Only members have this common name, so their addresses need no check, which would fail behind NAT.
        let allowed = Allowed::CommonNames(vec![MEMBER_NAME.into()]);
        self.peer_tls = Tls { allowed, skips_address_check: true, ..self.client_tls.clone() };
        self.authority = Some(authority);
        Ok(())
    }
}
