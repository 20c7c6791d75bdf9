//! Creates the state machine, the watch task and the background workers for a keyspace's replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_kv::original_name;
use quorate_node::Cluster;
use quorate_node::cluster::{Hosted, Job, NewReplica};
use quorate_node::mailbox::mailbox_for;
use quorate_storage::StorageError;

use crate::keyspace::shared::Shared;
use crate::keyspace::watches::Watches;
use crate::keyspace::{KeyspaceReplica, Scope, compaction, leases, quota};

/// Starts the replica of a keyspace. `default` is the replica of the default keyspace; pass `None` to start
/// that replica itself.
///
/// # Errors
/// Fails if the stored state cannot be decoded as a keyspace.
pub fn start(
    cluster: &Arc<Cluster>,
    shared: &Arc<Shared>,
    default: Option<Arc<KeyspaceReplica>>,
    new: NewReplica<'_>,
) -> Result<Hosted, StorageError> {
    let NewReplica { name, settings, replica, store } = new;
    let scope = default.map_or(Scope::Default, |default| Scope::Keyspace {
        name: original_name(name).to_owned(),
        default,
        quota_bytes: settings.quota_bytes,
    });
    let task = replica.node.pools.apply.task();
    let (watches, watch_inputs) = mailbox_for(&task);
    let state = replica.files.restore(store)?;
    let keyspace = Arc::new(KeyspaceReplica::new(cluster, shared, replica, state, scope, watches));
    keyspace.is_trashed.store(original_name(name) != name, Ordering::SeqCst);
    let own = || Arc::clone(&keyspace);
    let on_start: Job = if replica.is_first() {
        cluster.set_first_group(Arc::downgrade(&keyspace) as _);
        Box::new(|| {})
    } else {
        let name = name.to_owned();
        let started = own();
        Box::new(move || started.shared.keyspaces.insert(&name, Arc::clone(&started)))
    };
    let mut watches = Watches::new(own(), watch_inputs);
    task.start(move || watches.turn());
    Ok(Hosted {
        tasks: vec![task],
        workers: vec![
            ("lease-expiry", Box::pin(leases::run_expiry(own()))),
            ("compaction", Box::pin(compaction::run(own()))),
            ("quota", Box::pin(quota::run(own()))),
        ],
        on_start,
        ..Hosted::new(&keyspace)
    })
}
