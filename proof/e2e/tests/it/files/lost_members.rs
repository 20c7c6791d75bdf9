//! Tests a cluster of five members, of which two or three are lost for good. It checks the plan that `quorate
//! recover` prints, and the data that the recovery brings back.

use std::collections::BTreeSet;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::Value;

use super::outages::{await_health, groups, holders, names, said, status};
use super::store::{BUCKET, Objects, Store, content, small_blobs};

quorate_harness::under_each_protocol!(three_disks_are_lost);

const KEYSPACES: [&str; 4] = ["k0", "k1", "k2", "k3"];

/// Starts a cluster, fills it, and waits until every replica has all data. Returns the cluster, the objects
/// that were written, and the output of `quorate status`.
fn filled(protocol: &str) -> (Store, Objects, Value) {
    let store = Store::of(Cluster::start(Store::setup(5, protocol)));
    let objects = small_blobs("object", 40);
    store.fill(BUCKET, &objects);
    for name in KEYSPACES {
        store.cluster.ok(0, &["keyspace", "create", name]);
        store.cluster.retry(&[0], &["put", "k", name, "--keyspace", name], TIMEOUT);
    }
    let before = await_health(&store.cluster, 1);
    let copies = || (0..5).map(|at| store.blocks(at).len()).sum::<usize>();
    wait_until!(copies() >= 3 * objects.len(), TIMEOUT, "{} copies", copies());
    // A linearizable read ensures that the member's replica has all that was written.
    for at in 0..5 {
        KEYSPACES
            .iter()
            .for_each(|name| _ = store.cluster.retry(&[at], &["get", "k", "--keyspace", name], TIMEOUT));
        store.verify(at, BUCKET, &objects);
    }
    (store, objects, before)
}

pub fn holders_of(status: &Value, name: &str) -> Vec<usize> {
    holders(status, groups(status).find(|group| group["name"] == name).expect("it is listed"))
}

/// Returns the keyspaces and buckets that have three replicas, exactly `count` of them on members in `left`.
fn with_replicas(status: &Value, left: &[usize], count: usize) -> BTreeSet<String> {
    names(groups(status).filter(|group| {
        let holders = holders(status, group);
        holders.len() == 3 && holders.iter().filter(|at| left.contains(at)).count() == count
    }))
}

fn planned(plan: &Value, fate: &str) -> BTreeSet<String> {
    names(groups(plan).filter(|group| group["fate"] == fate))
}

pub fn lost_objects(losses: &Value) -> BTreeSet<String> {
    assert_eq!(losses["failures"], Value::Array(Vec::new()));
    let objects = losses["objects"].as_array().expect("objects").iter();
    objects.map(|object| object["key"].as_str().expect("a key").to_owned()).collect()
}

fn recover(cluster: &Cluster, at: usize, words: &[&str]) -> Value {
    let words = [&["recover", "-w", "json"], words].concat();
    serde_json::from_str(&cluster.retry(&[at], &words, TIMEOUT)).expect("JSON")
}

fn assert_keyspaces_serve(cluster: &Cluster, at: usize, lost: &BTreeSet<String>) {
    for name in KEYSPACES.into_iter().filter(|name| !lost.contains(*name)) {
        let value = cluster.retry(&[at], &["get", "k", "--print-value-only", "--keyspace", name], TIMEOUT);
        assert_eq!(value.trim(), name);
        cluster.retry(&[at], &["put", "later", "1", "--keyspace", name], TIMEOUT);
    }
}

