//! The JSON gateway: every RPC as `POST /v3/…` (`docs/etcd/reference.md`, JSON over HTTP).
//!
//! Each request is converted to a gRPC call, so that it passes the same admission checks as the calls of gRPC
//! clients. The answer is converted to JSON. The [schema](quorate_api::schema) of the proto files drives the
//! conversion; the paths are those of the registered routes.
//!
//! | RPC | request | answer |
//! |---|---|---|
//! | unary | the body's first JSON value | a JSON object, or an error with an HTTP status |
//! | with a stream of requests | JSON values one after the other, each passed on as soon as it is complete | |
//! | with a stream of answers | | a line for each, `{"result":…}`, or `{"error":…}` at the end |
//! | `ObjectPut` as `application/octet-stream` | one JSON value, and directly after it the object's bytes | |

mod answers;
mod headers;

mod requests;

use std::future::poll_fn;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any};
use http::{Method, StatusCode, header};
use http_body_util::BodyExt;
use quorate_admin::Registry;
use quorate_api::limits::max_receive_bytes;
use quorate_api::schema;
use tokio::time::timeout;
use tonic::Status;
use tower::ServiceExt;

use answers::{Answers, error_response, json_response, stream_error_response};
use quorate_config::Config;
use quorate_etcd_memory::{CallMemory, MESSAGE_TIMEOUT, RequestBuffer};
use requests::{Requests, frame};

/// A response exists as a message, as its copy, and as JSON of up to twice the size.
const RESPONSE_COPIES: usize = 4;

/// The prefixes of a path. `/v3beta` is for clients of etcd 3.3 and 3.4, `/v3alpha` for those of 3.2 and 3.3.
const PREFIXES: [&str; 3] = ["/v3/", "/v3beta/", "/v3alpha/"];

struct Gateway {
    registry: &'static Registry,

    /// The gRPC services.
    services: Router,
    max_body_bytes: usize,
}

/// Returns the gateway's routes, which pass each request on to the gRPC `services`.
pub fn routes(services: Router, config: &Config, registry: &'static Registry) -> Router {
    let gateway = Arc::new(Gateway { services, registry, max_body_bytes: max_body_bytes(config) });
    route(Router::new(), any(serve)).with_state(gateway)
}

/// Routes the gateway's paths to `answer`.
pub fn route<S: Clone + Send + Sync + 'static>(router: Router<S>, answer: MethodRouter<S>) -> Router<S> {
    let routes = PREFIXES.into_iter().map(|prefix| format!("{prefix}{{*rpc}}"));
    routes.fold(router, |router, path| router.route(&path, answer.clone()))
}

/// Returns the maximum size of a request's body.
pub fn max_body_bytes(config: &Config) -> usize {
    // Allow twice the gRPC limit: base64 adds a third to the size, and some JSON encoders escape its slashes.
    max_receive_bytes(config.max_request_bytes).saturating_mul(2)
}

/// Returns the gRPC method for a URL path of the JSON gateway, such as `Range` for `/v3/kv/range`.
pub fn method(registry: &Registry, path: &str) -> Option<&'static schema::Method> {
    let rpc = PREFIXES.iter().find_map(|prefix| path.strip_prefix(prefix))?;
    registry.method(rpc)
}

async fn serve(State(gateway): State<Arc<Gateway>>, request: Request) -> Response {
    let Some(method) = method(gateway.registry, request.uri().path()) else {
        return (StatusCode::NOT_FOUND, "Not Found\n").into_response();
    };
    if request.method() != Method::POST {
        return (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "POST")], "Method Not Allowed\n")
            .into_response();
    }
    gateway.call(method, request).await.unwrap_or_else(|status| error_response(&status))
}

impl Gateway {
    async fn call(&self, method: &'static schema::Method, request: Request) -> Result<Response, Status> {
        let (parts, body) = request.into_parts();
        let headers = headers::to_grpc(&parts.headers)?;
        // `ObjectPut` also accepts raw bytes. Otherwise a browser would have to load a whole file into memory
        // to encode it as JSON.
        let has_raw_data = method.name == "ObjectPut"
            && parts.headers.get(header::CONTENT_TYPE).is_some_and(|it| it == "application/octet-stream");
        let memory = RequestBuffer::new(parts.extensions.get());
        let body = match method.client_streaming {
            true => Requests::start(method.input, body, memory, self.max_body_bytes, has_raw_data).await?,
            false => frame(method.input, &self.read(body, memory).await?)?.into(),
        };
        let mut call = http::Request::new(body);
        *call.method_mut() = Method::POST;
        let path = format!("/{}/{}", method.service, method.name);
        *call.uri_mut() = path.parse().map_err(|_| Status::internal("the path is invalid"))?;
        *call.headers_mut() = headers;
        // Pass on the connection's information about the client.
        *call.extensions_mut() = parts.extensions;
        if let Some(memory) = call.extensions_mut().get_mut::<CallMemory>() {
            memory.response_copies = RESPONSE_COPIES;
        }
        let Ok(response) = self.services.clone().oneshot(call).await;
        if method.server_streaming { stream(method, response).await } else { unary(method, response).await }
    }

    async fn read(&self, mut body: Body, memory: RequestBuffer) -> Result<Vec<u8>, Status> {
        let mut text = Vec::new();
        let ended_early = || Status::cancelled("the request ended early");
        while let Some(frame) = timeout(MESSAGE_TIMEOUT, body.frame()).await.map_err(|_| ended_early())? {
            let data = frame.map_err(|_| ended_early())?.into_data().unwrap_or_default();
            if text.len() + data.len() > self.max_body_bytes {
                return Err(requests::too_large(self.max_body_bytes));
            }
            memory.grow_to(text.len() + data.len())?;
            text.extend_from_slice(&data);
        }
        Ok(text)
    }
}

/// Converts the response of a unary call to JSON. The gRPC response has one message, followed by the status.
async fn unary(method: &schema::Method, response: Response) -> Result<Response, Status> {
    let mut answers = Answers::new(method.output, response);
    let answer = poll_fn(|context| answers.poll_json(context)).await;
    let json = answer.unwrap_or_else(|| Err(Status::internal("the call ended without an answer")))?;
    // The gRPC status follows the message, and may still report an error.
    match poll_fn(|context| answers.poll_json(context)).await {
        Some(Err(status)) => Err(status),
        _ => Ok(json_response(StatusCode::OK, Body::from(json))),
    }
}

/// Converts a streamed response. The HTTP headers are held back until the first answer. If an error comes
/// instead, it can then be reported with a matching HTTP status.
async fn stream(method: &schema::Method, response: Response) -> Result<Response, Status> {
    let mut answers = Answers::new(method.output, response);
    match poll_fn(|context| answers.poll_json(context)).await {
        Some(Err(status)) => Ok(stream_error_response(&status)),
        first => Ok(json_response(StatusCode::OK, Body::new(answers.into_lines(first.and_then(Result::ok))))),
    }
}
