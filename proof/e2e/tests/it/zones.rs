//! Tests the promises of placement with real members: zones, small disks and pins.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_harness::proxy::Proxies;
use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use serde_json::Value;

use crate::caches::client as redis;
use crate::common::setup;
use crate::detection::{DISK_BYTES, has_fault, leave_free};
use crate::files::outages::{groups, holders, said, status};
use crate::files::space::RESERVE_BYTES;
use crate::files::store::{BLOCK_BYTES, BUCKET, Objects, Store, small_blobs};
use crate::topics::client::Client;

/// Release 0.4 counted a member without a zone to the alphabetically first one, so that must not come first.
const ZONES: [&str; 3] = ["west", "north", "east"];

fn start(members: usize) -> Cluster {
    Cluster::start(setup(members).with_stable_leader())
}

/// Waits until `quorate status` says this at a member.
pub fn await_finding(cluster: &Cluster, at: usize, finding: &str) {
    let findings = || said(&cluster.run(&[at], &["status"]));
    wait_until!(findings().contains(finding), TIMEOUT, "{}", findings());
}

pub fn json(cluster: &Cluster, line: &str) -> Value {
    let words = Vec::from_iter(line.split(' ').chain(["-w", "json"]));
    serde_json::from_str(&cluster.retry(&[0], &words, TIMEOUT)).expect("JSON")
}

pub fn nodes(cluster: &Cluster) -> Vec<Value> {
    json(cluster, "node list")["nodes"].as_array().expect("a list").clone()
}

pub fn node(cluster: &Cluster, name: &str) -> Value {
    nodes(cluster).into_iter().find(|node| node["name"] == name).unwrap_or_default()
}

#[test]
fn a_member_records_its_zone_before_it_gets_replicas() {
    let mut cluster = Cluster::prepare(setup(2).with_kafka());
    cluster.launch_among(0, &[0], &["--zone=a"]);
    cluster.await_ready(0);
    assert_eq!(node(&cluster, "m0")["zone"], "a");
    cluster.await_level();
    cluster.ok(0, &["member", "add", "m1", "--learner", "--peer-urls", &cluster.peer_url(1)]);
    cluster.launch_with(1, &["--zone=b", "--initial-cluster-state=existing"]);
    cluster.await_ready(1);
    cluster.retry(&[0], &["member", "promote", &cluster.id(1, 0)], TIMEOUT);
    assert_eq!(node(&cluster, "m1")["zone"], "b");
    await_finding(&cluster, 0, "does not survive the loss of zone a or b.");

    cluster.ok(0, &["node", "drain", "m1"]);
    for flags in [&["--zone=c"][..], &[]] {
        cluster.launch_with(1, flags);
        cluster.await_ready(1);
        let listed = node(&cluster, "m1");
        assert!(listed["zone"] == "c" && listed["drained"] == true, "{listed}");
    }
    let mut kafka = Client::new(vec![cluster.kafka_port(0)]);
    kafka.create_topic("t", 1, &[]);
    let mut racks = || BTreeSet::from_iter(kafka.metadata("t").brokers.into_iter().filter_map(|it| it.rack));
    wait_until!(racks().iter().eq(["a", "c"]), TIMEOUT, "{:?}", racks());
}

#[test]
fn moved_keyspaces_stay_until_they_are_unpinned() {
    let mut cluster = start(2);
    let names = ["a", "b", "c", "d"];
    for name in names {
        cluster.ok(0, &["keyspace", "create", name, "--replicas=1"]);
        cluster.retry(&[0], &["keyspace", "move", name, "m0"], TIMEOUT);
    }
    (0..2).for_each(|at| cluster.stop(at));
    cluster.start_all();
    // The balancer runs after each change of the directory.
    for name in names {
        json(&cluster, &format!("keyspace set {name} --quota=1000000"));
        assert_eq!(node(&cluster, "m0")["replicas"], 4);
    }
    cluster.ok(0, &["keyspace", "unpin", "c"]);
    let moved = Value::from(vec![node(&cluster, "m1")["id"].clone()]);
    let shown = || json(&cluster, "keyspace show c")["keyspaces"][0].clone();
    wait_until!(shown()["replicas"] == moved, TIMEOUT, "{}", shown());
    let listed = json(&cluster, "keyspace list");
    assert_eq!([0, 1, 2, 3].map(|at| listed["keyspaces"][at]["pinned"] == true), [true, true, false, true]);
}

