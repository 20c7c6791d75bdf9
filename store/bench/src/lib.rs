//! `quorate bench`: measures how fast a cluster answers, and what that costs.
//!
//! The load is a closed loop: each client (`--clients`) starts its next call when the previous one is
//! answered. etcd's own load tool does the same, so the figures of both tools are comparable. This tool works
//! with every server of etcd's API. It usually shares the machine with the servers, so it is built to use
//! little processor time ([`http2`]), and it prints how much it has used.
//!
//! `--rate` replaces the closed loop with a fixed [`schedule`]. [`load`] has the requests for single keys,
//! and [`kubernetes`] those of kube-apiserver. All write only under a guarded [`prefix`].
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
mod kubernetes;
mod link;
mod load;
mod prefix;
mod report;
mod run;
mod schedule;
mod servers;
mod target;

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

pub use args::BenchArgs;
use args::{Common, Op};
use held::IdleConnections;
use load::{KeyOrder, KeySpace, Load};
use report::{Hits, Report};
use run::{Connection, Phase, SharedLoad, Tally, run_phase};
use schedule::{Length, Schedule};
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
    let common = args.common();
    let keys = KeySpace::new(&common.prefix, common.key_space, common.key_bytes)
        .ok_or(BenchError::Width { count: common.key_space, width: common.key_bytes });
    let load: &dyn Fn(KeySpace, u64) -> Load = match &args.op {
        Op::Put(_) => &|keys, seed| Load::put(keys, common.keys, common.value_bytes, seed),
        Op::Range(range) => &|keys, seed| Load::range(keys, common.keys, range.serializable, seed),
        Op::Mix(mix) => &|keys, seed| Load::mix(keys, common.keys, mix.puts, common.value_bytes, seed),
        Op::Transaction(args) => {
            &|keys, seed| Load::transaction(keys, common, &args.across, args.outcome_only, seed)
        }
        Op::Kubernetes(load) => return kubernetes::run(&Bench::new(args, options).await?, load).await,
    };
    let keys = keys?;
    let bench = Bench::new(args, options).await?;
    for client in bench.written_keyspaces()? {
        prefix::survey(&client, &common.prefix, |_| {}).await?;
    }
    let mut existing = None;
    if let Op::Range(range) = &args.op {
        if range.fill {
            fill(&bench, keys).await?;
        }
        existing = Some(count(&bench.client, keys).await?);
    }
    let (opened, _held) = bench.warm_up(Rc::new(RefCell::new(load(keys, common.seed)))).await?;

    // Use a different seed, so that the measured calls do not repeat the calls of the warm-up.
    let counted = Rc::new(RefCell::new(load(keys, common.seed.wrapping_add(1))));
    let meter = bench.meter();
    let mut report = bench.measure(opened, counted).await;
    report.found = existing.map(|found| Hits { keys: found, of: keys.count, answers: report.tally.found });
    Ok(meter.stop(report))
}

/// The cluster under test, and the steps that all loads share.
struct Bench<'a> {
    op: &'a Op,
    common: &'a Common,
    client: Client,
    targets: Targets,
}

