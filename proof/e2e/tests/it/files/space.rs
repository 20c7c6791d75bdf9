//! Tests that the space of deleted data is reclaimed, and that a full disk stops only uploads.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_harness::s3::{Condition, Request};
use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::durability::Multipart;
use super::outages::said;
use super::packs;
use super::store::{
    BLOCK_BYTES, BUCKET, INLINE_BYTES, Objects, Store, block_count, content, scaled, small_blobs,
};
use crate::http::get;

fn sweep_twice(store: &Store) {
    (0..2).for_each(|_| _ = store.cluster.ok(0, &["files", "sweep"]));
}

/// Creates orphaned blocks, in every way that a client can. `taken` is a key that exists.
fn break_uploads(store: &Store, taken: &str) {
    let (mut roaming, part) = (store.roaming(0), content("part", 100_000));
    let before = store.blocks(0).len();
    let cut = content("cut", 2 * BLOCK_BYTES + 100);
    let request =
        Request::new("PUT", &format!("/{BUCKET}/cut")).header("content-length", "9999999").body(&cut);
    roaming.once(|client| client.abandon(&request)).expect("sent");
    wait_until!(store.blocks(0).len() > before, TIMEOUT, "the upload that was cut has left no block");

    let refused = roaming.once(|client| client.put_if(BUCKET, taken, &part, Condition::Absent));
    assert_eq!(refused.expect_err("the key exists").status(), Some(412));
    roaming.retry(|client| client.put(BUCKET, "overwritten", &part));
    roaming.retry(|client| client.put(BUCKET, "overwritten", b""));
    roaming.retry(|client| client.delete(BUCKET, "overwritten"));

    let mut aborted = Multipart::begin(&mut roaming, BUCKET, "aborted");
    aborted.add(&mut roaming, &part);
    roaming.retry(|client| client.send(&aborted.request("DELETE")));
    store.create_bucket("deleted");
    Multipart::begin(&mut roaming, "deleted", "unfinished").add(&mut roaming, &part);
    roaming.retry(|client| client.send(&Request::new("DELETE", "/deleted")));
}

#[test]
fn two_sweeps_leave_no_garbage_and_free_its_space() {
    let store = Store::start("raft");
    let mut objects = small_blobs("", scaled(50, 2_000));
    objects.extend((0..scaled(2, 20)).map(|number| (format!("large-{number}"), 2 * BLOCK_BYTES)));
    store.fill(BUCKET, &objects);
    let live = store.await_copies(block_count(&objects));
    break_uploads(&store, "large-0");
    let allocated = || (0..3).map(|at| packs::allocated_bytes(&store.files_dir(at))).sum::<u64>();
    let before = allocated();
    sweep_twice(&store);
    (0..3).for_each(|at| assert!(store.blocks(at) == live, "m{at} has {} blocks", store.blocks(at).len()));
    store.verify(1, BUCKET, &objects);

    let mut roaming = store.roaming(0);
    objects.keys().for_each(|key| roaming.retry(|client| client.delete(BUCKET, key)));
    sweep_twice(&store);
    (0..3).for_each(|at| assert_eq!(store.blocks(at).len(), 0, "m{at}"));
    println!("{} of {before} bytes are still allocated", allocated());
    assert!(allocated() <= before / 20);
}

/// Returns the space that the state files of all groups of a member take.
fn state_bytes(data_dir: &Path) -> u64 {
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let groups = entries(data_dir).filter(|entry| entry.file_name().to_string_lossy().starts_with("state"));
    let files = groups.flat_map(|group| entries(&group.path()));
    files.flat_map(|file| file.metadata()).map(|file| file.blocks() * 512).sum()
}

/// The space that members leave free on a small disk.
pub const RESERVE_BYTES: u64 = 16 << 20;

pub fn used_bytes(store: &Store, at: usize) -> u64 {
    let disk = rustix::fs::statvfs(store.cluster.data_dir(at)).expect("a file system");
    (disk.f_blocks - disk.f_bfree) * disk.f_frsize
}

