//! Client commands whose first endpoint hangs or is not serving.

use std::io::{self, Read, Write};
use std::net::TcpListener;

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_harness::{Cluster, Process};

use crate::common::{ok, quorate, run, setup, start};

/// Returns a cluster, and its members with the leader last.
async fn cluster() -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start(setup(3).with_stable_leader().flag("--bcrypt-cost=4"));
    let leader = cluster.leader().await;
    (cluster, [1, 2, 3].map(|offset| (leader + offset) % 3))
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_skip_a_first_endpoint_that_hangs() {
    let (cluster, members) = cluster().await;
    cluster.hang(members[0], true);
    let transfer = format!("move-leader m{}", members[1]);
    for (line, output) in [
        ("put a b", "OK"),
        ("get a -w fields", "\"Version\" : 1\n"),
        ("member list", "m0"),
        ("lease grant 60", "granted"),
        ("lock a echo held", "held"),
        ("user add root:secret", "root"),
        ("auth enable", ""),
        ("del a", "1"),
        (transfer.as_str(), "transferred"),
    ] {
        // A command that waits for any notable part of this timeout outlasts the test.
        let flags =
            ["--endpoints", &cluster.endpoints_of(&members), "--command-timeout=1h", "--user=root:secret"];
        let mut command = Process::start(quorate().args(flags).args(line.split(' ')));
        assert!(command.ends().success(), "{line}: {}", command.everything());
        command.await_output();
        assert!(command.output().contains(output), "{line}: {}", command.everything());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_avoids_a_member_that_has_hung_since_the_last_call() {
    let (cluster, members) = cluster().await;
    let hang = format!("kill -STOP {}; sleep 1", cluster.member(members[0]).id());
    ok(&["--endpoints", &cluster.endpoints_of(&members), "lock", "--ttl=600", "a", "--", "sh", "-c", &hang]);
    assert_eq!(cluster.ok(members[2], &["get", "a", "--prefix"]), "", "the lock is released");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_that_hangs_does_not_hide_the_alarms_of_others() {
    let (cluster, members) = cluster().await;
    let alarm = pb::AlarmType::Corrupt.into();
    let raise = pb::AlarmRequest { action: AlarmAction::Activate.into(), member_id: 7, alarm };
    cluster.raw(members[2]).call(raise).await.expect("an alarm");
    cluster.hang(members[0], true);
    let output =
        run(&["endpoint", "health", "--endpoints", &cluster.endpoints_of(&members), "--command-timeout=5s"]);
    assert_eq!(String::from_utf8_lossy(&output.stdout).matches("CORRUPT").count(), 2, "{output:?}");
}

/// Serves one HTTP/2 connection, and answers every call like a health check, with `NOT_SERVING`.
fn answer_not_serving(listener: &TcpListener) -> io::Result<()> {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const END_STREAM: u8 = 1;
    const END_HEADERS: u8 = 4;
    let frame = |kind: u8, flags: u8, stream: &[u8], payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags][..], stream, payload].concat()
    };
    let (mut socket, _) = listener.accept()?;
    socket.write_all(&frame(SETTINGS, 0, &[0; 4], b""))?;
    // Skip the client's preface.
    socket.read_exact(&mut [0; 24])?;
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head)?;
        let [_, high, low, kind, flags, stream @ ..] = head;
        socket.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([high, low]))])?;
        if kind == DATA && flags & END_STREAM != 0 {
            socket.write_all(&frame(HEADERS, END_HEADERS, &stream, b"\x88"))?;
            socket.write_all(&frame(DATA, 0, &stream, b"\0\0\0\0\x02\x08\x02"))?;
            socket.write_all(&frame(
                HEADERS,
                END_HEADERS | END_STREAM,
                &stream,
                b"\0\x0bgrpc-status\x010",
            ))?;
        }
    }
}

#[test]
fn a_write_skips_an_endpoint_that_is_not_serving() {
    let cluster = start(1);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoints = format!("{},{}", listener.local_addr().expect("bound"), cluster.endpoint(0));
    std::thread::spawn(move || answer_not_serving(&listener));
    ok(&["put", "a", "b", "--endpoints", &endpoints, "--dial-timeout=1m", "--command-timeout=1m"]);
    assert_eq!(cluster.ok(0, &["get", "a"]), "a\nb\n");
}
