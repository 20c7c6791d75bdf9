//! Creates, lists, changes and deletes virtual hosts, and calls their replicas.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorate_admin::guards::Guard;
use quorate_admin::{Caller, confirm_read, service, trash, users};
use quorate_amqp_host::AmqpService;
use quorate_amqp_host::calls::{Error, Request, Response, Summary};
use quorate_amqp_host::directory::{self, NotCreated, name_for};
use quorate_amqp_host::login::privilege_of;
use quorate_amqp_wire::ReplyCode;
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_config::Config;
use quorate_kv::{Command, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings};
use quorate_node::Cluster;
use tonic::{Code, Status};

use crate::port::{advertised_urls, url};

/// How many virtual hosts are asked for their usage at once, and how long each may take.
const WINDOW: usize = 16;
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(2);

/// Finds a virtual host with a linearizable read of the directory.
pub async fn find(cluster: &Cluster, given: &str) -> Result<DirectoryEntry, Status> {
    confirm_read(cluster).await?;
    let found = directory::find(&cluster.directory(), name_for(given)).cloned();
    found.ok_or_else(|| {
        Status::not_found(format!("quorate: there is no virtual host {given:.70} (see `quorate vhost list`)"))
    })
}

pub async fn call(cluster: &Cluster, entry: &DirectoryEntry, request: Request) -> Result<Response, Status> {
    service::<AmqpService>(cluster)?.call(entry, request).await.map_err(|error| {
        let code = match error {
            Error::Unavailable(_) | Error::OutcomeUnknown => Code::Unavailable,
            Error::Refused { code, .. } if code == ReplyCode::NotFound as u32 => Code::NotFound,
            Error::Refused { .. } | Error::Unroutable => Code::FailedPrecondition,
            Error::Full(_) => Code::ResourceExhausted,
        };
        Status::new(code, format!("quorate: {error}"))
    })
}

pub fn unexpected() -> Status {
    Status::internal("quorate: the virtual host has answered another request")
}

/// Returns `None` if no replica answers soon.
pub async fn summary(cluster: &Cluster, entry: &DirectoryEntry) -> Option<Summary> {
    match tokio::time::timeout(SUMMARY_TIMEOUT, call(cluster, entry, Request::Summary)).await {
        Ok(Ok(Response::Summary(summary))) => Some(summary),
        _ => None,
    }
}

/// The directory's errors speak of keyspaces, so they are reworded.
fn status_of(error: quorate_kv::Error) -> Status {
    let error = ApiError::from(error);
    Status::new(error.code(), error.text().replace("keyspace", "virtual host"))
}

fn not_created(error: NotCreated) -> Status {
    match error {
        NotCreated::Level => ApiError::NeedsLevel7.into(),
        NotCreated::NoRoom(why) => Status::resource_exhausted(format!("quorate: {why}")),
        NotCreated::Unknown(why) => Status::unavailable(why.0),
        NotCreated::Refused(error) => status_of(error),
    }
}

pub fn describe_settings(entry: &DirectoryEntry) -> pb::VirtualHostSettings {
    pb::VirtualHostSettings { quota_bytes: entry.settings.quota_bytes, replicas: entry.settings.replicas }
}

fn describe(
    config: &Config,
    name: &str,
    entry: &DirectoryEntry,
    summary: Option<Summary>,
) -> pb::VirtualHost {
    let usage =
        summary.map(|Summary { census, messages, bytes, block_reason, is_restoring }| pb::VirtualHostUsage {
            queues: census.queues,
            messages,
            bytes,
            connections: census.connections,
            consumers: census.consumers,
            blocked: block_reason.unwrap_or_default(),
            restoring: is_restoring,
        });
    pb::VirtualHost {
        name: name.into(),
        settings: Some(describe_settings(entry)),
        replicas: entry.replicas.clone(),
        usage,
        urls: advertised_urls(config).map(|listener| url(&listener, "", name)).collect(),
    }
}

fn describe_named(caller: &Caller<'_>, name: &str) -> Option<pb::VirtualHost> {
    Some(describe(caller.config(), name, directory::find(&caller.cluster().directory(), name)?, None))
}

fn settings_of(message: Option<pb::VirtualHostSettings>) -> GroupSettings {
    let pb::VirtualHostSettings { quota_bytes, replicas } = message.unwrap_or_default();
    GroupSettings { quota_bytes, replicas, ..GroupSettings::default() }
}

async fn change(caller: &Caller<'_>, change: DirectoryChange) -> Result<(), Status> {
    caller.propose(&Command::Keyspace(change)).await?.outcome.map(drop).map_err(status_of)
}

pub async fn create(
    caller: &Caller<'_>,
    request: pb::VirtualHostCreateRequest,
) -> Result<pb::VirtualHostCreateResponse, Status> {
    let name = name_for(&request.name);
    caller.confirm_read().await?;
    directory::create(caller.cluster(), name, settings_of(request.settings)).await.map_err(not_created)?;
    Ok(pb::VirtualHostCreateResponse { virtual_host: describe_named(caller, name) })
}

pub async fn list(
    caller: &Caller<'_>,
    request: pb::VirtualHostListRequest,
) -> Result<pb::VirtualHostListResponse, Status> {
    caller.confirm_read().await?;
    let cluster = caller.cluster();
    let auth = users(cluster)?;
    let principal = caller.principal()?;
    let directory = cluster.directory();
    let mut described = Vec::new();
    for (name, entry) in directory.live(GroupKind::VirtualHost) {
        described.extend(privilege_of(&auth, principal, name).map(|_| async move {
            let summary = if request.usage { summary(cluster, entry).await } else { None };
            describe(&cluster.node.config, name, entry, summary)
        }));
    }
    let virtual_hosts = caller.patiently(stream::iter(described).buffered(WINDOW).collect()).await?;
    Ok(pb::VirtualHostListResponse { virtual_hosts })
}

pub async fn set(
    caller: &Caller<'_>,
    request: pb::VirtualHostSetRequest,
    is_forced: bool,
) -> Result<pb::VirtualHostSetResponse, Status> {
    let name = name_for(&request.name);
    let entry = find(caller.cluster(), &request.name).await?;
    let settings @ GroupSettings { replicas, quota_bytes, .. } = settings_of(request.settings);
    let directory = caller.cluster().directory();
    let wanted = directory.replicas_for(&settings);
    if wanted < directory.replicas_for(&entry.settings) {
        let is_this = |kind, other: &str| kind == GroupKind::VirtualHost && other == name;
        caller.guard(Guard::Shrinking, is_forced, |survey| survey.against_shrinking(wanted, is_this)).await?;
    }
    change(caller, DirectoryChange::SetGroup { id: entry.id, replicas, quota_bytes }).await?;
    Ok(pb::VirtualHostSetResponse { virtual_host: describe_named(caller, name) })
}

pub async fn delete(
    caller: &Caller<'_>,
    request: pb::VirtualHostDeleteRequest,
) -> Result<pb::VirtualHostDeleteResponse, Status> {
    if request.name.is_empty() {
        return Err(Status::invalid_argument("quorate: name the virtual host that is to be deleted"));
    }
    let id = find(caller.cluster(), &request.name).await?.id;
    let trashed = trash::move_of(caller.cluster(), id).await?;
    change(caller, trashed.unwrap_or(DirectoryChange::Remove { id })).await?;
    Ok(pb::VirtualHostDeleteResponse {})
}
