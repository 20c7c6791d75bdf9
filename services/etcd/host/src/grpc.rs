//! etcd's gRPC services.
//!
//! The services are thin: `quorate-api` converts messages to commands, and `quorate-kv` executes the
//! commands. Every call begins with [`admission`]. It makes the same checks as etcd, in the same order:
//! whether this member is a learner, whether it has a leader, the request's size, and the caller's rights.
//! Then the request is validated, and either proposed to the log or executed as a read.

mod access;
pub mod admission;
mod auth;
pub mod backup;
pub mod cluster;
pub mod connection;
pub mod consistency;
pub mod credentials;
mod deletion;
mod election;
pub mod gate;
pub mod guards;
mod health;
mod keyspace_admin;
mod kv;
mod lease;
mod load;
mod lock;
mod maintenance;
pub mod metering;
mod needs;
pub mod operation;
mod operations;
mod pacing;
mod queue;
mod reflection;
mod revisions;
mod snapshot;
mod transactions;
mod watch;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use futures_util::FutureExt;
use quorate_admin::audit::audited;
use quorate_admin::protection::{self, Cleared, Unchecked};
use quorate_admin::withdrawal::enforced;
use quorate_admin::{Api, Reach};
use quorate_api::limits::max_receive_bytes;
use quorate_api::proto::health::health_server;
use quorate_api::proto::reflection::server_reflection_server as reflection_server;
use quorate_api::proto::{etcdserverpb as pb, quorate, v3electionpb, v3lockpb};
use quorate_api::rpc::{Accept, Call, ResponseFuture};

use crate::keyspace::KeyspaceReplica;

use admission::Service;
use reflection::Reflection;

/// The name of a gRPC service, and the function that dispatches a call to the handler of its method.
type Route<T> = (&'static str, fn(Arc<T>, Call) -> ResponseFuture);

const SERVICES: &[Route<Service>] = &[
    (pb::kv_server::NAME, pb::kv_server::dispatch),
    (pb::watch_server::NAME, watch::dispatch),
    (pb::lease_server::NAME, pb::lease_server::dispatch),
    (pb::cluster_server::NAME, pb::cluster_server::dispatch),
    (pb::maintenance_server::NAME, pb::maintenance_server::dispatch),
    (pb::auth_server::NAME, pb::auth_server::dispatch),
    (v3lockpb::lock_server::NAME, v3lockpb::lock_server::dispatch),
    (v3electionpb::election_server::NAME, v3electionpb::election_server::dispatch),
    (quorate::access_server::NAME, quorate::access_server::dispatch),
    (quorate::keyspaces_server::NAME, quorate::keyspaces_server::dispatch),
    (quorate::operations_server::NAME, quorate::operations_server::dispatch),
];

/// The reflection service under both its names. Older tools use the second name, with the same messages.
const REFLECTION: [Route<Reflection>; 2] = [
    (reflection_server::NAME, reflection_server::dispatch),
    ("grpc.reflection.v1alpha.ServerReflection", reflection_server::dispatch),
];

/// Returns all gRPC services of a keyspace, as routes of the HTTP server.
pub fn routes(group: &Arc<KeyspaceReplica>) -> Router {
    let accept = Accept { max_bytes: max_receive_bytes(group.node.config.max_request_bytes), gzip: true };
    let wait = axum::middleware::from_fn_with_state(Arc::clone(group), credentials::wait_for_entry);
    let apis = group.shared.registry.apis();
    let unregistered = router(Arc::clone(group), group.shared.admin, accept);
    apis.fold(unregistered, |router, api| route(router, api.name, accept, dispatcher(group, api))).layer(wait)
}

/// Returns the function that passes the calls of a registered API to their handlers.
fn dispatcher(
    group: &Arc<KeyspaceReplica>,
    api: &'static Api,
) -> impl Fn(Call) -> ResponseFuture + Clone + use<> {
    let default = Arc::clone(group.default_keyspace().unwrap_or(group));
    // The other calls to a named keyspace reach only that, and need its users.
    let is_for_cluster = group.default_keyspace().is_none() || backup::is_call(api.name);
    let service = Arc::new(Service::new(Arc::clone(group)));
    let gate = Arc::new(gate::KeyspaceGate::new(group, backup::is_call(api.name)));
    let own = SERVICES.iter().find(|(name, _)| *name == api.name);
    let cluster = Arc::clone(&group.cluster);
    let serve = Arc::new(move |route: &'static quorate_admin::Route, call: Call| {
        let handle = |call| match (api.dispatch, own) {
            (Some(dispatch), _) => dispatch(quorate_admin::Service::new(Arc::clone(&gate) as _, route), call),
            (None, Some((_, dispatch))) => dispatch(Arc::clone(&service), call),
            (None, None) => call.unknown(),
        };
        let serve = |call| audited(&cluster, route, call, handle);
        if is_for_cluster { enforced(&cluster, route, call, serve) } else { serve(call) }
    });
    move |mut call: Call| -> ResponseFuture {
        let Some(route) = api.routes.iter().find(|route| route.method == call.method()) else {
            return call.unknown();
        };
        if route.reach == Reach::Nothing || !is_for_cluster || mark(&default, route.reach, &mut call.request)
        {
            return serve(route, call);
        }
        let default = Arc::clone(&default);
        let serve = Arc::clone(&serve);
        Box::pin(async move {
            match protection::check_call(default.shared.registry, &default.cluster, route, call).await {
                Ok(call) => serve(route, call).await,
                Err(error) => error.status().into_http(),
            }
        })
    }
}

/// Marks a call as [`Cleared`] or [`Unchecked`], or returns false. A relaying member may have cleared it
/// already.
fn mark<B>(default: &KeyspaceReplica, reach: Reach, request: &mut http::Request<B>) -> bool {
    if request.extensions().get::<Cleared>().is_some()
        || credentials::is_operator(default, request.headers(), request.extensions())
    {
        request.extensions_mut().insert(Cleared);
    } else if default.authenticator.is_enabled() {
        request.extensions_mut().insert(Unchecked(reach));
    } else {
        return false;
    }
    true
}

/// Returns the routes of gRPC's standard services: health checks and reflection. They touch no data, so their
/// calls skip admission.
pub fn common_routes(group: &KeyspaceReplica) -> Router {
    // These are gRPC's default settings.
    let accept = Accept { max_bytes: 4 << 20, gzip: false };
    let names = group.shared.registry.apis().map(|api| api.name);
    let names = names.chain(group.shared.admin.iter().map(|(name, _)| *name));
    let names = names.chain([health_server::NAME, reflection_server::NAME]);
    let health = health::Health { node: Arc::clone(&group.node) };
    router(Arc::new(health), &[(health_server::NAME, health_server::dispatch)], accept).merge(router(
        Arc::new(Reflection(names.collect())),
        &REFLECTION,
        accept,
    ))
}

fn router<T: Send + Sync + 'static>(handlers: Arc<T>, routes: &[Route<T>], accept: Accept) -> Router {
    routes.iter().fold(Router::new(), |router, &(name, dispatch)| {
        let handlers = Arc::clone(&handlers);
        route(router, name, accept, move |call| dispatch(Arc::clone(&handlers), call))
    })
}

fn route(
    router: Router,
    name: &str,
    accept: Accept,
    dispatch: impl Fn(Call) -> ResponseFuture + Clone + Send + Sync + 'static,
) -> Router {
    let service = tower::service_fn(move |request: Request| {
        dispatch(Call { request: request.map(tonic::body::Body::new), accept }).map(Ok::<_, Infallible>)
    });
    router.route_service(&format!("/{name}/{{*method}}"), service)
}
