//! Tests backup and restore of two settings: whether keyspaces are closed, and the number of replicas that
//! was set for an individual bucket.

use std::path::PathBuf;

use quorate_harness::{Cluster, TIMEOUT};

use super::{blank, fails, json, single, text};
use crate::files::store::small_blobs;

const ROOT: &str = "--user=root:secret";

fn ok(cluster: &Cluster, line: &str) -> String {
    cluster.retry(&[0], &line.split(' ').chain([ROOT]).collect::<Vec<_>>(), TIMEOUT)
}

/// Adds a closed keyspace `t` with one key, backs up the cluster, and returns the backup's folder.
fn close_and_back_up(cluster: &Cluster) -> PathBuf {
    for line in
        ["keyspace create t", "put k v --keyspace t", "user add root:secret", "auth enable --all-keyspaces"]
    {
        ok(cluster, line);
    }
    let folder = cluster.home().join("backups");
    cluster.ok(0, &["backup", text(&folder), ROOT]);
    folder
}

#[test]
fn keyspaces_come_back_closed_and_buckets_with_their_replicas_and_size() {
    let store = single();
    let objects = small_blobs("k", 3);
    ok(&store.cluster, "files bucket create one --replicas 1");
    store.fill("one", &objects);
    let folder = close_and_back_up(&store.cluster);

    let restored = blank(2);
    let cluster = &restored.cluster;
    cluster.ok(0, &["restore", text(&folder), ROOT]);
    fails(cluster, &["get", "k", "--keyspace", "t"], &["user name is empty"]);
    assert_eq!(ok(cluster, "get k --keyspace t"), "k\nv\n");
    let listed = json(&ok(cluster, "files bucket list -w json"));
    let bucket = &listed["buckets"][1];
    assert!(
        bucket["own_replicas"] == 1 && bucket["replicas"].as_array().map(Vec::len) == Some(1),
        "{listed}"
    );
    assert_eq!(bucket["bytes"], objects.values().sum::<usize>());
}

#[test]
fn nothing_comes_back_unprotected_if_the_default_keyspace_is_in_use() {
    let store = single();
    let folder = close_and_back_up(&store.cluster);

    let restored = blank(1);
    let cluster = &restored.cluster;
    ok(cluster, "put written 1");
    fails(cluster, &["restore", text(&folder), ROOT], &["nothing else is restored"]);
    assert_eq!(ok(cluster, "keyspace list -w simple"), "");

    ok(cluster, "user add root:secret");
    ok(cluster, "auth enable");
    ok(cluster, "auth keyspaces open");
    ok(cluster, "keyspace create live");
    let texts = ["not restored: keyspace default\n", "also those that were here before"];
    fails(cluster, &["restore", text(&folder), ROOT], &texts);
    fails(cluster, &["get", "k", "--keyspace", "t"], &["user name is empty"]);
    assert_eq!(ok(cluster, "get k --keyspace t"), "k\nv\n");
}
