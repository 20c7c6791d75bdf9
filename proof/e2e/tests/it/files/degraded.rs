//! Tests the object store while one member has a full disk, hangs, or lacks blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::space::{RESERVE_BYTES, used_bytes};
use super::store::{BUCKET, Store, content, scaled, small_blobs};

/// Starts three members. The third has a full disk: its free space is below the reserve that a member always
/// leaves unused. The caller must drop the `Tmpfs` before the `Store`, so that it is unmounted before the
/// directories are removed.
fn with_a_full_member() -> Option<(Store, Tmpfs)> {
    let mut cluster = Cluster::prepare(Store::setup(3, "raft").flag("--strict-reconfig-check=false"));
    let disk = Tmpfs::mount(&cluster.data_dir(2), 256 << 20)?;
    cluster.start_all();
    let store = Store::of(cluster);
    disk.resize(used_bytes(&store, 2) + RESERVE_BYTES * 3 / 4);
    wait_until!(store.report(2)["full"] == true, TIMEOUT, "{}", store.status(0));
    Some((store, disk))
}

#[test]
fn a_full_member_stops_no_upload_and_the_others_stay_until_it_has_their_blocks() {
    let Some((mut store, disk)) = with_a_full_member() else { return };
    let objects = small_blobs("", 20);
    store.fill(BUCKET, &objects);
    store.cluster.ok(2, &["files", "key", "create", "another", "--read", BUCKET]);
    assert_ne!(store.report(2)["state"], "ok");
    wait_until!(store.report(2)["missing"] == 20, TIMEOUT, "{}", store.status(0));

    let ids = [0, 1].map(|at| store.cluster.id(at, 2));
    let refused = store.cluster.run(&[2], &["member", "remove", &ids[0]]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("quorate node drain"), "{refused:?}");

    disk.resize(256 << 20);
    for (at, id) in ids.iter().enumerate() {
        store.cluster.retry(&[2], &["member", "remove", id], TIMEOUT);
        store.cluster.ends_as_removed(at);
    }
    store.verify(2, BUCKET, &objects);
    store.cluster.kill(2);
}

#[test]
fn the_removal_of_a_dead_member_says_what_has_no_copy() {
    let Some((mut store, _disk)) = with_a_full_member() else { return };
    store.fill(BUCKET, &small_blobs("", 5));
    let id = store.cluster.id(0, 2);
    for block in super::packs::blocks(&store.files_dir(1)) {
        block.damage(0);
    }
    store.cluster.kill(0);
    store.cluster.await_write(&[1]);
    assert!(!store.cluster.run(&[1], &["files", "scrub"]).status.success());
    let removed = store.cluster.run(&[1], &["member", "remove", &id]);
    let said = String::from_utf8_lossy(&removed.stderr);
    // The removal must warn of the blocks that it affects. On a slow machine, counting them may time out, and
    // the warning then says so.
    let has_warned = said.contains("leaves 5 blocks") || said.contains("could not be counted");
    assert!(removed.status.success() && has_warned, "{removed:?}");
    store.cluster.kill(2);
}

/// Prints how much slower PUTs are while a member hangs, but does not assert a bound.
/// `services/s3/files/tests/it/faults.rs` asserts one, in virtual time.
#[test]
fn a_member_that_hangs_is_left_out_and_catches_up() {
    let store = Store::start("raft");
    let (count, mut roaming) = (scaled(20, 500), store.roaming(0));
    let mut client = store.cluster.s3(0);
    let mut median_put = |prefix: &str| {
        let mut put = |key: String| {
            let begun = Instant::now();
            wait_until!(client.put(BUCKET, &key, &content(&key, 20_000)).is_ok(), TIMEOUT, "{key}");
            begun.elapsed()
        };
        let mut times: Vec<Duration> = (0..count).map(|number| put(format!("{prefix}{number}"))).collect();
        times.sort_unstable();
        times[count / 2]
    };
    let usual = median_put("before");
    store.cluster.hang(2, true);
    wait_until!(store.cluster.log(0).contains("is connected but does not answer"), TIMEOUT, "no suspicion");
    let degraded = median_put("during");
    println!("a PUT of 20 KB takes {usual:.1?} with three members, and {degraded:.1?} while one hangs");
    store.cluster.hang(2, false);
    store.await_copies(2 * count);
    wait_until!(store.report(2)["state"] == "ok", TIMEOUT, "{}", store.status(0));
    assert_eq!(roaming.retry(|client| client.list_all(BUCKET, Default::default())).len(), 2 * count);
}

