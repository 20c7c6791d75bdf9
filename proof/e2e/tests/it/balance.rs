//! Tests with real members that counts, disks and loads are balanced.

use std::time::Duration;

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use crate::common::setup;
use crate::files::outages::said;
use crate::zones::{await_finding, json, node, nodes};

fn await_event(cluster: &Cluster, text: &str) {
    let events = || cluster.retry(&[0], &["events"], TIMEOUT);
    wait_until!(events().contains(text), TIMEOUT, "{}", events());
}

#[test]
fn a_cache_moves_to_an_empty_member_once_balancing_is_on() {
    let cluster = &Cluster::start(setup(2).with_stable_leader().with_caches());
    let refusal = said(&cluster.run(&[0], &["balance", "--rate=0"]));
    assert!(refusal.contains("the rate must be above 0"), "{refusal}");
    assert_eq!(json(cluster, "balance off --rate=5000000")["rate_bytes"], 5_000_000);
    cluster.ok(0, &["node", "drain", "m1"]);
    let port = cluster.cache_port(0);
    json(
        cluster,
        &format!("cache create c --shards 2 --replicas 1 --memory 32MB --port {port} --no-password"),
    );
    cluster.ok(0, &["node", "undrain", "m1"]);
    await_finding(cluster, 0, "Balancing is off");
    assert_eq!(node(cluster, "m0")["replicas"], 2);
    assert_eq!(json(cluster, "balance on")["off"], false);
    await_event(cluster, "1 because a member has more than its share: cache/c");
    let is_even = || nodes(cluster).iter().all(|it| it["replicas"] == 1 && it["moving"] == 0);
    wait_until!(is_even(), TIMEOUT, "{:?}", nodes(cluster));
}

mod long {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread::sleep;
    use std::time::Instant;

    use quorate_harness::tmpfs::Tmpfs;

    use super::*;
    use crate::files::store::{BLOCK_BYTES, BUCKET, Objects, Store};

    /// A group takes no writes during a handover, so one to a replica that waits for its snapshot stops it.
    #[tokio::test(flavor = "multi_thread")]
    async fn no_leadership_goes_to_a_member_that_is_catching_up() {
        let setup = setup(3).flag("--snapshot-rate-bytes=500000").flag("--snapshot-count=5");
        let mut cluster = Cluster::start(setup);
        let names = ["a", "b", "c"];
        names.into_iter().for_each(|name| _ = cluster.ok(0, &["keyspace", "create", name]));
        cluster.stop(2);
        for (name, number) in names.into_iter().flat_map(|name| (0..30).map(move |number| (name, number))) {
            let put = quorate_harness::raw::put(number.to_string(), vec![number; 100_000]);
            let keyspace = cluster.raw(0).with_keyspace(name);
            wait_until!(keyspace.call(put.clone()).await.is_ok(), TIMEOUT, "{name} takes no writes");
        }
        // The logs are cut after the next checkpoints.
        sleep(Duration::from_secs(18));
        let handovers = |cluster: &Cluster| {
            (0..2)
                .map(|at| cluster.log(at).matches("the leadership goes to member m2").count())
                .sum::<usize>()
        };
        let before = handovers(&cluster);
        cluster.restart(2);
        for name in names {
            let read =
                || cluster.run(&[2], &["get", "29", "--keys-only", "--keyspace", name]).status.success();
            wait_until!(read(), 3 * TIMEOUT, "{name} does not catch up");
        }
        wait_until!(handovers(&cluster) > before, TIMEOUT, "it leads nothing");
        assert!(cluster.log(2).contains("receiving a snapshot"));
        assert_eq!(handovers(&cluster), before + 1);
    }

    /// Counts the moves of volumes that any leader has logged.
    fn volume_moves(cluster: &Cluster, to: &str) -> usize {
        let logs =
            String::from_iter((0..cluster.len()).filter(|at| cluster.runs(*at)).map(|at| cluster.log(at)));
        logs.lines()
            .filter(|it| {
                it.contains("volume/") && it.contains(&format!("goes to {to}")) && it.contains(", because ")
            })
            .count()
    }

    /// Waits until nothing has moved for longer than the interval between measurements.
    fn await_rest(cluster: &Cluster) {
        let mut moves = 0;
        let mut moved_at = Instant::now();
        let mut is_at_rest = || {
            sleep(Duration::from_secs(1));
            if std::mem::replace(&mut moves, volume_moves(cluster, "")) != moves {
                moved_at = Instant::now();
            }
            moved_at.elapsed().as_secs() > 40 && nodes(cluster).iter().all(|it| it["moving"] == 0)
        };
        wait_until!(is_at_rest(), 6 * TIMEOUT, "{:?}", nodes(cluster));
    }

