//! The gRPC service `Trash`, and the expiry of what is in the trash.
//!
//! An item expires when a majority of the members' clocks has passed the end of its retention, so one fast
//! clock deletes nothing. What was deleted with an application is restored and purged only with it. What
//! was deleted alone returns to the owner that it had, or only on request to another.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_admin::guards::is_forced;
use quorate_admin::resources::{Resources, free_ports};
use quorate_admin::trash::{self, Item};
use quorate_admin::{Registry, Service, confirm_read, propose, refusal, users};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_kv::application::{Application, ApplicationChange, Edit, Phase, Refusal, Resource};
use quorate_kv::{Command, DirectoryChange, TrashChange, levels};
use quorate_node::Cluster;
use tonic::{Request, Response, Status, async_trait};

use crate::applications::{occupants, run, unfinished, upkeep};

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Trash(pub Service);

type Part = (&'static dyn Resources, Item);

enum Entry {
    Resource(Part),
    Application(Item, Vec<Part>, Phase),
}

fn label((resources, item): &Part) -> String {
    format!("{}/{}", resources.resource().noun(), item.name)
}

impl Entry {
    fn item(&self) -> &Item {
        match self {
            Entry::Resource((_, item)) | Entry::Application(item, ..) => item,
        }
    }

    /// Returns the change that is in progress, if any.
    fn state(&self) -> Option<&'static str> {
        match self {
            Entry::Application(.., Phase::Deleting(_)) => Some("deleting"),
            Entry::Application(.., Phase::Restoring) => Some("restoring"),
            _ => None,
        }
    }

    fn is_expired(&self, now_ms: u64) -> bool {
        self.state().is_none() && self.item().deletion.expires_ms <= now_ms
    }

    fn describe(&self) -> pb::TrashItem {
        let (kind, parts) = match self {
            Entry::Resource((resources, _)) => (resources.resource().noun(), Vec::new()),
            Entry::Application(_, parts, _) => ("app", parts.iter().map(label).collect()),
        };
        let Item { name, id, deletion } = self.item().clone();
        pb::TrashItem {
            kind: kind.into(),
            name,
            id,
            deleted_ms: deletion.deleted_ms,
            expires_ms: deletion.expires_ms,
            parts,
            state: self.state().unwrap_or_default().into(),
        }
    }

    async fn purge(
        &self,
        cluster: &Arc<Cluster>,
        registry: &Registry,
        is_forced: bool,
    ) -> Result<(), Status> {
        let (Item { id, deletion, .. }, parts) = match self {
            Entry::Resource((resources, item)) => return resources.purge(cluster, item, is_forced).await,
            Entry::Application(.., Phase::Restoring) => {
                return Err(refuse("the application is being restored: complete that, and delete it again"));
            }
            Entry::Application(item, parts, _) => (item, parts),
        };
        for (resources, item) in parts {
            resources.check_purge(cluster, item, is_forced).await?;
        }
        upkeep::edit(cluster, *id, Edit::Expire { deleted_ms: deletion.deleted_ms }).await?;
        for (resources, item) in parts {
            unless_gone(resources.purge(cluster, item, is_forced).await)?;
        }
        if let Some(application) = users(cluster)?.applications().get(*id) {
            for resources in registry.resources() {
                resources.purge_unmeasured(cluster, application).await?;
            }
        }
        unless_gone(upkeep::change(cluster, ApplicationChange::Remove { id: *id }).await)
    }
}

fn refuse(why: &str) -> Status {
    Status::failed_precondition(format!("quorate: {why}"))
}

/// Another member may be purging or restoring the same item.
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
    for application in
        auth.applications().all().filter(|it| it.deletion().is_some() || it.phase == Phase::Restoring)
    {
        let own = parts.extract_if(.., |(_, item)| item.deletion.application == application.id).collect();
        // An application that is being restored no longer has the times of its deletion.
        let deletion = application.deletion().unwrap_or_default();
        let item = Item { name: application.name.clone(), id: application.id, deletion };
        entries.push(Entry::Application(item, own, application.phase));
    }
    entries.extend(parts.into_iter().map(Entry::Resource));
    entries.sort_by_key(|entry| entry.item().deletion.deleted_ms);
    Ok(entries)
}

/// Finds an entry. If its deletion is still in progress, that is completed first.
async fn find(
    cluster: &Arc<Cluster>,
    registry: &Registry,
    wanted: (&str, &str, u64),
) -> Result<Entry, Status> {
    let is_wanted = |entry: &Entry| {
        let item = entry.describe();
        (&*item.kind, &*item.name, item.id) == wanted
    };
    loop {
        let all = entries(cluster, registry).await?;
        let id = match all.into_iter().find(is_wanted).ok_or_else(trash::not_found)? {
            Entry::Application(item, _, Phase::Deleting(_)) => item.id,
            entry => return Ok(entry),
        };
        upkeep::settle(cluster, registry, id, false).await.map_err(|cause| {
            Status::failed_precondition(format!("{}; the deletion must be completed first", cause.message()))
        })?;
    }
}

/// Fails if the application has expired, or if its name overlaps with another's.
fn check_restore(cluster: &Arc<Cluster>, id: u64) -> Result<(), Status> {
    let auth = users(cluster)?;
    let kept = auth.applications().get(id).filter(|it| it.deletion().is_none_or(|it| !it.is_expired()));
    let name = kept.ok_or_else(trash::not_found)?.name.clone();
    // The application still has its id, and its place among the permitted number.
    match auth.applications().check_vacancy(&Application { id: u64::MAX, name, ..Application::default() }) {
        Ok(()) | Err(quorate_kv::Error::Application(Refusal::TooMany)) => Ok(()),
        Err(error) => Err(refusal(error)),
    }
}

