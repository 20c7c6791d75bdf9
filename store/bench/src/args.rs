//! The arguments of `quorate bench`.

use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{Args, Subcommand};

use super::kubernetes::args::Kubernetes;
use super::load::KeyOrder;

/// Measure the throughput and latency of a running cluster
#[derive(Debug, Clone, Args)]
pub struct BenchArgs {
    #[command(subcommand)]
    pub(super) op: Op,
}

#[derive(Debug, Clone, Subcommand)]
pub(super) enum Op {
    /// Put one key per call
    Put(PutArgs),
    /// Read one key per call (linearizable unless --serializable)
    Range(RangeArgs),
    /// Mix linearizable reads with puts (see --puts), one key per call
    Mix(MixArgs),
    /// Put one key in each of several keyspaces, atomically
    Transaction(TransactionArgs),
    /// Send what Kubernetes sends: updates, lists, leases, watches
    #[command(subcommand)]
    Kubernetes(Kubernetes),
}

#[derive(Debug, Clone, Args)]
pub(super) struct TransactionArgs {
    #[command(flatten)]
    pub(super) common: Common,
    /// The keyspaces, separated by commas
    #[arg(long, value_delimiter = ',', required = true, value_name = "NAME,…")]
    pub(super) across: Vec<String>,
    /// Wait only until each transaction is committed, not for the results of its puts
    #[arg(long)]
    pub(super) outcome_only: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct PutArgs {
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, Clone, Args)]
pub(super) struct RangeArgs {
    #[command(flatten)]
    pub(super) common: Common,
    /// Use serializable reads: the member answers from its own state, without asking a quorum
    #[arg(long)]
    pub(super) serializable: bool,
    /// Write all keys (see --key-space) before the reads begin
    #[arg(long)]
    pub(super) fill: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct MixArgs {
    #[command(flatten)]
    pub(super) common: Common,
    /// Percentage of the calls that are puts
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(0..=100))]
    pub(super) puts: u64,
}

#[derive(Debug, Clone, Args)]
pub(super) struct Common {
    /// Number of concurrent clients, each with one call in flight
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(super) clients: u32,
    /// Number of connections that the clients share [default: a quarter of --clients, at most 100]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(super) connections: Option<u32>,
    /// Number of calls to measure
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) total: u64,
    /// Measure for this long, instead of --total calls
    #[arg(long, value_name = "SECONDS", conflicts_with = "total", value_parser = seconds)]
    pub(super) duration: Option<Duration>,
    /// Calls per second in all; latency counts from when each is due
    #[arg(long, conflicts_with = "pause_ms", value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    pub(super) rate: Option<u32>,
    /// Number of warm-up calls; with --rate, the default is 0
    #[arg(long, default_value_t = 1_000, default_value_if("rate", ArgPredicate::IsPresent, "0"))]
    pub(super) warmup: u64,
    /// Milliseconds that a connection waits after an answer before it sends more calls
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=10_000))]
    pub(super) pause_ms: u64,
    /// Size of each value, in bytes
    #[arg(long, default_value_t = 256, value_parser = at_most::<{ 1 << 30 }>)]
    pub(super) value_bytes: usize,
    /// Where all keys are written; refused if it holds keys that this tool has not made
    #[arg(long, default_value = "/quorate-bench", value_parser = prefix)]
    pub(super) prefix: String,
    /// Number of digits at the end of each key
    #[arg(long, default_value_t = 8, value_parser = at_most::<4096>)]
    pub(super) key_bytes: usize,
    /// Number of different keys
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) key_space: u64,
    /// Order in which the keys are used
    #[arg(long, value_enum, default_value_t = KeyOrder::Random)]
    pub(super) keys: KeyOrder,
    /// Number of extra connections that stay open but idle
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub(super) idle_connections: u32,
    /// Number of extra connections that each send one byte per second
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=100_000))]
    pub(super) slow_connections: u32,
    /// Send all calls to the leader
    #[arg(long)]
    pub(super) target_leader: bool,
    /// Random seed for keys and values
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// Process IDs of the servers whose processor time and memory are measured [default: the local processes
    /// that listen on the endpoints]
    #[arg(long, value_delimiter = ',')]
    pub(super) pids: Vec<u32>,
    /// Give up after this many seconds without any answer
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(super) timeout: u64,
    /// Print the results as one JSON object
    #[arg(long)]
    pub(super) json: bool,
}

