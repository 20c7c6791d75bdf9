//! The gRPC service `Applications`.
//!
//! A change is first recorded in the [application](quorate_kv::application), and then each registered service
//! follows it. If the call is interrupted, the next call or the first group's leader finishes that.

mod messages;
mod restore;
pub mod upkeep;

use std::sync::Arc;

use quorate_admin::resources::{Access, LOGIN_DIGITS, SECRET_DIGITS, random_digits};
use quorate_admin::{Caller, Registry, Service, confirm_read, refusal, trash, users};
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_kv::Secret;
use quorate_kv::application::{
    Application, ApplicationChange, Credential, Edit, LOGIN_PREFIX, Phase, Quota, Refusal,
};
use quorate_node::Cluster;
use tonic::{Code, Request, Response, Status, async_trait};

/// Keeps one application from using up what the whole cluster has of these.
const DEFAULT_QUOTA: Quota = Quota { bytes: 0, partitions: 1_000, buckets: 100, connections: 0, rate: 0 };
/// How often the creation of a resource is tried. Concurrent creations can choose the same port.
const ATTEMPTS: usize = 10;

pub struct Applications(pub Service);

/// Runs a change of several steps, which continues if the client disconnects.
pub async fn run<F>(
    caller: &Caller<'_>,
    work: impl FnOnce(Arc<Cluster>, &'static Registry) -> F,
) -> Result<(), Status>
where
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    caller
        .run_in(&caller.cluster().node.runtime, work(Arc::clone(caller.cluster()), caller.gate().registry()))
        .await?
}

async fn find(caller: &Caller<'_>, name: &str) -> Result<Arc<Application>, Status> {
    caller.confirm_read().await?;
    let found = users(caller.cluster())?.applications().named(name).cloned();
    found.ok_or_else(|| Status::not_found(format!("quorate: there is no application {name:.40}")))
}

/// Like [`find`], but refuses an application whose restore from a backup is unfinished.
async fn find_complete(caller: &Caller<'_>, name: &str) -> Result<Arc<Application>, Status> {
    Some(find(caller, name).await?).filter(|it| !it.is_reserved()).ok_or_else(|| restore::unfinished(name))
}

async fn edit(caller: &Caller<'_>, name: &str, edit: Edit) -> Result<(), Status> {
    let is_deletion = matches!(edit, Edit::Delete(_));
    let id = if is_deletion { find(caller, name).await } else { find_complete(caller, name).await }?.id;
    run(caller, |cluster, registry| async move {
        upkeep::edit(&cluster, id, edit).await?;
        upkeep::settle(&cluster, registry, id, false).await.map_err(unfinished)
    })
    .await
}

fn credential(name: &str) -> Result<Credential, Status> {
    Ok(Credential {
        login: format!("{LOGIN_PREFIX}{name}.{}", random_digits(LOGIN_DIGITS)?),
        secret: Secret(random_digits(SECRET_DIGITS)?.into()),
    })
}

/// Adds a new credential, and fails if the application has two. Applying the edit drops a third one without
/// an error, as in release 0.5. So the result is checked, which also covers concurrent calls.
async fn begin_rotation(caller: &Caller<'_>, name: &str) -> Result<(), Status> {
    let new = credential(name)?;
    let login = new.login.clone();
    edit(caller, name, Edit::BeginRotation(new)).await?;
    let auth = users(caller.cluster())?;
    if auth.applications().named(name).is_some_and(|it| it.credentials.iter().any(|it| it.login == login)) {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "quorate: a rotation is unfinished: `quorate app env {name}` prints its secret; run `quorate app rotate \
         {name} --finish`, and then rotate again if you need another"
    )))
}

fn new_id() -> u64 {
    // JSON's readers keep 53 bits of a number.
    (quorate_node::entropy() >> 11).max(1)
}

/// Records an application, unless one of its name exists. Returns the one that has the name.
async fn record(cluster: &Cluster, new: Application) -> Result<Arc<Application>, Status> {
    let name = new.name.clone();
    match upkeep::change(cluster, ApplicationChange::Create(new)).await {
        Err(status) if status.code() == Code::AlreadyExists => {}
        created => created?,
    }
    usable(users(cluster)?.applications().named(&name).cloned())
}

/// Refuses an application that is on its way into or out of the trash.
fn usable(found: Option<Arc<Application>>) -> Result<Arc<Application>, Status> {
    found
        .filter(|it| it.deletion().is_none() && it.phase != Phase::Restoring)
        .ok_or_else(|| Status::failed_precondition(format!("quorate: {}", Refusal::InProgress.text())))
}

/// Lists what an application of this name would own, each as `KIND/NAME`.
pub async fn occupants(
    cluster: &Arc<Cluster>,
    registry: &Registry,
    name: &str,
) -> Result<Vec<String>, Status> {
    let owned = upkeep::usage(cluster, registry, name).await?.into_iter().filter(|it| !it.trashed);
    let mut names = Vec::from_iter(owned.map(|it| format!("{}/{}", it.kind, it.name)));
    for resources in registry.resources() {
        names.extend(resources.unmeasured(cluster, name).await?);
    }
    Ok(names)
}