#[test]
fn a_stalled_move_is_reported_and_a_drain_recalls_it() {
    let mut cluster = start(3);
    cluster.ok(0, &["keyspace", "create", "t", "--replicas=1"]);
    cluster.retry(&[0], &["keyspace", "move", "t", "m0"], TIMEOUT);
    cluster.retry(&[0], &["put", "k", "v", "--keyspace=t"], TIMEOUT);
    cluster.stop(2);
    cluster.await_write(&[0]);
    std::thread::scope(|scope| {
        let moved = scope.spawn(|| {
            cluster.run(&[0], &["keyspace", "move", "t", "m2", "--force", "--command-timeout=60s"])
        });
        await_finding(&cluster, 0, "1 move cannot finish: m2 is down.");
        cluster.ok(0, &["node", "drain", "m2", "--force", "--command-timeout=60s"]);
        let error = said(&moved.join().expect("it ends"));
        assert!(error.contains("the move was recalled"), "{error}");
    });
    assert_eq!(cluster.retry(&[0], &["get", "k", "--keyspace=t"], TIMEOUT), "k\nv\n");
}

#[test]
fn the_former_target_of_a_move_relays_requests_to_the_source() {
    let cluster = &start(5);
    cluster.ok(0, &["keyspace", "create", "t", "--replicas=1"]);
    cluster.retry(&[0], &["keyspace", "move", "t", "m0"], TIMEOUT);
    cluster.retry(&[0], &["put", "k", "v", "--keyspace=t"], TIMEOUT);
    (3..5).for_each(|at| cluster.hang(at, true));
    cluster.await_write(&[0]);
    let answers = std::thread::scope(|scope| {
        for to in ["m3", "m4"] {
            let line = ["keyspace", "move", "t", to, "--force", "--command-timeout=60s"];
            scope.spawn(move || cluster.run(&[0], &line));
            await_finding(cluster, 0, &format!("1 move cannot finish: {to} is down."));
        }
        cluster.hang(3, false);
        cluster.await_write(&[3]);
        let get = |at| cluster.run(&[at], &["get", "k", "--keyspace=t", "--command-timeout=20s"]);
        let answers = [3, 2, 1, 3].map(get);
        cluster.hang(4, false);
        answers
    });
    assert!(answers.iter().all(|answer| answer.stdout == b"k\nv\n"), "{answers:?}");
}

#[test]
fn a_move_that_is_recalled_to_its_source_keeps_serving() {
    let cluster = &start(5);
    cluster.ok(0, &["keyspace", "create", "t", "--replicas=1"]);
    cluster.retry(&[0], &["keyspace", "move", "t", "m0"], TIMEOUT);
    (3..5).for_each(|at| cluster.hang(at, true));
    cluster.await_write(&[0]);
    let answers = std::thread::scope(|scope| {
        for to in [&["m3"][..], &["m4", "m0"]] {
            json(cluster, &format!("keyspace set t --replicas={}", to.len()));
            let line = [&["keyspace", "move", "t", "--force", "--command-timeout=60s"], to].concat();
            scope.spawn(move || cluster.run(&[0], &line));
            await_finding(cluster, 0, &format!("1 move cannot finish: {} is down.", to[0]));
        }
        let put = |at| cluster.run(&[at], &["put", "k", "v", "--keyspace=t", "--command-timeout=20s"]);
        let answers = [0, 1].map(put);
        (3..5).for_each(|at| cluster.hang(at, false));
        answers
    });
    assert!(answers.iter().all(|answer| answer.status.success()), "{answers:?}");
}

#[test]
fn the_leaving_replicas_serve_if_the_only_one_that_stays_fails() {
    let cluster = &start(5);
    cluster.ok(0, &["keyspace", "create", "t"]);
    cluster.retry(&[0], &["keyspace", "move", "t", "m0", "m1", "m2"], TIMEOUT);
    cluster.hang(4, true);
    cluster.await_write(&[0]);
    std::thread::scope(|scope| {
        let line = ["keyspace", "move", "t", "m2", "m3", "m4", "--force", "--command-timeout=60s"];
        scope.spawn(move || cluster.run(&[0], &line));
        await_finding(cluster, 0, "1 move cannot finish: m4 is down.");
        cluster.hang(2, true);
        for at in [0, 1, 3] {
            cluster.retry(&[at], &["put", "k", "v", "--keyspace=t"], TIMEOUT);
        }
        [2, 4].into_iter().for_each(|at| cluster.hang(at, false));
    });
}

