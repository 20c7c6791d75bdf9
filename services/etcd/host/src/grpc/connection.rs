//! Attaches information about a client's connection to the client's requests.

use std::sync::Arc;

use quorate_node::ports::ConnectionInfo;

/// The header in which a relaying member passes on the user name from the client's certificate. The header is
/// trusted only in calls that another member has relayed.
pub const CERTIFICATE_NAME: http::HeaderName = http::HeaderName::from_static("quorate-certificate-name");

/// Like [`CERTIFICATE_NAME`], for the client's address.
pub const CLIENT_ADDRESS: http::HeaderName = http::HeaderName::from_static("quorate-client-address");

/// Adds the connection's information to a request's extensions. Requests for keys leave no event, so they
/// need it only if the client's certificate names a user. That saves an allocation for most requests.
pub fn mark<B>(info: &Arc<ConnectionInfo>, request: &mut http::Request<B>) {
    if info.certificate_name.is_some() || !request.uri().path().starts_with("/etcdserverpb.KV/") {
        request.extensions_mut().insert(Arc::clone(info));
    }
}