/// Fails if an application of this name would own anything but what `may_own` allows.
async fn check_occupants(
    cluster: &Arc<Cluster>,
    registry: &Registry,
    name: &str,
    may_own: impl Fn(&String) -> bool,
    remedy: &str,
) -> Result<(), Status> {
    let mut others = occupants(cluster, registry, name).await?;
    others.retain(|name| !may_own(name));
    let why = || format!("quorate: the application would own {:.500}: {remedy}", others.join(", "));
    others.is_empty().then_some(()).ok_or_else(|| Status::failed_precondition(why()))
}

/// Checks that an application can be recorded, and would own nothing but what `may_own` allows. Returns the
/// one that has its name already, if any.
async fn check_new(
    cluster: &Arc<Cluster>,
    registry: &Registry,
    new: &Application,
    may_own: impl Fn(&String) -> bool,
    remedy: &str,
) -> Result<Option<Arc<Application>>, Status> {
    confirm_read(cluster).await?;
    if let Some(found) = users(cluster)?.applications().named(&new.name) {
        return Ok(Some(Arc::clone(found)));
    }
    let checked = check_occupants(cluster, registry, &new.name, may_own, remedy).await;
    // The occupants may be those of a concurrent creation.
    let auth = users(cluster)?;
    if let Some(found) = auth.applications().named(&new.name) {
        return Ok(Some(Arc::clone(found)));
    }
    auth.applications().check_vacancy(new).map_err(refusal)?;
    if !auth.is_enabled() || !cluster.directory().are_keyspaces_closed(cluster.node.level.get()) {
        return Err(refusal(quorate_kv::Error::Application(Refusal::Unprotected)));
    }
    checked.map(|()| None)
}

/// Marks a failure after a change has been recorded. Such a call leaves an event.
pub fn unfinished(cause: Status) -> Status {
    Status::aborted(format!("{}; the change is recorded, but is not complete", cause.message()))
}

async fn create(
    cluster: Arc<Cluster>,
    registry: &Registry,
    request: pb::ApplicationCreateRequest,
) -> Result<(), Status> {
    let name = request.name.clone();
    let credentials = vec![credential(&name)?];
    let new = Application { id: new_id(), name, credentials, quota: DEFAULT_QUOTA, ..Application::default() };
    check_new(&cluster, registry, &new, |_| request.adopt, "allow that with --adopt, or choose another name")
        .await?;
    let recorded = record(&cluster, new.clone()).await?;
    if recorded.is_reserved() {
        request.adopt.then_some(()).ok_or_else(|| restore::unfinished(&new.name))?;
        restore::complete(&cluster, &recorded, new).await?;
    }
    provide(cluster, registry, recorded.id, request).await.map_err(unfinished)
}

async fn provide(
    cluster: Arc<Cluster>,
    registry: &Registry,
    id: u64,
    request: pb::ApplicationCreateRequest,
) -> Result<(), Status> {
    crate::defaults::follow_members(&cluster).await?;
    for resources in registry.resources() {
        for attempt in 1.. {
            let last_id = cluster.directory().last_id();
            let Err(status) = resources.create(&cluster, &request).await else { break };
            confirm_read(&cluster).await?;
            if attempt == ATTEMPTS || cluster.directory().last_id() == last_id {
                return Err(status);
            }
        }
    }
    upkeep::settle(&cluster, registry, id, true).await
}

#[async_trait]
impl pb::applications_server::Applications for Applications {
    async fn application_create(
        &self,
        request: Request<pb::ApplicationCreateRequest>,
    ) -> RpcResult<pb::ApplicationCreateResponse> {
        let (caller, request) = self.0.admit(request)?;
        run(&caller, |cluster, registry| create(cluster, registry, request)).await?;
        Ok(Response::new(pb::ApplicationCreateResponse {}))
    }

    async fn application_list(
        &self,
        request: Request<pb::ApplicationListRequest>,
    ) -> RpcResult<pb::ApplicationListResponse> {
        let (caller, _) = self.0.admit(request)?;
        caller.confirm_read().await?;
        let applications =
            users(caller.cluster())?.applications().live().map(|it| messages::describe(it)).collect();
        Ok(Response::new(pb::ApplicationListResponse { applications }))
    }

    async fn application_get(
        &self,
        request: Request<pb::ApplicationGetRequest>,
    ) -> RpcResult<pb::ApplicationGetResponse> {
        let (caller, request) = self.0.admit(request)?;
        let application = Some(messages::describe(&*find(&caller, &request.name).await?));
        let resources = upkeep::usage(caller.cluster(), caller.gate().registry(), &request.name).await?;
        Ok(Response::new(pb::ApplicationGetResponse { application, resources }))
    }