fn prefix(text: &str) -> Result<String, &'static str> {
    match text.trim_end_matches('/') {
        // A folder inside `/registry` is unsafe even if it is empty now: Kubernetes lists it, and would fail
        // on this tool's values, which it cannot decode.
        prefix if prefix.starts_with("/registry/") => Err("must not be inside Kubernetes' /registry"),
        prefix if prefix.starts_with('/') && prefix.len() <= 256 => Ok(prefix.into()),
        _ => Err("must be a path such as /test, of at most 256 bytes"),
    }
}

/// Parses a flag's value as a number from 0 to `MAX`.
fn at_most<const MAX: usize>(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if number <= MAX => Ok(number),
        _ => Err(format!("must be a number from 0 to {MAX}")),
    }
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.001..=86_400.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("must be a number of seconds from 0.001 to 86400")
}

impl Common {
    /// Returns the number of connections. The default is a quarter of the clients, at most 100, as in etcd's
    /// published figures: 1, 16, 64 and 100 connections for 1, 64, 256 and 1,000 clients.
    pub(super) fn connections(&self) -> u32 {
        self.connections.unwrap_or((self.clients / 4).clamp(1, 100)).min(self.clients)
    }
}

impl Op {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Op::Put(_) => "put",
            Op::Range(range) if range.serializable => "serializable range",
            Op::Range(_) => "linearizable range",
            Op::Mix(_) => "mix of ranges and puts",
            Op::Transaction(_) => "transaction across keyspaces",
            Op::Kubernetes(load) => load.name(),
        }
    }
}

impl BenchArgs {
    pub(super) fn common(&self) -> &Common {
        match &self.op {
            Op::Put(put) => &put.common,
            Op::Range(range) => &range.common,
            Op::Mix(mix) => &mix.common,
            Op::Transaction(transaction) => &transaction.common,
            Op::Kubernetes(load) => &load.shared().common,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        bench: BenchArgs,
    }

    fn parse(text: &str) -> Result<BenchArgs, clap::Error> {
        Ok(Cli::try_parse_from(text.split_ascii_whitespace())?.bench)
    }

    #[test]
    fn connections_follow_clients() {
        for (line, expected) in [
            ("bench put", 1),
            ("bench put --clients 64", 16),
            ("bench range --clients 256", 64),
            ("bench put --clients 1000", 100),
            ("bench put --clients 3 --connections 8", 3),
            ("bench put --clients 8 --connections 2", 2),
        ] {
            assert_eq!(parse(line).expect(line).common().connections(), expected, "{line}");
        }
    }

    #[test]
    fn a_rate_has_no_warm_up_by_default() {
        let lines = ["bench put", "bench put --rate 1", "bench put --rate 1 --warmup 5"];
        assert_eq!(lines.map(|line| parse(line).expect(line).common().warmup), [1_000, 0, 5]);
    }

    #[test]
    fn bad_arguments_are_refused_by_name() {
        for (line, word) in [
            ("bench", "subcommand"),
            ("bench delete", "delete"),
            ("bench put --clients 0", "--clients"),
            ("bench put --connections 0", "--connections"),
            ("bench put --total 0", "--total"),
            ("bench put --total many", "--total"),
            ("bench put --value-bytes=-1", "--value-bytes"),
            ("bench put --value-bytes 99999999999", "--value-bytes"),
            ("bench put --key-space 0", "--key-space"),
            ("bench put --keys zipf", "--keys"),
            ("bench put --serializable", "--serializable"),
            ("bench put --pids x", "--pids"),
            ("bench put --rate 0", "--rate"),
            ("bench put --prefix /registry/pods", "--prefix"),
            ("bench put --duration NaN", "--duration"),
            ("bench put --total 5 --duration 1", "--duration"),
            ("bench put --pause-ms 1 --rate 1", "--rate"),
            ("bench kubernetes update --prefix /", "--prefix"),
            ("bench kubernetes update --prefix /registry/pods/test", "--prefix"),
            ("bench kubernetes update --key-bytes 8", "--key-bytes"),
            ("bench kubernetes update --value-bytes 7", "--value-bytes"),
            ("bench kubernetes update --key-space 10000001", "--key-space"),
            ("bench kubernetes update --watchers 1", "--watchers"),
        ] {
            let text = parse(line).expect_err(line).to_string();
            assert!(text.contains(word), "{line}: {text}");
        }
    }
}
