//! What is known about a client from its connection.

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionInfo {
    /// The common name of the client's certificate, if it was verified and such names count as user names.
    pub certificate_name: Option<String>,
    pub has_tls: bool,
}
