//! Tests the cost of repair, sweep, scrub and moves, and that faults and restarts do not keep them from
//! finishing.

use std::collections::BTreeSet;

use quorate_files::{Condition, Delete, Operation, Options};
use quorate_kv::{Command, DirectoryChange, GroupKind, Placement};

use crate::running::{Cluster, OPTIONS};

fn sweep(cluster: &Cluster) {
    cluster.run(cluster.files(1).sweep_all()).expect("a sweep");
}

/// Begins the bucket's next epoch, as its leader does, and waits for the next periodic round of repair.
fn next_epoch(cluster: &Cluster) {
    let mut bucket = cluster.run(cluster.files(1).bucket("b")).expect("a bucket");
    cluster.run(bucket.execute(quorate_files::Command::Sweep)).expect("a sweep");
    cluster.pass(OPTIONS.repair_ms + 500);
}

#[test]
fn only_the_deletion_of_a_bucket_begins_a_round() {
    let cluster = Cluster::start(3, OPTIONS);
    let (files, rounds) = (cluster.files(1), || cluster.files(2).report().repairs_begun);
    let before = rounds();
    for name in ["c", "d", "e"] {
        cluster.run(files.create_bucket(name)).expect("a bucket");
        cluster.pass(1_000);
    }
    assert_eq!(rounds(), before);
    cluster.run(cluster.upload(1, "never committed", b"data")).expect("an upload");
    cluster.run(files.delete_bucket("b")).expect("it is empty");
    cluster.pass(1_000);
    assert_eq!((rounds(), cluster.block_count(2)), (before + 1, 0));
}

#[test]
fn a_deletion_succeeds_if_another_member_completes_it() {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.world().overtakes_close = true;
    assert_eq!(cluster.run(cluster.files(1).delete_bucket("b")), Ok(()));
}

#[test]
fn a_bucket_that_has_not_changed_is_not_asked_again() {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.put(1, "k", b"data").expect("a put");
    (0..4).for_each(|_| next_epoch(&cluster));
    let queries = cluster.world().queries;
    (0..3).for_each(|_| next_epoch(&cluster));
    assert_eq!(cluster.world().queries, queries);

    // An upload that is never committed adds a block without changing the bucket. The sweep
    // must still remove that block.
    cluster.run(cluster.upload(1, "never committed", b"data")).expect("an upload");
    (0..3).for_each(|_| next_epoch(&cluster));
    assert_eq!(cluster.block_count(2), 1);
    assert!(cluster.has_logged(2, "the sweep of blocks ends: 1 removed"));
}

#[test]
fn a_bucket_without_a_majority_does_not_hold_up_moves() {
    let cluster = Cluster::start(4, OPTIONS);
    (0..8).for_each(|key| _ = cluster.put(1, &key.to_string(), b"data").expect("a put"));
    let directory = cluster.directory();
    cluster.world().silent.insert(directory.last_id());
    let volumes = directory.of_kind(GroupKind::Volume);
    let placed = volumes.map(|(_, volume)| Placement { id: volume.id, replicas: vec![1, 2, 3] });
    assert!(cluster.block_count(4) > 0);
    cluster.commit(Command::Keyspace(DirectoryChange::Place(placed.collect())));
    cluster.pass(120_000);
    assert_eq!([1, 2, 3, 4].map(|id| cluster.block_count(id)), [8, 8, 8, 0]);
    assert!(cluster.directory().iter().all(|(_, group)| group.is_settled()));
    for line in ["moves begin", "the hand-over of volume", "have ended"] {
        assert!(cluster.has_logged(4, line), "{line}");
    }
}

#[test]
fn blocks_stay_while_a_download_uses_them() {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.put(1, "k", &[7; 40]).expect("a put");
    let mut download = cluster.download(2, "k");
    let mut bucket = cluster.run(cluster.files(1).bucket("b")).expect("a bucket");
    let delete = Delete { key: "k".into(), version: None, condition: Condition::Always };
    cluster.run(bucket.change(Operation::Delete(delete))).expect("a delete");
    for _ in 0..10 {
        assert_eq!(cluster.run(download.next()), Ok(Some(vec![7; 4].into())));
        next_epoch(&cluster);
    }
    (0..2).for_each(|_| sweep(&cluster));
    assert_eq!(cluster.block_count(2), 0);
}

#[test]
fn a_slow_scrub_goes_on_after_a_restart() {
    let cluster = Cluster::start(1, Options { volumes: 1, scrub_ms: 100_000, ..OPTIONS });
    cluster.put(1, "k", &[7; 4_000]).expect("a put");
    let turn_begins_in_ms = 100_000 - cluster.world().now_ms;
    cluster.pass(turn_begins_in_ms);
    cluster.machine(1, |machine| machine.reads.clear());
    // Between two restarts the scrub has time for at most 400 of the 1,000 blocks. So it reads them all only
    // if it resumes where it has stopped.
    for _ in 0..4 {
        cluster.pass(4_000);
        cluster.restart(1);
    }
    assert_eq!(cluster.machine(1, |machine| BTreeSet::from_iter(&machine.reads).len()), 1_000);
}

#[test]
fn a_replica_that_joins_between_an_upload_and_its_commit_gets_a_hint() {
    let cluster = Cluster::start(3, OPTIONS);
    let place = |replicas: &[u64]| {
        let directory = cluster.directory();
        let volumes = directory.of_kind(GroupKind::Volume);
        let placed = volumes.map(|(_, volume)| Placement { id: volume.id, replicas: replicas.into() });
        cluster.commit(Command::Keyspace(DirectoryChange::Place(placed.collect())));
        cluster.pass(3_000);
    };
    place(&[1, 2]);
    let (mut bucket, put) = cluster.run(cluster.upload(1, "k", b"data")).expect("an upload");
    place(&[1, 2, 3]);
    cluster.run(bucket.change(put)).expect("a commit");
    cluster.pass(2_000);
    assert_eq!(cluster.block_count(3), 1);
}
