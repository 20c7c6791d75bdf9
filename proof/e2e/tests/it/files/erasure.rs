//! Tests erasure coding with real processes. What is stored is judged by the members' disks.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_harness::proxy::Proxies;
use quorate_harness::s3::Request;
use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, Setup, TIMEOUT, kafka, wait_until};
use quorate_protocol::Levels;
use serde_json::Value;

use super::encryption::write_keys;
use super::lost_members::lost_objects;
use super::moves::await_settled;
use super::outages::{await_health, said, status};
use super::packs;
use super::space::{RESERVE_BYTES, used_bytes};
use super::store::{BLOCK_BYTES, BUCKET, Objects, Store, block_count, content, scaled, small_blobs};
use crate::common::{Process, program, quorate};
use crate::released::{folder, levels, program_of};
use crate::zones::json;

fn setup(members: usize) -> Setup {
    Store::setup(members, "raft").at_highest_level()
}

/// Returns objects of whole blocks.
fn large_objects(count: usize, blocks: usize) -> Objects {
    (0..count).map(|number| (format!("large-{number}"), blocks * BLOCK_BYTES)).collect()
}

fn size_of(objects: &Objects) -> u64 {
    objects.values().sum::<usize>() as u64
}

fn set_code(store: &Store, code: &str) {
    store.cluster.retry(&[0], &["files", "erasure", code], TIMEOUT);
}

fn piece_count(store: &Store) -> usize {
    (0..store.cluster.len()).map(|at| store.blocks(at).len()).sum()
}

fn allocated_bytes(store: &Store, at: usize) -> u64 {
    packs::allocated_bytes(&store.files_dir(at))
}

/// Converts everything, and waits until no earlier code is left.
pub fn convert(store: &Store) {
    store.cluster.retry(&[0], &["files", "sweep", "--code"], 5 * TIMEOUT);
    let erasure = || store.status(0)["erasure"].clone();
    wait_until!(erasure()["earlier_codes"] == Value::Array(Vec::new()), 3 * TIMEOUT, "{}", erasure());
}

/// Starts members that have these objects under 4+2.
fn coded(cluster: Cluster, objects: &Objects) -> Store {
    let store = Store::of(cluster);
    store.fill(BUCKET, objects);
    set_code(&store, "4+2");
    convert(&store);
    assert_eq!(piece_count(&store), 6 * block_count(objects));
    store
}

/// Reads all objects through one member, whole and in ranges that cross fragments and blocks.
fn verify_with_ranges(store: &Store, at: usize, objects: &Objects) {
    store.verify(at, BUCKET, objects);
    let mut client = store.cluster.s3(at);
    for (key, size) in objects {
        let bytes = content(key, *size);
        for range in [0..1, size / 5..size * 3 / 5, size - 100..*size] {
            let read = client.get_range(BUCKET, key, range.start as u64..range.end as u64);
            assert!(read.is_ok_and(|read| read == bytes[range.clone()]), "{range:?} of {key} at m{at}");
        }
    }
}

/// Restarts a member without its blocks.
pub fn replace_files(store: &mut Store, at: usize) {
    store.cluster.kill(at);
    fs::remove_dir_all(store.files_dir(at)).expect("removed");
    store.cluster.launch_with(at, &["--replace-lost-files"]);
    store.cluster.await_ready(at);
}

#[test]
fn a_code_is_checked_and_its_data_survives_two_members() {
    let mut store = Store::of(Cluster::start(setup(5)));
    let mut objects = small_blobs("", 20);
    objects.insert("large".into(), 2 * BLOCK_BYTES + 1000);
    store.fill(BUCKET, &objects);
    assert_eq!(store.cluster.ok(0, &["files", "erasure"]), "Erasure coding is off.\n");
    for (code, why) in [("4+2", "the code 3+2 fits"), ("4+1", "3 replicas"), ("4", "such as 4+2")] {
        let refusal = said(&store.cluster.run(&[0], &["files", "erasure", code, "--rate", "1MB"]));
        assert!(refusal.contains(why), "{refusal}");
    }
    assert_eq!(json(&store.cluster, "files erasure")["rate_bytes"], Value::Null);
    set_code(&store, "3+2");
    convert(&store);
    assert_eq!(piece_count(&store), 5 * block_count(&objects));
    let erasure = json(&store.cluster, "files erasure");
    assert!(erasure["waiting_bytes"] == 0 && erasure["coded_bytes"].as_u64() >= Some(size_of(&objects)));
    let refusal = said(&store.cluster.run(&[0], &["node", "drain", "m4"]));
    assert!(refusal.contains("set a code with fewer fragments"), "{refusal}");

    // The bucket's records have three replicas, so two members lose only their blocks.
    replace_files(&mut store, 1);
    replace_files(&mut store, 2);
    verify_with_ranges(&store, 0, &objects);
    wait_until!(piece_count(&store) == 5 * block_count(&objects), TIMEOUT, "{}", store.status(0));
    assert_eq!(json(&store.cluster, "files scrub --deep")["replaced"], 0);

    (0..5).for_each(|at| store.cluster.kill(at));
    store.cluster.launch_with(0, &["--force-new-cluster"]);
    store.cluster.member_mut(0).ends_with(1, &["needs the fragments of 3 members"]);
    store.cluster.bury(0);
}