#[test]
fn a_full_disk_refuses_uploads_and_takes_puts() {
    let mut cluster = Cluster::prepare(Store::setup(3, "raft"));
    let mount = |at| Tmpfs::mount(&cluster.data_dir(at), 256 << 20);
    let Some(disks) = (0..3).map(mount).collect::<Option<Vec<Tmpfs>>>() else {
        return;
    };
    cluster.start_all();
    let store = Store::of(cluster);
    // Rebind `disks`, so that they are dropped, and unmounted, before the cluster removes its directories.
    let disks = { disks };
    (0..3).for_each(|at| disks[at].resize(used_bytes(&store, at) + RESERVE_BYTES + (scaled(6, 100) << 20)));

    let (mut roaming, mut objects) = (store.roaming(0), Objects::new());
    let refusal = (0..1_000).find_map(|number| {
        let key = number.to_string();
        let result = roaming.once(|client| client.put(BUCKET, &key, &content(&key, BLOCK_BYTES)));
        result.map(|_| objects.insert(key, BLOCK_BYTES)).err()
    });
    let refusal = refusal.expect("the disks get full");
    println!("after {} MiB: {refusal}", objects.len());
    assert!(refusal.status() == Some(507) && refusal.to_string().contains("full") && objects.len() > 1);
    for at in 0..3 {
        let refused = store.cluster.s3(at).put(BUCKET, "more", &content("more", 3 * BLOCK_BYTES));
        assert_eq!(refused.expect_err("it is full").status(), Some(507));
        (0..10).for_each(|number| _ = store.cluster.ok(at, &["put", &format!("key-{number}"), "value"]));
    }
    assert!((0..3).any(|at| store.report(at)["full"] == true), "{}", store.status(0));
    store.verify(0, BUCKET, &objects);

    objects.keys().for_each(|key| roaming.retry(|client| client.delete(BUCKET, key)));
    sweep_twice(&store);
    let again = content("again", BLOCK_BYTES);
    wait_until!(roaming.once(|client| client.put(BUCKET, "again", &again)).is_ok(), TIMEOUT, "it stays full");
    store.verify(2, BUCKET, &[("again".into(), BLOCK_BYTES)].into());
}

#[test]
fn the_metrics_and_the_status_show_the_space_of_a_disk() {
    const SIZE: u64 = 256 << 20;
    let mut cluster = Cluster::prepare(Store::setup(1, "raft"));
    let Some(disk) = Tmpfs::mount(&cluster.data_dir(0), SIZE) else { return };
    cluster.start_all();
    let figure = |name: &str| {
        let metrics = get(&cluster.endpoint(0), "/metrics").body;
        let prefix = format!("quorate_disk_{name}_bytes{{disk=\"data\"}} ");
        metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse::<u64>().ok()).unwrap_or(0)
    };
    let findings = || said(&cluster.run(&[0], &["status"]));
    wait_until!(figure("used") > 0 && figure("used") + figure("free") == SIZE, TIMEOUT, "{}", figure("free"));
    assert!(!findings().contains("% full"), "{}", findings());

    disk.fill();
    wait_until!(figure("used") > SIZE / 10 * 9 && figure("free") < SIZE / 10, TIMEOUT, "{}", figure("free"));
    wait_until!(findings().contains("A disk of m0 is "), TIMEOUT, "{}", findings());
    cluster.kill(0);
}

mod long {
    use super::*;

    /// Small objects are stored inline, in the bucket's state file. A deleted object stays in the bucket's
    /// history for two sweeps, so only the third sweep frees its space.
    #[test]
    fn three_sweeps_free_the_space_of_small_objects() {
        let store = Store::start("raft");
        let allocated = || (0..3).map(|at| state_bytes(&store.cluster.data_dir(at))).sum::<u64>();
        let (empty, count) = (allocated(), scaled(2_000, 20_000));
        let objects: Objects = (0..count).map(|number| (number.to_string(), INLINE_BYTES)).collect();
        store.fill(BUCKET, &objects);
        wait_until!(
            allocated() > empty + (3 * count * INLINE_BYTES) as u64,
            TIMEOUT,
            "they are not in the files"
        );
        let (before, mut roaming) = (allocated(), store.roaming(0));
        for keys in Vec::from_iter(objects.keys()).chunks(1_000) {
            let keys: String = keys.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
            let xml = format!("<Delete>{keys}</Delete>");
            let request =
                Request::new("POST", &format!("/{BUCKET}")).query("delete", "").body(xml.as_bytes());
            roaming.retry(|client| client.send(&request));
        }
        (0..3).for_each(|_| _ = store.cluster.ok(0, &["files", "sweep"]));
        wait_until!(
            allocated() <= empty + before / 20,
            TIMEOUT,
            "{} of {before} bytes are left",
            allocated()
        );
        println!("{} of {before} bytes are still allocated, {empty} were at first", allocated());
    }
}
