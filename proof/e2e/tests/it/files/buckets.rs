//! Tests setting the number of replicas for a single bucket, and the reporting of a bucket's size.

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::{Value, json};

use super::store::{BUCKET, Objects, Store, small_blobs};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn said(cluster: &Cluster, at: usize, line: &str) -> String {
    String::from_utf8_lossy(&cluster.run(&[at], &words(line)).stderr).into_owned()
}

fn bucket(cluster: &Cluster, at: usize, name: &str) -> Value {
    let listed = cluster.retry(&[at], &words("files bucket list -w json"), TIMEOUT);
    let listed: Value = serde_json::from_str(&listed).expect("JSON");
    let mut buckets = listed["buckets"].as_array().expect("buckets").iter();
    buckets.find(|bucket| bucket["name"] == name).expect("it is listed").clone()
}

fn await_replicas(cluster: &Cluster, name: &str, count: usize) {
    let counts = || {
        let bucket = bucket(cluster, 0, name);
        ["replicas", "joining", "leaving"].map(|list| bucket[list].as_array().map_or(0, Vec::len))
    };
    wait_until!(counts() == [count, 0, 0], TIMEOUT, "{}", bucket(cluster, 0, name));
}

#[test]
fn a_bucket_with_five_replicas_survives_two_members_and_does_not_shrink_then() {
    let mut store = Store::of(Cluster::start(Store::setup(5, "raft")));
    let note = said(&store.cluster, 0, "files bucket create wide --replicas 5 --command-timeout=30s");
    assert!(note.contains("keep the cluster's number of replicas, 3"), "{note}");
    let created = bucket(&store.cluster, 0, "wide");
    assert_eq!((created["replicas"].as_array().map(Vec::len), &created["joining"]), (Some(5), &json!([])));
    let small: Objects = [("a".into(), 100), ("b".into(), 8 << 10)].into();
    ["wide", BUCKET].iter().for_each(|name| store.fill(name, &small));
    store.cluster.ok(0, &["files", "bucket", "set", BUCKET, "--replicas", "5"]);
    await_replicas(&store.cluster, BUCKET, 5);
    let is_everywhere = || {
        let listed = store.cluster.run(&[0], &words("status --groups -w simple")).stdout;
        String::from_utf8_lossy(&listed).contains("bucket, .keys, healthy, 5")
    };
    wait_until!(is_everywhere(), TIMEOUT, "the access keys are not on all members");

    store.cluster.kill(3);
    store.cluster.kill(4);
    for name in ["wide", BUCKET] {
        store.fill(name, &small);
        store.verify(0, name, &small);
    }
    store.cluster.await_write(&[0]);
    let refusal = said(&store.cluster, 0, "files bucket set wide --replicas 0 --command-timeout=30s");
    assert!(refusal.contains("are not current") && refusal.contains("bucket wide"), "{refusal}");
    assert_eq!(bucket(&store.cluster, 0, "wide")["own_replicas"], 5);

    [3, 4].into_iter().for_each(|at| store.cluster.restart(at));
    store.cluster.retry(&[0], &words("files bucket set wide --replicas 0"), TIMEOUT);
    await_replicas(&store.cluster, "wide", 3);
    store.verify(4, "wide", &small);
    assert!(said(&store.cluster, 0, "files bucket set none --replicas 1").contains("no such bucket"));
    assert!(said(&store.cluster, 0, "files bucket set .keys --replicas 1").contains("a bucket's name has"));
    assert!(said(&store.cluster, 0, "files bucket create wide --replicas 1").contains("exists already"));
}

/// The bucket has only one replica, so the member without it has to ask the other member for the size.
#[test]
fn the_size_of_a_bucket_and_the_space_of_the_members_are_shown() {
    let store = Store::of(Cluster::start(Store::setup(2, "raft")));
    let cluster = &store.cluster;
    cluster.ok(0, &words("files bucket create one --replicas 1"));
    assert_eq!(bucket(cluster, 0, "one")["bytes"], 0);
    let mut objects = small_blobs("k", 3);
    objects.insert("small".into(), 100);
    store.fill("one", &objects);
    let total: usize = objects.values().sum();
    (0..2).for_each(|at| assert_eq!(bucket(cluster, at, "one")["bytes"], total));
    assert!(cluster.ok(0, &words("files status")).contains("25 kB"));
    store.roaming(0).retry(|client| client.delete("one", "small"));
    assert_eq!(bucket(cluster, 0, "one")["bytes"], total - 100);

    let nodes: Value = serde_json::from_str(&cluster.ok(0, &words("node list -w json"))).expect("JSON");
    assert!(nodes["nodes"][1]["files_disk"]["free_bytes"].as_u64() > Some(0), "{nodes}");
    let log = cluster.log(0) + &cluster.log(1);
    assert!(log.contains(r#"role or leader changed group="bucket one""#), "{log}");
    let is_number = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
    assert!(!log.split(" group=").skip(1).any(|rest| is_number(rest.trim_start_matches('"'))), "{log}");
}
