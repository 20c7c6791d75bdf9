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
