//! The stricter defaults of a cluster that has its own authority.

use quorate_admin::trash::DEFAULT_RETENTION_MS;
use quorate_admin::{confirm_read, propose, users};
use quorate_kv::{AuthChange, Command, DirectoryChange, ROOT, Secret, TrashChange};
use quorate_node::Cluster;
use tonic::Status;

/// From this number of members on, groups have as many replicas, so that two members may fail.
const LARGE_CLUSTER: u32 = 5;

/// Turns authentication and the trash on, once in the life of a cluster. No client is served before.
pub async fn initialize(cluster: &Cluster) -> Result<(), Status> {
    if cluster.directory().administration().is_initialized {
        return Ok(());
    }
    confirm_read(cluster).await?;
    let add = AuthChange::UserAdd { name: ROOT.into(), password: Some(Secret::LOCKED) };
    let add = users(cluster)?.user(ROOT).is_none().then_some(add);
    let grant = AuthChange::UserGrantRole { user: ROOT.into(), role: ROOT.into() };
    for change in add.into_iter().chain([grant, AuthChange::Enable]) {
        propose(cluster, Command::Auth(Box::new(change))).await?;
    }
    let trash = DirectoryChange::Trash(TrashChange::Retention(DEFAULT_RETENTION_MS));
    for change in [DirectoryChange::CloseKeyspaces(true), trash, DirectoryChange::Initialized] {
        propose(cluster, Command::Keyspace(change)).await?;
    }
    cluster.node.events.note("init", "authentication and the trash are on");
    Ok(())
}

/// Raises the number of replicas when the cluster has grown, unless an operator has chosen one.
pub async fn follow_members(cluster: &Cluster) -> Result<(), Status> {
    let directory = cluster.directory();
    let is_large = cluster.members().full_members().count() >= LARGE_CLUSTER as usize;
    if is_large && directory.administration().is_initialized && directory.chosen_replicas().is_none() {
        propose(cluster, Command::Keyspace(DirectoryChange::DefaultReplicas(LARGE_CLUSTER))).await?;
        cluster.node.events.note("replicas", &LARGE_CLUSTER.to_string());
    }
    Ok(())
}