mod long {
    use super::*;

    const LOCKED: &str = "locked";

    #[test]
    fn a_cluster_with_too_many_replicas_for_any_code_is_told_so() {
        let cluster = Cluster::start(setup(5));
        cluster.ok(0, &["replicas", "5"]);
        let refusal = said(&cluster.run(&[0], &["files", "erasure", "3+2"]));
        assert!(refusal.contains("`quorate replicas 3` allows it"), "{refusal}");
    }

    /// Converts while a client reads and writes, and each member is killed once. Returns what was written.
    fn convert_under_kills(store: &mut Store, code: &str, objects: &Objects) -> Objects {
        // At this rate the conversion outlasts the kills.
        store.cluster.retry(&[0], &["files", "erasure", code, "--rate", "1MB"], TIMEOUT);
        let endpoints = store.cluster.endpoints().join(",");
        let written = store.under_kills(2, |thread, mut roaming, is_enough| {
            let mut written = Objects::new();
            for (key, size) in objects.iter().cycle().take_while(|_| !is_enough.load(Ordering::SeqCst)) {
                if thread == 0 {
                    // A member that has restarted must be told again to ignore the age of blobs.
                    let words = ["files", "sweep", "--code", "--endpoints", &endpoints];
                    let mut sweep = Process::start(quorate().args(words));
                    std::thread::sleep(Duration::from_secs(2));
                    sweep.kill();
                    continue;
                }
                let read = roaming.retry(|client| client.get(BUCKET, key));
                assert!(read.is_some_and(|read| read.body == content(key, *size)), "{key} is wrong");
                let key = format!("{code}/{}", written.len());
                roaming.retry(|client| client.put(BUCKET, &key, &content(&key, 10_000)));
                written.insert(key, 10_000);
            }
            written
        });
        store.cluster.retry(&[0], &["files", "erasure", "--rate", "1GB"], TIMEOUT);
        convert(store);
        written.into_iter().flatten().collect()
    }

    /// Starts seven members of release 0.4 that have these objects, a locked and encrypted one, and a topic
    /// with these records. Then upgrades them.
    fn upgraded(old: &Path, objects: &Objects, records: &[String]) -> Store {
        let master_key = write_keys(&old.with_file_name("master.key"), &[1]);
        let setup = Setup {
            level: Some(6),
            replicas: Some(3),
            ..Setup::new(old, 7).with_s3().with_kafka().flag(&master_key)
        };
        let mut store = Store::of(Cluster::start(setup));
        store.fill(BUCKET, objects);
        let lock = Request::new("PUT", "/locked").header("x-amz-bucket-object-lock-enabled", "true");
        store.roaming(0).retry(|client| client.send(&lock));
        let secret = content(LOCKED, 100_000);
        let put = Request::new("PUT", "/locked/secret")
            .header("x-amz-server-side-encryption", "AES256")
            .header("x-amz-object-lock-legal-hold", "ON")
            .body(&secret);
        store.roaming(0).retry(|client| client.send(&put));
        let mut client = kafka::Client::new(vec![store.cluster.kafka_port(0)]);
        client.create_topic("topic", 1, &[]);
        let mut producer = client.producer("topic", 0);
        records.iter().for_each(|record| _ = producer.send(&mut client, &[record]));
        for at in 0..7 {
            store.cluster.stop(at);
            store.cluster.set_binary(at, Path::new(program()));
            store.cluster.restart(at);
        }
        let table = || store.cluster.retry(&Vec::from_iter(0..7), &["upgrade"], TIMEOUT);
        wait_until!(levels(&table()) == [Levels::OWN.max; 7], TIMEOUT, "{}", table());
        store
    }