#[test]
fn new_keyspaces_and_drains_avoid_a_member_that_is_low_on_space() {
    let mut cluster = Cluster::prepare(setup(2).with_stable_leader());
    let Some(disk) = Tmpfs::mount(&cluster.data_dir(1), DISK_BYTES) else { return };
    cluster.start_all();
    cluster.await_level();
    leave_free(&cluster, 1, &disk, 14 << 20);
    wait_until!(has_fault(&cluster, 1, "low_space"), TIMEOUT, "it is not noticed");
    cluster.await_write(&[1]);
    (0..6).for_each(|at| _ = json(&cluster, &format!("keyspace create k{at} --replicas=1")));
    assert_eq!(node(&cluster, "m0")["replicas"], 6);

    let refusal = said(&cluster.run(&[0], &["node", "drain", "m0", "--command-timeout=10s"]));
    assert!(refusal.contains("lack the disk space for this member's replicas of keyspace k0"), "{refusal}");
    assert_eq!(node(&cluster, "m0")["drained"], false);
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.ok(0, &["node", "drain", "m0", "--force", "--command-timeout=60s"]));
        wait_until!(node(&cluster, "m0")["drained"] == true, TIMEOUT, "--force does not override the guard");
        disk.resize(DISK_BYTES);
    });
    cluster.kill(1);
}

mod long {
    use super::*;

    /// Waits until nothing moves, all replicas are current, and `is_right` accepts the members of each group.
    fn await_placement(cluster: &Cluster, is_right: impl Fn(&[usize]) -> bool) {
        let obstacle = || {
            std::thread::sleep(Duration::from_secs(1));
            if let Some(moving) = nodes(cluster).into_iter().find(|node| node["moving"] != 0) {
                return Some(moving);
            }
            let status = status(cluster, 0);
            let is_misplaced = |group: &&Value| {
                let members = holders(&status, group);
                group["wanted"] != members.len() || !is_right(&members)
            };
            let incomplete = (groups(&status).count() <= 64).then_some(&status);
            groups(&status).find(is_misplaced).or(incomplete).cloned()
        };
        wait_until!(obstacle().is_none(), 2 * TIMEOUT, "{}", obstacle().unwrap_or_default());
    }

    fn await_three_zones(cluster: &Cluster) {
        await_placement(cluster, |members| BTreeSet::from_iter(members.iter().map(|at| at % 3)).len() == 3);
    }

    fn set_zone(cluster: &Cluster, at: usize) {
        json(cluster, &format!("node zone m{at} {}", ZONES[at % 3]));
    }

    /// These tests need no particular level, so they also run with earlier releases.
    fn at_any_level(members: usize) -> Setup {
        Setup { level: None, ..setup(members).flag("--strict-reconfig-check=false") }
    }

    #[test]
    fn nine_members_serve_everything_without_any_one_of_three_zones() {
        lose_each_zone([0, 1, 2, 0, 1, 2, 0, 1, 2]);
    }

    #[test]
    fn nine_members_serve_everything_without_any_one_of_three_unequal_zones() {
        lose_each_zone([0, 1, 2, 0, 1, 2, 0, 0, 0]);
    }

