//! Tests topics and consumer groups with real processes, through the Kafka port.
//!
//! Creating the shards is the most expensive step, so each test makes several checks on one cluster. The
//! tests run only under Raft, to save time: a kind of group does not depend on the consensus protocol.

mod acls;
mod backups;
mod busy_backups;
mod commands;
mod consumers;
mod durability;
mod follow;
mod growth;
mod limits;
mod losses;
mod members;
mod operation;
mod oracle;
mod outages;
mod outbox;
mod requests;
mod rights;
pub mod samples;
mod settings;
mod space;
mod tools;
mod transactions;

pub use quorate_harness::kafka as client;
use quorate_harness::{Cluster, Setup, TIMEOUT};
use serde_json::Value;

use self::client::Client;
use crate::common;

/// After a loss, partitions continue above this offset.
pub const AFTER_LOSS: i64 = 1 << 51;

/// Returns the setup of a cluster whose members all have a Kafka port.
fn setup(members: usize) -> Setup {
    common::setup(members).protocol("raft").with_kafka()
}

fn start(members: usize) -> Cluster {
    Cluster::start(setup(members))
}

/// Returns a client that begins at the first of these members, and turns to the next after a failure.
fn client(cluster: &Cluster, members: &[usize]) -> Client {
    Client::new(members.iter().map(|&at| cluster.kafka_port(at)).collect())
}

/// Returns the member that listens on a Kafka port.
fn member_at(cluster: &Cluster, port: i32) -> usize {
    (0..cluster.len()).find(|&at| i32::from(cluster.kafka_port(at)) == port).expect("a member's port")
}

/// Returns the number of blocks on a member's disk. A segment of at most 1 MiB is one block.
fn blocks(cluster: &Cluster, at: usize) -> u64 {
    let shown = cluster.retry(&[at], &["files", "status", "-w", "json"], TIMEOUT);
    let status: Value = serde_json::from_str(&shown).expect("JSON");
    let rows = status["members"].as_array().expect("a list");
    let row = rows.iter().find(|row| row["name"] == format!("m{at}"));
    row.and_then(|row| row["blocks"].as_u64()).unwrap_or_default()
}
