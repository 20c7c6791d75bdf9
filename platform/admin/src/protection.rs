//! Data that has a login needs that login, or the cluster's `root`, on every route.
//!
//! A keyspace can have users of its own, a cache a password, and a bucket always needs an access key.
//! Administrative calls pass these logins by. While the cluster's authentication is on, they need `root`.
//! While it is off, the member's *admin token* stands for `root`, and a call without it is served only if its
//! [`Reach`] has no such data. A client that can change the cluster's users or members can become `root`, so
//! those calls reach all data.
//!
//! A group that does not answer counts as having a login.

use std::sync::Arc;

use quorate_api::ApiError;
use quorate_kv::GroupKind;
use quorate_node::{Cluster, Task};

use crate::{Reach, Registry};

/// Returns false only if the group with this id is known to have no login. Without an id, that must hold for
/// all groups of the service, also those in the trash.
pub type HasLogin = for<'a> fn(&'a Arc<Cluster>, Option<u32>) -> Task<'a, bool>;

/// The extension of a call that has shown the admin token, or has come while authentication was on.
#[derive(Clone, Copy, Debug)]
pub struct Cleared;

/// Checks a call that is not [`Cleared`], before its handler runs.
///
/// # Errors
/// Fails if the call could reach data that has a login.
pub async fn check_route(registry: &Registry, cluster: &Arc<Cluster>, reach: Reach) -> Result<(), ApiError> {
    match reach {
        Reach::Nothing | Reach::Named => Ok(()),
        Reach::Any => check_groups(registry, cluster, None).await,
        Reach::Logins => Err(ApiError::NeedsAdminToken),
    }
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
