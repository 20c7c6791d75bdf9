//! A client never receives a damaged block, and members repair the blocks that are damaged or lost.

use std::time::Instant;

use quorate_protocol::Random;

use super::packs;
use super::store::{BLOCK_BYTES, BUCKET, Objects, Store, block_count, scaled, small_blobs};

quorate_harness::under_each_protocol!(lost_disks_are_filled_again);

/// Returns a cluster in which every member has every block, with its objects and the keys of their blocks.
fn filled(protocol: &str) -> (Store, Objects, Vec<packs::Key>) {
    let store = Store::start(protocol);
    let mut objects = small_blobs("", scaled(97, 997));
    objects.extend([("inline".into(), 100), ("large".into(), 2 * BLOCK_BYTES + 100_000)]);
    store.fill(BUCKET, &objects);
    let blocks = store.await_copies(block_count(&objects));
    (store, objects, blocks)
}

/// Changes a byte in every block of a member. Returns the number of blocks.
fn damage_all(store: &Store, at: usize) -> usize {
    let (blocks, mut random) = (packs::blocks(&store.files_dir(at)), Random::new(at as u64));
    blocks.iter().for_each(|block| block.damage(random.next_u64()));
    blocks.len()
}

/// Asserts that member `at` has an intact copy of every object. To that end it deletes the blocks of both
/// other members, and then reads all objects.
fn verify_alone(store: &mut Store, at: usize, objects: &Objects) {
    for other in (0..3).filter(|other| *other != at) {
        store.cluster.kill(other);
        std::fs::remove_dir_all(store.files_dir(other)).expect("removed");
    }
    store.cluster.launch_with((at + 1) % 3, &["--replace-lost-files"]);
    store.cluster.await_ready((at + 1) % 3);
    store.verify(at, BUCKET, objects);
}

#[test]
fn damaged_blocks_are_never_read_and_one_scrub_repairs_them() {
    let (mut store, objects, _) = filled("raft");
    let damaged = damage_all(&store, 0);
    store.verify(0, BUCKET, &objects);
    assert_eq!(store.report(0)["damaged"], damaged, "it reads its own blocks first");

    // Repair member 0 first, and then damage the blocks of member 1. No client reads them, so only the scrub
    // can find that damage.
    store.cluster.ok(0, &["files", "scrub"]);
    let (damaged, begun) = (damage_all(&store, 1), Instant::now());
    store.cluster.ok(0, &["files", "scrub"]);
    println!("a scrub repairs {damaged} blocks in {:.1?}", begun.elapsed());
    let report = store.report(1);
    assert!(report["damaged"] == damaged && report["missing"] == 0, "{report}");
    verify_alone(&mut store, 1, &objects);
}

fn lost_disks_are_filled_again(protocol: &str) {
    let (mut store, objects, blocks) = filled(protocol);
    store.cluster.kill(0);
    std::fs::remove_dir_all(store.files_dir(0)).expect("removed");
    store.cluster.launch_with(0, &["--replace-lost-files"]);
    store.cluster.await_ready(0);
    println!("a lost folder has its {} blocks after {:.1?}", blocks.len(), store.await_blocks(0, &blocks));

    store.cluster.kill(1);
    std::fs::remove_dir_all(store.cluster.data_dir(1)).expect("removed");
    store.cluster.await_write(&[0]);
    store.cluster.launch_with(1, &["--replace-lost-disk"]);
    let begun = Instant::now();
    store.cluster.await_ready(1);
    store.verify(1, BUCKET, &objects);
    store.await_blocks(1, &blocks);
    println!("a replaced disk has them {:.1?} after its start", begun.elapsed());
    super::moves::await_settled(&store, 0);
    verify_alone(&mut store, 1, &objects);
}

#[test]
fn packs_that_are_deleted_under_a_running_member_are_fetched_again() {
    let (store, _, blocks) = filled("raft");
    for file in std::fs::read_dir(store.files_dir(1)).expect("a folder").flatten() {
        if file.file_name().to_string_lossy().starts_with("pack-") {
            std::fs::remove_file(file.path()).expect("removed");
        }
    }
    store.await_blocks(1, &blocks);
}