/// Fails unless an item that was deleted alone would have the same owner as then.
fn check_owner(cluster: &Cluster, resource: Resource, item: &Item) -> Result<(), Status> {
    let auth = users(cluster)?;
    let owner = auth.applications().owner(resource, &item.name).filter(|it| it.deletion().is_none());
    let can_have_owners =
        auth.is_enabled() && cluster.directory().are_keyspaces_closed(cluster.node.level.get());
    let before = match item.deletion.owner() {
        Some(id) if id == owner.map_or(0, |it| it.id) => return Ok(()),
        None if !can_have_owners => return Ok(()),
        None => "was deleted below level 8, where its owner was not recorded",
        Some(0) => "belonged to no application",
        Some(_) => "belonged to an application that has been deleted since",
    };
    let now = owner.map_or("no application".into(), |it| format!("the present application {}", it.name));
    Err(refuse(&format!("{} {before}, and {now} would own it: add --adopt if that is meant", item.name)))
}

/// Returns the edit that restores an application, with free ports for those that are in use again. Its groups
/// must not come back before it, because nobody would own them.
fn restoration(cluster: &Cluster, id: u64) -> Result<Edit, Status> {
    let directory = cluster.directory();
    let mut displaced = directory.trashed_with(id);
    displaced.retain(|(_, it)| it.port != 0 && directory.ports().any(|(_, port)| port == it.port));
    let Some((_, first)) = displaced.first() else { return Ok(Edit::Restore) };
    if cluster.node.level.get() < levels::OWNERS {
        let port = first.port;
        return Err(refuse(&format!("the port {port} is in use again: free it, or upgrade to level 8")));
    }
    let ports = free_ports(cluster, displaced.len())?.into_iter().map(u32::from);
    Ok(Edit::RestoreWithPorts(displaced.iter().map(|(group, _)| *group).zip(ports).collect()))
}

async fn restore(
    cluster: Arc<Cluster>,
    registry: &Registry,
    request: pb::TrashRestoreRequest,
) -> Result<(), Status> {
    let port = u16::try_from(request.port).map_err(|_| refuse("there is no such port"))?;
    let (Item { id, name, .. }, parts) =
        match find(&cluster, registry, (&request.kind, &request.name, request.id)).await? {
            Entry::Resource((resources, item)) => {
                let deletion = trash::deletion_of(&cluster, resources.resource(), &item.name).await?;
                if !request.adopt {
                    check_owner(&cluster, resources.resource(), &item)?;
                }
                let replaced = request.replace.then_some(deletion);
                resources.prepare_restore(&cluster, &item).await?;
                return resources.restore(&cluster, &item, port, replaced).await;
            }
            Entry::Application(..) if request.replace || port != 0 => {
                return Err(refuse("--replace and --port are not for applications"));
            }
            Entry::Application(item, _, Phase::Restoring) => {
                return upkeep::settle(&cluster, registry, item.id, false).await.map_err(unfinished);
            }
            Entry::Application(item, parts, _) => (item, parts),
        };
    if users(&cluster)?.applications().named(&name).is_some() {
        return Err(refuse("another application has the name now: delete it first"));
    }
    let (taken, others): (Vec<_>, Vec<_>) = occupants(&cluster, registry, &name)
        .await?
        .into_iter()
        .partition(|occupant| parts.iter().any(|part| label(part) == *occupant));
    if !taken.is_empty() {
        return Err(refuse(&format!(
            "these names are in use again: {:.500}; delete what has them first",
            taken.join(", ")
        )));
    }
    check_restore(&cluster, id)?;
    if !others.is_empty() && !request.adopt {
        return Err(refuse(&format!(
            "the application would own {:.500}: add --adopt if that is meant",
            others.join(", ")
        )));
    }
    let edit = restoration(&cluster, id)?;
    for (resources, item) in &parts {
        resources.prepare_restore(&cluster, item).await?;
    }
    upkeep::edit(&cluster, id, edit).await?;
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
    expired.retain(|entry| entry.is_expired(now_ms));
    let mut result = Ok(());
    for entry in expired {
        let pb::TrashItem { kind, name, .. } = entry.describe();
        match entry.purge(cluster, registry, false).await {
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
        run(&caller, |cluster, registry| async move {
            let entry = find(&cluster, registry, (&request.kind, &request.name, request.id)).await?;
            entry.purge(&cluster, registry, is_forced).await
        })
        .await?;
        Ok(Response::new(pb::TrashPurgeResponse {}))
    }

    async fn trash_set(&self, request: Request<pb::TrashSetRequest>) -> RpcResult<pb::TrashSetResponse> {
        let (caller, request) = self.0.admit(request)?;
        // The default must not come after the operator's choice.
        trash::await_default(caller.cluster()).await?;
        let change = DirectoryChange::Trash(TrashChange::Retention(request.retention_ms));
        propose(caller.cluster(), Command::Keyspace(change)).await?;
        Ok(Response::new(pb::TrashSetResponse {}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_does_not_expire_during_a_change() {
        let deletion = quorate_kv::Deletion { deleted_ms: 1, expires_ms: 2, application: 7 };
        for (phase, state) in [
            (Phase::Deleting(deletion), "deleting"),
            (Phase::Restoring, "restoring"),
            (Phase::Trashed(deletion), ""),
        ] {
            let entry = Entry::Application(Item { name: "shop".into(), id: 7, deletion }, Vec::new(), phase);
            assert_eq!(entry.describe().state, state);
            assert_eq!([1, 2].map(|now_ms| entry.is_expired(now_ms)), [false, state.is_empty()]);
        }
    }
}
