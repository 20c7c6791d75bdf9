//! A member may not know yet that keyspaces are [closed](crate::keyspace::users). This module keeps such a
//! member from serving relayed calls without requiring a user.
//!
//! A member opens its client ports only once it has caught up with the default keyspace. But even before
//! then, it accepts relayed calls from other members. So if keyspaces are closed, the relaying member marks
//! the call with a header, and the receiving member catches up before it serves the call. The mark can only
//! delay a call, so a client does no harm by setting the header.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use super::content_type::is_grpc;
use crate::keyspace::KeyspaceReplica;

const CLOSED: HeaderName = HeaderName::from_static("quorate-closed");

/// Adds the header `quorate-closed` to a call that is about to be relayed, if keyspaces are closed.
pub fn mark(default: &KeyspaceReplica, headers: &mut HeaderMap) {
    if default.is_cluster_closed() {
        headers.insert(CLOSED, HeaderValue::from_static("true"));
    }
}

/// Returns true if the call is marked `quorate-closed`, but this member does not know yet that keyspaces are
/// closed.
pub fn is_in_doubt(group: &KeyspaceReplica, headers: &HeaderMap) -> bool {
    group.default_keyspace().is_some() && !group.is_cluster_closed() && headers.contains_key(CLOSED)
}

/// Delays a call for which `is_in_doubt` holds until this member has caught up with the default keyspace.
/// This is a middleware for all routes of a keyspace.
pub async fn resolve(State(group): State<Arc<KeyspaceReplica>>, request: Request, next: Next) -> Response {
    if let Some(default) = group.default_keyspace()
        && is_in_doubt(&group, request.headers())
        && let Err(error) = default.confirm_read().await
    {
        return match is_grpc(&request) {
            true => error.status().into_http::<Body>(),
            false => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
        };
    }
    next.run(request).await
}
