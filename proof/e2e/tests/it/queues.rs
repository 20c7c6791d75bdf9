//! Tests virtual hosts and their queues with real processes, through the AMQP port.
//!
//! Each test makes several checks on one cluster. The tests run only under Raft, to save time: a kind of
//! group does not depend on the consensus protocol. The suite `production` checks users and their rights.

mod backups;
mod commands;
mod deadlines;
mod definitions;
mod failover;
mod limits;
pub mod load;
mod losses;
mod management;
mod members;
mod outages;
mod transactions;

use quorate_amqp_wire::method::QueueDeclare;
use quorate_harness::amqp::{Amqp, Delivery, Login, short};
use quorate_harness::cluster::metrics;
use quorate_harness::dial::Dialer;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use serde_json::Value;

use crate::common;
use crate::files::outages::{groups, said, status};

/// The reply code of a connection that is closed for no fault of its client.
const CONNECTION_FORCED: Option<u16> = Some(320);

/// Returns the setup of a cluster whose members all have an AMQP port.
fn setup(members: usize) -> Setup {
    common::setup(members).protocol("raft").with_amqp()
}

fn start(members: usize) -> Cluster {
    Cluster::start(setup(members))
}

/// Connects to the virtual host `/`, as soon as the member serves it.
#[track_caller]
fn connect(cluster: &Cluster, at: usize) -> Amqp {
    connect_to(cluster, at, "/")
}

#[track_caller]
fn connect_to(cluster: &Cluster, at: usize, virtual_host: &str) -> Amqp {
    let dial = || Amqp::dial(&Dialer::loopback(cluster.amqp_port(at)), Login::GUEST, virtual_host);
    let mut found = None;
    wait_until!(found.insert(dial()).is_ok(), TIMEOUT, "m{at}: {:?}", dial().err());
    found.and_then(Result::ok).expect("a connection")
}

/// Declares a queue, and publishes these messages to it.
#[track_caller]
fn fill(amqp: &mut Amqp, queue: &str, bodies: &[&str]) {
    amqp.declare(queue).expect("a queue");
    bodies.iter().for_each(|body| amqp.put(queue, body).expect("confirmed"));
}

fn exclusive(queue: &str) -> QueueDeclare {
    QueueDeclare { queue: short(queue), exclusive: true, ..Default::default() }
}

/// Waits until a queue has this many ready messages.
#[track_caller]
fn await_count(amqp: &mut Amqp, queue: &str, count: usize) {
    let mut ready = || amqp.count(queue).expect("a count") as usize;
    wait_until!(ready() == count, TIMEOUT, "{queue} has {} messages instead of {count}", ready());
}

/// Checks the messages of a queue, and takes them. Those that are redelivered must end with `*` here.
#[track_caller]
fn assert_holds(amqp: &mut Amqp, queue: &str, expected: &[&str]) {
    await_count(amqp, queue, expected.len());
    let marked = |it: &Delivery| it.text() + if it.is_redelivered { "*" } else { "" };
    assert_eq!(Vec::from_iter(amqp.get_all(queue).expect("messages").iter().map(marked)), expected);
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').chain(["--command-timeout=50s"]).collect()
}

fn running(cluster: &Cluster) -> Vec<usize> {
    (0..cluster.len()).filter(|at| cluster.runs(*at)).collect()
}

#[track_caller]
fn json(cluster: &Cluster, at: usize, line: &str) -> Value {
    serde_json::from_str(&cluster.ok(at, &words(&format!("{line} -w json")))).expect("JSON")
}

#[track_caller]
fn assert_refused(cluster: &Cluster, at: usize, line: &str, why: &str) {
    let output = cluster.run(&[at], &words(line));
    assert!(!output.status.success() && said(&output).contains(why), "{line}: {output:?}");
}

/// Waits until `quorate status` says this.
#[track_caller]
fn await_finding(cluster: &Cluster, at: usize, text: &str) {
    let findings = || said(&cluster.run(&[at], &["status"]));
    wait_until!(findings().contains(text), TIMEOUT, "the status does not say {text:?}: {}", findings());
}

/// Waits until the status shows a virtual host in this state.
#[track_caller]
fn await_state(cluster: &Cluster, at: usize, state: &str) {
    let has_state = || groups(&status(cluster, at)).any(|it| it["kind"] == "vhost" && it["state"] == state);
    wait_until!(has_state(), TIMEOUT, "not {state}: {}", status(cluster, at));
}

/// Returns the leader of the virtual host `/`, which alone reports its metrics.
fn leader(cluster: &Cluster) -> usize {
    let leads = |at: &usize| {
        metrics(&cluster.endpoint(*at)).is_ok_and(|it| it.contains("quorate_amqp_queues{vhost=\"default\"}"))
    };
    let mut found = None;
    wait_until!(found.insert(running(cluster).into_iter().find(leads)).is_some(), TIMEOUT, "nobody leads");
    found.flatten().expect("a leader")
}

/// Returns the members with a replica of the virtual host `/`.
fn replicas(cluster: &Cluster) -> Vec<usize> {
    let by = running(cluster)[0];
    let listed = json(cluster, by, "vhost list");
    let ids = listed["vhosts"][0]["members"].as_array().expect("members");
    (0..cluster.len()).filter(|&at| ids.contains(&cluster.id(at, by).into())).collect()
}

/// Returns the two other members of a cluster of three.
fn others(at: usize) -> [usize; 2] {
    [(at + 1) % 3, (at + 2) % 3]
}
