//! The gRPC service `Trash`, and the expiry of what is in the trash.
//!
//! An item expires when a majority of the members' clocks has passed the end of its retention, so one fast
//! clock deletes nothing. What was deleted with an application is restored and purged only with it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_admin::guards::is_forced;
use quorate_admin::resources::Resources;
use quorate_admin::trash::{self, Item};
use quorate_admin::{Registry, Service, confirm_read, propose, users};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_kv::application::{ApplicationChange, Edit, Phase};
use quorate_kv::{Command, DirectoryChange, TrashChange};
use quorate_node::Cluster;
use tonic::{Request, Response, Status, async_trait};

use crate::applications::{occupants, run, unfinished, upkeep};

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Trash(pub Service);

type Part = (&'static dyn Resources, Item);

enum Entry {
    Resource(Part),
    Application(Item, Vec<Part>),
}

fn label((resources, item): &Part) -> String {
    format!("{}/{}", resources.resource().noun(), item.name)
}

impl Entry {
    fn item(&self) -> &Item {
        match self {
            Entry::Resource((_, item)) | Entry::Application(item, _) => item,
        }
    }

    fn describe(&self) -> pb::TrashItem {
        let (kind, parts) = match self {
            Entry::Resource((resources, _)) => (resources.resource().noun(), Vec::new()),
            Entry::Application(_, parts) => ("app", parts.iter().map(label).collect()),
        };
        let Item { name, id, deletion } = self.item().clone();
        pb::TrashItem {
            kind: kind.into(),
            name,
            id,
            deleted_ms: deletion.deleted_ms,
            expires_ms: deletion.expires_ms,
            parts,
        }
    }

    async fn purge(&self, cluster: &Arc<Cluster>, is_forced: bool) -> Result<(), Status> {
        let (Item { id, deletion, .. }, parts) = match self {
            Entry::Resource((resources, item)) => return resources.purge(cluster, item, is_forced).await,
            Entry::Application(item, parts) => (item, parts),
        };
        for (resources, item) in parts {
            resources.check_purge(cluster, item, is_forced).await?;
        }
        upkeep::edit(cluster, *id, Edit::Expire { deleted_ms: deletion.deleted_ms }).await?;
        for (resources, item) in parts {
            unless_gone(resources.purge(cluster, item, is_forced).await)?;
        }
        unless_gone(upkeep::change(cluster, ApplicationChange::Remove { id: *id }).await)
    }
}

/// Another member may be purging the same item.
fn unless_gone(result: Result<(), Status>) -> Result<(), Status> {
    result.or_else(|status| if status.code() == tonic::Code::NotFound { Ok(()) } else { Err(status) })
}

/// Lists the trash, the oldest entry first. If a service does not answer, this member's own copy stands in,
/// so that the other kinds can be restored. Each change is checked again when it is applied.
async fn entries(cluster: &Arc<Cluster>, registry: &Registry) -> Result<Vec<Entry>, Status> {
    confirm_read(cluster).await?;
    let auth = users(cluster)?;
    let mut parts = Vec::new();
    for resources in registry.resources() {
        let confirmed = tokio::time::timeout(CONFIRM_TIMEOUT, resources.confirmed_trash(cluster)).await;
        let items = confirmed.ok().and_then(Result::ok).unwrap_or_else(|| resources.trashed(cluster));
        parts.extend(items.into_iter().map(|item| (resources, item)));
    }
    let mut entries = Vec::new();
    // The parts of an application that is on its way into or out of the trash are not listed.
    for application in
        auth.applications().all().filter(|it| it.deletion().is_some() || it.phase == Phase::Restoring)
    {
        let own = parts.extract_if(.., |(_, item)| item.deletion.application == application.id).collect();
        if let Phase::Trashed(deletion) = application.phase {
            entries.push(Entry::Application(
                Item { name: application.name.clone(), id: application.id, deletion },
                own,
            ));
        }
    }
    entries.extend(parts.into_iter().map(Entry::Resource));
    entries.sort_by_key(|entry| entry.item().deletion.deleted_ms);
    Ok(entries)
}

async fn find(
    cluster: &Arc<Cluster>,
    registry: &Registry,
    wanted: (&str, &str, u64),
) -> Result<Entry, Status> {
    let is_wanted = |entry: &Entry| {
        let item = entry.describe();
        (&*item.kind, &*item.name, item.id) == wanted
    };
    entries(cluster, registry).await?.into_iter().find(is_wanted).ok_or_else(trash::not_found)
}

async fn restore(
    cluster: Arc<Cluster>,
    registry: &Registry,
    request: pb::TrashRestoreRequest,
) -> Result<(), Status> {
    let refuse = |why: &str| Status::failed_precondition(format!("quorate: {why}"));
    let port = u16::try_from(request.port).map_err(|_| refuse("there is no such port"))?;
    let (Item { id, name, .. }, parts) =
        match find(&cluster, registry, (&request.kind, &request.name, request.id)).await? {
            Entry::Resource((resources, item)) => {
                let replaced = Some(trash::deletion(&cluster).await?).filter(|_| request.replace);
                return resources.restore(&cluster, &item, port, replaced).await;
            }
            Entry::Application(..) if request.replace || port != 0 => {
                return Err(refuse("--replace and --port are not for applications"));
            }
            Entry::Application(item, parts) => (item, parts),
        };
    if users(&cluster)?.applications().named(&name).is_some() {
        return Err(refuse("another application has the name now: delete it first"));
    }
    let mut taken = occupants(&cluster, registry, &name).await?;
    taken.retain(|occupant| parts.iter().any(|part| label(part) == *occupant));
    if !taken.is_empty() {
        return Err(refuse(&format!(
            "these names are in use again: {:.500}; delete what has them first",
            taken.join(", ")
        )));
    }
    upkeep::edit(&cluster, id, Edit::Restore).await?;
    upkeep::settle(&cluster, registry, id, false).await.map_err(unfinished)
}

pub async fn purge_expired(cluster: &Arc<Cluster>, registry: &Registry) -> Result<(), Status> {
    // This member's own clock only says when to ask the others, so that an idle cluster stays idle.
    let own_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let mut known = Vec::from_iter(users(cluster)?.applications().all().filter_map(|it| it.deletion()));
    known.extend(registry.resources().iter().flat_map(|it| it.trashed(cluster)).map(|item| item.deletion));
    if known.iter().all(|deletion| deletion.expires_ms > own_ms) {
        return Ok(());
    }
    let volumes = cluster.volumes().ok_or(ApiError::Stopped)?.volumes;
    let now_ms = volumes.reached_ms().await.map_err(|_| ApiError::Timeout)?;
    let mut expired = entries(cluster, registry).await?;
    expired.retain(|entry| entry.item().deletion.expires_ms <= now_ms);
    let mut result = Ok(());
    for entry in expired {
        let pb::TrashItem { kind, name, .. } = entry.describe();
        match entry.purge(cluster, false).await {
            Ok(()) => cluster.node.events.note("trash expired", &format!("{kind}/{name}")),
            failed => result = result.and(unless_gone(failed)),
        }
    }
    result
}

#[async_trait]
impl pb::trash_server::Trash for Trash {
    async fn trash_list(&self, request: Request<pb::TrashListRequest>) -> RpcResult<pb::TrashListResponse> {
        let (caller, _) = self.0.admit(request)?;
        let items =
            entries(caller.cluster(), caller.gate().registry()).await?.iter().map(Entry::describe).collect();
        let retention_ms = caller.cluster().directory().administration().trash_retention_ms;
        Ok(Response::new(pb::TrashListResponse { items, retention_ms }))
    }

    async fn trash_restore(
        &self,
        request: Request<pb::TrashRestoreRequest>,
    ) -> RpcResult<pb::TrashRestoreResponse> {
        let (caller, request) = self.0.admit(request)?;
        run(&caller, |cluster, registry| restore(cluster, registry, request)).await?;
        Ok(Response::new(pb::TrashRestoreResponse {}))
    }

    async fn trash_purge(
        &self,
        request: Request<pb::TrashPurgeRequest>,
    ) -> RpcResult<pb::TrashPurgeResponse> {
        let is_forced = is_forced(&request);
        let (caller, request) = self.0.admit(request)?;
        let entry =
            find(caller.cluster(), caller.gate().registry(), (&request.kind, &request.name, request.id))
                .await?;
        run(&caller, |cluster, _| async move { entry.purge(&cluster, is_forced).await }).await?;
        Ok(Response::new(pb::TrashPurgeResponse {}))
    }

    async fn trash_set(&self, request: Request<pb::TrashSetRequest>) -> RpcResult<pb::TrashSetResponse> {
        let (caller, request) = self.0.admit(request)?;
        let change = DirectoryChange::Trash(TrashChange::Retention(request.retention_ms));
        propose(caller.cluster(), Command::Keyspace(change)).await?;
        Ok(Response::new(pb::TrashSetResponse {}))
    }
}
