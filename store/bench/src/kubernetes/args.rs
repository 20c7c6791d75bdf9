//! The arguments of `quorate bench kubernetes`.

use clap::{Args, Subcommand, value_parser};

use super::pods::MAX_PODS;
use super::scan::STAMP_BYTES;
use crate::args::Common;

/// The page size of Kubernetes' clients.
pub(super) const PAGE: u32 = 500;
pub(super) const TTL_SECONDS: u32 = 60;

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum Kubernetes {
    /// Update pods with compare-and-put
    Update(Shared),
    /// List all pods in pages, and check that each list is complete
    #[command(mut_arg("total", |arg| arg.default_value("10")))]
    List {
        #[command(flatten)]
        shared: Shared,
        /// Number of pods in a page
        #[arg(long, default_value_t = PAGE, value_parser = value_parser!(u32).range(1..))]
        limit: u32,
    },
    /// Grant a lease, create a key with it, and renew it
    Lease {
        #[command(flatten)]
        shared: Shared,
        /// Seconds until each lease expires
        #[arg(long, default_value_t = TTL_SECONDS, value_parser = value_parser!(u32).range(1..))]
        ttl: u32,
    },
    /// Update pods, and check that each watcher gets every event in order
    Watch(Watched),
    /// Mix updates, reads, leases and lists, with watchers
    Mix(Watched),
}

#[derive(Debug, Clone, Args)]
#[command(
    mut_arg("warmup", |arg| arg.default_value("0")),
    mut_arg("value_bytes", |arg| arg.default_value("2048").value_parser(value_bytes)),
    mut_arg("key_space", |arg| {
        arg.default_value("10000").value_parser(value_parser!(u64).range(1..=MAX_PODS))
    }),
    mut_arg("key_bytes", |arg| arg.hide(true).default_value("0").value_parser(no_key_bytes))
)]
pub(crate) struct Shared {
    #[command(flatten)]
    pub(crate) common: Common,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Watched {
    #[command(flatten)]
    pub(super) shared: Shared,
    /// Number of watchers, each of all pods
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=100_000))]
    pub(super) watchers: u32,
    /// Number of streams that they share [default: one each]
    #[arg(long, value_parser = value_parser!(u32).range(1..=100_000))]
    pub(super) watch_streams: Option<u32>,
    /// Number of connections that the streams share
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=10_000))]
    pub(super) watch_connections: u32,
    /// Ask for the previous value with each event
    #[arg(long)]
    pub(super) prev_kv: bool,
}

fn value_bytes(text: &str) -> Result<usize, String> {
    const MAX: usize = 1 << 30;
    let bytes = text.parse().ok().filter(|bytes| (STAMP_BYTES..=MAX).contains(bytes));
    bytes.ok_or_else(|| format!("must be a number from {STAMP_BYTES} to {MAX}"))
}

fn no_key_bytes(text: &str) -> Result<usize, &'static str> {
    if text == "0" { Ok(0) } else { Err("pods have names; --prefix makes their keys longer") }
}

impl Kubernetes {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Kubernetes::Update(_) => "kubernetes update",
            Kubernetes::List { .. } => "kubernetes list",
            Kubernetes::Lease { .. } => "kubernetes lease",
            Kubernetes::Watch(_) => "kubernetes watch",
            Kubernetes::Mix(_) => "kubernetes mix",
        }
    }

    pub(crate) fn shared(&self) -> &Shared {
        match self {
            Kubernetes::Update(shared)
            | Kubernetes::List { shared, .. }
            | Kubernetes::Lease { shared, .. } => shared,
            Kubernetes::Watch(watched) | Kubernetes::Mix(watched) => &watched.shared,
        }
    }
}
