//! Tests the comparison of a bucket's replicas. A replica that differs must be detected and can be replaced,
//! and no intact replica may be reported.

use std::fs;
use std::path::PathBuf;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kv::{Record, Revision, Storage};
use serde_json::json;

use super::monitoring::metric;
use super::store::{BUCKET, Store, small_blobs};

pub const FLAG: &str = "--corrupt-check-time=200ms";

/// Waits until the members have compared their replicas of buckets several more times, and asserts that no
/// running member has logged a difference.
pub fn assert_all_agree(cluster: &Cluster) {
    let total = || (0..3).map(|at| metric(cluster, at, "quorate_files_comparisons_total")).sum::<u64>();
    let before = total();
    wait_until!(total() > before + 12, TIMEOUT, "{} comparisons", total() - before);
    for at in 0..3 {
        let log = cluster.member(at).said();
        assert!(!log.contains(" differ"), "{log}");
    }
}

/// Replaces `old` by `new` in an object in a stopped member's state, keeping the checksums valid. Returns the
/// folder of that state.
fn falsify(cluster: &Cluster, at: usize, old: &[u8], new: &[u8]) -> PathBuf {
    let folders = fs::read_dir(cluster.data_dir(at)).expect("a directory").flatten();
    for folder in folders.filter(|it| it.file_name().to_string_lossy().starts_with("state-")) {
        let mut state = quorate_storage::Store::open(&folder.path(), &Default::default()).expect("a state");
        let mut records = Vec::new();
        state.scan(Revision::default(), &mut |revision, mut record| {
            if let Record::Put(put) = &mut record
                && let Some(start) = put.value.windows(old.len()).position(|it| it == old)
            {
                put.value = [&put.value[..start], new, &put.value[start + old.len()..]].concat().into();
            } else if records.is_empty() {
                return true;
            }
            records.push((revision, record));
            true
        });
        if !records.is_empty() {
            // Records can only be appended, so remove the changed record and all later ones, and insert them
            // again.
            state.remove(&Vec::from_iter(records.iter().map(|(revision, _)| *revision)));
            state.checkpoint(true).expect("a disk");
            records.into_iter().for_each(|(revision, record)| state.insert(revision, record));
            state.checkpoint(true).expect("a disk");
            return folder.path();
        }
    }
    panic!("no state has the object");
}

#[test]
fn only_a_replica_that_differs_is_reported_and_it_does_not_serve_until_it_is_replaced() {
    let mut store = Store::of(Cluster::start(Store::setup(3, "raft").flag(FLAG)));
    // Sweep several times, because only the third sweep begins to compact the bucket's history.
    for _ in 0..4 {
        store.fill(BUCKET, &small_blobs("a", 8));
        store.cluster.retry(&[0], &["files", "sweep"], TIMEOUT);
    }
    let backup = store.cluster.home().join("backup").display().to_string();
    store.cluster.retry(&[0], &["backup", &backup], TIMEOUT);
    store.cluster.retry(&[0], &["restore", &backup, "--only", BUCKET, "--as", "restored"], TIMEOUT);
    let quiescent = || metric(&store.cluster, 0, "quorate_replicas_quiescent");
    wait_until!(quiescent() == 3, TIMEOUT, "{} of the buckets rest", quiescent());
    assert_all_agree(&store.cluster);

    store.roaming(0).retry(|client| client.put(BUCKET, "key", b"the right bytes"));
    let assert_right = |cluster: &Cluster| {
        let mut found = None;
        let mut read = || cluster.s3(2).get(BUCKET, "key").map(|it| found = it);
        wait_until!(read().is_ok(), TIMEOUT, "{:?}", read());
        assert_eq!(found.expect("an object").text(), "the right bytes");
    };
    assert_right(&store.cluster);
    store.cluster.stop(2);
    let folder = falsify(&store.cluster, 2, b"the right bytes", b"the wrong bytes");
    store.cluster.restart(2);
    wait_until!(store.report(2)["diverged"] == json!([BUCKET]), TIMEOUT, "{}", store.status(0));
    assert_eq!([0, 1, 2].map(|at| metric(&store.cluster, at, "quorate_files_differing_buckets")), [0, 0, 1]);
    assert_right(&store.cluster);
    store.cluster.member_mut(2).says(&format!("move {} out", folder.display()));
    assert!(!store.cluster.run(&[0], &["node", "can-stop", "m1"]).status.success());

    // No comparison takes place after this restart, so only the member's own record says that it differs.
    store.cluster.kill(2);
    [0, 1].into_iter().for_each(|at| store.cluster.hang(at, true));
    store.cluster.launch(2);
    store.cluster.member_mut(2).says(&format!("move {} out", folder.display()));
    [0, 1].into_iter().for_each(|at| store.cluster.hang(at, false));
    store.cluster.await_ready(2);
    assert_right(&store.cluster);

    store.cluster.retry(&[0], &["node", "can-stop", "m2"], TIMEOUT);
    store.cluster.stop(2);
    fs::rename(folder, store.cluster.home().join("diverged")).expect("a folder");
    store.cluster.restart(2);
    store.cluster.retry(&[0], &["node", "can-stop", "m1"], TIMEOUT);
    assert_right(&store.cluster);
    assert_all_agree(&store.cluster);
}

#[test]
fn replicas_that_differ_serve_nothing_until_a_majority_agrees() {
    let mut store = Store::of(Cluster::start(Store::setup(3, "raft").flag(FLAG)));
    store.roaming(0).retry(|client| client.put(BUCKET, "key", b"the right bytes"));
    let read = |cluster: &Cluster, at| cluster.s3(at).get(BUCKET, "key").map(|it| it.map(|it| it.text()));
    let is_right = |cluster: &Cluster, at| read(cluster, at).is_ok_and(|it| it.unwrap() == "the right bytes");
    (0..3).for_each(|at| wait_until!(is_right(&store.cluster, at), TIMEOUT, "m{at} does not serve"));
    [1, 2].into_iter().for_each(|at| store.cluster.stop(at));
    falsify(&store.cluster, 2, b"the right bytes", b"the wrong bytes");
    store.cluster.restart(2);
    [0, 2].into_iter().for_each(|at| store.cluster.member_mut(at).says("no majority agrees"));
    assert!(read(&store.cluster, 2).is_err(), "{:?}", read(&store.cluster, 2));
    let status = || String::from_utf8_lossy(&store.cluster.run(&[0], &["status"]).stderr).into_owned();
    wait_until!(status().contains("the replicas differ"), TIMEOUT, "{}", status());

    // No comparison takes place after this restart.
    [0, 2].into_iter().for_each(|at| store.cluster.kill(at));
    store.cluster.launch(2);
    store.cluster.member_mut(2).says("no majority agrees");
    store.cluster.start_all();
    store.cluster.member_mut(0).says("this replica agrees with the majority");
    (0..3).for_each(|at| wait_until!(is_right(&store.cluster, at), TIMEOUT, "m{at} does not serve"));
}
