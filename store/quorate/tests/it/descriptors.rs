//! Clients that hold connections must not take the file descriptors that the log needs.

use std::net::TcpStream;
use std::process::Command;

use crate::common::{Process, free_ports, quorate};
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::raw;

const LIMIT: usize = 100;
const IDLE: usize = 150;

/// Start a member that may open [`LIMIT`] files.
fn start(home: &std::path::Path, port: u16) -> Process {
    let mut member = quorate();
    let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", port + 1));
    member.args(["serve", "--name=m0", "--wal-segment-bytes=1700000", "--log-format=console"]);
    member.args(quorate_harness::protocol_flag());
    member.arg(format!("--data-dir={}", home.join("m0").display()));
    for (flag, url) in [
        ("listen-client-urls", &client),
        ("advertise-client-urls", &client),
        ("listen-peer-urls", &peer),
        ("initial-advertise-peer-urls", &peer),
    ] {
        member.arg(format!("--{flag}={url}"));
    }
    member.arg(format!("--initial-cluster=m0={peer}"));
    let mut process = Process::start(&mut limited(&member, LIMIT));
    process.says("ready to serve client requests");
    process
}

/// A command that runs another with this limit of open files.
fn limited(command: &Command, limit: usize) -> Command {
    let mut limited = Command::new("sh");
    limited.args(["-c", &format!("ulimit -n {limit}; exec \"$0\" \"$@\"")]);
    limited.arg(command.get_program()).args(command.get_args());
    limited
}

/// The nodes of `quorate dev` share a limit. If each counted it as its own, they would take more connections than there are
/// descriptors.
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
    let begun = std::time::Instant::now();
    while process.said().matches("too many connections of clients").count() < 3 {
        assert!(begun.elapsed() < quorate_harness::TIMEOUT, "{}", process.everything());
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    let said = process.everything();
    assert!(!said.contains("cannot be accepted"), "there are descriptors left: {said}");
    drop(idle);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_cannot_stop_a_member() {
    let home = tempfile::tempdir().expect("directory");
    let port = free_ports(1);
    let mut member = tokio::task::block_in_place(|| start(home.path(), port));
    let endpoint = format!("http://127.0.0.1:{port}");
    let client = raw::at(&endpoint);
    let put = |at: usize| pb::PutRequest {
        key: format!("k{at}").into(),
        value: vec![b'v'; 500_000].into(),
        ..Default::default()
    };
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
    let begun = std::time::Instant::now();
    while later.call(put(0)).await.is_err() {
        assert!(begun.elapsed() < quorate_harness::TIMEOUT, "there is room again: {}", member.everything());
    }
}
