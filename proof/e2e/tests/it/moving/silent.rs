//! No write is lost through a member of the source that does not know of the switch.

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::request_op::Request;
use quorate_api::proto::quorate::{TransactionCommitRequest, TransactionPart};
use quorate_harness::{Cluster, Process, Setup, TIMEOUT, raw, wait_until};
use tokio::task::JoinSet;

use crate::common::{ok, quorate, refused, setup, start};
use crate::released::{folder, program_of, releases};

fn put_op() -> pb::RequestOp {
    pb::RequestOp { request: Some(Request::RequestPut(raw::put("late", "v"))) }
}

fn put_across(keyspaces: &[&str], protocol: i32) -> TransactionCommitRequest {
    let part = |name: &&str| TransactionPart {
        keyspace: (*name).to_owned(),
        success: vec![put_op()],
        ..Default::default()
    };
    TransactionCommitRequest { parts: keyspaces.iter().map(part).collect(), protocol, outcome_only: false }
}

/// Creates the keyspace `shop`, and waits until every member serves it.
fn create_shop(cluster: &Cluster, replicas: usize) {
    cluster.ok(0, &["keyspace", "create", "shop", &format!("--replicas={replicas}")]);
    for at in 0..cluster.len() {
        cluster.retry(&[at], &["put", "k", "v", "--keyspace=shop"], TIMEOUT);
    }
}

/// Sends writes of each kind. Each task returns its kind if the write is acknowledged.
fn send_writes(member: &raw::Raw, keyspace: &str) -> JoinSet<Option<&'static str>> {
    let mut writes = JoinSet::new();
    let inside = member.with_keyspace(keyspace);
    macro_rules! send {
        ($kind:literal, $call:expr) => {
            let call = $call;
            writes.spawn(async move { call.await.ok().map(|_| $kind) });
        };
    }
    send!("put", inside.call(raw::put("late", "v")));
    send!("txn", inside.call(pb::TxnRequest { success: vec![put_op()], ..Default::default() }));
    send!("delete", inside.call(pb::DeleteRangeRequest { key: "k".into(), ..Default::default() }));
    send!("grant", inside.call(pb::LeaseGrantRequest { id: 0, ttl: 600 }));
    send!("revoke", inside.call(pb::LeaseRevokeRequest { id: 8 }));
    send!("across", member.call(put_across(&["default", "shop"], 0)));
    writes
}

async fn wake_after_the_switch(keyspace: &str) {
    let old = Cluster::start(setup(5).with_stable_leader());
    let new = start(1);
    create_shop(&old, 5);
    let inside = old.raw(0).with_keyspace(keyspace);
    inside.call(pb::LeaseGrantRequest { id: 8, ttl: 600 }).await.expect("a lease");
    inside.call(raw::put("k", "v")).await.expect("put");
    let mut followers = Vec::new();
    for at in 0..5 {
        let member = old.raw(at);
        let status = member.with_keyspace(keyspace).call(pb::StatusRequest {}).await.expect("a status");
        if status.header.expect("a header").member_id != status.leader && followers.len() < 2 {
            followers.push((at, member));
        }
    }
    followers.iter().for_each(|(at, _)| old.hang(*at, true));
    // These writes are ahead of the alarm in the log, so the members that wake take a while to reach it.
    let awake = (0..5).find(|at| followers.iter().all(|(hung, _)| hung != at)).expect("a member");
    old.await_write(&[awake]);
    let serving = old.raw(awake).with_keyspace(keyspace);
    for _ in 0..20 {
        wait_until!(serving.call(raw::put("k", vec![0; 50_000])).await.is_ok(), TIMEOUT, "no leader");
    }
    let from = old.endpoints().join(",");
    ok(&["follow", "--from", &from, "--from-keyspace", keyspace, "--to", &new.endpoint(0), "--switch"]);

    let writes = Vec::from_iter(followers.iter().map(|(_, member)| send_writes(member, keyspace)));
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    followers.iter().for_each(|(at, _)| old.hang(*at, false));
    for writes in writes {
        let acknowledged = Vec::from_iter(writes.join_all().await.into_iter().flatten());
        assert!(acknowledged.is_empty(), "the target never gets {acknowledged:?}");
    }
    let all = || raw::range("\0", "\0");
    let copied = new.raw(0).call(all()).await.expect("keys").kvs;
    let serving = serving.with(quorate_api::metadata::FORCE, "true");
    wait_until!(serving.call(all()).await.is_ok_and(|found| found.kvs == copied), TIMEOUT, "the keys differ");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_wakes_after_the_switch_takes_no_write() {
    wake_after_the_switch("default").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_wakes_after_the_switch_of_a_named_keyspace_takes_no_write() {
    wake_after_the_switch("shop").await;
}

/// A member without a replica of a keyspace does not know its alarms.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_with_a_moved_keyspace_changes_no_keyspace() {
    let [old, new] = [2, 1].map(|members| Cluster::start(setup(members).with_stable_leader()));
    create_shop(&old, 1);
    ok(&["follow", "--from", &old.endpoint(0), "--from-keyspace=shop", "--to", &new.endpoint(0), "--switch"]);
    for at in 0..2 {
        for keyspaces in [&["shop"][..], &["shop", "default"], &["default", "shop"]] {
            for protocol in 0..3 {
                let refusal =
                    old.raw(at).call(put_across(keyspaces, protocol)).await.expect_err("it has moved");
                assert_eq!(refusal.message(), "etcdserver: corrupt cluster");
            }
        }
    }
    old.ok(0, &["alarm", "disarm", "--reopen", "--keyspace=shop"]);
    for keyspace in ["default", "shop"] {
        assert_eq!(old.ok(0, &["get", "late", "--keyspace", keyspace]), "");
    }
    old.raw(0).call(put_across(&["default", "shop"], 0)).await.expect("no lock is left");
}

#[test]
fn a_source_that_could_take_late_writes_is_not_closed() {
    let new = start(1);
    // The earliest release reports no level, and must not be taken for etcd.
    for release in releases().into_iter().chain(folder("-0.4")) {
        let directory = tempfile::tempdir().expect("a directory");
        let old = Cluster::start(Setup::new(program_of(&release, directory.path()), 1));
        let said = refused(&["follow", "--from", &old.endpoint(0), "--to", &new.endpoint(0), "--switch"], 1);
        assert!(said.contains("could take writes after the move"), "{said}");
        old.await_write(&[0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_watch_leaves_a_member_that_hangs_before_its_connection_times_out() {
    let old = Cluster::start(setup(3).with_stable_leader());
    let new = start(1);
    let leader = old.leader().await;
    let hung = (leader + 1) % 3;
    let from = old.endpoints_of(&[hung, leader]);
    let words = ["follow", "--from", &from, "--to", &new.endpoint(0), "--keepalive-timeout=1h"];
    let mut follower = Process::start(quorate().args(words));
    follower.says("has caught up with the source");
    for value in ["before", "after"] {
        old.ok(leader, &["put", "k", value]);
        wait_until!(
            new.ok(0, &["get", "k", "--consistency=any"]).contains(value),
            TIMEOUT,
            "{}",
            follower.everything()
        );
        old.hang(hung, true);
    }
}
