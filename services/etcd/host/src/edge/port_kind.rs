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
    /// Returns true if a request for this path may be relayed to another member. That member serves it as a
    /// client port would, so a metrics port must hold back all but metrics and health.
    pub(super) fn may_relay(self, path: &str) -> bool {
        let root = path.split('/').nth(1);
        self != PortKind::Metrics || matches!(root, Some("metrics" | "health" | "livez" | "readyz"))
    }
}
