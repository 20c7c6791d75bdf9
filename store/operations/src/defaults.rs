//! What a cluster sets by itself, however it was founded. Only [`initialize`] is for `quorate init` alone.

use std::sync::Arc;
use std::time::Duration;

use quorate_admin::trash::DEFAULT_RETENTION_MS;
use quorate_admin::{agreed_time_us, confirm_read, propose, users};
use quorate_api::ApiError;
use quorate_kv::{
    AuthChange, Command, DirectoryChange, LineageChange, Meta, ROOT, Secret, TrashChange, levels,
    revision_after_loss,
};
use quorate_node::Cluster;
use quorate_node::workers::report_failure;
use tokio::time::sleep;
use tonic::Status;

/// The action in the event log of `quorate trash retention`.
pub const RETENTION_EVENT: &str = "trash retention";

const IDENTITY_INTERVAL: Duration = Duration::from_millis(50);

/// From this number of members on, groups have as many replicas, so that two members may fail.
const LARGE_CLUSTER: u32 = 5;

/// Turns authentication and the trash on in a cluster that has its own authority. No client is served before.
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

/// Below level 8, the directory does not tell a trash that was turned off from one that was never on.
fn was_trash_turned_off(meta: &Meta) -> bool {
    let mut events = meta.events.iter().flat_map(|log| log.iter());
    meta.directory.as_ref().is_some_and(|it| it.administration().is_initialized)
        || events.any(|(_, event)| event.action == RETENTION_EVENT)
}

/// Gives the cluster its identity and turns the trash on, once in its life. Does nothing below level 8.
async fn identify(cluster: &Cluster) -> Result<(), Status> {
    if cluster.node.level.get() < levels::LINEAGE || cluster.directory().lineage().cluster != 0 {
        return Ok(());
    }
    let is_off = cluster.read_meta(was_trash_turned_off) == Some(true);
    let trash_retention_ms = if is_off { 0 } else { DEFAULT_RETENTION_MS };
    let change = LineageChange::Identify { cluster: quorate_node::entropy().max(1), trash_retention_ms };
    propose(cluster, Command::Keyspace(DirectoryChange::Lineage(change))).await
}

/// Runs until the cluster has its identity, which the leader proposes.
pub async fn establish_identity(cluster: Arc<Cluster>) {
    while cluster.directory().lineage().cluster == 0 {
        if cluster.first.leadership.is_leader()
            && let Err(status) = identify(&cluster).await
        {
            report_failure(format_args!("the cluster has no identity yet: {}", status.message()));
        }
        sleep(IDENTITY_INTERVAL).await;
    }
}

/// Fails unless a majority of the members answers, and none with an earlier release. Such a member would end
/// at the entry that skips revisions, for which the cluster does not wait until its level has risen.
async fn check_releases(cluster: &Cluster) -> Result<(), Status> {
    let all = cluster.ask_all_levels().await;
    let answers = Vec::from_iter(all.iter().flatten());
    if answers.iter().any(|it| it.max < levels::LINEAGE) {
        return Err(Status::failed_precondition("a member runs an earlier release: upgrade it"));
    }
    (answers.len() > all.len() / 2).then_some(()).ok_or_else(|| ApiError::Timeout.into())
}

/// Raises the revision of a cluster that was founded from a snapshot. No client is served before. Leases
/// expire meanwhile, so a higher revision does not show that it is done, but a later compaction does.
pub async fn skip_restored_revisions(cluster: &Cluster) -> Result<(), Status> {
    let restored = cluster.directory().lineage().restored_revision;
    let due = |meta: &Meta| (restored > 0 && meta.compact_revision <= restored).then_some(meta.revision);
    while let Some(revision) = cluster.read_meta(due).flatten() {
        check_releases(cluster).await?;
        let to = revision_after_loss(revision, agreed_time_us(cluster).await?);
        propose(cluster, Command::SkipRevisions { below: revision.saturating_add(1), to }).await?;
    }
    Ok(())
}

/// Raises the number of replicas when the cluster has grown, unless that overrides an operator's choice.
pub async fn follow_members(cluster: &Cluster) -> Result<(), Status> {
    let raise = Command::Keyspace(DirectoryChange::AutomaticReplicas(LARGE_CLUSTER));
    let is_large = cluster.members().full_members().count() >= LARGE_CLUSTER as usize;
    if is_large
        && cluster.node.level.get() >= raise.level()
        && cluster.directory().can_raise_replicas(LARGE_CLUSTER)
    {
        propose(cluster, raise).await?;
        if cluster.directory().has_automatic_replicas() {
            cluster.node.events.note("replicas", &LARGE_CLUSTER.to_string());
        }
    }
    Ok(())
}
