//! `quorate bench`: measures how fast a cluster answers, and what that costs.
//!
//! The load is a closed loop: each client (`--clients`) starts its next call when the previous one is
//! answered. etcd's own load tool does the same, so the figures of both tools are comparable. This tool works
//! with every server of etcd's API. It usually shares the machine with the servers, so it is built to use
//! little processor time ([`http2`]), and it prints how much it has used.
//!
//! The tool first connects and, with `--fill`, puts every key once. It then makes `--warmup` calls that are
//! not measured, and `--total` calls that are. The processor time reported for the servers covers only the
//! measured calls.
//!
//! This is a separate crate so that it can be compiled with more optimisation than the binary's other
//! commands need.
#![forbid(unsafe_code)]

mod args;
mod held;
mod hpack;
mod http2;
mod load;
mod report;
mod run;
mod servers;
mod target;

use std::time::{Duration, Instant};

pub use args::BenchArgs;
use args::{Common, Op};
use held::IdleConnections;
use load::{KeyOrder, KeySpace, Load};
use report::{Hits, Report};
use run::{Connection, Phase, run_phase};
use servers::Server;
use target::Targets;

use quorate_api::proto::etcdserverpb::RangeRequest;
use quorate_client::{Client, ClientError, Endpoint, Options};

/// The number of clients that put all keys before a benchmark of reads.
const FILL_CLIENTS: u32 = 256;

/// Runs `quorate bench`. Returns the exit code.
pub fn main(args: &BenchArgs, options: &Options) -> u8 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let run = |runtime| tokio::task::LocalSet::new().block_on(&runtime, bench(args, options));
    match runtime.map_err(BenchError::Start).and_then(run) {
        Ok(report) => {
            let text = if args.common().json { report.json() } else { report.text() };
            print!("{text}");
            u8::from(!report.complete())
        }
        Err(error) => {
            eprintln!("quorate bench: {error}");
            1
        }
    }
}

async fn bench(args: &BenchArgs, options: &Options) -> Result<Report, BenchError> {
    let (common, client) = (args.common(), options.client()?);
    let keys = KeySpace::new(common.key_space, common.key_bytes)
        .ok_or(BenchError::Width { count: common.key_space, width: common.key_bytes })?;
    let endpoints = if common.target_leader {
        vec![client.leader().await.ok_or(BenchError::NoLeader)?.0]
    } else {
        client.endpoints().to_vec()
    };
    let targets = target::targets(&client, &endpoints).await?;
    if let Op::Range(range) = &args.op
        && range.fill
    {
        fill(common, keys, &targets).await?;
    }
    let found = match &args.op {
        Op::Put(_) | Op::Mix(_) | Op::Transaction(_) => None,
        Op::Range(_) => Some(Hits { keys: count(&client, keys).await?, of: keys.count, answers: 0 }),
    };
    let held = IdleConnections::open(&targets, common.idle_connections, common.slow_connections);
    let _held = held.await.map_err(BenchError::IdleConnections)?;
    let load = |seed: u64| match &args.op {
        Op::Put(_) => Load::put(keys, common.keys, common.value_bytes, seed),
        Op::Range(range) => Load::range(keys, common.keys, range.serializable, seed),
        Op::Mix(mix) => Load::mix(keys, common.keys, mix.puts, common.value_bytes, seed),
        Op::Transaction(args) => Load::transaction(keys, common, &args.across, args.outcome_only, seed),
    };
    let connections = common.connections();
    let opened = open(common, &targets, load(common.seed).path, common.clients, connections).await?;
    let stall = Duration::from_secs(common.timeout);
    let phase = |load, total| Phase::new(load, total, Duration::from_millis(common.pause_ms));
    let (opened, _, warm) = run_phase(opened, phase(load(common.seed), common.warmup), stall).await;
    warm?;

    // Use a different seed, so that the measured calls do not repeat the calls of the warm-up.
    let counted = load(common.seed.wrapping_add(1));
    let servers = watched(common, &client);
    let own_before = servers::own_cpu_seconds();
    let begun = Instant::now();
    let (_, tally, result) = run_phase(opened, phase(counted, common.total), stall).await;
    let elapsed = begun.elapsed();
    Ok(Report {
        op: args.op.name(),
        common: common.clone(),
        connections,
        endpoints: authorities(&endpoints),
        elapsed,
        found: found.map(|found| Hits { answers: tally.found, ..found }),
        tally,
        own_cpu_seconds: servers::own_cpu_seconds() - own_before,
        servers: servers.iter().map(Server::usage).collect(),
        cut_short: result.err().map(|error| error.to_string()),
    })
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BenchError {
    #[error("cannot start: {0}")]
    Start(std::io::Error),
    #[error("{count} keys do not fit into {width} digits: raise --key-bytes, or lower --key-space")]
    Width { count: u64, width: usize },
    #[error("no member says that it leads: --target-leader needs a cluster with a leader")]
    NoLeader,
    #[error("cannot hold that many connections (see ulimit -n): {0}")]
    IdleConnections(std::io::Error),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Run(#[from] run::RunError),
}

fn authorities(endpoints: &[Endpoint]) -> Vec<String> {
    endpoints.iter().map(|endpoint| endpoint.authority.clone()).collect()
}

/// Opens the connections, and distributes clients over connections and connections over endpoints.
async fn open(
    common: &Common,
    targets: &Targets,
    path: &'static str,
    clients: u32,
    connections: u32,
) -> Result<Vec<Connection>, BenchError> {
    let timeout = Duration::from_secs(common.timeout.min(10));
    let mut opened = Vec::new();
    for at in 0..connections {
        let share = clients / connections + u32::from(at < clients % connections);
        let mut connection = Connection::new(targets.clone(), at as usize, share, path, timeout);
        connection.open().await?;
        opened.push(connection);
    }
    Ok(opened)
}

/// Puts every key once.
async fn fill(common: &Common, keys: KeySpace, targets: &Targets) -> Result<(), BenchError> {
    let load = Load::put(keys, KeyOrder::Sequential, common.value_bytes, common.seed);
    let clients = FILL_CLIENTS.min(u32::try_from(keys.count).unwrap_or(FILL_CLIENTS));
    let opened = open(common, targets, load.path, clients, clients.div_ceil(16)).await?;
    let stall = Duration::from_secs(common.timeout);
    let (_, tally, result) = run_phase(opened, Phase::new(load, keys.count, Duration::ZERO), stall).await;
    result?;
    if !tally.errors.is_empty() {
        let errors: u64 = tally.errors.values().sum();
        eprintln!("quorate bench: {errors} of {} puts failed while filling: {:?}", keys.count, tally.errors);
    }
    Ok(())
}

/// Counts how many of the benchmark's keys exist in the cluster.
async fn count(client: &Client, keys: KeySpace) -> Result<u64, BenchError> {
    let (key, range_end) = keys.interval();
    let request = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    Ok(client.read(&request).await?.count.max(0) as u64)
}

/// Returns the server processes to measure: those of `--pids`, or else those that listen on the
/// local endpoints.
fn watched(common: &Common, client: &Client) -> Vec<Server> {
    let pids = if common.pids.is_empty() {
        // Use all endpoints, even with `--target-leader`: the followers do work for each call, too.
        servers::find(&authorities(client.endpoints()))
    } else {
        common.pids.clone()
    };
    pids.iter()
        .filter_map(|pid| {
            let server = Server::begin(*pid);
            if server.is_none() {
                eprintln!("quorate bench: there is no process {pid} to watch");
            }
            server
        })
        .collect()
}
