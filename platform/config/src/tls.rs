//! The TLS flags of one kind of connection, and the settings derived from them.

use std::path::{Path, PathBuf};

use quorate_tls::{Allowed, ClientSettings, KeyPair, Policy, ServerSettings};

use super::{ConfigError, Url};

/// One set of TLS flags: either for clients (such as `--cert-file`) or for peers (`--peer-cert-file`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tls {
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    /// The certificate that this member presents on outgoing connections, instead of `cert_file`.
    pub client_cert_file: Option<PathBuf>,
    pub client_key_file: Option<PathBuf>,
    /// Whether the common name of a client's certificate counts as the client's user name.
    pub client_cert_auth: bool,
    /// Clients must show a certificate that one of these authorities has signed.
    pub trusted_ca_file: Option<PathBuf>,
    pub crl_file: Option<PathBuf>,
    pub allowed: Allowed,
    /// Generate a self-signed certificate if none is given. The other side cannot verify such a certificate.
    pub auto: bool,
    /// For peers only: do not check that a peer's certificate is valid for the address that it dials from.
    pub skips_address_check: bool,
}

/// The prefix that error messages put before a TLS flag's name: `peer-` for peers, and empty for clients.
pub(super) struct Prefix(pub &'static str);

impl Prefix {
    fn refuse(&self, flag: &str, why: &str) -> ConfigError {
        ConfigError::Tls { flag: format!("{}{flag}", self.0), why: why.into() }
    }
}

impl Tls {
    /// Validates the flags. `listening` has the listen URLs that use these TLS settings, as pairs of a flag's
    /// name and its URLs.
    pub(super) fn validate(
        &self,
        prefix: &Prefix,
        listening: &[(&'static str, &[Url])],
    ) -> Result<(), ConfigError> {
        let pairs = [
            ("cert-file", &self.cert_file, "key-file", &self.key_file),
            ("client-cert-file", &self.client_cert_file, "client-key-file", &self.client_key_file),
        ];
        for (cert_flag, cert, key_flag, key) in pairs {
            if cert.is_some() != key.is_some() {
                let (flag, missing) =
                    if cert.is_some() { (cert_flag, key_flag) } else { (key_flag, cert_flag) };
                return Err(prefix.refuse(
                    flag,
                    &format!("a certificate needs its key: give --{}{missing}, too", prefix.0),
                ));
            }
        }
        let mut urls = listening.iter().flat_map(|(flag, urls)| urls.iter().map(move |url| (*flag, url)));
        if let Some((flag, url)) = urls.find(|(_, url)| url.is_secure())
            && self.cert_file.is_none()
            && !self.auto
        {
            return Err(ConfigError::NoCertificate { flag, url: url.clone(), prefix: prefix.0 });
        }
        if self.trusted_ca_file.is_some() {
            return Ok(());
        }
        let needs_authority = [
            ("client-cert-auth", self.client_cert_auth),
            ("crl-file", self.crl_file.is_some()),
            ("cert-allowed-hostname", self.allowed != Allowed::Anyone),
        ];
        match needs_authority.into_iter().find(|(_, is_set)| *is_set) {
            Some((flag, _)) => {
                // For client connections, the flag's name needs the prefix `client-`; only `client-cert-auth`
                // already has it. For peer connections, `prefix` adds `peer-` instead.
                let flag = if prefix.0.is_empty() && flag != "client-cert-auth" {
                    format!("client-{flag}")
                } else {
                    flag.into()
                };
                let why = "certificates can be verified only with the authority that signs them";
                Err(prefix.refuse(&flag, &format!("{why}: name it with --{}trusted-ca-file", prefix.0)))
            }
            None => Ok(()),
        }
    }

    /// Returns a flag that promises protection, without its prefix. All other such flags need one of these.
    pub(super) fn protective_flag(&self) -> Option<&'static str> {
        let flags = [
            ("trusted-ca-file", self.trusted_ca_file.is_some()),
            ("cert-file", self.cert_file.is_some()),
            ("auto-tls", self.auto),
        ];
        flags.into_iter().find_map(|(flag, is_set)| is_set.then_some(flag))
    }

    /// Returns true if any flag is set.
    pub fn is_set(&self) -> bool {
        *self != Tls::default()
    }

    /// Returns the settings of a listener. `made` is the self-signed certificate to use when none is
    /// configured.
    pub fn server(
        &self,
        made: Option<KeyPair>,
        policy: &Policy,
        protocols: &'static [&'static str],
    ) -> Option<ServerSettings> {
        Some(ServerSettings {
            certificate: pair(self.cert_file.as_deref(), self.key_file.as_deref()).or(made)?,
            trusted_ca_file: self.trusted_ca_file.clone(),
            crl_file: self.crl_file.clone(),
            allowed: self.allowed.clone(),
            policy: policy.clone(),
            protocols,
        })
    }

    /// Returns the settings for dialling. `made` is the self-signed certificate of `--peer-auto-tls`. If it
    /// is set and no authority is trusted, the other side's certificate is not verified, so TLS protects only
    /// against eavesdropping.
    pub fn client(&self, made: Option<KeyPair>, policy: &Policy) -> ClientSettings {
        let own = pair(self.client_cert_file.as_deref(), self.client_key_file.as_deref())
            .or_else(|| pair(self.cert_file.as_deref(), self.key_file.as_deref()));
        ClientSettings {
            skips_verification: made.is_some() && self.trusted_ca_file.is_none(),
            certificate: own.or(made),
            trusted_ca_file: self.trusted_ca_file.clone(),
            crl_file: self.crl_file.clone(),
            allowed: self.allowed.clone(),
            policy: policy.clone(),
            protocols: &[],
        }
    }
}

fn pair(cert: Option<&Path>, key: Option<&Path>) -> Option<KeyPair> {
    Some(KeyPair { cert_file: cert?.into(), key_file: key?.into() })
}
