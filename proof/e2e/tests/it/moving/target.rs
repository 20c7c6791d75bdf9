//! The target of `quorate follow` has the source's data and users, and serves only once the source does not.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::{Cluster, Process, TIMEOUT, raw, wait_until};
use rustix::process::Signal;

use super::Follower;
use crate::common::{ok, quorate, refused, setup, start};

fn at<'a>(endpoint: &'a str, line: &'a str) -> Vec<&'a str> {
    line.split(' ').chain(["--endpoints", endpoint]).collect()
}

fn switch<'a>(from: &'a str, to: &'a str) -> [&'a str; 6] {
    ["follow", "--from", from, "--to", to, "--switch"]
}

#[track_caller]
fn assert_refused(words: &[&str], why: &str) {
    let said = refused(words, 1);
    assert!(said.contains(why), "{words:?}: {said}");
}

/// Saves a snapshot of the cluster, and returns its path.
fn snapshot(cluster: &Cluster) -> String {
    let path = cluster.home().join("source.db").display().to_string();
    cluster.ok(0, &["snapshot", "save", &path]);
    path
}

/// Returns a source, and an open target that has its data.
fn with_copy() -> [Cluster; 2] {
    let [old, new] = [0, 1].map(|_| Cluster::start(setup(1).flag("--bcrypt-cost=4")));
    for line in ["put k v", "user add alice:word", "role add r"] {
        ok(&at(&old.endpoint(0), line));
    }
    new.ok(0, &["keyspace", "load", "default", &snapshot(&old), "--keep-history"]);
    [old, new]
}

#[test]
fn a_target_with_another_value_is_refused_and_stays_open() {
    let [old, new] = with_copy();
    old.ok(0, &["put", "k", "real"]);
    new.ok(0, &["put", "k", "stray"]);
    assert_refused(&switch(&old.endpoint(0), &new.endpoint(0)), "differ at the key k");
    new.ok(0, &["put", "k", "open"]);
}

#[test]
fn a_target_with_as_many_but_other_changes_of_users_is_refused() {
    for [there, here] in [
        ["user delete alice", "user add ops:word"],
        ["role grant-permission r read a", "role grant-permission r readwrite a"],
    ] {
        let [old, new] = with_copy();
        let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
        ok(&at(&from, there));
        ok(&at(&to, here));
        assert_refused(&switch(&from, &to), "users or roles have changed");
    }
}