    #[test]
    fn data_of_release_0_4_is_converted_to_two_codes_and_back_under_kills() {
        let Some(release) = folder("-0.4") else { return };
        let directory = tempfile::tempdir().expect("a directory");
        let objects = large_objects(16, scaled(4, 16));
        let records = ["a", "b", "c"].map(|letter| letter.repeat(1_000_000));
        let mut store = upgraded(&program_of(&release, directory.path()), &objects, &records);
        let others = (100_000 + records.concat().len()) as u64;
        for (code, percent) in [("4+2", 155), ("3+2", 172), ("off", 305)] {
            let written = convert_under_kills(&mut store, code, &objects);
            store.verify(1, BUCKET, &objects.clone().into_iter().chain(written.clone()).collect());
            let secret = store.roaming(0).retry(|client| client.get(LOCKED, "secret")).expect("it exists");
            assert!(secret.body == content(LOCKED, 100_000));
            let ports = (0..7).map(|at| store.cluster.kafka_port(at)).collect();
            assert!(kafka::Client::new(ports).values("topic", 0) == records);

            written.keys().for_each(|key| store.roaming(0).retry(|client| client.delete(BUCKET, key)));
            await_settled(&store, 0);
            (0..2).for_each(|_| convert(&store));
            let taken = 100 * (0..7).map(|at| allocated_bytes(&store, at)).sum::<u64>();
            println!("under {code}, the data takes {}% of its size", taken / (size_of(&objects) + others));
            assert!(taken <= percent * (size_of(&objects) + others));
        }
        let pieces = Vec::from_iter((0..7).flat_map(|at| store.blocks(at)));
        assert_eq!(pieces.len(), 3 * BTreeSet::from_iter(&pieces).len(), "a fragment is left");
    }

    #[test]
    fn a_conversion_ends_on_full_disks() {
        let mut cluster = Cluster::prepare(setup(6));
        let mount = |at| Tmpfs::mount(&cluster.data_dir(at), 256 << 20);
        let Some(disks) = (0..6).map(mount).collect::<Option<Vec<Tmpfs>>>() else { return };
        cluster.start_all();
        cluster.await_level();
        let store = Store::of(cluster);
        // The disks must be unmounted before the cluster removes its directories.
        let disks = { disks };
        let mut objects = large_objects(48, 1);
        store.fill(BUCKET, &objects);
        wait_until!(piece_count(&store) == 3 * objects.len(), TIMEOUT, "{}", store.status(0));
        (0..6).for_each(|at| disks[at].resize(used_bytes(&store, at) + RESERVE_BYTES));
        let put = |key: &str| store.cluster.s3(0).put(BUCKET, key, &content(key, BLOCK_BYTES));
        let refusal = (0..100).find_map(|number| {
            let key = number.to_string();
            put(&key).map(|_| objects.insert(key, BLOCK_BYTES)).err()
        });
        assert_eq!(refusal.expect("the disks are full").status(), Some(507));
        set_code(&store, "4+2");
        // The refused upload may have left a block, which takes two sweeps.
        (0..3).for_each(|_| convert(&store));
        assert_eq!(piece_count(&store), 6 * objects.len());
        store.verify(0, BUCKET, &objects);
        wait_until!(put("more").is_ok(), TIMEOUT, "no room is freed");
    }

