//! The admin token in a member's data directory, which stands for `root` while authentication is off.

use std::process::Output;
use std::time::Duration;

use prost::Message;
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::cluster::{ADMIN_TOKEN_VARIABLE, bare};
use quorate_harness::{Cluster, Process, Setup, TIMEOUT, process, raw};

use crate::common::program;
use crate::http::Exchange;

/// Runs a command at a member, with the `admin.env` of the member `of`, or as a stranger.
fn run(cluster: &Cluster, at: usize, of: Option<usize>, line: &str) -> Output {
    let file = of.map_or("/dev/null".into(), |of| cluster.data_dir(of).join("admin.env"));
    let mut shell = bare("sh".as_ref());
    shell.env_remove(ADMIN_TOKEN_VARIABLE).args(["-c", r#". "$0" && exec "$@""#]).arg(file).arg(program());
    process::output(shell.args(line.split(' ')).args(["--endpoints", &cluster.endpoint(at)]))
}

#[track_caller]
fn assert_refused(output: Output, why: &str) {
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why), "{output:?}");
}

#[test]
fn a_backup_of_protected_data_needs_the_token_of_the_member_that_is_asked() {
    let cluster = Cluster::prepare(Setup::new(program(), 2).flag("--bcrypt-cost=4"));
    let start = |at| {
        Process::start(bare(program().as_ref()).env_remove(ADMIN_TOKEN_VARIABLE).args(cluster.words(at)))
    };
    let mut members = [0, 1].map(start);
    members.iter_mut().for_each(|member| member.says("ready to serve client requests"));
    // One of the members has no replica, and relays the calls.
    for line in [
        "keyspace create t --replicas 1",
        "put k private --keyspace t",
        "user add root:tenant --keyspace t",
        "auth enable --keyspace t",
    ] {
        cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT);
    }
    for at in 0..2 {
        let backup = format!("backup {}", cluster.home().join(format!("backups-{at}")).display());
        for line in [&*backup, "keyspace delete t", "user add root:mine"] {
            assert_refused(run(&cluster, at, None, line), "admin token");
            assert_refused(run(&cluster, at, Some(1 - at), line), "admin token");
        }
        let output = run(&cluster, at, Some(at), &backup);
        assert!(output.status.success(), "{output:?}");
    }
    // Clients that know only users and passwords, such as etcdctl, give it as the password of `root`.
    let token = std::fs::read_to_string(cluster.data_dir(0).join("admin.token")).expect("a token");
    for line in ["user add root:secret", "auth enable"] {
        let output = run(&cluster, 0, None, &format!("{line} --user root:{}", token.trim()));
        assert!(output.status.success(), "{output:?}");
    }
    assert_refused(run(&cluster, 0, Some(0), "keyspace delete t"), "user name is empty");
}

#[test]
fn a_call_that_is_held_back_is_judged_when_it_is_complete() {
    let cluster = Cluster::start(Setup::new(program(), 1).flag("--bcrypt-cost=4"));
    let ok = |line: &str| cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT);
    for line in ["keyspace create t", "user add root:tenant --keyspace t", "user add root:secret"] {
        ok(line);
    }
    for (before, meanwhile) in
        [("auth status", "auth enable --keyspace t"), ("auth enable", "auth disable --user root:secret")]
    {
        ok(before);
        let message = pb::AuthRoleAddRequest { name: "intruder".into() }.encode_to_vec();
        let body = [&[0, 0, 0, 0, message.len() as u8], &message[..]].concat();
        let headers = format!("Content-Type: application/grpc\r\nContent-Length: {}\r\n", body.len());
        let mut call =
            Exchange::begin(&cluster.endpoint(0), "POST /etcdserverpb.Auth/RoleAdd", &headers, b"");
        // Nothing tells a client that the member has seen the headers.
        std::thread::sleep(Duration::from_millis(300));
        ok(meanwhile);
        call.send(&body);
        let answer = call.finish();
        assert!(answer.header("grpc-message").contains("admin%20token"), "after {meanwhile}: {answer:?}");
        assert!(!cluster.ok(0, &["role", "list"]).contains("intruder"));
    }
}

#[test]
fn no_call_slips_through_just_after_the_first_login() {
    let cluster = Cluster::start(Setup::new(program(), 1).flag("--bcrypt-cost=4"));
    let ok = |line: &str| cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT);
    for line in
        ["keyspace create t", "user add root:t --keyspace t", "user grant-role root root --keyspace t"]
    {
        ok(line);
    }
    let endpoint = cluster.endpoint(0);
    let message = pb::AuthRoleAddRequest { name: "intruder".into() }.encode_to_vec();
    let body = [&[0, 0, 0, 0, message.len() as u8], &message[..]].concat();
    let headers = format!("Content-Type: application/grpc\r\nContent-Length: {}\r\n", body.len());
    for pause_ms in 0..10 {
        let mut call = Exchange::begin(&endpoint, "POST /etcdserverpb.Auth/RoleAdd", &headers, b"");
        std::thread::sleep(Duration::from_millis(pause_ms));
        let enabled =
            Exchange::begin(&endpoint, "POST /v3/auth/enable", "quorate-keyspace: t\r\n", b"{}").finish();
        assert_eq!(enabled.status, 200, "{enabled:?}");
        call.send(&body);
        let answer = call.finish();
        assert!(answer.header("grpc-message").contains("admin%20token"), "{answer:?}");
        ok("auth disable --keyspace t --user root:t");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_has_waited_for_its_turn_needs_the_login_of_that_time() {
    let cluster = Cluster::start(Setup::new(program(), 1).flag("--bcrypt-cost=4"));
    for key in 0..12 {
        cluster.raw(0).call(raw::put(key.to_string(), vec![7; 1 << 20])).await.expect("a put");
    }
    // A member sends four at a time, and these are not read to their end.
    let mut stalled = Vec::new();
    for _ in 0..4 {
        let mut parts = cluster.raw(0).receive(&pb::SnapshotRequest {}).await.expect("a stream");
        parts.next().await.expect("a part");
        stalled.push(parts);
    }
    let stranger = raw::stranger(&cluster.endpoint(0));
    let mut waiting = stranger.receive(&pb::SnapshotRequest {}).await.expect("a stream");
    for line in ["user add root:secret", "auth enable", "put private value --user root:secret"] {
        cluster.ok(0, &Vec::from_iter(line.split(' ')));
    }
    drop(stalled);
    assert!(waiting.next().await.is_err(), "the stranger gets the snapshot");
}

#[test]
fn events_name_protected_data_only_to_the_operator() {
    let cluster = Cluster::start(Setup::new(program(), 1).flag("--bcrypt-cost=4"));
    for line in ["keyspace create t", "user add private:secret --keyspace t"] {
        cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT);
    }
    assert!(cluster.ok(0, &["events"]).contains("private"));
    let events = String::from_utf8(run(&cluster, 0, None, "events").stdout).expect("text");
    assert!(events.contains("user add") && !events.contains("private"), "{events}");
}
