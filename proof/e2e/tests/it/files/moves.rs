//! Members that hold buckets join and leave, and clients do not notice.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_harness::s3::{Client, Failure};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::Value;

use super::store::{
    BUCKET, INLINE_BYTES, Objects, Roaming, SetOnDrop, Store, block_count, content, scaled, small_blobs,
};

/// The bucket that clients write to while members join or leave. Meanwhile they only read from [`BUCKET`].
const BUSY: &str = "busy";

/// Waits until all moves of volumes and bucket replicas have settled, and no block is missing.
pub fn await_settled(store: &Store, at: usize) {
    let all_zero =
        |rows: &Value, field: &str| rows.as_array().expect("a list").iter().all(|row| row[field] == 0);
    let is_settled = || {
        std::thread::sleep(Duration::from_millis(100));
        let (files, nodes) =
            (store.status(at), store.cluster.retry(&[at], &["node", "list", "-w", "json"], TIMEOUT));
        let nodes: Value = serde_json::from_str(&nodes).expect("JSON");
        let members = files["members"].as_array().expect("a list");
        let is_counted = members.iter().all(|row| row["counted"] == true);
        is_counted
            && files["moving"] == 0
            && all_zero(&files["members"], "missing")
            && all_zero(&nodes["nodes"], "moving")
    };
    wait_until!(is_settled(), 5 * TIMEOUT, "{}", store.status(at));
}

fn within_two_attempts<T>(roaming: &mut Roaming, request: impl Fn(&mut Client) -> Result<T, Failure>) -> T {
    roaming.once(&request).unwrap_or_else(|first| {
        println!("a request has failed once: {first}");
        roaming.once(&request).unwrap_or_else(|second| panic!("it has failed twice: {first}; {second}"))
    })
}

/// Reads the old objects and writes new ones until `is_over` is set. Returns the objects that it has written.
fn load(mut roaming: Roaming, name: usize, old: &Objects, is_over: &AtomicBool) -> Objects {
    let mut written = Objects::new();
    for (key, size) in old.iter().cycle().take_while(|_| !is_over.load(Ordering::SeqCst)) {
        let read = within_two_attempts(&mut roaming, |client| client.get(BUCKET, key));
        assert!(read.is_some_and(|read| read.body == content(key, *size)), "{key} is wrong");
        let (key, size) = (format!("{name}/{}", written.len()), 100 + written.len() % 2 * INLINE_BYTES);
        within_two_attempts(&mut roaming, |client| client.put(BUSY, &key, &content(&key, size)));
        written.insert(key, size);
        std::thread::sleep(Duration::from_millis(scaled(50, 10)));
    }
    written
}

/// Runs `change` under load. Returns the objects that were written meanwhile.
fn under_load(store: &mut Store, name: usize, old: &Objects, change: impl FnOnce(&mut Store)) -> Objects {
    let (is_over, roaming) = (&AtomicBool::new(false), store.roaming(0));
    std::thread::scope(|scope| {
        let end = SetOnDrop(is_over);
        let client = scope.spawn(move || load(roaming, name, old, is_over));
        change(store);
        drop(end);
        client.join().expect("it succeeds")
    })
}

/// Waits until the members have three copies of each block. The remains of failed uploads are swept first.
fn await_three_copies(store: &Store, blocks: usize) {
    (0..2).for_each(|_| _ = store.cluster.ok(1, &["files", "sweep"]));
    let copies = || {
        let mut copies = BTreeMap::new();
        (0..4).flat_map(|at| store.blocks(at)).for_each(|key| *copies.entry(key).or_insert(0) += 1);
        copies.into_values().collect::<Vec<usize>>()
    };
    wait_until!(copies() == vec![3; blocks], TIMEOUT, "copies of {blocks} blocks: {:?}", copies());
}

fn a_new_member_gets_its_share_and_a_drained_one_keeps_nothing(protocol: &str) {
    let setup = Store::setup(4, protocol).flag("--strict-reconfig-check=false");
    let mut store = Store::of(Cluster::found(setup, 3));
    store.create_bucket(BUSY);
    let old = small_blobs("", scaled(100, 2_000));
    store.fill(BUCKET, &old);

    let mut written = under_load(&mut store, 0, &old, |store| {
        let begun = Instant::now();
        store.cluster.grow(3, 1, &[0, 1, 2, 3]);
        let share = store.status(1)["volumes"].as_u64().expect("a number") * 3 / 4;
        let volumes = || (0..4).map(|at| store.report(at)["volumes"].as_u64().expect("a number"));
        wait_until!(volumes().all(|count| count == share), 5 * TIMEOUT, "{}", store.status(1));
        await_settled(store, 1);
        println!("four members have {:?} volumes after {:.1?}", Vec::from_iter(volumes()), begun.elapsed());
    });
    await_three_copies(&store, old.len() + block_count(&written));
    assert!(store.blocks(3).len() > old.len() / 2, "the new member has {} blocks", store.blocks(3).len());
    // Read through all four members, including the one that has no replica of the bucket.
    (0..4).for_each(|at| store.verify(at, BUCKET, &old));

    let mut more = under_load(&mut store, 1, &old, |store| {
        let begun = Instant::now();
        store.cluster.ok(1, &["node", "drain", &store.cluster.id(0, 1)]);
        assert_eq!(store.blocks(0).len(), 0, "the drain has ended too early");
        println!("a member is drained after {:.1?}", begun.elapsed());
    });
    written.append(&mut more);
    await_three_copies(&store, old.len() + block_count(&written));
    assert_eq!(store.blocks(0).len(), 0);
    store.verify(0, BUSY, &written);

    store.cluster.ok(1, &["member", "remove", &store.cluster.id(0, 1)]);
    store.cluster.ends_as_removed(0);
    store.verify(3, BUCKET, &old);
}

mod long {
    use super::*;

    quorate_harness::under_each_protocol!(a_new_member_gets_its_share_and_a_drained_one_keeps_nothing);
}
