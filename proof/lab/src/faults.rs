//! `quorate-lab faults`: injects faults into a cluster of three real processes, and checks the result.
//!
//! Needs the `quorate` binary: build both with `cargo build --release -p quorate -p quorate-lab`. See
//! `docs/develop/checking.md`, "Real processes", and the modules of `quorate_harness` that are named after
//! the subcommands.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use quorate_harness::{Cluster, Setup, chaos, outage, records, rot, storm, wipe};

use crate::beside;

/// Inject faults into real processes (kills, pauses, corrupt files, a full disk), and check the cluster's
/// guarantees
#[derive(Debug, Clone, Args)]
pub(crate) struct Faults {
    #[command(subcommand)]
    fault: Fault,
    /// The quorate binary [default: `quorate` in the same directory as quorate-lab]
    #[arg(long, value_name = "PATH", global = true)]
    binary: Option<PathBuf>,
    /// The consensus protocol of the members
    #[arg(long, value_name = "NAME", global = true)]
    protocol: Option<String>,
    /// Pass a flag to each member's `quorate serve`, such as --serve=--read-lease-drift-percent=10; may be
    /// repeated
    #[arg(long, value_name = "FLAG", global = true, allow_hyphen_values = true)]
    serve: Vec<String>,
}

#[derive(Debug, Clone, Subcommand)]
enum Fault {
    /// Run a mixed load under process, network and disk faults, and check what the clients observed
    Storm {
        #[arg(long, default_value_t = 600)]
        seconds: u64,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        #[arg(long, default_value_t = 16)]
        clients: u64,
        /// Size of the disk that the test fills up, in MiB
        #[arg(long, default_value_t = 1024)]
        disk_mib: u64,
    },
    /// Measure how long writes stall when the leader is killed (SIGKILL) or paused (SIGSTOP)
    Outage {
        #[arg(long, default_value_t = 60)]
        kills: usize,
        #[arg(long, default_value_t = 30)]
        stops: usize,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Fail if the 99th percentile of the outages after a kill exceeds this many milliseconds
        #[arg(long, default_value_t = 1_500)]
        p99_ms: u64,
    },
    /// Flip bits in the files of a stopped member, and restart the member
    Rot {
        #[arg(long, default_value_t = 1_000)]
        flips: u64,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        #[arg(long, default_value_t = 20_000)]
        keys: u64,
        /// How many clusters run in parallel
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        jobs: u64,
    },
    /// Remove a member's whole data directory, and replace the member
    Wipe {
        #[arg(long, default_value_t = 6)]
        rounds: usize,
        #[arg(long, default_value_t = 4_000)]
        keys: u64,
    },
    /// Write one key for each path under this machine's /usr while members are killed, and check the result
    Records {
        #[arg(long, default_value_t = 100_000)]
        records: usize,
        #[arg(long, default_value_t = 32)]
        writers: u64,
    },
}

impl Faults {
    /// Runs the selected fault test on real processes. Returns the exit code: 0 if it passed, or else 1.
    pub(crate) fn run(&self) -> u8 {
        println!("three members of {} {}", self.binary().display(), self.flags().join(" "));
        let passed = match self.fault {
            Fault::Storm { seconds, seed, clients, disk_mib } => storm::run(&storm::Options {
                binary: self.binary(),
                duration: Duration::from_secs(seconds),
                seed,
                clients,
                disk_bytes: disk_mib << 20,
                flags: self.flags(),
            })
            .map(|report| print!("{report}"))
            .map_err(|violation| eprintln!("{violation}"))
            .is_ok(),
            Fault::Outage { kills, stops, seed, p99_ms } => {
                self.outage(kills, stops, seed, Duration::from_millis(p99_ms))
            }
            Fault::Rot { flips, seed, keys, jobs } => self.rot(flips, seed, keys, jobs),
            Fault::Wipe { rounds, keys } => wipe::run(&mut Cluster::start(self.setup()), rounds, keys)
                .map(|took| println!("restored after {took:?}"))
                .map_err(|violation| eprintln!("{violation}"))
                .is_ok(),
            Fault::Records { records, writers } => self.records(records, writers),
        };
        if passed {
            println!("every promise was kept");
        }
        u8::from(!passed)
    }

    fn binary(&self) -> PathBuf {
        self.binary.clone().unwrap_or_else(beside::quorate)
    }

    fn flags(&self) -> Vec<String> {
        let protocol = self.protocol.iter().map(|name| format!("--protocol={name}"));
        protocol.chain(self.serve.iter().cloned()).collect()
    }

    fn setup(&self) -> Setup {
        self.flags().iter().fold(Setup::new(self.binary(), 3), |setup, flag| setup.flag(flag))
    }

    fn outage(&self, kills: usize, stops: usize, seed: u64, bound: Duration) -> bool {
        let mut passed = true;
        for (how, rounds) in [(outage::How::Kill, kills), (outage::How::Stop, stops)] {
            if rounds == 0 {
                continue;
            }
            let mut cluster = Cluster::start(self.setup());
            let outages = outage::measure(&mut cluster, how, rounds, seed);
            println!("{outages}");
            // A stopped member keeps its connections open, so clients keep waiting for it. The bound
            // therefore applies only to the outages after a kill.
            passed &= how == outage::How::Stop || outages.percentile(99) <= bound;
        }
        if !passed {
            eprintln!("after a kill the 99th percentile is above {bound:?}");
        }
        passed
    }

    fn rot(&self, flips: u64, seed: u64, keys: u64, jobs: u64) -> bool {
        let begun = Instant::now();
        let mut all = rot::Rot::default();
        std::thread::scope(|scope| {
            let job = |job: u64| {
                let options = rot::Options {
                    binary: self.binary(),
                    flips: (flips / jobs + u64::from(job < flips % jobs)) as usize,
                    keys,
                    seed: seed + (job << 32),
                    flags: self.flags(),
                };
                rot::run(&options, &|flip, verdict| {
                    if !verdict.good() {
                        println!("{:>8.1} s  {flip}: {verdict:?}", begun.elapsed().as_secs_f64());
                    }
                })
            };
            let running: Vec<_> = (0..jobs).map(|number| scope.spawn(move || job(number))).collect();
            running.into_iter().for_each(|job| all.merge(job.join().expect("a job does not panic")));
        });
        print!("{all}");
        println!("in {:.0} s", begun.elapsed().as_secs_f64());
        all.bad.is_empty()
    }

    fn records(&self, wanted: usize, writers: u64) -> bool {
        let records = records::below(Path::new("/usr"), wanted);
        println!("{} records from this machine's files", records.len());
        let mut cluster = Cluster::start(self.setup());
        match chaos::run(&mut cluster, records, writers) {
            Ok(verdict) => {
                println!("{verdict:#?}");
                true
            }
            Err(violation) => {
                eprintln!("{violation}\n{}", cluster.post_mortem());
                false
            }
        }
    }
}