    #[test]
    fn unequal_disks_end_within_ten_points_and_growth_moves_little() {
        let mut cluster = Cluster::prepare(setup(7).with_s3().with_stable_leader());
        let folders = Vec::from_iter((0..7).map(|at| cluster.home().join(format!("disk{at}"))));
        let mounts =
            folders.iter().zip([1, 1, 1, 2, 2, 2, 2]).map(|(at, size)| Tmpfs::mount(at, size * (160 << 20)));
        let Some(_disks) = mounts.collect::<Option<Vec<_>>>() else { return };
        let flag = |at: usize| format!("--files-dir={}", folders[at].display());
        let gap = |members: usize| {
            let spaces = folders[..members].iter().map(|it| rustix::fs::statvfs(it).expect("a disk"));
            let mut percents =
                Vec::from_iter(spaces.map(|it| 100 * (it.f_blocks - it.f_bfree) / it.f_blocks));
            println!("the disks are at {percents:?} percent");
            percents.sort_unstable();
            percents[members - 1] - percents[0]
        };
        (0..6).for_each(|at| cluster.launch_among(at, &[0, 1, 2, 3, 4, 5], &[&flag(at)]));
        (0..6).for_each(|at| cluster.await_ready(at));
        // With five replicas on six members, the small disks could not be relieved.
        cluster.retry(&[0], &["replicas", "3"], TIMEOUT);
        json(&cluster, "balance off");
        let mut store = Store::of(cluster);
        let objects = Objects::from_iter((0..640).map(|number| (format!("{number:03}"), BLOCK_BYTES / 4)));
        store.fill(BUCKET, &objects);
        assert!(gap(6) > 10);
        let cluster = &mut store.cluster;
        json(cluster, "balance on");
        await_event(cluster, "because a disk is fuller than another");
        await_rest(cluster);
        assert!(gap(6) < 10);

        let before = volume_moves(cluster, "");
        cluster.ok(0, &["member", "add", "m6", "--peer-urls", &cluster.peer_url(6)]);
        cluster.launch_with(6, &["--initial-cluster-state=existing", &flag(6)]);
        cluster.await_ready(6);
        await_rest(cluster);
        assert!(gap(7) < 10);
        let moves = volume_moves(cluster, "") - before;
        let received = volume_moves(cluster, "m6");
        println!("{moves} volumes have moved, {received} of them to the new member");
        assert!(received > 0 && 10 * moves <= 12 * received);
        store.verify(6, BUCKET, &objects);
    }

    fn leaders(cluster: &Cluster) -> BTreeMap<String, u64> {
        let listed = json(cluster, "keyspace list");
        let all = listed["keyspaces"].as_array().expect("a list").iter();
        let led = all.filter_map(|it| Some((it["name"].as_str()?.to_owned(), it["leader"].as_u64()?)));
        led.filter(|(name, leader)| name != "default" && *leader != 0).collect()
    }

    /// Leaders below a fiftieth of a core are not balanced, and other tests can leave them less than that.
    mod exclusive {
        use super::*;

        #[test]
        fn six_busy_keyspaces_among_sixty_get_six_leaders() {
            let cluster = &Cluster::start(setup(6).with_stable_leader());
            (0..60).for_each(|number| _ = json(cluster, &format!("keyspace create k{number}")));
            wait_until!(leaders(cluster).len() == 60, TIMEOUT, "{:?}", leaders(cluster));
            let mut busy = Vec::from_iter(leaders(cluster));
            busy.sort_by_key(|(_, leader)| *leader);
            busy.truncate(6);
            let count = || {
                let leaders = leaders(cluster);
                BTreeSet::from_iter(busy.iter().filter_map(|(name, _)| leaders.get(name))).len()
            };
            assert!(count() <= 2);
            let began = Instant::now();
            let is_spread = AtomicBool::new(false);
            let goes_on = || !is_spread.load(Ordering::Relaxed) && began.elapsed() < 7 * TIMEOUT;
            std::thread::scope(|scope| {
                for (at, (name, _)) in busy.iter().enumerate() {
                    let line =
                        ["bench", "put", "--duration=10", "--warmup=0", "--clients=1", "--keyspace", name];
                    scope.spawn(move || {
                        while goes_on() {
                            cluster.run(&[at], &line);
                        }
                    });
                }
                while goes_on() {
                    sleep(Duration::from_secs(3));
                    is_spread.store(count() == 6, Ordering::Relaxed);
                }
            });
            println!("after {:?}: {}", began.elapsed(), cluster.ok(0, &["events"]));
            assert!(is_spread.into_inner(), "{busy:?}: {:?}", leaders(cluster));
            await_event(cluster, "because a member is busier than the others");
        }
    }
}
