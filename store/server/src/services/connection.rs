//! What a request's connection says about its client.

use std::sync::Arc;

/// How a member that passes a call on names the user of the client's certificate. It counts only in calls that members pass on.
pub const CERTIFICATE_NAME: http::HeaderName = http::HeaderName::from_static("quorate-certificate-name");

/// The edge puts it into the [`http::Extensions`] of a request, as an `Arc<ConnectionInfo>`, if it says anything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionInfo {
    /// The common name of the client's certificate, if it was verified and counts as a user.
    pub certificate_name: Option<String>,
    pub has_tls: bool,
}

impl ConnectionInfo {
    /// Put it into a request's extensions. Most connections have no certificate, and need no allocation for that.
    pub fn mark<B>(self: &Arc<Self>, request: &mut http::Request<B>) {
        if self.certificate_name.is_some() {
            request.extensions_mut().insert(Arc::clone(self));
        }
    }
}