    /// Takes the zone of each member. Each of the first four must have another zone than the one before it.
    fn lose_each_zone(zones: [usize; 9]) {
        let mut store = Store::of(Cluster::start(at_any_level(9).with_s3().with_kafka().with_caches()));
        let keyspaces = ["default", "k1", "k2", "k3", "k4"];
        keyspaces[1..].iter().for_each(|name| _ = json(&store.cluster, &format!("keyspace create {name}")));
        let port = store.cluster.cache_port(0);
        json(&store.cluster, &format!("cache create jobs --memory 8MB --port {port} --no-password"));
        Client::new(vec![store.cluster.kafka_port(0)]).create_topic("t", 12, &[]);
        let mut objects = small_blobs("old", 150);
        store.fill(BUCKET, &objects);
        (0..9).for_each(|at| _ = json(&store.cluster, &format!("node zone m{at} {}", ZONES[zones[at]])));

        for (lost, zone) in ZONES.into_iter().enumerate() {
            store.cluster.start_all();
            await_placement(&store.cluster, |all| {
                BTreeSet::from_iter(all.iter().map(|at| zones[*at])).len() == 3
            });
            await_finding(&store.cluster, 0, "survives the loss of 2 members");
            await_finding(&store.cluster, 0, "survives the loss of any one zone");
            (0..9).filter(|at| zones[*at] == lost).for_each(|at| store.cluster.kill(at));
            let at = lost + 1;
            // A member that starts has neither the time nor cached access keys.
            store.cluster.restart(at);
            for name in keyspaces {
                store.cluster.retry(&[at], &["put", "k", zone, "--keyspace", name], TIMEOUT);
            }
            let new = small_blobs(zone, 20);
            store.fill(BUCKET, &new);
            objects.extend(new);
            store.verify(at, BUCKET, &objects);
            let mut kafka = Client::new(vec![store.cluster.kafka_port(at)]);
            kafka.create_topic(zone, 1, &[]);
            for partition in 0..12 {
                kafka.producer("t", partition).send(&mut kafka, &[zone]);
                assert_eq!(kafka.values("t", partition), ZONES[..=lost]);
            }
            redis::retry(&store.cluster, at, &format!("SADD lost {zone}"));
            assert_eq!(redis::retry(&store.cluster, at, "SCARD lost"), (lost + 1).to_string());
        }
    }

    #[test]
    fn a_member_that_gets_its_zone_late_leaves_no_two_copies_there() {
        let cluster = Cluster::found(at_any_level(7).with_s3(), 6);
        (0..6).for_each(|at| set_zone(&cluster, at));
        let cluster = &mut Store::of(cluster).cluster;
        cluster.grow(6, 0, &[0, 1, 2, 3, 4, 5, 6]);
        wait_until!(node(cluster, "m6")["replicas"].as_u64() > Some(8), TIMEOUT, "{:?}", nodes(cluster));
        set_zone(cluster, 6);
        await_three_zones(cluster);
    }

    #[test]
    fn a_small_disk_gets_what_fits_and_holds_up_no_repair() {
        let mut store = Store::of(Cluster::found(at_any_level(5).with_s3(), 4));
        // With five replicas, every member would need room for everything.
        store.cluster.retry(&[0], &["replicas", "3"], TIMEOUT);
        let objects = Objects::from_iter((0..192).map(|number| (format!("{number:03}"), BLOCK_BYTES / 2)));
        store.fill(BUCKET, &objects);
        let folder = store.cluster.home().join("small");
        let Some(_disk) = Tmpfs::mount(&folder, 2 * RESERVE_BYTES + (6 << 20)) else { return };
        let cluster = &mut store.cluster;
        cluster.ok(0, &["member", "add", "m4", "--peer-urls", &cluster.peer_url(4)]);
        cluster.launch_with(
            4,
            &["--initial-cluster-state=existing", &format!("--files-dir={}", folder.display())],
        );
        cluster.await_ready(4);
        wait_until!(store.report(4)["blocks"].as_u64() > Some(0), TIMEOUT, "{}", store.status(0));
        store.cluster.kill(3);
        store.cluster.retry(&[0], &["member", "remove", &store.cluster.id(3, 0), "--force"], TIMEOUT);
        await_placement(&store.cluster, |members| !members.contains(&3));
        assert_eq!(store.report(4)["full"], false);
        store.verify(4, BUCKET, &objects);
    }

