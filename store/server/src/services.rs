//! etcd's gRPC services.
//!
//! They are thin: `quorate-api` defines what a message means, `quorate-kv` what it does. Every call passes
//! [`admission`] first, in etcd's order: learner, leader, size, caller. Then it is validated, and goes to the log or to a
//! read.

pub mod admission;
mod auth;
pub mod cluster;
pub mod connection;
pub mod consistency;
pub mod credentials;
mod election;
mod health;
mod keyspaces;
mod kv;
mod lease;
mod load;
mod lock;
mod maintenance;
mod needs;
pub mod operation;
mod queue;
mod reflection;
mod snapshot;
mod transactions;
mod watch;

use std::sync::Arc;

use quorate_api::limits::{EtcdStatusLayer, max_receive_bytes};
use quorate_api::proto;
use quorate_api::proto::health::health_server::HealthServer;
use quorate_api::proto::reflection::server_reflection_server::ServerReflectionServer;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::server::NamedService;
use tonic::service::Routes;
use tower::Layer;
use tower::util::MapRequest;

use crate::group::Group;
use crate::node::NodeContext;
use admission::Service;
use reflection::Reflection;

/// The list of services: their names, and their routes.
macro_rules! services {
    ($($server:ident in $package:ident::$module:ident),* $(,)?) => {
        pub const NAMES: &[&str] = &[$(<proto::$package::$module::$server<Service> as NamedService>::NAME),*];

        /// All services of a group, as routes of the HTTP server.
        pub fn routes(group: &Arc<Group>) -> axum::Router {
            let max = max_receive_bytes(group.node.config.max_request_bytes);
            let mut routes = Routes::default();
            $(
                let server = proto::$package::$module::$server::new(Service::new(Arc::clone(group)));
                routes = routes.add_service(
                    server
                        .max_decoding_message_size(max)
                        .max_encoding_message_size(i32::MAX as usize)
                        .accept_compressed(Gzip),
                );
            )*
            let wait = axum::middleware::from_fn_with_state(Arc::clone(group), credentials::wait_for_entry);
            routes.into_axum_router().layer(wait)
        }
    };
}

services! {
    KvServer in etcdserverpb::kv_server,
    WatchServer in etcdserverpb::watch_server,
    LeaseServer in etcdserverpb::lease_server,
    ClusterServer in etcdserverpb::cluster_server,
    MaintenanceServer in etcdserverpb::maintenance_server,
    AuthServer in etcdserverpb::auth_server,
    LockServer in v3lockpb::lock_server,
    ElectionServer in v3electionpb::election_server,
    KeyspacesServer in quorate::keyspaces_server,
    TransactionsServer in quorate::transactions_server,
}

const REFLECTION_METHOD: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";

/// The name that older tools use for the same messages.
const REFLECTION_METHOD_ALPHA: &str = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";

/// gRPC's own services, which are the same for every server. They touch no data, so nothing admits their calls.
pub fn common_routes(node: &Arc<NodeContext>) -> axum::Router {
    let health = HealthServer::new(health::Health { node: Arc::clone(node) });
    let names = [HealthServer::<health::Health>::NAME, ServerReflectionServer::<Reflection>::NAME];
    let reflection = ServerReflectionServer::new(Reflection([NAMES, &names].concat()));
    let alpha = MapRequest::new(reflection.clone(), |mut request: axum::extract::Request| {
        *request.uri_mut() = http::Uri::from_static(REFLECTION_METHOD);
        request
    });
    let routes = Routes::from(axum::Router::new()).add_service(health).add_service(reflection);
    routes.into_axum_router().route_service(REFLECTION_METHOD_ALPHA, alpha)
}

/// Gives the transport's errors the codes and texts of etcd's.
pub fn with_etcd_errors<S>(service: S) -> <EtcdStatusLayer as Layer<S>>::Service {
    EtcdStatusLayer::new(NAMES).layer(service)
}
