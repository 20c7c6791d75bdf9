//! Blocks that cannot be found for a while are neither given up nor called lost.

use std::fs;
use std::path::Path;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::{Value, json};

use super::outages::said;
use super::store::{BUCKET, Store, small_blobs};

/// Makes the packs of a folder unreadable, by links that lead to themselves. Returns what undoes this.
fn make_unreadable(folder: &Path) -> impl FnOnce() + use<> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    let packs = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("pack-"));
    let moves = Vec::from_iter(packs.map(|pack| (pack.path(), folder.with_file_name(pack.file_name()))));
    for (pack, aside) in &moves {
        fs::rename(pack, aside).expect("moved");
        std::os::unix::fs::symlink(pack, pack).expect("linked");
    }
    move || moves.iter().for_each(|(pack, aside)| fs::rename(aside, pack).expect("moved"))
}

#[test]
fn objects_in_unreadable_packs_are_not_examined_and_a_scrub_brings_them_back() {
    let mut store = Store::of(Cluster::start(Store::setup(1, "raft")));
    let objects = small_blobs("", 5);
    store.fill(BUCKET, &objects);
    store.cluster.stop(0);
    let restore = make_unreadable(&store.files_dir(0));
    store.cluster.restart(0);
    store.roaming(0).retry(|client| client.get(BUCKET, "absent"));

    let lost = store.cluster.run(&[0], &["files", "lost", "-w", "json"]);
    let listed: Value = serde_json::from_slice(&lost.stdout).expect("JSON");
    assert!(listed["objects"] == json!([]) && said(&lost).contains("not examined"), "{lost:?}");
    let findings = || said(&store.cluster.run(&[0], &["status"]));
    wait_until!(findings().contains("cannot be read"), TIMEOUT, "{}", findings());
    assert!(said(&store.cluster.run(&[0], &["files", "scrub"])).contains("cannot be read"));

    restore();
    assert!(store.cluster.ok(0, &["files", "scrub"]).starts_with("5 blocks verified"));
    store.verify(0, BUCKET, &objects);
    store.cluster.ok(0, &["files", "lost"]);
}
