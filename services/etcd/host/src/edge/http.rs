//! The routes of the client ports: etcd's gRPC services, and plain HTTP.
//!
//! | path | answer | [`PortKind`] |
//! |---|---|---|
//! | `/health`, `/livez`, `/readyz` | whether the member can serve: [`health`] | `Clients`, `Http`, `Metrics` |
//! | `/metrics` | Prometheus' text formats: [`metrics`] | `Clients`, `Http`, `Metrics` |
//! | `/version` | versions, as clients parse them | `Clients`, `Http` |
//! | `/v3/…` | etcd's services, as JSON: [`gateway`], [`websocket`] | `Clients`, `Http` |
//! | `/console/…` | a page for operators: [`quorate_admin::console`] | `Clients`, `Http` |
//! | `/api/…` and others | what a service [registers](quorate_admin::HttpApi) | `Clients`, `Http` |
//! | gRPC | etcd's services, health checks and reflection | `Clients` |
//! | anything else | 404, or gRPC's `Unimplemented` | all |
//!
//! With `--listen-client-http-urls`, ports of the kind `Clients` serve only gRPC.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use http::{Method, StatusCode, header};
use quorate_admin::pages::{self, Pages};
use quorate_api::ApiError;
use quorate_api::limits::unknown_path;
use quorate_api::version::{CLUSTER_VERSION, STORAGE_VERSION, VERSION};
use quorate_etcd_memory::{Messages, RequestBuffer};
use quorate_node::readings::MAX_SURVEY_AGE;

use super::content_type::is_grpc;
use super::port_kind::PortKind;
use super::{closing, counting, gateway, health, metrics, websocket};
use crate::grpc;
use crate::keyspace::KeyspaceReplica;

/// How long a scrape of `/metrics` waits for the survey of the cluster.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(250);

/// The routes of a port; cheap to clone.
pub type App = Router;

/// Returns the routes of a port of this kind.
pub fn app(group: &Arc<KeyspaceReplica>, content: PortKind) -> App {
    let has_http_ports = !group.node.config.listen_client_http_urls.is_empty();
    let calls =
        || services(group).layer(from_fn_with_state(Pages::new(&group.node.config), pages::check_call));
    let app = match content {
        PortKind::Clients if has_http_ports => calls().fallback(only_grpc),
        PortKind::Clients => calls().merge(plain(group)).fallback(not_found),
        PortKind::Http => plain(group).fallback(not_found),
        PortKind::Metrics => observation(group, true)
            .layer(from_fn_with_state(Pages::new(&group.node.config), pages::check_reader))
            .fallback(not_found),
    };
    match group.default_keyspace() {
        Some(_) => app.layer(from_fn_with_state(Arc::clone(group), closing::resolve)),
        None => app,
    }
}

fn services(group: &Arc<KeyspaceReplica>) -> Router {
    let services = grpc::routes(group).layer(from_fn_with_state(Arc::clone(group), catch_up));
    services
        .merge(grpc::common_routes(group))
        .layer(from_fn_with_state(Arc::clone(group), count_messages))
        .layer(from_fn_with_state(Arc::clone(group), counting::count))
}

/// Makes the body of a call [`Messages`]. This is a middleware for the gRPC services' routes.
async fn count_messages(State(group): State<Arc<KeyspaceReplica>>, request: Request, next: Next) -> Response {
    let is_stream =
        group.shared.metrics.rpcs.get(request.uri().path()).is_none_or(|it| it.method.client_streaming);
    // The body is dropped once it is decoded, but its message stays until the call is answered.
    let buffer = Arc::new(RequestBuffer::new(request.extensions().get()));
    next.run(request.map(|body| Body::new(Messages::new(body, is_stream, Arc::clone(&buffer))))).await
}

/// Delays calls until the replica has caught up. This is a middleware for the gRPC services' routes.
async fn catch_up(State(group): State<Arc<KeyspaceReplica>>, request: Request, next: Next) -> Response {
    match group.catch_up().await {
        Ok(()) => next.run(request).await,
        Err(error) => tonic::Status::from(error).into_http(),
    }
}

