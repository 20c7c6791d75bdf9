//! The TLS flags.

use std::path::PathBuf;

use quorate_server::config::{Allowed, Tls, TlsPolicy, TlsVersion};

use super::{FlagError, Values};

impl Values {
    pub(super) fn client_tls(&self) -> Tls {
        Tls {
            cert_file: self.path("cert-file"),
            key_file: self.path("key-file"),
            client_cert_file: self.path("client-cert-file"),
            client_key_file: self.path("client-key-file"),
            client_cert_auth: self.truth("client-cert-auth"),
            trusted_ca_file: self.path("trusted-ca-file"),
            crl_file: self.path("client-crl-file"),
            allowed: hosts(self.list("client-cert-allowed-hostname")),
            auto: self.truth("auto-tls"),
            skips_address_check: false,
        }
    }

    pub(super) fn peer_tls(&self) -> Result<Tls, FlagError> {
        let names = self.list("peer-cert-allowed-cn");
        let hosts = hosts(self.list("peer-cert-allowed-hostname"));
        let allowed = match (names.is_empty(), &hosts) {
            (true, _) => hosts,
            (false, Allowed::Anyone) => Allowed::CommonNames(names),
            (false, _) => {
                return Err(self.value_error(
                    "peer-cert-allowed-cn",
                    "give either common names or host names (--peer-cert-allowed-hostname)",
                ));
            }
        };
        Ok(Tls {
            cert_file: self.path("peer-cert-file"),
            key_file: self.path("peer-key-file"),
            client_cert_file: self.path("peer-client-cert-file"),
            client_key_file: self.path("peer-client-key-file"),
            client_cert_auth: self.truth("peer-client-cert-auth"),
            trusted_ca_file: self.path("peer-trusted-ca-file"),
            crl_file: self.path("peer-crl-file"),
            allowed,
            auto: self.truth("peer-auto-tls"),
            skips_address_check: self.truth("peer-skip-client-san-verification"),
        })
    }

    pub(super) fn tls_policy(&self) -> Result<TlsPolicy, FlagError> {
        let version = |name: &'static str, unset: TlsVersion| match self.get(name) {
            "" => Ok(unset),
            "TLS1.2" => Ok(TlsVersion::Tls12),
            "TLS1.3" => Ok(TlsVersion::Tls13),
            _ => Err(self.value_error(name, "write TLS1.2 or TLS1.3")),
        };
        Ok(TlsPolicy {
            min: version("tls-min-version", TlsVersion::Tls12)?,
            max: version("tls-max-version", TlsVersion::Tls13)?,
            cipher_suites: self.list("cipher-suites"),
        })
    }

    pub(super) fn path(&self, name: &'static str) -> Option<PathBuf> {
        Some(self.get(name)).filter(|path| !path.is_empty()).map(PathBuf::from)
    }

    pub(super) fn list(&self, name: &'static str) -> Vec<String> {
        self.get(name).split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }
}

fn hosts(names: Vec<String>) -> Allowed {
    if names.is_empty() { Allowed::Anyone } else { Allowed::HostNames(names) }
}