    async fn application_environment(
        &self,
        request: Request<pb::ApplicationEnvironmentRequest>,
    ) -> RpcResult<pb::ApplicationEnvironmentResponse> {
        let (caller, request) = self.0.admit(request)?;
        let application = find(&caller, &request.name).await?;
        let newest = application.credentials.last().ok_or_else(|| restore::unfinished(&request.name))?;
        let access = Access {
            application: &application.name,
            login: &newest.login,
            secret: &String::from_utf8_lossy(&newest.secret.0),
            ca_file: Some(&*request.ca_file).filter(|it| !it.is_empty()),
            host: Some(&*request.host).filter(|it| !it.is_empty()),
        };
        let all = caller
            .gate()
            .registry()
            .resources()
            .into_iter()
            .flat_map(|it| it.variables(caller.cluster(), &access));
        let variables =
            all.map(|(name, value)| pb::EnvironmentVariable { name: name.into(), value }).collect();
        Ok(Response::new(pb::ApplicationEnvironmentResponse { variables }))
    }

    async fn application_set(
        &self,
        request: Request<pb::ApplicationSetRequest>,
    ) -> RpcResult<pb::ApplicationSetResponse> {
        let (caller, request) = self.0.admit(request)?;
        let id = find_complete(&caller, &request.name).await?.id;
        upkeep::edit(caller.cluster(), id, Edit::Quota(messages::quota(request.quota))).await?;
        Ok(Response::new(pb::ApplicationSetResponse {}))
    }

    async fn application_grant(
        &self,
        request: Request<pb::ApplicationGrantRequest>,
    ) -> RpcResult<pb::ApplicationGrantResponse> {
        let (caller, request) = self.0.admit(request)?;
        edit(&caller, &request.name, Edit::Grant(messages::grant(request.grant.unwrap_or_default())?))
            .await?;
        Ok(Response::new(pb::ApplicationGrantResponse {}))
    }

    async fn application_revoke(
        &self,
        request: Request<pb::ApplicationRevokeRequest>,
    ) -> RpcResult<pb::ApplicationRevokeResponse> {
        let (caller, request) = self.0.admit(request)?;
        let grant = request.grant.unwrap_or_default();
        edit(
            &caller,
            &request.name,
            Edit::Revoke { resource: messages::resource(&grant.kind)?, pattern: grant.name },
        )
        .await?;
        Ok(Response::new(pb::ApplicationRevokeResponse {}))
    }

    async fn application_rotate(
        &self,
        request: Request<pb::ApplicationRotateRequest>,
    ) -> RpcResult<pb::ApplicationRotateResponse> {
        let (caller, request) = self.0.admit(request)?;
        if request.finish {
            edit(&caller, &request.name, Edit::FinishRotation).await?;
        } else {
            begin_rotation(&caller, &request.name).await?;
        }
        Ok(Response::new(pb::ApplicationRotateResponse {}))
    }

    async fn application_delete(
        &self,
        request: Request<pb::ApplicationDeleteRequest>,
    ) -> RpcResult<pb::ApplicationDeleteResponse> {
        let (caller, request) = self.0.admit(request)?;
        if let Err(error) = find(&caller, &request.name).await {
            // The cluster may have completed an interrupted deletion.
            let is_trashed = error.code() == tonic::Code::NotFound
                && users(caller.cluster())?
                    .applications()
                    .all()
                    .any(|it| it.name == request.name && it.deletion().is_some());
            return if is_trashed { Ok(Response::new(pb::ApplicationDeleteResponse {})) } else { Err(error) };
        }
        for resources in caller.gate().registry().resources() {
            resources.check_deletion(caller.cluster(), &request.name).await?;
        }
        edit(&caller, &request.name, Edit::Delete(trash::deletion(caller.cluster()).await?)).await?;
        Ok(Response::new(pb::ApplicationDeleteResponse {}))
    }

    async fn application_save(
        &self,
        request: Request<pb::ApplicationSaveRequest>,
    ) -> RpcResult<pb::ApplicationSaveResponse> {
        let (caller, _) = self.0.admit(request)?;
        caller.confirm_read().await?;
        let auth = users(caller.cluster())?;
        let kept = auth.applications().live().filter(|it| it.deletion().is_none());
        let predecessors =
            |name: &str| restore::deleted_namesakes(&auth, name).iter().map(|it| it.id).collect();
        Ok(Response::new(pb::ApplicationSaveResponse {
            applications: kept.map(|it| messages::save(it, predecessors(&it.name))).collect(),
        }))
    }

    async fn application_restore(
        &self,
        request: Request<pb::ApplicationRestoreRequest>,
    ) -> RpcResult<pb::ApplicationRestoreResponse> {
        let (caller, request) = self.0.admit(request)?;
        restore::restore(&caller, request).await.map(Response::new)
    }
}
