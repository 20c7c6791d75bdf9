//! Data that has a login needs that login, or the cluster's `root`, on every route.
//!
//! A keyspace can have users of its own, a cache a password, and a bucket always needs an access key.
//! Administrative calls pass these logins by. While the cluster's authentication is on, they need `root`.
//! While it is off, the member's *admin token* stands for `root`, and a call without it is served only if its
//! [`Reach`] has no such data. A client that can change the cluster's users or members can become `root`, so
//! those calls reach all data.
//!
//! A group that does not answer counts as having a login. A client decides when its request is complete, so
//! what was true when a call began is checked again then.

use std::sync::Arc;

use axum::body::Body;
use http_body_util::BodyExt;
use quorate_api::ApiError;
use quorate_api::rpc::Call;
use quorate_kv::GroupKind;
use quorate_node::{Cluster, Task};
use tokio_stream::StreamExt;

use crate::member::confirm_read;
use crate::{Reach, Registry, Route};

/// Returns false only if the group with this id is known to have no login. Without an id, that must hold for
/// all groups of the service, also those in the trash.
pub type HasLogin = for<'a> fn(&'a Arc<Cluster>, Option<u32>) -> Task<'a, bool>;

/// The extension of a call that has shown the admin token, or a certificate of `root`.
#[derive(Clone, Copy, Debug)]
pub struct Cleared;

/// The extension of another call that has begun while authentication was on. It is cleared if that is still
/// on at its admission, and the caller is `root`.
#[derive(Clone, Copy, Debug)]
pub struct Unchecked(pub Reach);

/// Checks a call that is neither [`Cleared`] nor [`Unchecked`], before its handler runs.
///
/// # Errors
/// Fails if the call could reach data that has a login.
pub async fn check_call(
    registry: &'static Registry,
    cluster: &Arc<Cluster>,
    route: &Route,
    mut call: Call,
) -> Result<Call, ApiError> {
    match route.reach {
        Reach::Nothing | Reach::Named => return Ok(call),
        Reach::Any => check_groups(registry, cluster, None).await?,
        Reach::Logins => return Err(ApiError::NeedsAdminToken),
    }
    // These streams fill an empty keyspace, and may bring a login themselves.
    if route.has_late_outcome {
        return Ok(call);
    }
    let cluster = Arc::clone(cluster);
    let check_again = tokio_stream::once(cluster).then(move |cluster| async move {
        // Another member may have created the first bucket or cache. Admission refuses the call otherwise.
        if !cluster.first.is_learner() && !cluster.first.is_withdrawn() {
            confirm_read(&cluster).await?;
        }
        check_groups(registry, &cluster, None).await
    });
    let refusal = check_again.filter_map(|result| Some(Err(result.err()?.status())));
    // A handler is called only after the end of its request.
    call.request = call
        .request
        .map(|body| tonic::body::Body::new(Body::from_stream(body.into_data_stream().chain(refusal))));
    Ok(call)
}

/// Checks that a call which is not [`Cleared`] may reach one group, or with `None` all.
///
/// # Errors
/// Fails if such a group has a login.
pub async fn check_groups(
    registry: &Registry,
    cluster: &Arc<Cluster>,
    group: Option<(GroupKind, u32)>,
) -> Result<(), ApiError> {
    for service in registry.services.iter().filter(|it| group.is_none_or(|(kind, _)| kind == it.kind)) {
        if let Some(has_login) = service.has_login
            && has_login(cluster, group.map(|(_, id)| id)).await
        {
            return Err(ApiError::NeedsAdminToken);
        }
    }
    Ok(())
}