fn two_disks_are_lost(protocol: &str) {
    let (mut store, mut objects, before) = filled(protocol);
    let lost = holders_of(&before, BUCKET)[..2].to_vec();
    let left: Vec<usize> = (0..5).filter(|at| !lost.contains(at)).collect();
    let [a, b] = [0, 1].map(|at| format!("m{}", lost[at]));
    let cluster = &mut store.cluster;
    assert!(said(&cluster.run(&left[..1], &["recover", &a, "--apply"])).contains("runs, so it is not lost"));
    lost.iter().for_each(|at| cluster.kill(*at));
    cluster.await_write(&left[..1]);
    let refusal = || said(&cluster.run(&left[..1], &["recover", &a, "--apply"]));
    wait_until!(refusal().contains(&format!("member {b} does not answer")), TIMEOUT, "{}", refusal());

    std::fs::remove_dir_all(cluster.data_dir(lost[0])).expect("removed");
    cluster.launch_with(lost[0], &["--replace-lost-disk"]);
    cluster.member_mut(lost[0]).ends_with(1, &[&format!("bucket {BUCKET}"), "quorate recover"]);
    cluster.bury(lost[0]);
    assert!(said(&cluster.run(&left[..1], &["status"])).contains("quorate recover"));

    let plan = recover(cluster, left[0], &[&a, &b]);
    assert_eq!(planned(&plan, "rebuilt"), with_replicas(&before, &left, 1));
    assert_eq!(planned(&plan, "lost"), BTreeSet::new());
    assert_eq!(lost_objects(&plan["losses"]), BTreeSet::new());
    assert_eq!(
        status(cluster, left[0])["members"].as_array().map(Vec::len),
        Some(5),
        "a plan changes nothing"
    );
    assert_eq!(recover(cluster, left[0], &[&a, &b, "--apply"])["groups"], plan["groups"]);
    assert_keyspaces_serve(cluster, left[1], &BTreeSet::new());
    cluster.launch(lost[1]);
    cluster.ends_as_removed(lost[1]);

    let later = small_blobs("later", 10);
    store.fill(BUCKET, &later);
    objects.extend(later);
    store.verify(left[2], BUCKET, &objects);
    let is_redundant = || status(&store.cluster, left[0])["tolerance"] == 1;
    wait_until!(is_redundant(), TIMEOUT, "{}", status(&store.cluster, left[0]));

    // The rebuilt groups are durable: after a restart they serve, and need no second recovery.
    left.iter().for_each(|at| store.cluster.kill(*at));
    left.iter().for_each(|at| store.cluster.launch(*at));
    left.iter().for_each(|at| store.cluster.await_ready(*at));
    assert_keyspaces_serve(&store.cluster, left[0], &BTreeSet::new());
    store.verify(left[0], BUCKET, &objects);
    assert_eq!(recover(&store.cluster, left[0], &[])["groups"], Value::Array(Vec::new()));
}

/// Starts a member with `--force-new-cluster`, and passes `survivors` as `--surviving-members`.
fn force(cluster: &mut Cluster, at: usize, survivors: &[usize]) {
    let names = Vec::from_iter(survivors.iter().map(|at| format!("m{at}"))).join(",");
    cluster.launch_with(at, &["--force-new-cluster", "--surviving-members", &names]);
}

fn assert_refused(cluster: &mut Cluster, at: usize, why: &str) {
    cluster.member_mut(at).ends_with(1, &["nothing has changed", why]);
    cluster.bury(at);
}

