//! Creates the state machine, the watch thread and the background workers for a keyspace's replica.

use std::sync::Arc;

use quorate_node::Cluster;
use quorate_node::cluster::{Hosted, Job, NewReplica};
use quorate_node::mailbox::mailbox;
use quorate_storage::StorageError;

use crate::keyspace::inputs::WatchInput;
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
        name: name.to_owned(),
        default,
        quota_bytes: settings.quota_bytes,
    });
    let (watches, watch_inputs) = mailbox();
    let state = replica.files.restore(store)?;
    let keyspace = Arc::new(KeyspaceReplica::new(cluster, shared, replica, state, scope, watches));
    let own = || Arc::clone(&keyspace);
    let on_start: Job = if replica.is_first() {
        cluster.set_first_group(Arc::downgrade(&keyspace) as _);
        Box::new(|| {})
    } else {
        let name = name.to_owned();
        let started = own();
        Box::new(move || started.shared.keyspaces.insert(&name, Arc::clone(&started)))
    };
    let watches = Watches::new(own(), watch_inputs);
    let stopped = own();
    Ok(Hosted {
        threads: vec![("watch", Box::new(move || watches.run()))],
        workers: vec![
            ("lease-expiry", Box::pin(leases::run_expiry(own()))),
            ("compaction", Box::pin(compaction::run(own()))),
            ("quota", Box::pin(quota::run(own()))),
        ],
        on_start,
        on_stop: Box::new(move || stopped.watches.send(WatchInput::Stop)),
        ..Hosted::new(&keyspace)
    })
}
