//! Tests setting the number of replicas for a single bucket, and the reporting of a bucket's size,
//! region and creation time.

use quorate_harness::s3::{Request, elements};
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

#[test]
fn buckets_are_listed_in_their_regions() {
    let store = Store::of(Cluster::start(Store::setup(1, "raft")));
    for (name, location) in [("eu-a", "eu-west-1"), ("eu-b", "eu-north-1"), ("eu-c", "EU")] {
        let constraint = format!("<LocationConstraint>{location}</LocationConstraint>");
        let body = format!("<CreateBucketConfiguration>{constraint}</CreateBucketConfiguration>");
        let request = Request::new("PUT", &format!("/{name}")).body(body.as_bytes());
        store.roaming(0).retry(|client| client.send(&request));
    }
    let list = |query: &[(&str, &str)], element: &str| {
        let request = query.iter().fold(Request::new("GET", "/"), |it, (name, value)| it.query(name, value));
        elements(&store.roaming(0).retry(|client| client.send(&request)).text(), element)
    };
    let ireland = ("bucket-region", "eu-west-1");
    let one = ("max-buckets", "1");
    assert_eq!(list(&[ireland], "Name"), ["eu-a", "eu-c"]);
    assert_eq!(list(&[("bucket-region", "us-east-1")], "Name"), [BUCKET]);
    assert_eq!(list(&[("prefix", "eu-")], "BucketRegion"), ["eu-west-1", "eu-north-1", "eu-west-1"]);
    assert_eq!(list(&[ireland, one], "ContinuationToken"), ["eu-a"]);
    assert_eq!(list(&[ireland, one, ("continuation-token", "eu-a")], "Name"), ["eu-c"]);
}

#[test]
fn a_listing_does_not_guess_the_date_of_a_bucket_without_a_running_replica() {
    let mut store = Store::start("raft");
    store.cluster.ok(0, &words("files bucket create one --replicas 1"));
    await_replicas(&store.cluster, "one", 1);
    let replica = bucket(&store.cluster, 0, "one")["replicas"][0].take();
    let id = |at| u64::from_str_radix(&store.cluster.id(at, 0), 16).expect("an id");
    let holder = (0..3).find(|at| replica == id(*at)).expect("a member");
    store.cluster.kill(holder);
    let others = Request::new("GET", "/").query("prefix", BUCKET);
    assert_eq!(elements(&store.roaming(0).retry(|client| client.send(&others)).text(), "Name"), [BUCKET]);
    let refusal = store.roaming(0).once(|client| client.send(&Request::new("GET", "/"))).expect_err("a date");
    assert!(refusal.is_transient() && refusal.to_string().contains("the bucket one"), "{refusal}");
}
