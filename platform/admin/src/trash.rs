//! The trash for resources that are groups of the directory.

use quorate_api::ApiError;
use quorate_kv::application::Resource;
use quorate_kv::{Command, Deletion, DirectoryChange, GroupKind, TrashChange, levels, original_name};
use quorate_node::Cluster;
use tonic::Status;

use crate::member::{propose, users};

/// The retention of a new cluster. It also applies to what must go to the trash while that is off.
pub const DEFAULT_RETENTION_MS: u64 = 24 * 3600 * 1000;

/// Something in the trash.
#[derive(Clone, Debug)]
pub struct Item {
    pub name: String,
    pub id: u64,
    pub deletion: Deletion,
}

impl Item {
    /// Returns the id of an item that is a group.
    pub fn group(&self) -> u32 {
        self.id as u32
    }
}

/// Returns the cluster's present time, which a single wrong clock does not change.
pub async fn now_ms(cluster: &Cluster) -> Result<u64, ApiError> {
    let volumes = cluster.volumes().ok_or(ApiError::Stopped)?.volumes;
    volumes.stamp_ms().await.map_err(|_| ApiError::Timeout)
}

/// Returns a deletion that happens now.
pub async fn deletion(cluster: &Cluster) -> Result<Deletion, Status> {
    let deleted_ms = now_ms(cluster).await?;
    let retention_ms = match cluster.directory().administration().trash_retention_ms {
        0 => DEFAULT_RETENTION_MS,
        set => set,
    };
    Ok(Deletion { deleted_ms, expires_ms: deleted_ms.saturating_add(retention_ms), application: 0 })
}

/// Returns a deletion of one resource, which records its owner from level 8 on.
pub async fn deletion_of(cluster: &Cluster, resource: Resource, name: &str) -> Result<Deletion, Status> {
    let deletion = deletion(cluster).await?;
    let owner = users(cluster)?.applications().owner_id(resource, name);
    Ok(if cluster.node.level.get() < levels::OWNERS { deletion } else { deletion.with_owner(owner) })
}

/// Waits until a cluster that is about to reach level 8 has its identity, and has turned the trash on.
pub async fn await_default(cluster: &Cluster) -> Result<(), ApiError> {
    cluster.wait_for_identity().await.then_some(()).ok_or(ApiError::Timeout)
}

/// Returns the change that moves a group to the trash, or `None` if the trash is off, or if the group has no
/// replica left that it could keep.
pub async fn move_of(cluster: &Cluster, id: u32) -> Result<Option<DirectoryChange>, Status> {
    await_default(cluster).await?;
    let directory = cluster.directory();
    let parts = directory.iter().filter(|(_, entry)| directory.cache_of(entry.id) == id);
    let holders: usize = parts.map(|(_, entry)| entry.replicas.len() + entry.leaving.len()).sum();
    if directory.administration().trash_retention_ms == 0 || holders == 0 {
        return Ok(None);
    }
    let named = |resource: Resource| {
        let (name, _) = directory.of_kind(resource.group_kind()?).find(|(_, entry)| entry.id == id)?;
        Some((resource, name))
    };
    let (resource, name) = Resource::ALL.into_iter().find_map(named).ok_or(ApiError::KeyspaceNotFound)?;
    let deletion = deletion_of(cluster, resource, name).await?;
    Ok(Some(DirectoryChange::Trash(TrashChange::Delete { id, deletion })))
}

pub fn groups(cluster: &Cluster, kind: GroupKind) -> Vec<Item> {
    let directory = cluster.directory();
    let items = directory.of_kind(kind).filter_map(|(name, entry)| {
        let deletion = directory.trash().get(&entry.id)?.deletion;
        Some(Item { name: original_name(name).into(), id: entry.id.into(), deletion })
    });
    items.collect()
}

pub fn not_found() -> Status {
    Status::not_found("quorate: this is not in the trash, or has expired")
}

pub fn name_taken() -> Status {
    Status::already_exists("quorate: the name is in use again: --replace moves what has it now to the trash")
}

async fn change(cluster: &Cluster, change: TrashChange) -> Result<(), Status> {
    propose(cluster, Command::Keyspace(DirectoryChange::Trash(change))).await.map_err(|status| {
        match status.message() {
            text if text == ApiError::KeyspaceNotFound.text() => not_found(),
            text if text == ApiError::KeyspaceExists.text() => name_taken(),
            text if text == ApiError::KeyspacePortTaken.text() => {
                Status::failed_precondition("quorate: the port is in use again: choose another with --port")
            }
            _ => status,
        }
    })
}

/// Restores a group, with the port that it had unless `port` is another than 0.
pub async fn restore_group(
    cluster: &Cluster,
    item: &Item,
    port: u16,
    replaced: Option<Deletion>,
) -> Result<(), Status> {
    let id = item.group();
    let former = cluster.directory().trash().get(&id).ok_or_else(not_found)?.port;
    change(cluster, TrashChange::Restore { id, port: if port == 0 { former } else { port }, replaced }).await
}

/// Ends the right to restore a group. It may be removed once this has succeeded.
pub async fn expire_group(cluster: &Cluster, item: &Item) -> Result<(), Status> {
    if item.deletion.is_expired() {
        return Ok(());
    }
    change(cluster, TrashChange::Expire { id: item.group(), deleted_ms: item.deletion.deleted_ms }).await
}

pub async fn purge_group(cluster: &Cluster, item: &Item) -> Result<(), Status> {
    expire_group(cluster, item).await?;
    propose(cluster, Command::Keyspace(DirectoryChange::Remove { id: item.group() })).await
}