/// The balancer must not transfer a leadership to a member that hangs, because each attempt would stop the
/// group's writes for an election timeout.
#[test]
fn no_leadership_is_given_back_to_a_member_that_hangs() {
    let store = Store::start("raft");
    let names = ["one", "two", "three", "four", "five"];
    names.iter().for_each(|name| store.create_bucket(name));
    let transfer = "the leadership goes to member m2";
    store.cluster.hang(2, true);
    // On a busy machine, a member may have been suspected before, and have answered again. So look only at
    // the latest of these two log lines about member 2.
    let has_noticed = |at| {
        let log = store.cluster.log(at);
        let suspected = log.rfind("member m2 is connected but does not answer");
        suspected > log.rfind("member m2 answers requests for blocks again")
    };
    wait_until!(has_noticed(0) && has_noticed(1), TIMEOUT, "no suspicion");
    std::thread::sleep(Duration::from_secs(1));
    let transfers = || (0..2).map(|at| store.cluster.log(at).matches(transfer).count()).sum::<usize>();
    let (before, begun, mut client) = (transfers(), Instant::now(), store.cluster.s3(0));
    // Keep writing for longer than the longest interval between two runs of the leadership balancer.
    while begun.elapsed() < Duration::from_secs(6) {
        names.iter().for_each(|name| wait_until!(client.put(name, "k", b"").is_ok(), TIMEOUT, "{name}"));
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_eq!(transfers(), before);
    store.cluster.hang(2, false);
    wait_until!(transfers() > before, TIMEOUT, "it gets no leadership back");
}

/// A quiescent group sends no heartbeats. If its leader hangs, the group must still elect a new leader,
/// without waiting for the connections to time out. Otherwise the next request would have to wait for the
/// election.
#[test]
fn resting_buckets_elect_another_leader_when_theirs_hangs() {
    let store = Store::start("raft");
    ["one", "two", "three", "four", "five"].iter().for_each(|name| store.create_bucket(name));
    let leaderships = |at| -> BTreeSet<String> {
        let log = store.cluster.log(at);
        let changes = log.lines().filter_map(|line| line.split_once("role or leader changed group="));
        let roles: BTreeMap<&str, &str> =
            changes.filter_map(|(_, change)| change.split_once(" role=")).collect();
        roles.iter().filter(|(_, role)| role.starts_with("Leader")).map(|(id, _)| (*id).into()).collect()
    };
    let has_woken = |at| store.cluster.log(at).contains("the leader of a resting group does not answer");
    // A group becomes quiescent after 2 s, but does not report that, so the test can only sleep. On a busy
    // machine the group may still be active when its leader is paused, so there are several attempts.
    for _ in 0..5 {
        wait_until!(
            leaderships(2).iter().any(|group| group.contains("bucket")),
            TIMEOUT,
            "it leads no bucket"
        );
        std::thread::sleep(Duration::from_secs(4));
        store.cluster.hang(2, true);
        let orphans = leaderships(2);
        let have_leaders = || orphans.is_subset(&(&leaderships(0) | &leaderships(1)));
        wait_until!(have_leaders(), TIMEOUT, "of {orphans:?}, one has no leader");
        if has_woken(0) || has_woken(1) {
            return;
        }
        store.cluster.hang(2, false);
    }
    panic!("the groups have woken only when the connections timed out");
}
