//! Extracts a caller's credentials from a call's metadata and its connection.
//!
//! gRPC clients send their token in the header `token`, HTTP clients in `authorization`. Either may begin
//! with `Bearer `.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::{Extensions, HeaderMap, HeaderValue};
use quorate_api::ApiError;
use quorate_api::metadata::ADMIN_TOKEN;
use quorate_kv::{Principal, ROOT};

use crate::keyspace::KeyspaceReplica;
use crate::keyspace::authenticator::Credentials;
use quorate_node::ports::ConnectionInfo;

/// How long a call waits for this member to apply the log entry that issued the call's token.
const EARLY_TIMEOUT: Duration = Duration::from_secs(5);

fn token(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get("token").or_else(|| headers.get("authorization"))
}

fn without_scheme(token: &HeaderValue) -> &[u8] {
    token.as_bytes().strip_prefix(b"Bearer ").unwrap_or(token.as_bytes())
}

/// Returns the information about the connection, if it may be used to identify the caller. As in etcd, the
/// name in a client certificate is ignored for calls that came through the JSON gateway.
fn connection<'a>(headers: &HeaderMap, extensions: &'a Extensions) -> Option<&'a Arc<ConnectionInfo>> {
    extensions.get().filter(|_| !headers.contains_key("grpcgateway-accept"))
}

pub fn of<'a>(headers: &'a HeaderMap, extensions: &'a Extensions) -> Credentials<'a> {
    Credentials {
        token: token(headers).map(without_scheme),
        certificate_name: connection(headers, extensions)
            .and_then(|connection| connection.certificate_name.as_deref()),
    }
}

/// The credentials of a stream's caller. They are kept so that the caller can be identified again for each
/// message, because tokens expire and rights can be revoked.
#[derive(Clone)]
pub struct StreamCredentials {
    token: Option<HeaderValue>,
    connection: Option<Arc<ConnectionInfo>>,
}

impl StreamCredentials {
    pub fn of<T>(request: &tonic::Request<T>) -> Self {
        let headers = request.metadata().as_ref();
        let connection = connection(headers, request.extensions()).cloned();
        StreamCredentials { token: token(headers).cloned(), connection }
    }

    pub fn token(&self) -> Option<&[u8]> {
        self.token.as_ref().map(without_scheme)
    }

    /// Identifies the stream's caller from the saved credentials.
    ///
    /// # Errors
    /// Returns [`ApiError::InvalidAuthToken`] if the token is not valid, for example because it has expired.
    pub fn identify(&self, group: &KeyspaceReplica) -> Result<Principal, ApiError> {
        let name = self.connection.as_ref().and_then(|connection| connection.certificate_name.as_deref());
        group.identify(|| Credentials { token: self.token(), certificate_name: name })
    }
}

/// Returns true if the call shows this member's admin token, or a certificate of `root`.
pub fn is_operator(group: &KeyspaceReplica, headers: &HeaderMap, extensions: &Extensions) -> bool {
    let Credentials { token, certificate_name } = of(headers, extensions);
    let mut tokens = headers.get(ADMIN_TOKEN).map(HeaderValue::as_bytes).into_iter().chain(token);
    certificate_name == Some(ROOT) || tokens.any(|token| group.shared.admin_token.is_valid(token))
}

/// Returns the index of the log entry that issued the call's token, if this member has yet to apply it. The
/// call must then wait for that entry, in the middleware that [`routes`](super::routes) installs.
pub fn early_entry(group: &KeyspaceReplica, headers: &HeaderMap) -> Option<u64> {
    let group = group.issuer();
    if !group.authenticator.is_enabled() {
        return None;
    }
    let entry = group.authenticator.tokens.issued_by(without_scheme(token(headers)?))?;
    group.replica.is_ahead(entry).then_some(entry)
}

/// Delays a call until this member has applied the entry that issued its token. The token is valid here only
/// from then on, and the client may have got it from a member that applied the entry earlier.
pub async fn wait_for_entry(
    State(group): State<Arc<KeyspaceReplica>>,
    request: Request,
    next: Next,
) -> Response {
    let group = match group.default_keyspace() {
        Some(default) if super::backup::is_call(request.uri().path()) => default,
        _ => group.issuer(),
    };
    if let Some(entry) = early_entry(group, request.headers()) {
        // A timeout is ignored here: the gRPC services then refuse the token if it is still invalid.
        let _ = group
            .wait_until(group.replica.deadline(Some(EARLY_TIMEOUT)), || !group.replica.is_ahead(entry))
            .await;
    }
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_comes_in_four_forms_and_before_the_certificate() {
        let mut extensions = Extensions::new();
        extensions
            .insert(Arc::new(ConnectionInfo { certificate_name: Some("name".into()), ..Default::default() }));
        let read = |headers: &[(&'static str, &'static str)]| {
            let headers: HeaderMap = headers
                .iter()
                .map(|(key, value)| (key.parse().expect("a key"), value.parse().expect("text")))
                .collect();
            let Credentials { token, certificate_name } = of(&headers, &extensions);
            (token.map(<[u8]>::to_vec), certificate_name.map(str::to_owned))
        };
        let (token, name) = (Some(b"a.1".to_vec()), Some("name".to_owned()));
        for header in ["token", "authorization"] {
            assert_eq!(read(&[(header, "a.1")]), (token.clone(), name.clone()));
            assert_eq!(read(&[(header, "Bearer a.1")]), (token.clone(), name.clone()));
        }
        assert_eq!(read(&[("authorization", "b.1"), ("token", "a.1")]).0, token);
        assert_eq!(read(&[]), (None, name));
        assert_eq!(read(&[("grpcgateway-accept", "*/*")]), (None, None));
    }
}
