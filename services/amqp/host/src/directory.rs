//! Finds and creates virtual hosts.
//!
//! A name in the directory is a DNS label. So the virtual host that clients call `/` is named `default`
//! there.

use std::sync::Arc;

use quorate_group::cluster::placement;
use quorate_kv::{Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings, levels};
use quorate_node::Cluster;
use quorate_node::groups::GroupId;

use crate::replica::VirtualHostReplica;

pub const DEFAULT_NAME: &str = "default";

#[derive(Debug, thiserror::Error)]
pub enum NotCreated {
    #[error("virtual hosts need all members at release 0.5 or a later one: see `quorate upgrade`")]
    Level,
    #[error("{0}")]
    NoRoom(quorate_node::cluster::NoRoom),
    #[error(transparent)]
    Unknown(#[from] quorate_node::cluster::NotApplied),
    #[error(transparent)]
    Refused(#[from] quorate_kv::Error),
}

/// Returns the name in the directory for a name that a client has given. Some clients send an empty name for
/// a URL that ends with `/`.
pub fn name_for(given: &str) -> &str {
    if matches!(given, "/" | "") { DEFAULT_NAME } else { given }
}

/// Returns the name that AMQP's error texts and the management API use.
pub fn name_for_clients(name: &str) -> &str {
    if name == DEFAULT_NAME { "/" } else { name }
}

/// Returns a virtual host, unless it is in the trash.
pub fn find<'a>(directory: &'a Directory, name: &str) -> Option<&'a DirectoryEntry> {
    directory.get(&GroupKind::VirtualHost.name(name)).filter(|entry| !directory.is_trashed(entry.id))
}

/// Returns this member's replica, if it is fit to serve clients.
pub(crate) fn local_replica(cluster: &Cluster, entry: &DirectoryEntry) -> Option<Arc<VirtualHostReplica>> {
    let is_serving = entry.serving().any(|member| member == cluster.member());
    cluster.host::<VirtualHostReplica>(entry.id).filter(|host| is_serving && !host.replica.is_withdrawn())
}

/// Like [`local_replica`], but finds the virtual host by its group, unless it is in the trash.
pub(crate) fn serving_replica(cluster: &Cluster, group: GroupId) -> Option<Arc<VirtualHostReplica>> {
    let name = &cluster.host::<VirtualHostReplica>(group)?.name;
    local_replica(cluster, find(&cluster.directory(), name).filter(|entry| entry.id == group)?)
}

/// # Errors
/// Fails if the name is invalid or taken, or if the cluster cannot hold another group.
pub async fn create(cluster: &Cluster, name: &str, settings: GroupSettings) -> Result<(), NotCreated> {
    if !cluster.wait_for_level(&Command::Level(levels::VIRTUAL_HOSTS)).await {
        return Err(NotCreated::Level);
    }
    let kind = GroupKind::VirtualHost;
    let directory = cluster.directory();
    let wanted = directory.replicas_for(&settings);
    let replicas =
        placement::choose_among(&cluster.members(), &directory, kind, wanted, &|it| cluster.fitness_of(it));
    cluster.check_room(&replicas).await.map_err(NotCreated::NoRoom)?;
    let write_quorum = cluster.first.view.write_quorum();
    let change = DirectoryChange::CreateGroup { kind, name: name.into(), settings, write_quorum, replicas };
    cluster.propose(&Command::Keyspace(change)).await?.outcome?;
    Ok(())
}

/// Creates a virtual host with the default settings, unless it exists.
///
/// # Errors
/// See [`create`].
pub async fn provide(cluster: &Cluster, name: &str) -> Result<(), NotCreated> {
    if find(&cluster.directory(), name).is_some() {
        return Ok(());
    }
    match create(cluster, name, GroupSettings::default()).await {
        Err(NotCreated::Refused(quorate_kv::Error::KeyspaceExists)) => Ok(()),
        created => created,
    }
}