    #[test]
    fn moves_to_a_member_that_fills_up_are_recalled() {
        let mut cluster = Cluster::prepare(at_any_level(4).with_s3().proxied());
        let proxies = Proxies::start(&cluster).expect("free ports");
        let folder = cluster.home().join("small");
        (0..3).for_each(|at| cluster.launch_among(at, &[0, 1, 2], &[]));
        (0..3).for_each(|at| cluster.await_ready(at));
        let mut store = Store::of(cluster);
        let Some(disk) = Tmpfs::mount(&folder, 256 << 20) else { return };
        let objects = small_blobs("", 600);
        store.fill(BUCKET, &objects);
        let cluster = &mut store.cluster;
        cluster.ok(0, &["member", "add", "m3", "--peer-urls", &cluster.peer_url(3)]);
        // The delay makes the moves last until the disk is full.
        let id = u64::from_str_radix(&cluster.id(3, 0), 16).expect("an id");
        (0..3).for_each(|to| proxies.set((id, to), |rule| rule.delay = Duration::from_millis(200)));
        cluster.launch_with(
            3,
            &["--initial-cluster-state=existing", &format!("--files-dir={}", folder.display())],
        );
        cluster.await_ready(3);
        wait_until!(store.report(3)["blocks"].as_u64() > Some(0), TIMEOUT, "{}", store.status(0));
        disk.fill();
        proxies.heal();
        await_placement(&store.cluster, |_| true);
        store.cluster.kill(3);
        store.verify(0, BUCKET, &objects);
    }

    #[test]
    fn withdrawn_replicas_are_replaced_after_five_minutes() {
        let mut cluster = Cluster::prepare(setup(4).with_kafka().with_caches());
        let Some(disk) = Tmpfs::mount(&cluster.data_dir(3), DISK_BYTES) else { return };
        cluster.start_all();
        // With three zones, m3 gets a replica of everything.
        (0..2).for_each(|at| _ = json(&cluster, &format!("node zone m{at} a")));
        json(
            &cluster,
            &format!("cache create c --memory 8MB --port {} --no-password", cluster.cache_port(0)),
        );
        let mut kafka = Client::new(vec![cluster.kafka_port(0)]);
        kafka.create_topic("t", 12, &[]);
        (0..12).for_each(|partition| _ = kafka.producer("t", partition).send(&mut kafka, &["v"]));
        leave_free(&cluster, 3, &disk, 14 << 20);
        wait_until!(has_fault(&cluster, 3, "withdrawn"), TIMEOUT, "m3 does not withdraw");
        std::thread::sleep(Duration::from_secs(300));
        let has_moved = |status: Value| {
            let is_replaced =
                |group: &Value| holders(&status, group).iter().filter(|at| **at != 3).count() == 3;
            groups(&status).count() > 64 && groups(&status).all(is_replaced)
        };
        wait_until!(has_moved(status(&cluster, 0)), TIMEOUT, "{}", status(&cluster, 0));
        cluster.kill(1);
        (0..12).for_each(|partition| assert_eq!(kafka.values("t", partition), ["v"]));
        redis::retry(&cluster, 0, "SET k v");
        cluster.kill(3);
    }

    #[test]
    fn volumes_leave_a_full_disk_for_blocks_after_five_minutes() {
        // A new leader would start the five minutes again.
        let mut cluster = Cluster::prepare(setup(4).with_s3().with_stable_leader());
        let folder = cluster.home().join("small");
        let Some(disk) = Tmpfs::mount(&folder, 256 << 20) else { return };
        cluster.launch_with(3, &[&format!("--files-dir={}", folder.display())]);
        cluster.start_all();
        // With three zones, m3 gets a replica of every volume, so uploads cannot avoid it.
        (0..2).for_each(|at| _ = json(&cluster, &format!("node zone m{at} a")));
        let mut store = Store::of(cluster);
        let objects = ["old", "new"].map(|prefix| small_blobs(prefix, 100));
        store.fill(BUCKET, &objects[0]);
        disk.fill();
        wait_until!(store.report(3)["full"] == true, TIMEOUT, "{}", store.status(0));
        store.fill(BUCKET, &objects[1]);
        std::thread::sleep(Duration::from_secs(300));
        await_placement(&store.cluster, |_| true);
        store.cluster.kill(3);
        store.verify(0, BUCKET, &objects.into_iter().flatten().collect());
    }

    #[test]
    fn a_member_serves_although_commits_take_longer_than_a_second() {
        let mut cluster = Cluster::prepare(at_any_level(3).proxied().flag("--election-timeout=5000"));
        let proxies = Proxies::start(&cluster).expect("free ports");
        cluster.start_all();
        let ids = [0, 1, 2].map(|at| u64::from_str_radix(&cluster.id(at, 0), 16).expect("an id"));
        cluster.stop(2);
        for link in ids.into_iter().flat_map(|from| (0..3).map(move |to| (from, to))) {
            proxies.set(link, |rule| rule.delay = Duration::from_millis(600));
        }
        cluster.restart(2);
    }
}