fn three_disks_are_lost(protocol: &str) {
    let (mut store, objects, before) = filled(protocol);
    // `forced` is a member without a replica of the bucket. It will be started with `--force-new-cluster`.
    let stale = holders_of(&before, BUCKET)[0];
    let forced = (0..5).find(|at| !holders_of(&before, BUCKET).contains(at)).expect("two have none");
    let left = [forced, stale];
    let blocks: BTreeSet<_> = left.iter().flat_map(|at| store.blocks(*at)).collect();
    let cluster = &mut store.cluster;
    cluster.stop(stale);
    cluster.await_write(&[forced]);
    cluster.retry(&[forced], &["put", "last", "1"], TIMEOUT);
    (0..5).filter(|at| !left.contains(at)).for_each(|at| cluster.kill(at));
    cluster.shows(forced, "etcd_server_has_leader 0");
    assert!(said(&cluster.run(&[forced], &["recover"])).contains("A lost majority"));

    force(cluster, stale, &left);
    assert_refused(cluster, stale, &format!("member m{forced} has a later log"));
    force(cluster, stale, &[stale]);
    assert_refused(cluster, stale, &format!("member m{forced} runs"));
    cluster.stop(forced);
    cluster.launch_with(forced, &["--force-new-cluster"]);
    assert_refused(cluster, forced, &format!("bucket {BUCKET}"));
    force(cluster, forced, &left);
    assert_refused(cluster, forced, &format!("member m{stale} does not answer"));
    cluster.launch(stale);
    let answers = || std::net::TcpStream::connect(("127.0.0.1", cluster.peer_port(stale))).is_ok();
    wait_until!(answers(), TIMEOUT, "{}", cluster.post_mortem());
    force(cluster, forced, &left);
    left.iter().for_each(|at| cluster.await_ready(*at));
    assert_eq!(cluster.retry(&[stale], &["get", "last", "--print-value-only"], TIMEOUT).trim(), "1");

    let plan = recover(cluster, forced, &[]);
    let lost = with_replicas(&before, &left, 0);
    assert_eq!(planned(&plan, "lost"), lost);
    assert!(planned(&plan, "rebuilt").is_superset(&with_replicas(&before, &left, 1)), "{plan}");
    recover(cluster, forced, &["--apply"]);
    assert_keyspaces_serve(cluster, stale, &lost);

    let mut client = store.roaming(0);
    client.retry(|client| client.put(BUCKET, "later", b"inline"));
    let is_whole = |(key, size): &(&String, &usize)| {
        let read = client.once(|client| client.get(BUCKET, key));
        read.is_ok_and(|read| read.is_some_and(|read| read.body == content(key, **size)))
    };
    let (whole, unreadable): (Vec<_>, Vec<_>) = objects.iter().partition(is_whole);
    assert_eq!(whole.len(), blocks.len(), "each object has one block");
    let unreadable = BTreeSet::from_iter(unreadable.into_iter().map(|(key, _)| key.clone()));
    assert_eq!(lost_objects(&plan["losses"]), unreadable, "the plan has named them");
    let listed = store.cluster.run(&[forced], &["files", "lost", "-w", "json"]);
    assert_eq!(lost_objects(&serde_json::from_slice(&listed.stdout).expect("JSON")), unreadable);
    assert_eq!(listed.status.success(), unreadable.is_empty(), "{listed:?}");
}

#[test]
fn a_lost_bucket_keeps_its_blocks_until_it_is_deleted_and_can_then_be_restored() {
    let mut store = Store::of(Cluster::start(Store::setup(3, "raft")));
    store.cluster.ok(0, &["files", "bucket", "create", "alone", "--replicas=1"]);
    let objects = small_blobs("object", 10);
    store.fill("alone", &objects);
    let lost = holders_of(&await_health(&store.cluster, 0), "alone")[0];
    let left = (lost + 1) % 3;
    wait_until!(store.blocks(left).len() == objects.len(), TIMEOUT, "{:?}", store.blocks(left));
    let folder = store.cluster.home().join("backups");
    let folder = folder.to_str().expect("a path");
    store.cluster.retry(&[left], &["backup", folder], TIMEOUT);

    store.cluster.kill(lost);
    let cluster = &store.cluster;
    cluster.await_write(&[left]);
    let delete = ["files", "bucket", "delete", "alone"];
    assert!(!cluster.run(&[left], &delete).status.success(), "its member may come back");
    let plan = recover(cluster, left, &[&format!("m{lost}"), "--apply"]);
    assert_eq!(planned(&plan, "lost").len(), 1, "{plan}");
    for _ in 0..2 {
        assert!(!cluster.run(&[left], &["files", "sweep"]).status.success());
    }
    assert_eq!(store.blocks(left).len(), objects.len());

    cluster.ok(left, &delete);
    cluster.ok(left, &["restore", folder, "--only=alone"]);
    store.verify(left, "alone", &objects);
}

