//! Makes the services follow the applications, and measures them against their quotas of bytes.

use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, stream};
use quorate_admin::{Registry, propose, trash, users};
use quorate_api::proto::quorate as pb;
use quorate_kv::application::{Application, ApplicationChange, Edit, Phase, Resource};
use quorate_kv::{AuthChange, Command};
use quorate_node::Cluster;
use tonic::Status;

/// How many applications a background task handles at once.
const WINDOW: usize = 8;

pub async fn change(cluster: &Cluster, change: ApplicationChange) -> Result<(), Status> {
    propose(cluster, Command::Auth(Box::new(AuthChange::Application(change)))).await
}

pub async fn edit(cluster: &Cluster, id: u64, edit: Edit) -> Result<(), Status> {
    change(cluster, ApplicationChange::Edit { id, edit }).await
}

/// Makes all services follow an application, and records that. An application leaves the phase `Creating`
/// only if `is_created`.
pub async fn settle(
    cluster: &Arc<Cluster>,
    registry: &Registry,
    id: u64,
    is_created: bool,
) -> Result<(), Status> {
    // The last round finds the application settled. It lets the services publish that, too.
    while let Some(application) = users(cluster)?.applications().get(id).cloned() {
        // A service that fails must not keep a revocation from the others.
        let steps =
            Vec::from_iter(registry.resources().into_iter().map(|it| it.follow(cluster, &application)));
        join_all(steps).await.into_iter().collect::<Result<(), _>>()?;
        match application.phase {
            Phase::Creating if !is_created => break,
            Phase::Ready | Phase::Trashed(_) => break,
            _ => {
                let expires_ms = trash::deletion(cluster).await?.expires_ms;
                edit(cluster, id, Edit::Settle { generation: application.generation, expires_ms }).await?;
            }
        }
    }
    Ok(())
}

/// Runs `work` for each of the chosen applications, even if it fails for some. Returns the first failure.
async fn for_each<F: Future<Output = Result<(), Status>>>(
    cluster: &Cluster,
    is_chosen: fn(&Application) -> bool,
    work: impl Fn(Arc<Application>) -> F,
) -> Result<(), Status> {
    let tasks =
        Vec::from_iter(users(cluster)?.applications().live().filter(|it| is_chosen(it)).cloned().map(work));
    stream::iter(tasks).buffer_unordered(WINDOW).collect::<Vec<_>>().await.into_iter().collect()
}

/// Finishes the changes whose commands were interrupted.
pub async fn settle_all(cluster: &Arc<Cluster>, registry: &Registry) -> Result<(), Status> {
    let is_pending = |it: &Application| it.phase != Phase::Ready && it.generation > 0;
    let finish = |application: Arc<Application>| async move {
        settle(cluster, registry, application.id, false).await?;
        // The member that took the command may have been killed before it recorded an event.
        match application.phase {
            Phase::Deleting(_) => {
                cluster.node.events.note("deletion completed", &format!("app/{}", application.name))
            }
            Phase::Restoring => {
                cluster.node.events.note("restore completed", &format!("app/{}", application.name))
            }
            _ => {}
        }
        Ok(())
    };
    for_each(cluster, is_pending, finish).await
}

pub async fn usage(
    cluster: &Arc<Cluster>,
    registry: &Registry,
    name: &str,
) -> Result<Vec<pb::ResourceUsage>, Status> {
    let measurements = Vec::from_iter(registry.resources().into_iter().map(|it| it.usage(cluster, name)));
    Ok(try_join_all(measurements).await?.concat())
}

pub async fn enforce_quotas(cluster: &Arc<Cluster>, registry: &Registry) -> Result<(), Status> {
    let enforce = |application: Arc<Application>| async move {
        let is_full = is_full(&application, &usage(cluster, registry, &application.name).await?);
        if is_full != application.is_full {
            edit(cluster, application.id, Edit::Full(is_full)).await?;
            cluster.node.events.note(if is_full { "quota exceeded" } else { "quota met" }, &application.name);
        }
        Ok(())
    };
    for_each(cluster, |it| it.quota.bytes != 0, enforce).await
}

/// A resource that has not answered changes the verdict in neither direction. A cache has its own limit.
fn is_full(application: &Application, usage: &[pb::ResourceUsage]) -> bool {
    let stored = || usage.iter().filter(|it| it.kind != Resource::Cache.noun());
    stored().map(|it| it.bytes).sum::<u64>() > application.quota.bytes
        || application.is_full && stored().any(|it| !it.measured)
}

pub fn warning(application: &Application) -> Option<String> {
    let state = match application.phase {
        Phase::Creating | Phase::Ready if application.is_reserved() => {
            "is incomplete: repeat `quorate restore`"
        }
        Phase::Creating => "is incomplete: repeat `quorate app create`",
        Phase::Changing | Phase::Deleting(_) | Phase::Restoring => {
            "has a change that is not in force everywhere"
        }
        _ if application.is_full => "is above its quota of bytes, so its writes are refused",
        _ => return None,
    };
    Some(format!("The application {} {state}.", application.name))
}
