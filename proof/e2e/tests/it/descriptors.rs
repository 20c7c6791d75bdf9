//! Clients that hold connections must not take the file descriptors that the log needs.

use std::net::TcpStream;
use std::process::Command;

use crate::common::{Process, free_ports, quorate, setup};
use quorate_harness::{Cluster, TIMEOUT, raw, wait_until};

const LIMIT: usize = 100;
const IDLE: usize = 150;

/// Returns a command that runs `command` with at most `limit` open files.
fn limited(command: &Command, limit: usize) -> Command {
    let mut limited = Command::new("sh");
    limited.args(["-c", &format!("ulimit -n {limit}; exec \"$0\" \"$@\"")]);
    limited.arg(command.get_program()).args(command.get_args());
    limited
}

/// The members of `quorate dev` run in one process, and so share its limit of open files. If each
/// member assumed the whole limit for itself, together they would accept more connections than
/// there are descriptors.
#[test]
fn nodes_of_a_process_share_its_limit() {
    const LIMIT: usize = 450;
    let port = free_ports(3);
    let mut dev = quorate();
    dev.args(["dev", "--nodes=3", "--log-level=warn", &format!("--client-port={port}")]);
    let mut process = Process::start(&mut limited(&dev, LIMIT));
    process.prints("Ctrl-C ends it.");
    let idle: Vec<TcpStream> = (0..3 * LIMIT)
        .map(|at| {
            TcpStream::connect(("127.0.0.1", port + 10 * (at % 3) as u16)).expect("accepted, or closed")
        })
        .collect();
    wait_until!(
        process.said().matches("too many connections of clients").count() >= 3,
        TIMEOUT,
        "{}",
        process.everything()
    );
    let said = process.everything();
    assert!(!said.contains("cannot be accepted"), "there are descriptors left: {said}");
    drop(idle);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_cannot_stop_a_member() {
    let cluster = Cluster::prepare(setup(1).flag("--wal-segment-bytes=1700000"));
    let (port, endpoint) = (cluster.client_port(0), cluster.endpoint(0));
    let mut member = Process::start(&mut limited(quorate().args(cluster.words(0)), LIMIT));
    member.says("ready to serve client requests");
    let client = raw::at(&endpoint);
    let put = |at: usize| raw::put(format!("k{at}"), vec![b'v'; 500_000]);
    client.call(put(0)).await.expect("a put");
    let idle: Vec<TcpStream> = (0..IDLE)
        .map(|_| TcpStream::connect(("127.0.0.1", port)).expect("it is accepted, or closed"))
        .collect();
    for at in 1..40 {
        let put = client.call(put(at)).await;
        put.unwrap_or_else(|error| panic!("put {at}: {error:?}: {}", member.everything()));
    }
    assert!(member.ended().is_none());
    let said = member.said();
    assert_eq!(said.matches("too many connections of clients").count(), 1, "{said}");
    drop(idle);
    let later = raw::at(&endpoint);
    wait_until!(later.call(put(0)).await.is_ok(), TIMEOUT, "there is room again: {}", member.everything());
}