#[test]
fn members_that_were_declared_lost_never_serve_again_although_they_are_a_majority() {
    let mut cluster = Cluster::start(Store::setup(3, "raft"));
    cluster.await_write(&[0]);
    (0..3).for_each(|at| cluster.kill(at));
    force(&mut cluster, 0, &[0]);
    cluster.await_ready(0);
    let come_back = |cluster: &mut Cluster| {
        (1..3).for_each(|at| cluster.launch(at));
        for at in 1..3 {
            cluster.member_mut(at).ends_with(0, &["permanently removed"]);
            let said = cluster.member_mut(at).said();
            assert!(!said.contains("ready to serve client requests"), "{said}");
        }
        (1..3).for_each(|at| cluster.bury(at));
    };
    come_back(&mut cluster);
    // Member 0 is down, so nobody can tell the other two that they were removed. They must remember it.
    cluster.kill(0);
    come_back(&mut cluster);

    force(&mut cluster, 1, &[1]);
    cluster.await_write(&[1]);
    cluster.kill(1);
    cluster.restart(1);
}

#[test]
fn a_new_member_does_not_inherit_the_record_of_a_removal() {
    let mut cluster = Cluster::prepare(Store::setup(1, "raft"));
    std::fs::create_dir_all(cluster.data_dir(0)).expect("a directory");
    std::fs::write(cluster.data_dir(0).join("removed"), "").expect("a file");
    cluster.start_all();
    cluster.await_write(&[0]);
}

#[test]
fn a_lost_bucket_that_a_member_was_joining_is_deleted_only_by_force() {
    let mut store = Store::of(Cluster::start(Store::setup(3, "raft")));
    store.cluster.ok(0, &["files", "bucket", "create", "alone", "--replicas=1"]);
    let objects = small_blobs("object", 1);
    store.fill(BUCKET, &objects);
    let lost = holders_of(&await_health(&store.cluster, 0), "alone")[0];
    let left = (lost + 1) % 3;
    store.cluster.kill(lost);
    let cluster = &store.cluster;
    cluster.await_write(&[left]);
    cluster.retry(&[left], &["files", "bucket", "set", "alone", "--replicas=3"], TIMEOUT);
    let joining = || {
        let listed: Value =
            serde_json::from_str(&cluster.ok(left, &["files", "bucket", "list", "-w", "json"]))
                .expect("JSON");
        let mut buckets = listed["buckets"].as_array().expect("buckets").iter();
        buckets.find(|bucket| bucket["name"] == "alone").and_then(|it| it["joining"].as_array().map(Vec::len))
    };
    wait_until!(joining() > Some(0), TIMEOUT, "no member joins");
    let delete = |words: &[&str]| cluster.run(&[left], &[&["files", "bucket", "delete"], words].concat());
    assert!(!delete(&["alone", "--force"]).status.success(), "its member may come back");

    let plan = recover(cluster, left, &[&format!("m{lost}"), "--apply"]);
    assert_eq!(planned(&plan, "lost").len(), 1, "{plan}");
    let refusal = said(&delete(&["alone"]));
    assert!(refusal.contains("was joining it") && refusal.contains("--force"), "{refusal}");
    assert!(delete(&["alone", "--force"]).status.success());
    assert_eq!(joining(), None);

    let refusal = said(&delete(&[BUCKET, "--force"]));
    assert!(refusal.contains("has objects"), "{refusal}");
    store.verify(left, BUCKET, &objects);
}

#[test]
fn a_member_does_not_start_if_it_cannot_tell_whether_it_was_removed() {
    let mut cluster = Cluster::start(Store::setup(1, "raft"));
    cluster.await_write(&[0]);
    cluster.kill(0);
    // The file `removed` records that the member was removed from the cluster. Make it a symbolic link to
    // itself, so that not even the superuser can read it.
    std::os::unix::fs::symlink("removed", cluster.data_dir(0).join("removed")).expect("a link");
    cluster.launch(0);
    cluster.member_mut(0).ends_with(1, &["cannot look for the record of a removal"]);
    cluster.bury(0);
}

mod long {
    use super::*;

    quorate_harness::under_each_protocol!(two_disks_are_lost);
}