/// Returns the routes for plain HTTP, that is, for requests other than gRPC.
fn plain(group: &Arc<KeyspaceReplica>) -> Router {
    let (node, config) = (&group.node, &group.node.config);
    let registry = group.shared.registry;
    let mut plain = observation(group, false).route("/version", any(version));
    if config.enable_grpc_gateway {
        let gateway = gateway::routes(services(group), config, registry);
        plain =
            plain.merge(gateway.layer(from_fn_with_state((Arc::clone(node), registry), websocket::serve)));
    }
    if config.has_console() {
        plain = plain.merge(registry.console().routes());
    }
    if group.default_keyspace().is_none() {
        plain = registry.http_apis().fold(plain, |plain, api| plain.merge((api.routes)(&group.cluster)));
    }
    plain.layer(from_fn_with_state(Pages::new(config), pages::check))
}

/// Returns the routes for health and metrics. With `has_all_names`, the caller's rights do not matter.
fn observation(group: &Arc<KeyspaceReplica>, has_all_names: bool) -> Router {
    let metrics =
        Router::new().route("/metrics", any(serve_metrics)).with_state((Arc::clone(group), has_all_names));
    metrics.merge(health::routes(group))
}

async fn only_grpc(request: Request) -> Response {
    match is_grpc(&request) {
        true => not_found(request).await,
        false => (
            StatusCode::NOT_FOUND,
            "only gRPC is served here: HTTP has the ports of --listen-client-http-urls\n",
        )
            .into_response(),
    }
}

pub async fn not_found(request: Request) -> Response {
    if is_grpc(&request) {
        return unknown_path(request.uri().path()).into_http::<Body>();
    }
    (StatusCode::NOT_FOUND, "404 page not found\n").into_response()
}

/// Answers a plain HTTP request that has been refused before it reached a keyspace.
pub fn refusal(error: ApiError) -> Response {
    let status = match error {
        ApiError::UserNameEmpty | ApiError::InvalidAuthToken | ApiError::AuthRevisionOld => {
            StatusCode::UNAUTHORIZED
        }
        ApiError::PermissionDenied | ApiError::UserNotFound => StatusCode::FORBIDDEN,
        ApiError::TooManyRequests | ApiError::ApplicationConnections => StatusCode::TOO_MANY_REQUESTS,
        ApiError::OtherKeyspacesPort => StatusCode::BAD_REQUEST,
        _ => StatusCode::NOT_FOUND,
    };
    (status, format!("{error}\n")).into_response()
}

async fn version(request: Request) -> Response {
    if request.method() != Method::GET {
        return health::only_get();
    }
    let body = format!(
        r#"{{"etcdserver":"{VERSION}","etcdcluster":"{CLUSTER_VERSION}","storage":"{STORAGE_VERSION}","quorate":"{}"}}"#,
        env!("CARGO_PKG_VERSION")
    );
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

async fn serve_metrics(
    State((group, has_all_names)): State<(Arc<KeyspaceReplica>, bool)>,
    request: Request,
) -> Response {
    let default = group.default_keyspace().unwrap_or(&group);
    let caller = default.identify(|| grpc::credentials::of(request.headers(), request.extensions()));
    let has_names =
        has_all_names || caller.is_ok_and(|it| default.authenticator.auth().check_root(&it).is_ok());
    let format = metrics::Format::accepted(request.headers());
    if group.default_keyspace().is_none() {
        let survey = || group.cluster.survey(health::SURVEY_AGE);
        // If a member is slow to report, show the previous survey instead of waiting, unless it is too old.
        let is_late = tokio::time::timeout(SURVEY_TIMEOUT, survey()).await.is_err();
        if is_late && group.cluster.last_survey(MAX_SURVEY_AGE / 2).is_none() {
            survey().await;
        }
    }
    let text = metrics::text(&group, format);
    let text = if has_names { text } else { metrics::without_names(&text) };
    ([(header::CONTENT_TYPE, format.content_type())], text).into_response()
}
