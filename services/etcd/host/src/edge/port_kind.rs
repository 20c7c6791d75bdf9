//! The kinds of etcd's client ports.

/// The protocols that a port serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PortKind {
    /// A port of `--listen-client-urls`: gRPC, and also plain HTTP unless `--listen-client-http-urls` is set.
    Clients,
    /// A port of `--listen-client-http-urls`: plain HTTP.
    Http,
    /// A port of `--listen-metrics-urls`: metrics and health.
    Metrics,
}

impl PortKind {
    /// Returns the kind of port that serves a path if gRPC and plain HTTP have separate ports. Only gRPC's
    /// paths have a dot in their first segment.
    pub(super) fn of_path(path: &str) -> PortKind {
        if root(path).contains('.') { PortKind::Clients } else { PortKind::Http }
    }

    /// Returns true if a request for this path may be relayed to another member. The receiving member serves
    /// all paths, so a port must not relay a path that it would not serve itself.
    pub(super) fn may_relay(self, path: &str, has_http_ports: bool) -> bool {
        match self {
            PortKind::Clients | PortKind::Http => !has_http_ports || self == PortKind::of_path(path),
            PortKind::Metrics => matches!(root(path), "metrics" | "health" | "livez" | "readyz"),
        }
    }

    /// Returns the kind of port that is recorded in a request's extensions. Clients' HTTP/2 requests have
    /// none recorded, and count as `Clients`.
    pub(super) fn of<B>(request: &http::Request<B>) -> PortKind {
        request.extensions().get::<PortKind>().copied().unwrap_or(PortKind::Clients)
    }
}

fn root(path: &str) -> &str {
    path.split('/').nth(1).unwrap_or_default()
}
