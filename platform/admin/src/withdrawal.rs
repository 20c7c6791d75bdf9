//! Holds back the answer to a call that takes something away, until that is in effect on all members.

use std::sync::Arc;

use quorate_api::rpc::{Call, ResponseFuture};
use quorate_kv::DirectoryEntry;
use quorate_node::Cluster;
use tonic::Status;

use crate::route::{Route, Withdrawal};

/// Serves a call of the default keyspace with `dispatch`. If its route withdraws something, a success waits
/// for [`Cluster::enforce`], and becomes `Aborted` if that fails. That holds for a forced call, too: forcing
/// overrides a refusal to make the change, and the change is made either way.
pub fn enforced(
    cluster: &Arc<Cluster>,
    route: &Route,
    call: Call,
    dispatch: impl FnOnce(Call) -> ResponseFuture,
) -> ResponseFuture {
    let Some(withdrawal) = route.withdrawal else { return dispatch(call) };
    let cluster = Arc::clone(cluster);
    let before = cluster.directory();
    let response = dispatch(call);
    Box::pin(async move {
        let response = response.await;
        if Status::from_header_map(response.headers()).is_some() {
            return response;
        }
        let after = cluster.directory();
        let has_changed = |name: &str, entry: &DirectoryEntry| {
            after.get(name).is_none_or(|now| now.id != entry.id || now.settings != entry.settings)
        };
        let is_concerned = |(name, entry): &(&str, &DirectoryEntry)| {
            !before.is_trashed(entry.id) && (withdrawal == Withdrawal::Rights || has_changed(name, entry))
        };
        let concerned = Vec::from_iter(before.iter().filter(is_concerned));
        match cluster.enforce(concerned).await {
            Ok(()) => response,
            Err(error) => Status::aborted(format!("quorate: {error}")).into_http(),
        }
    })
}