#[test]
fn a_target_refuses_clients_until_they_move() {
    let [old, new] = [0, 1].map(|_| start(1));
    let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
    old.ok(0, &["put", "k", "v"]);
    let follower = Follower::start(&from, &to);
    let lines = ["put k stray", "del k", "lease grant 60", "role add ops", "get k"];
    lines.iter().for_each(|line| assert_refused(&at(&to, line), "corrupt cluster"));
    follower.stop();
    lines.iter().for_each(|line| assert_refused(&at(&to, line), "corrupt cluster"));
    assert_refused(&at(&to, "alarm disarm"), "--reopen");
    assert_refused(&switch(&to, &from), "the target of a move");
    old.ok(0, &["put", "k", "real"]);
    ok(&switch(&from, &to));
    // A command that is started once more does not lock the clients out.
    Follower::start(&from, &to).stop();
    assert_eq!(new.ok(0, &["get", "k"]), "k\nreal\n");
    for line in lines {
        ok(&at(&to, line));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_root_can_force_a_write_and_give_the_move_up() {
    let [old, new] = [0, 1].map(|_| Cluster::start(setup(1).flag("--bcrypt-cost=4")));
    let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
    let lines = ["put k v", "user add root:word", "user add ann:word", "role add r", "user grant-role ann r"];
    for line in lines.into_iter().chain(["role grant-permission r readwrite k", "auth enable"]) {
        ok(&at(&from, line));
    }
    let mut follower =
        Process::start(quorate().args(["follow", "--from", &from, "--to", &to, "--user=root:word"]));
    follower.says("has caught up");
    ok(&at(&from, "put k copied --user=ann:word"));
    let read = || ok(&at(&to, "get k --consistency=any --user=ann:word"));
    wait_until!(read().contains("copied"), TIMEOUT, "{}", follower.everything());
    follower.stop(Signal::TERM);
    let login = pb::AuthenticateRequest { name: "ann".into(), password: "word".into() };
    let token = new.raw(0).call(login).await.expect("a login").token;
    let forced = new.raw(0).with("token", &token).with(quorate_api::metadata::FORCE, "true");
    let refusal = forced.call(raw::put("k", "stray")).await.expect_err("ann is not root");
    assert_eq!(refusal.message(), "etcdserver: corrupt cluster");
    assert_refused(&at(&to, "alarm disarm --reopen --user=ann:word"), "permission denied");
    ok(&at(&to, "alarm disarm --reopen --user=root:word"));
    ok(&at(&to, "put k open --user=ann:word"));
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_of_a_target_outlast_a_pause_of_the_command() {
    let [old, new] = [0, 1].map(|_| start(1));
    let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
    old.raw(0).call(pb::LeaseGrantRequest { id: 8, ttl: 5 }).await.expect("a lease");
    let mut keeper = Process::start(quorate().args(at(&from, "lease keep-alive 8")));
    old.ok(0, &["put", "k", "v", "--lease=8"]);
    Follower::start(&from, &to).stop();
    let forced = new.raw(0).with(quorate_api::metadata::FORCE, "true");
    let left =
        async || forced.call(pb::LeaseTimeToLiveRequest { id: 8, keys: false }).await.expect("a lease").ttl;
    wait_until!(left().await < 0, Duration::from_secs(20), "the lease is still renewed");
    ok(&switch(&from, &to));
    keeper.kill();
    assert_eq!(new.ok(0, &["get", "k"]), "k\nv\n");
}

#[test]
fn a_write_to_an_etcd_target_is_not_taken_for_the_copy() {
    let Some(binary) = etcd::find().into_iter().next() else { return };
    let old = start(1);
    old.ok(0, &["put", "k", "v"]);
    let new = Etcd::start_restored(&binary, Some(snapshot(&old).as_ref()));
    let follower = Follower::start(&old.endpoint(0), &new.endpoint());
    ok(&at(&new.endpoint(), "put k stray"));
    old.ok(0, &["put", "k", "real"]);
    follower.fails("somebody else writes to the target");
}

#[test]
fn the_target_serves_only_once_etcd_has_stopped() {
    for binary in etcd::find() {
        let old = Etcd::start(&binary);
        let new = start(1);
        let [from, to] = [old.endpoint(), new.endpoint(0)];
        for line in [
            "put k v",
            "role add r",
            "role grant-permission r read a --prefix",
            "role grant-permission r write z --from-key",
        ] {
            ok(&at(&from, line));
        }
        let mut moving = Process::start(quorate().args(switch(&from, &to)));
        moving.says("Stop etcd now");
        moving.signal(Signal::INT);
        moving.ends_with(1, &["the clients have not moved"]);
        assert_refused(&at(&to, "put k early"), "corrupt cluster");
        assert_refused(&at(&from, "alarm disarm --reopen"), "fencing tokens would repeat");

        let mut moving = Process::start(quorate().args(switch(&from, &to)));
        moving.says("Stop etcd now");
        assert_refused(&at(&to, "put k early"), "corrupt cluster");
        assert!(moving.ended().is_none(), "{}", moving.everything());
        drop(old);
        moving.ends_with(0, &["has stopped", "moved at revision"]);
        new.ok(0, &["put", "k", "open"]);
    }
}

#[test]
fn the_operator_can_confirm_that_etcd_has_stopped_or_give_the_move_up() {
    let Some(binary) = etcd::find().into_iter().next() else { return };
    let old = Etcd::start(&binary);
    let from = old.endpoint();
    ok(&at(&from, "put k v"));
    for (line, code, said) in [
        ("alarm disarm --reopen", 1, "given up"),
        ("alarm disarm --reopen --keep-history", 0, "moved at revision 2"),
    ] {
        let new = start(1);
        let to = new.endpoint(0);
        let mut moving = Process::start(quorate().args(switch(&from, &to)));
        moving.says("Stop etcd now");
        ok(&at(&to, line));
        moving.ends_with(code, &[said]);
    }
}

/// The address in `--from` stands for a tunnel, whose end says nothing about the member.
#[test]
fn the_end_of_an_etcd_behind_a_tunnel_must_be_confirmed() {
    let Some(binary) = etcd::find().into_iter().next() else { return };
    let elsewhere = format!("--advertise-client-urls=http://127.0.0.1:{}", crate::common::free_ports(1));
    let old = Etcd::start_with(&binary, None, &[&elsewhere]);
    let new = start(1);
    let [from, to] = [old.endpoint(), new.endpoint(0)];
    ok(&at(&from, "put k v"));
    let mut moving = Process::start(quorate().args(switch(&from, &to)));
    moving.says("confirm their end");
    drop(old);
    assert_refused(&at(&to, "put k early"), "corrupt cluster");
    ok(&at(&to, "alarm disarm --reopen --keep-history"));
    moving.ends_with(0, &["moved at revision"]);
    assert!(!moving.said().contains("has stopped"), "{}", moving.said());
}

#[test]
fn a_change_of_users_while_etcd_waits_for_its_stop_fails_the_move() {
    let Some(binary) = etcd::find().into_iter().next() else { return };
    let old = Etcd::start(&binary);
    let new = start(1);
    let [from, to] = [old.endpoint(), new.endpoint(0)];
    ok(&at(&from, "put k v"));
    let mut moving = Process::start(quorate().args(switch(&from, &to)));
    moving.says("Stop etcd now");
    ok(&at(&from, "role add late"));
    moving.ends_with(1, &["users or roles have changed", "do not open the target"]);
    assert_refused(&at(&to, "put k early"), "corrupt cluster");
}

#[test]
fn an_etcd_with_a_silent_member_is_not_closed() {
    let Some(binary) = etcd::find().into_iter().next() else { return };
    let old = Etcd::start(&binary);
    let new = start(1);
    let from = old.endpoint();
    let peer = format!("--peer-urls=http://127.0.0.1:{}", crate::common::free_ports(1));
    ok(&at(&from, &format!("member add late --learner {peer}")));
    ok(&at(&from, "put k v"));
    assert_refused(&switch(&from, &new.endpoint(0)), "does not answer");
    ok(&at(&from, "put k open"));
}
