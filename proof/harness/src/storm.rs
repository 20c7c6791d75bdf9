//! The storm: a test that inflicts every kind of external fault on real processes while they are under load,
//! and then checks the result.
//!
//! Three members run with [proxies](crate::proxy) between them. For a given time a [nemesis](nemesis) kills
//! and pauses the members. It also cuts, delays and throttles the links between them, and fills one member's
//! disk. Meanwhile [clients](clients) put, get, compare and swap, delete, read ranges, write several keys in
//! one transaction and read serializably. Other clients hold [leases](leases), and watchers follow all
//! changes. All of this is recorded, with timestamps from a single clock. Then all faults end. Within
//! [`RECOVERY_TIMEOUT`], every member must serve requests again, and all members must reach the same state.
//!
//! The checks are those of the simulator (crate `quorate-checker`), applied to the recording:
//!
//! | property | checked on |
//! |---|---|
//! | EventHistory | the store's history of events, read afterwards by a new watch |
//! | Acknowledged, Replay | the clients' operations and that history; stale reads are checked by Replay only |
//! | RevisionOrder, Linearizability | the clients' operations |
//! | WatchOrdered … WatchBookmarkable | each watcher's stream |
//! | StateHash | HashKV of all members |
//! | TransactionWhole | a transaction with two puts writes both keys in one revision, or neither |
//! | LeaseNotEarly, LeaseEnds | the lease holders' recordings; in the end, no lease and no key of a lease may be left |
//! | MemberEnded | no member ended unless it was killed or its disk was full |
//! | Convergence | after healing, all members serve and reach one state in time, and watchers catch up |
//!
//! The history is not compacted during the run, because it is the reference for all other checks.

pub mod clients;
pub mod history;
pub mod leases;
pub mod nemesis;
mod report;
pub mod schedule;
mod verdict;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_checker::Violation;
use quorate_protocol::Random;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use crate::follow::{self, Watcher};
use crate::proxy::Proxies;
use crate::tmpfs::Tmpfs;
use crate::{Cluster, Setup};

use history::History;
pub use report::Report;

/// The longest time the healed cluster may take to serve everywhere and to reach one state.
pub const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct Options {
    pub binary: PathBuf,
    /// Minimum duration of the fault injection.
    pub duration: Duration,
    /// Determines the sequence of faults. Their effect on real processes is not repeatable.
    pub seed: u64,
    pub clients: u64,
    /// Size of the disk that will be filled; 0 disables that fault.
    pub disk_bytes: u64,
    /// Additional flags for the members.
    pub flags: Vec<String>,
}

/// A failed fault-injection run: the guarantee that was violated, and the context needed to debug it.
#[derive(Debug)]
pub struct Broken {
    pub violation: Violation,
    /// The operations and faults around the violation.
    pub around: String,
    /// The last output of the members.
    pub said: String,
    /// The report of the run so far.
    pub report: Box<Report>,
}

const HOLDERS: u64 = 4;

/// Number of watchers; one starts at each member.
const WATCHERS: usize = 3;

struct Storm {
    runtime: Runtime,
    proxies: Proxies,
    // The disk is mounted inside the cluster's directory, so it must be dropped before `cluster`.
    disk: Option<Tmpfs>,
    cluster: Cluster,
    history: Arc<History>,
    clients: Vec<JoinHandle<()>>,
    watchers: Vec<Watcher>,
}

/// Runs the fault test, and checks the recorded history.
///
/// # Errors
/// Returns the first violation, if a check fails.
pub fn run(options: &Options) -> Result<Report, Box<Broken>> {
    let mut storm = Storm::prepare(options);
    let mut report = Report { disk_skipped: storm.disk.is_none(), ..Report::default() };
    let begun = Instant::now();
    let mut nemesis = nemesis::Nemesis::new(Random::new(options.seed), Arc::clone(&storm.history));
    let weathered = nemesis.rage(&mut storm.cluster, &storm.proxies, storm.disk.as_mut(), options.duration);
    report.faults = nemesis.tally();
    report.ended_of_full_disk = nemesis.ended_of_full_disk;
    report.duration = begun.elapsed();
    let outcome = weathered.and_then(|()| storm.judge(&mut report));
    storm.history.sum_up(&mut report);
    match outcome {
        Ok(()) => Ok(report),
        Err(violation) => Err(Box::new(Broken {
            around: storm.history.around(&violation),
            said: storm.cluster.post_mortem(),
            violation,
            report: Box::new(report),
        })),
    }
}

impl Storm {
    fn prepare(options: &Options) -> Storm {
        let mut setup = Setup::new(&options.binary, WATCHERS).proxied();
        setup.flags.extend(options.flags.iter().cloned());
        let mut cluster = Cluster::prepare(setup);
        let disk = match options.disk_bytes {
            0 => None,
            bytes => Tmpfs::mount(&cluster.data_dir(nemesis::SMALL_DISK), bytes),
        };
        let proxies = Proxies::start(&cluster).expect("the ports were free");
        cluster.start_all();
        let runtime = Runtime::new().expect("a runtime");
        let history = Arc::new(History::default());
        let endpoints = cluster.endpoints();
        let mut random = Random::new(options.seed ^ 0x5707);
        let mut clients = Vec::new();
        let within = runtime.enter();
        for number in 0..options.clients {
            let client = clients::Client::new(number, &endpoints, random.fork(), Arc::clone(&history));
            clients.push(runtime.spawn(client.run()));
        }
        for number in 0..HOLDERS {
            let holder = leases::Holder::new(number, &endpoints, random.fork(), Arc::clone(&history));
            clients.push(runtime.spawn(holder.run()));
        }
        let watchers =
            (0..WATCHERS).map(|at| Watcher::start(runtime.handle(), endpoints.clone(), at, 1)).collect();
        drop(within);
        Storm { runtime, proxies, disk, cluster, history, clients, watchers }
    }

    /// Checks that the healed cluster works after the faults.
    fn judge(&mut self, report: &mut Report) -> Result<(), Violation> {
        let healed = Instant::now();
        // The clients keep running during this wait, so that they observe the healed cluster too.
        let calm = self.runtime.block_on(verdict::serves_everywhere(&self.cluster, healed));
        report.served_in = healed.elapsed();
        self.history.stop();
        for client in self.clients.drain(..) {
            self.runtime.block_on(client).expect("a client does not panic");
        }
        calm?;
        self.runtime.block_on(verdict::no_lease_left(&self.cluster))?;
        let (hash, revision) = self.runtime.block_on(verdict::one_state(&self.cluster, Instant::now()))?;
        (report.hash, report.revision) = (hash, revision);
        report.converged_in = healed.elapsed();
        let events = self.runtime.block_on(follow::history(self.cluster.endpoints(), 1, revision))?;
        let mut streams = Vec::new();
        for watcher in &mut self.watchers {
            streams.push(self.runtime.block_on(watcher.finish(revision))?);
            report.resumed += watcher.resumed();
        }
        report.events = events.len();
        self.history.judge(&events, &streams)
    }
}

impl std::fmt::Display for Broken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "{}\n{}", self.violation, self.around)?;
        writeln!(f, "what the members said last\n{}\n{}", self.said, self.report)
    }
}
