//! The one place that knows the kinds of groups: it gives a replica its machine, and whatever serves its
//! clients.

use std::sync::Arc;

use quorate_kv::{GroupKind, Keyspace, State};
use quorate_storage::{StorageError, Store};

use super::groups::{Service, Task, entropy};
use super::publish::publish;
use crate::files::{BucketReplica, BucketReplicas};
use crate::group::inputs::WatchInput;
use crate::group::watches::Watches;
use crate::group::{Group, Scope, compaction, corruption, leases, levels, members, quota};
use crate::node::mailbox::mailbox;
use crate::replica::{Replica, apply};

/// Returns the service of a group that the directory lists.
pub fn listed(
    cluster: &Arc<Group>,
    buckets: &Arc<BucketReplicas>,
    name: &str,
    listed: &Keyspace,
    replica: &Arc<Replica>,
    store: State<Store>,
) -> Result<Service, StorageError> {
    #[cfg(test)]
    if name.starts_with(super::tests::another_kind::PREFIX) {
        return Ok(super::tests::another_kind::service(replica, store));
    }
    if GroupKind::of(name) == GroupKind::Bucket {
        return Ok(bucket(buckets, replica, store));
    }
    let (name, cluster, quota_bytes) = (name.to_owned(), Arc::clone(cluster), listed.settings.quota_bytes);
    let scope = Scope::Keyspace { name: name.clone(), cluster: Arc::clone(&cluster), quota_bytes };
    let (group, service) = keyspace(scope, replica, store)?;
    Ok(Service { on_start: Box::new(move || cluster.keyspaces.insert(&name, group)), ..service })
}

fn bucket(buckets: &Arc<BucketReplicas>, replica: &Arc<Replica>, store: State<Store>) -> Service {
    let (id, bucket) = (replica.id, Arc::new(BucketReplica::new(replica, store, entropy())));
    let (service, started, stopped) =
        (Service::new(apply::start(&bucket)), Arc::clone(buckets), Arc::clone(buckets));
    Service {
        on_start: Box::new(move || _ = started.write().insert(id, bucket)),
        on_stop: Box::new(move || _ = stopped.write().remove(&id)),
        ..service
    }
}

pub fn keyspace(
    scope: Scope,
    replica: &Arc<Replica>,
    store: State<Store>,
) -> Result<(Arc<Group>, Service), StorageError> {
    let (watches, watch_inputs) = mailbox();
    let group = Arc::new(Group::new(
        Arc::clone(replica),
        replica.files.restore(store)?,
        scope,
        watches,
        entropy() | 1,
    ));
    let shared = || Arc::clone(&group);
    let mut tasks: Vec<Task> = vec![
        Box::pin(leases::run_expiry(shared())),
        Box::pin(compaction::run(shared())),
        Box::pin(quota::run(shared())),
    ];
    if replica.is_first() {
        tasks.push(Box::pin(members::run_promotions(shared())));
        tasks.push(Box::pin(publish(shared())));
        tasks.push(Box::pin(corruption::run(shared())));
        tasks.push(Box::pin(levels::run(shared())));
    }
    let (watches, stopped) = (Watches::new(shared(), watch_inputs), shared());
    let service = Service {
        threads: vec![("watch", Box::new(move || watches.run()))],
        tasks,
        on_stop: Box::new(move || stopped.watches.send(WatchInput::Stop)),
        ..Service::new(apply::start(&group))
    };
    Ok((group, service))
}
