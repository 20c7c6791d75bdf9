//! Blocks that cannot be found for a while are neither given up nor called lost.

use std::fs;
use std::path::Path;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::{Value, json};

use super::erasure::{convert, replace_files};
use super::lost_members::{holders_of, lost_objects};
use super::moves::await_settled;
use super::outages::{said, status};
use super::store::{BUCKET, Store, small_blobs};
use crate::common::{Process, quorate};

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

#[test]
fn objects_are_not_called_lost_while_their_holder_is_only_down() {
    let mut store = Store::start("raft");
    store.cluster.kill(1);
    let objects = small_blobs("", 3);
    store.fill(BUCKET, &objects);
    store.cluster.kill(2);
    store.cluster.kill(0);
    fs::remove_dir_all(store.files_dir(0)).expect("removed");
    store.cluster.launch_with(0, &["--replace-lost-files"]);
    store.cluster.restart(1);
    store.cluster.await_ready(0);
    store.roaming(0).retry(|client| client.get(BUCKET, "absent"));

    let lost = store.cluster.run(&[0], &["files", "lost", "-w", "json"]);
    let listed: Value = serde_json::from_slice(&lost.stdout).expect("JSON");
    assert!(listed["objects"] == json!([]) && said(&lost).contains("does not answer"), "{lost:?}");
    let plan = store.cluster.retry(&[0], &["recover", "m2", "-w", "json"], TIMEOUT);
    let plan: Value = serde_json::from_str(&plan).expect("JSON");
    assert_eq!(lost_objects(&plan["losses"]), objects.keys().cloned().collect());

    store.cluster.restart(2);
    store.cluster.retry(&[0], &["files", "lost"], TIMEOUT);
    store.verify(2, BUCKET, &objects);
}

mod long {
    use super::*;

    fn assert_removal_is_refused(store: &Store, at: usize, member: usize) {
        let removal = store.cluster.run(&[at], &["member", "remove", &format!("m{member}")]);
        assert!(!removal.status.success() && said(&removal).contains("objects"), "{removal:?}");
    }

    #[test]
    fn a_stopped_member_is_not_removed_with_the_last_copies_of_volumes_that_have_moved_away() {
        let mut store = Store::of(Cluster::start(Store::setup(4, "raft")));
        let objects = small_blobs("", 20);
        store.fill(BUCKET, &objects);
        await_settled(&store, 0);
        store.cluster.kill(3);
        store.cluster.retry(&[0], &["node", "drain", "m3"], 3 * TIMEOUT);
        (0..3).for_each(|at| store.cluster.kill(at));
        (0..3).for_each(|at| fs::remove_dir_all(store.files_dir(at)).expect("removed"));
        (0..3).for_each(|at| store.cluster.launch_with(at, &["--replace-lost-files"]));
        (0..3).for_each(|at| store.cluster.await_ready(at));
        store.roaming(0).retry(|client| client.get(BUCKET, "absent"));
        assert_removal_is_refused(&store, 0, 3);
    }

    #[test]
    fn no_volume_forgets_a_stopped_holder_while_a_bucket_has_no_majority() {
        let mut store = Store::of(Cluster::start(Store::setup(6, "raft")));
        store.cluster.ok(0, &["files", "bucket", "create", "alone", "--replicas=1"]);
        let objects = small_blobs("", 100);
        store.fill("alone", &objects);
        store.cluster.retry(&[0], &["files", "erasure", "2+2"], TIMEOUT);
        convert(&store);
        await_settled(&store, 0);
        let owner = holders_of(&status(&store.cluster, 0), "alone")[0];
        let [stopped, emptied, at] = [1, 2, 3].map(|step| (owner + step) % 6);
        let volumes = store.report(stopped)["volumes"].as_u64().expect("a number");
        [owner, stopped].into_iter().for_each(|at| store.cluster.kill(at));
        replace_files(&mut store, emptied);
        store.cluster.await_write(&[at]);
        assert_removal_is_refused(&store, at, stopped);

        // The new holders store fragments only once they have stopped waiting for the bucket's list.
        let pieces = || (0..6).map(|at| store.blocks(at).len()).sum::<usize>();
        let before = pieces();
        let words = ["node", "drain", &format!("m{stopped}"), "--endpoints", &store.cluster.endpoints()[at]];
        let mut drain = Process::start(quorate().args(words));
        wait_until!(pieces() > before, 3 * TIMEOUT, "{}", drain.everything());
        // Each scrub waits for a round of repair at every member.
        (0..5).for_each(|_| _ = store.cluster.run(&[at], &["files", "scrub"]));
        drain.kill();
        let now = store.status(at);
        let mut rows = now["members"].as_array().expect("a list").iter();
        let row = rows.find(|row| row["name"] == format!("m{stopped}")).expect("a row");
        let held = row["volumes"].as_u64().zip(now["moving"].as_u64()).map(|(kept, moving)| kept + moving);
        assert!(held >= Some(volumes), "of {volumes}: {now}");
        assert_removal_is_refused(&store, at, stopped);

        [owner, stopped].into_iter().for_each(|at| store.cluster.restart(at));
        store.cluster.retry(&[at], &["node", "drain", &format!("m{stopped}")], 3 * TIMEOUT);
        store.verify(at, "alone", &objects);
    }
}
