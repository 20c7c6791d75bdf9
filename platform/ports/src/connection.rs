//! What is known about a client from its connection.

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionInfo {
    /// The common name in the client's certificate. Set only if the certificate was verified, and the port
    /// accepts common names as user names.
    pub certificate_name: Option<String>,
    pub has_tls: bool,
    pub address: Option<std::net::IpAddr>,
    /// The member that has issued the client's certificate, if a member has.
    pub issuing_member: Option<u64>,
}