    #[test]
    fn any_two_members_can_be_lost_and_a_third_heals_what_it_took_along() {
        let mut objects = large_objects(4, 2);
        objects.extend(small_blobs("", 30));
        let mut store = coded(Cluster::start(setup(7)), &objects);
        let saved = store.cluster.home().join("saved");
        for (a, b) in (0..7).flat_map(|a| (a + 1..7).map(move |b| (a, b))) {
            // Every read of these members' blocks fails its checksum, until they are rebuilt.
            [a, b].iter().flat_map(|at| packs::blocks(&store.files_dir(*at))).for_each(|it| it.damage(0));
            verify_with_ranges(&store, (b + 1) % 7, &objects);
            store.cluster.retry(&[0], &["files", "scrub"], TIMEOUT);
            assert_eq!(piece_count(&store), 6 * block_count(&objects));
        }
        await_settled(&store, 0);
        let keys = Vec::from_iter((0..7).map(|at| store.blocks(at)));

        (0..3).for_each(|at| store.cluster.kill(at));
        fs::rename(store.files_dir(0), &saved).expect("moved");
        (1..3).for_each(|at| fs::remove_dir_all(store.files_dir(at)).expect("removed"));
        (0..3).for_each(|at| store.cluster.launch_with(at, &["--replace-lost-files"]));
        (0..3).for_each(|at| store.cluster.await_ready(at));
        store.roaming(0).retry(|client| client.get(BUCKET, "absent"));
        let is_unreadable = |key: &&String| store.cluster.s3(3).get(BUCKET, key).is_err();
        let unreadable = BTreeSet::from_iter(objects.keys().filter(is_unreadable).cloned());
        assert!((1..objects.len()).contains(&unreadable.len()), "{unreadable:?}");
        let lost = store.cluster.run(&[3], &["files", "lost", "-w", "json"]);
        assert_eq!(lost_objects(&serde_json::from_slice(&lost.stdout).expect("JSON")), unreadable);
        (0..2).for_each(|_| _ = store.cluster.run(&[3], &["files", "sweep"]));
        (3..7).for_each(|at| assert!(store.blocks(at) == keys[at], "m{at} has removed a fragment"));

        store.cluster.kill(0);
        fs::remove_dir_all(store.files_dir(0)).expect("removed");
        fs::rename(&saved, store.files_dir(0)).expect("moved");
        store.cluster.launch_with(0, &["--adopt-files-dir"]);
        store.cluster.await_ready(0);
        store.cluster.retry(&[0], &["files", "scrub"], TIMEOUT);
        verify_with_ranges(&store, 1, &objects);
        // Members that have looked for copies of the unreadable blocks may have made some.
        await_settled(&store, 0);
        convert(&store);
        assert_eq!(piece_count(&store), 6 * block_count(&objects));
    }

    #[test]
    fn a_zone_can_stop() {
        let mut cluster = Cluster::prepare(setup(7));
        (0..7).for_each(|at| cluster.launch_with(at, &[&format!("--zone=z{}", (at + 2) % 3)]));
        (0..7).for_each(|at| cluster.await_ready(at));
        cluster.await_level();
        let mut objects = small_blobs("", 60);
        objects.extend(large_objects(2, 2));
        let mut store = coded(cluster, &objects);
        let refusal = said(&store.cluster.run(&[0], &["files", "erasure", "5+2"]));
        assert!(refusal.contains("one zone") && refusal.contains("the code 4+2 fits"), "{refusal}");
        await_health(&store.cluster, 1);
        [0, 3, 6].into_iter().for_each(|at| store.cluster.kill(at));
        let later = small_blobs("later", 20);
        store.fill(BUCKET, &later);
        objects.extend(later);
        verify_with_ranges(&store, 1, &objects);
        wait_until!(status(&store.cluster, 1)["tolerance"] == 0, TIMEOUT, "{}", status(&store.cluster, 1));
    }

    #[test]
    fn a_rebuild_reads_k_fragments_and_a_drain_sends_each_once() {
        let objects = large_objects(64, 4);
        let mut cluster = Cluster::prepare(setup(7).proxied());
        let proxies = Proxies::start(&cluster).expect("free ports");
        cluster.start_all();
        cluster.await_level();
        let mut store = coded(cluster, &objects);
        await_settled(&store, 0);
        let keys = store.blocks(6);
        let bytes = (keys.len() * BLOCK_BYTES / 4) as f64;
        let before = proxies.sent_bytes();
        replace_files(&mut store, 6);
        store.await_blocks(6, &keys);
        let rebuild = (proxies.sent_bytes() - before) as f64 / bytes;

        let before = proxies.sent_bytes();
        store.cluster.ok(0, &["node", "drain", "m6"]);
        let drain = (proxies.sent_bytes() - before) as f64 / bytes;
        println!("a rebuild sends {rebuild:.2} times the member's bytes, and a drain {drain:.2} times");
        assert!((4.0..=4.4).contains(&rebuild) && (1.0..=2.2).contains(&drain));
        assert_eq!((store.blocks(6).len(), piece_count(&store)), (0, 6 * block_count(&objects)));
        store.cluster.ok(0, &["member", "remove", &store.cluster.id(6, 0)]);
        store.cluster.ends_as_removed(6);
        verify_with_ranges(&store, 0, &objects);
        let refusal = said(&store.cluster.run(&[0], &["member", "remove", &store.cluster.id(5, 0)]));
        assert!(refusal.contains("quorate node drain"), "{refusal}");
    }
}
