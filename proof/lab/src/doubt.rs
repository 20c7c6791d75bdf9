//! `quorate-lab doubt`: measures how long a site stays in doubt about a transaction's outcome after a crash,
//! under two-phase and under three-phase commit. It also measures how many transactions the simulated worlds
//! carry out per second of real time.
//!
//! The worlds have five sites, ticks of 10 ms, and election timeouts of 10 to 20 ticks. Processes crash about
//! once a second and are down for up to 5 s; nothing else fails. Sites are single processes, or groups of
//! three members, of which only one crashes at a time.

use std::time::Instant;

use clap::Args;
use quorate_sim::{DoubtCause, Options, Plan, Protocol, Sites, explore};

const SET: &str = "chaos_us=20000000,tick_us=10000,election_ticks=10,faults.every_us=1000000,faults.crash=1,\
                   faults.down_us=5000000,faults.power=50,timing.network_min_us=100,timing.network_max_us=1000,\
                   timing.tail_percent=0,timing.disk_max_us=1000,timing.apply_us=200,load.clients=8,load.think_us=20000,\
                   load.patience_us=500000,load.participants=3,commit.vote_ticks=20,commit.retry_ticks=5,\
                   commit.doubt_ticks=5,mixed=0,skew=0,limits.uncommitted_bytes=1048576,limits.proposals=100";

/// Measure how long crashes leave a transaction's participants in doubt about its outcome, under two-phase
/// and three-phase commit
#[derive(Debug, Clone, Args)]
pub(crate) struct Doubt {
    /// Number of simulations for each protocol and each kind of participant (single process or replicated
    /// group)
    #[arg(long, default_value_t = 10)]
    seeds: u64,
}

impl Doubt {
    /// Runs the measurement. Returns the exit code: 1 if a property was violated, and 0 otherwise.
    pub(crate) fn run(&self) -> u8 {
        u8::from(measure(self.seeds) > 0)
    }
}

/// Prints a table for each kind of site: single process or replicated group. Returns the number of
/// violations.
fn measure(seeds: u64) -> u64 {
    let mut violations = 0;
    let rows = [
        ("two phases", Protocol::TwoPhase, Sites::Processes),
        ("three phases", Protocol::ThreePhase, Sites::Processes),
        ("two phases, groups", Protocol::TwoPhase, Sites::Groups(Protocol::Raft)),
        ("three phases, groups", Protocol::ThreePhase, Sites::Groups(Protocol::Raft)),
    ];
    for (name, protocol, sites) in rows {
        let mut plan = Plan::default();
        plan.allow("crash,power").expect("classes");
        plan.set(SET).expect("numbers");
        let options = Options { protocol, sites: Some(sites), nodes: Some(5), plan, ..Options::default() };
        let began = Instant::now();
        let mut broken = 0;
        let stats = explore(0..seeds, 2, options, |report| {
            broken += u64::from(report.failure.is_some());
            true
        });
        let seconds = began.elapsed().as_secs_f64();
        let (committed, aborted) = (stats.transactions_committed, stats.transactions_aborted);
        println!("{name}: {committed} committed, {aborted} aborted, {broken} violations");
        for cause in DoubtCause::ALL {
            println!("  {:<30} {}", cause.name(), stats.doubts.of(cause));
        }
        println!("  {:.0} transactions a second of real time", (committed + aborted) as f64 / seconds);
        violations += broken;
    }
    violations
}
