//! Caches on real members, through Redis's protocol and `quorate cache`.

mod backups;
mod commands;
mod departures;
mod dev;
mod failures;
mod limits;
mod maps;
mod memcached;
mod monitoring;
mod moving;
mod outages;
mod pops;
mod reads;
mod routing;
mod sentinel;
mod server;
mod sharded;
mod witnesses;

pub use quorate_harness::redis as client;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use serde_json::Value;

use crate::files::outages::said;

fn setup(members: usize) -> Setup {
    crate::common::setup(members).with_caches()
}

/// Runs the `quorate` command `line` against member `at`, and returns its output parsed as JSON.
fn json(cluster: &Cluster, at: usize, line: &str) -> Value {
    let words: Vec<&str> = line.split_whitespace().chain(["-w", "json", "--command-timeout=30s"]).collect();
    serde_json::from_str(&cluster.ok(at, &words)).expect("JSON")
}

fn assert_refused(cluster: &Cluster, line: &str, why: &str) {
    let words: Vec<&str> = line.split_whitespace().chain(["--command-timeout=30s"]).collect();
    let output = cluster.run(&[0], &words);
    assert!(!output.status.success() && said(&output).contains(why), "{line}: {output:?}");
}

/// Creates the cache `jobs`.
fn create(cluster: &Cluster, flags: &str) -> Value {
    json(cluster, 0, &format!("cache create jobs --memory 128MB --port {} {flags}", cluster.cache_port(0)))
}

/// Starts a cluster with the cache `jobs`, which has no password.
fn start(setup: Setup, flags: &str) -> Cluster {
    let cluster = Cluster::start(setup);
    create(&cluster, &format!("--no-password {flags}"));
    cluster
}

/// Returns the leader of the cache `jobs`, once it has one, and the members that have its replicas.
fn placement(cluster: &Cluster) -> (usize, Vec<usize>) {
    let running = Vec::from_iter((0..cluster.len()).filter(|at| cluster.runs(*at)));
    let mut members = Vec::new();
    let mut has_leader = || {
        let table = cluster.retry(&running, &["cache", "list"], TIMEOUT);
        let row = table.lines().find(|row| row.starts_with("jobs ")).expect("it is listed");
        members = row.split([' ', ',']).filter_map(|word| word.strip_prefix('m')?.parse().ok()).collect();
        !row.contains(" - ") && !row.contains('(')
    };
    wait_until!(has_leader(), TIMEOUT, "the cache has no leader, or keeps moving");
    members[1..].sort_unstable();
    (members[0], members[1..].to_vec())
}

fn leader(cluster: &Cluster) -> usize {
    placement(cluster).0
}
