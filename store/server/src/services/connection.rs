//! The information that a request's connection gives about its client.

use std::sync::Arc;

/// The header in which a relaying member names the user of the client's certificate. It is trusted only in
/// calls that members relay.
pub const CERTIFICATE_NAME: http::HeaderName = http::HeaderName::from_static("quorate-certificate-name");

/// Information about a client's connection. The edge puts it into the [`http::Extensions`] of a request, as
/// an `Arc<ConnectionInfo>`, if it names a user.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionInfo {
    /// The common name of the client's certificate, if it was verified and counts as a user.
    pub certificate_name: Option<String>,
    pub has_tls: bool,
}

impl ConnectionInfo {
    /// Puts this information into a request's extensions. Most connections have no certificate, and need no
    /// allocation for that.
    pub fn mark<B>(self: &Arc<Self>, request: &mut http::Request<B>) {
        if self.certificate_name.is_some() {
            request.extensions_mut().insert(Arc::clone(self));
        }
    }
}
