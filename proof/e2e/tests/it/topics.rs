//! Tests topics and consumer groups with real processes, through the Kafka port.
//!
//! Creating the shards is the dearest step, so each test makes several checks on one cluster. The tests run
//! only under Raft: the simulator covers the other protocols.
#![allow(dead_code)]

mod client;

use quorate_harness::{Cluster, Setup};

use self::client::Client;
use crate::common;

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
