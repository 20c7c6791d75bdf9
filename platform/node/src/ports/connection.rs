//! The information that a request's connection gives about its client.

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionInfo {
    /// The common name of the client's certificate, if it was verified and counts as a user.
    pub certificate_name: Option<String>,
    pub has_tls: bool,
}
