//! Tests `quorate follow` with a target that has a quota, or a limit on its rate of writes.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_harness::{Cluster, Process, TIMEOUT, raw, wait_until};

use super::{Follower, leases, level};
use crate::common::{free_ports, quorate, run, start};

const VALUE_BYTES: usize = 100_000;

/// Starts a cluster with one key in the default keyspace, and creates the keyspace `t` with these settings.
/// Returns the cluster and the endpoint of `t`.
fn with_target(settings: &[&str]) -> (Cluster, String) {
    let cluster = start(1);
    let port = free_ports(1).to_string();
    cluster.ok(0, &["put", "k", "v"]);
    cluster.ok(0, &[&["keyspace", "create", "t", "--port", &port], settings].concat());
    let to = format!("http://127.0.0.1:{port}");
    wait_until!(run(&["get", "k", "--endpoints", &to]).status.success(), TIMEOUT, "{to} is not served");
    (cluster, to)
}

/// Overwrites one key, and returns the last revision.
async fn overwrite(cluster: &Cluster, times: usize, bytes: usize) -> i64 {
    let mut revision = 0;
    for _ in 0..times {
        let answer = cluster.raw(0).call(raw::put("k", vec![0; bytes])).await.expect("a put");
        revision = answer.header.expect("a header").revision;
    }
    revision
}

#[tokio::test(flavor = "multi_thread")]
async fn the_target_is_compacted_like_the_source_and_says_what_to_do_when_it_is_full() {
    let (cluster, to) = with_target(&["--quota", &(20 * VALUE_BYTES).to_string()]);
    let from = cluster.endpoint(0);
    let mut follower = Follower::start(&from, &to);
    for _ in 0..5 {
        let last = overwrite(&cluster, 10, VALUE_BYTES).await;
        level(&from, &to).await;
        let revision = last - 3;
        cluster.raw(0).call(pb::CompactionRequest { revision, physical: true }).await.expect("compacted");
        level(&from, &to).await;
        assert_eq!(raw::hash_kv(&to, 0).await.expect("a hash").2, revision);
    }
    overwrite(&cluster, 30, VALUE_BYTES).await;
    follower.0.says("Delete no keys there");
    assert_eq!(follower.0.ends().code(), Some(1));
    cluster.ok(0, &["keyspace", "set", "t", "--quota", "0"]);
    Follower::start(&from, &to).stop();
    level(&from, &to).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_target_has_caught_up_when_that_is_said() {
    let (cluster, to) = with_target(&[]);
    let from = cluster.endpoint(0);
    Follower::start(&from, &to).stop();
    cluster.ok(0, &["keyspace", "set", "t", "--writes-per-second", "20"]);
    let last = overwrite(&cluster, 50, 1).await;
    let follower = Follower::start(&from, &to);
    assert_eq!(raw::hash_kv(&to, 0).await.expect("a hash").1, last);
    follower.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_does_not_catch_up_is_reported_and_the_source_stays_open() {
    let (cluster, to) = with_target(&[]);
    let from = cluster.endpoint(0);
    Follower::start(&from, &to).stop();
    cluster.ok(0, &["keyspace", "set", "t", "--writes-per-second", "1"]);
    overwrite(&cluster, 200, 1).await;
    let mut moving = Process::start(quorate().args(["follow", "--from", &from, "--to", &to, "--switch"]));
    wait_until!(
        {
            overwrite(&cluster, 1, 1).await;
            moving.said().contains("the target is not catching up")
        },
        TIMEOUT,
        "{}",
        moving.everything()
    );
    cluster.ok(0, &["keyspace", "set", "t", "--writes-per-second", "0"]);
    moving.ends_with(0, &["moved at revision"]);
    level(&from, &to).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_a_full_target_refuses_is_granted_once_there_is_room() {
    let [old, new] = [0, 1].map(|_| start(1));
    let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
    old.ok(0, &["put", "k", "v"]);
    let follower = Follower::start(&from, &to);
    let alarm = |action: AlarmAction| pb::AlarmRequest {
        action: action.into(),
        member_id: 1,
        alarm: pb::AlarmType::Nospace.into(),
    };
    new.raw(0).call(alarm(AlarmAction::Activate)).await.expect("an alarm");
    old.raw(0).call(pb::LeaseGrantRequest { id: 8, ttl: 600 }).await.expect("a lease");
    // The source's leases are listed every second.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(leases(&to).await.is_empty());
    new.raw(0).call(alarm(AlarmAction::Deactivate)).await.expect("no alarm");
    wait_until!(leases(&to).await == [8], TIMEOUT, "{}", follower.0.everything());
    follower.stop();
}