impl<'a> Bench<'a> {
    async fn new(args: &'a BenchArgs, options: &Options) -> Result<Bench<'a>, BenchError> {
        let client = options.client()?;
        let endpoints = if args.common().target_leader {
            vec![client.leader().await.ok_or(BenchError::NoLeader)?.0]
        } else {
            client.endpoints().to_vec()
        };
        let targets = target::targets(&client, &endpoints).await?;
        Ok(Bench { op: &args.op, common: args.common(), client, targets })
    }

    /// Returns a client for each keyspace in which the load writes.
    fn written_keyspaces(&self) -> Result<Vec<Client>, ClientError> {
        match self.op {
            Op::Range(range) if !range.fill => Ok(Vec::new()),
            Op::Transaction(args) => args.across.iter().map(|name| self.client.with_keyspace(name)).collect(),
            _ => Ok(vec![self.client.clone()]),
        }
    }

    fn stall(&self) -> Duration {
        Duration::from_secs(self.common.timeout)
    }

    /// Opens the connections, and distributes clients over connections and connections over endpoints.
    async fn open(
        &self,
        load: &SharedLoad,
        clients: u32,
        connections: u32,
    ) -> Result<Vec<Connection>, BenchError> {
        let timeout = self.stall().min(Duration::from_secs(10));
        let path = load.borrow().path();
        let mut opened = Vec::new();
        for at in 0..connections {
            let own = share(clients, connections, at);
            let mut connection = Connection::new(self.targets.clone(), at as usize, own, path, timeout);
            connection.open().await?;
            opened.push(connection);
        }
        Ok(opened)
    }

    /// Runs `count` operations as fast as possible, on connections of their own.
    async fn fill(&self, load: SharedLoad, count: u64) -> Result<Tally, BenchError> {
        let clients = count.min(FILL_CLIENTS.into()) as u32;
        let opened = self.open(&load, clients, clients.div_ceil(16)).await?;
        let schedule = Schedule::new(Instant::now(), Length::Operations(count), None);
        let (_, tally, result) =
            run_phase(opened, Phase::new(load, schedule, Duration::ZERO), self.stall()).await;
        result?;
        Ok(tally)
    }

    fn phase(&self, load: SharedLoad, length: Length) -> Rc<Phase> {
        let schedule = Schedule::new(Instant::now(), length, self.common.rate);
        Phase::new(load, schedule, Duration::from_millis(self.common.pause_ms))
    }

    /// Opens all connections, and makes the calls that are not measured.
    async fn warm_up(&self, load: SharedLoad) -> Result<(Vec<Connection>, IdleConnections), BenchError> {
        let common = self.common;
        let held = IdleConnections::open(&self.targets, common.idle_connections, common.slow_connections);
        let held = held.await.map_err(BenchError::IdleConnections)?;
        let opened = self.open(&load, common.clients, common.connections()).await?;
        let phase = self.phase(load, Length::Operations(common.warmup));
        let (opened, _, result) = run_phase(opened, phase, self.stall()).await;
        result?;
        Ok((opened, held))
    }

    fn meter(&self) -> Meter {
        let servers = watched(self.common, &self.client);
        Meter { servers, own_before: servers::own_cpu_seconds(), begun: Instant::now() }
    }

    /// Makes the measured calls. [`Meter::stop`] later adds CPU and memory usage to the report.
    async fn measure(&self, opened: Vec<Connection>, load: SharedLoad) -> Report {
        let length = self.common.duration.map_or(Length::Operations(self.common.total), Length::Time);
        let begun = Instant::now();
        let (_, tally, result) = run_phase(opened, self.phase(load, length), self.stall()).await;
        Report {
            elapsed: begun.elapsed(),
            op: self.op.name(),
            common: self.common.clone(),
            keys: format!("under {}/", self.common.prefix),
            connections: self.common.connections(),
            endpoints: self.targets.iter().map(|target| target.authority.clone()).collect(),
            tally,
            found: None,
            list: None,
            watch: None,
            own_cpu_seconds: 0.0,
            servers: Vec::new(),
            cut_short: result.err().map(|error| error.to_string()),
        }
    }
}

/// Measures the CPU time and memory of the server processes, and this tool's own CPU time.
struct Meter {
    servers: Vec<Server>,
    own_before: f64,
    begun: Instant,
}

impl Meter {
    fn stop(self, report: Report) -> Report {
        let own_cpu_seconds = servers::own_cpu_seconds() - self.own_before;
        Report { own_cpu_seconds, servers: self.servers.iter().map(Server::usage).collect(), ..report }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BenchError {
    #[error("cannot start: {0}")]
    Start(std::io::Error),
    #[error("{count} keys do not fit into {width} digits: raise --key-bytes, or lower --key-space")]
    Width { count: u64, width: usize },
    #[error("no member says that it leads: --target-leader needs a cluster with a leader")]
    NoLeader,
    #[error("{prefix}/ holds {key}, which is not this tool's. Nothing was written: choose another --prefix")]
    Foreign { prefix: String, key: String },
    #[error("cannot create the pods: {0}")]
    Fill(String),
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

/// Divides `0..total` evenly into `parts` ranges, and returns the one with index `part`.
fn share(total: u32, parts: u32, part: u32) -> Range<u32> {
    let start = |part: u32| part * (total / parts) + part.min(total % parts);
    start(part)..start(part + 1)
}

/// Puts every key once.
async fn fill(bench: &Bench<'_>, keys: KeySpace<'_>) -> Result<(), BenchError> {
    let load = Load::put(keys, KeyOrder::Sequential, bench.common.value_bytes, bench.common.seed);
    let tally = bench.fill(Rc::new(RefCell::new(load)), keys.count).await?;
    if !tally.errors.is_empty() {
        let errors: u64 = tally.errors.values().sum();
        eprintln!("quorate bench: {errors} of {} puts failed while filling: {:?}", keys.count, tally.errors);
    }
    Ok(())
}

/// Counts how many of the benchmark's keys exist in the cluster.
async fn count(client: &Client, keys: KeySpace<'_>) -> Result<u64, BenchError> {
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
