//! Health probes for load balancers, which need no signature.

use std::time::Duration;

use http::{Method, Response, StatusCode};
use s3s::Body;

use crate::access::Gate;
use crate::exchange::Exchange;
use crate::request::Domains;
use crate::settings::Readiness;
use crate::text::set_header;

/// How long a probe waits to learn whether its path names a bucket. A bucket that this member knows is found
/// at once. Confirming that there is none takes a majority, and a probe must not wait for that.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub enum Probe {
    Live,
    Ready,
}

impl Probe {
    pub fn of(request: &Exchange, domains: &Domains) -> Option<Probe> {
        let probe = match request.uri.path() {
            "/minio/health/live" => Probe::Live,
            "/_health" | "/minio/health/ready" | "/minio/health/cluster" | "/minio/health/cluster/read" => {
                Probe::Ready
            }
            _ => return None,
        };
        // A signed request, or one with S3's parameters, is for an object in a bucket named `minio`.
        let is_plain = request.target.query.is_empty() && !request.headers.contains_key("authorization");
        let is_probe = matches!(request.method, Method::GET | Method::HEAD)
            && domains.bucket(request.host()).is_none()
            && (is_plain || request.target.bucket.is_empty());
        is_probe.then_some(probe)
    }

    /// Returns true if a health probe's path could also name an object, because its bucket (`minio`) exists.
    pub async fn may_be_object(request: &Exchange, gate: &Gate) -> bool {
        let bucket = &request.target.bucket;
        !bucket.is_empty()
            && matches!(tokio::time::timeout(LOOKUP_TIMEOUT, gate.has_bucket(bucket)).await, Ok(Ok(true)))
    }

    pub async fn answer(self, request: &Exchange, readiness: Option<&Readiness>) -> Response<Body> {
        {
            let mut served = request.served();
            served.operation = "Health";
            served.bucket.clear();
            served.key.clear();
            served.code = None;
        }
        let mut response = Response::default();
        set_header(response.headers_mut(), "cache-control", "no-store");
        if let (Probe::Ready, Some(is_ready)) = (self, readiness)
            && !is_ready().await
        {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        response
    }
}
