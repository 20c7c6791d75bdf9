//! How a client secures its connections and logs in.

use quorate_tls::ClientSettings;

#[derive(Default)]
pub struct Security {
    pub tls: Option<ClientSettings>,
    pub login: Option<Login>,
}

pub struct Login {
    /// One of [`Login::MECHANISMS`].
    pub mechanism: &'static str,
    pub user: String,
    pub password: String,
}

impl Login {
    pub const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

    /// Returns the SASL mechanism of this name, in any case.
    pub fn mechanism(name: &str) -> Option<&'static str> {
        Self::MECHANISMS.into_iter().find(|known| known.eq_ignore_ascii_case(name))
    }
}
