//! A `quorate follow` that does not move the clients leaves each cluster as open or closed as it was.

use quorate_harness::{Cluster, Process, TIMEOUT};

use super::Follower;
use crate::common::{ok, quorate, refused, run, start};

/// Returns an old cluster, and the new one to which its clients have moved.
fn moved() -> [Cluster; 2] {
    let [old, new] = [0, 1].map(|_| start(1));
    old.ok(0, &["put", "k", "v"]);
    ok(&["follow", "--from", &old.endpoint(0), "--to", &new.endpoint(0), "--switch"]);
    [old, new]
}

fn assert_refused(from: &Cluster, to: &Cluster, why: &str) {
    let said = refused(&["follow", "--from", &from.endpoint(0), "--to", &to.endpoint(0), "--switch"], 1);
    assert!(said.contains(why), "{said}");
}

#[track_caller]
fn assert_closed(cluster: &Cluster) {
    let said = refused(&["put", "stray", "v", "--endpoints", &cluster.endpoint(0)], 1);
    assert!(said.contains("corrupt cluster"), "{said}");
}

#[test]
fn a_refused_move_back_leaves_the_old_cluster_closed() {
    let [old, new] = moved();
    assert_refused(&start(1), &old, "another history");
    assert_closed(&old);
    new.ok(0, &["role", "add", "late"]);
    assert_refused(&new, &old, "users or roles have changed");
    assert_closed(&old);
    new.ok(0, &["put", "k", "open"]);
}

#[test]
fn a_stopped_move_back_closes_the_old_cluster_again() {
    let [old, new] = moved();
    new.ok(0, &["put", "k", "new"]);
    Follower::start(&new.endpoint(0), &old.endpoint(0)).stop();
    assert_closed(&old);
    ok(&["follow", "--from", &new.endpoint(0), "--to", &old.endpoint(0), "--switch"]);
    assert_closed(&new);
    old.ok(0, &["put", "k", "open"]);
}

#[test]
fn a_failed_switch_does_not_open_a_source_that_was_closed() {
    let [old, _new] = moved();
    assert_refused(&old, &old, "the same cluster");
    assert_closed(&old);
    let same = old.endpoint(0);
    Process::start(quorate().args(["follow", "--from", &same, "--to", &same]))
        .ends_with(1, &["the same cluster"]);
    assert_closed(&old);
}

#[test]
fn the_printed_ways_back_name_the_keyspace() {
    let cluster = start(1);
    let at = cluster.endpoint(0);
    cluster.ok(0, &["keyspace", "create", "shop"]);
    cluster.retry(&[0], &["put", "k", "v", "--keyspace=shop"], TIMEOUT);
    let output = run(&["follow", "--from", &at, "--from-keyspace=shop", "--to", &at, "--switch"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains(&format!("--from {at} --to {at} --to-keyspace shop --switch")), "{said}");
    assert!(said.contains(&format!("disarm --endpoints {at} --keyspace shop")), "{said}");
}
