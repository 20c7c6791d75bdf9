//! The administration of sharded caches: commands, the trash, backups, and lost members.

use quorate_api::proto::quorate as pb;
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::Value;

use super::backups::LOAD_LIBRARY;
use super::client::{Redis, retry};
use super::{assert_refused, create, json, setup, start};

fn value(key: usize, bytes: usize) -> String {
    format!("{key:0bytes$}")
}

/// Sends a request for each key, in pipelines, and compares the replies.
fn exchange(redis: &mut Redis, keys: usize, request: &dyn Fn(usize) -> (String, String)) {
    for window in Vec::from_iter(0..keys).chunks(50) {
        window.iter().for_each(|key| redis.send(&request(*key).0).expect("sent"));
        for key in window {
            let reply = redis.receive().expect("a reply");
            assert!(reply == request(*key).1, "key {key}: {reply:.200}");
        }
    }
}

fn fill(cluster: &Cluster, keys: usize, bytes: usize) {
    retry(cluster, 0, LOAD_LIBRARY);
    exchange(&mut Redis::at(cluster, 0), keys, &|key| {
        (format!("RPUSH k{key} {}", value(key, bytes)), "1".into())
    });
}

fn check(cluster: &Cluster, keys: usize, bytes: usize) {
    assert_eq!(retry(cluster, 0, "DBSIZE"), keys.to_string());
    let redis = &mut Redis::at(cluster, 0);
    exchange(redis, keys, &|key| (format!("LINDEX k{key} 0"), value(key, bytes)));
    exchange(redis, keys.min(50), &|key| (format!("FCALL seven 1 k{key}"), "7".into()));
}

fn shards(cluster: &Cluster) -> Vec<Value> {
    json(cluster, 0, "cache shards jobs")["shards"].as_array().expect("shards").clone()
}

#[test]
fn a_sharded_cache_is_administered_as_one() {
    let cluster = start(setup(1).at_highest_level(), "--shards 2 --proxy");
    fill(&cluster, 100, 1);
    let listed = json(&cluster, 0, "cache list");
    assert!(listed["caches"][0]["keys"] == 100 && listed["caches"][1].is_null(), "{listed}");
    assert_refused(&cluster, "cache delete jobs.2", "no cache jobs.2");
    assert_refused(&cluster, "cache set jobs --shards 17", "8MB of memory for each shard");
    assert_refused(&cluster, "cache set jobs --shards 4 --memory 600MB", "--cache-memory");
    let memcached = format!("cache set jobs --memcached-port {}", cluster.cache_port(0) - 1);
    json(&cluster, 0, "cache set jobs --new-password --memory 64MB");
    assert_refused(&cluster, &memcached, "has no login");
    json(&cluster, 0, &format!("{memcached} --no-password"));
    assert_refused(&cluster, "cache set jobs --new-password", "has no login");
    for line in ["trash retention 1h", "cache delete jobs", "trash restore cache/jobs"] {
        json(&cluster, 0, line);
    }
    assert!(shards(&cluster).iter().all(|shard| shard["memory_bytes"] == 32 << 20));
    check(&cluster, 100, 1);
}

#[test]
fn an_mset_that_one_shard_refuses_changes_no_key() {
    let cluster = start(setup(1).at_highest_level(), "--shards 2 --proxy");
    let mut redis = Redis::at(&cluster, 0);
    assert_eq!(retry(&cluster, 0, "ACL SETUSER narrow on nopass ~a ~b +@all"), "OK");
    assert_eq!(redis.call("AUTH narrow x"), "OK");
    assert_eq!(redis.call("MSET a 1 b 1"), "OK");
    assert!(
        redis.call("MSET a 2 c 2").starts_with("-NOPERM") && redis.call("DEL a c").starts_with("-NOPERM")
    );
    assert_eq!(redis.call("GET a"), "1");
    assert_eq!(retry(&cluster, 0, "CONFIG SET maxmemory 16mb"), "OK");
    assert_eq!(redis.call("SETRANGE b 9000000 x"), "9000001");
    assert!(redis.call("MSET a 3 b 3").starts_with("-OOM"));
    assert_eq!(redis.call("GET a"), "1");
}

#[tokio::test]
async fn a_resharding_that_adds_memory_resets_maxmemory() {
    let cluster = start(setup(1).at_highest_level(), "--shards 2 --proxy");
    json(&cluster, 0, "cache set jobs --memory 32MB");
    assert_eq!(retry(&cluster, 0, "CONFIG SET maxmemory 30000000"), "OK");
    let limit = || retry(&cluster, 0, "CONFIG GET maxmemory");
    let chosen = limit();
    assert_refused(&cluster, "cache set jobs --shards 17 --memory 48MB", "8MB of memory for each shard");
    assert_eq!(limit(), chosen);

    let cache = cluster.raw(0).call(pb::CacheListRequest::default()).await.expect("listed").caches.remove(0);
    let options = Some(pb::CacheOptions { shards: 3, proxy: true, memcached_port: 0 });
    let settings = cache.settings.map(|it| pb::CacheSettings { memory_bytes: 48 << 20, options, ..it });
    cluster.raw(0).call(pb::CacheSetRequest { id: cache.id, settings }).await.expect("changed");
    assert_ne!(limit(), chosen);
}

mod long {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::{Duration, Instant};

    use quorate_harness::Setup;

    use super::*;
    use crate::released::{folder, program_of};

    #[test]
    fn options_are_refused_where_release_0_4_would_ignore_them() {
        let Some(release) = folder("-0.4") else { return };
        let directory = tempfile::tempdir().expect("a folder");
        let old = Setup { level: Some(6), ..Setup::new(program_of(&release, directory.path()), 1) };
        let cluster = start(old.with_caches(), "");
        let line = format!("cache set jobs --shards 2 --endpoints {}", cluster.endpoint(0));
        let output = crate::common::quorate().args(line.split(' ')).output().expect("it runs");
        assert!(String::from_utf8_lossy(&output.stderr).contains("level 7"), "{output:?}");
    }

    #[test]
    fn copies_from_a_resharding_have_every_key_once() {
        let source = start(setup(3).at_highest_level(), "");
        let target = Cluster::start(setup(1).at_highest_level());
        fill(&source, 10_000, 1000);
        for (count, restored) in [(5, ""), (2, "--cache-shards jobs=0"), (4, "--cache-shards jobs=3")] {
            let folder = source.home().join(format!("saved-{count}")).display().to_string();
            let begun = json(&source, 0, &format!("cache set jobs --proxy --shards {count} --no-wait"));
            assert!(begun["slots_to_move"].as_u64() > Some(0), "{begun}");
            std::thread::scope(|scope| {
                scope.spawn(|| json(&source, 1, &format!("backup {folder} --only cache/jobs")));
                assert_eq!(json(&source, 0, &format!("cache save jobs {folder}.rdb"))["keys"], 10_000);
            });
            json(
                &target,
                0,
                &format!(
                    "restore {folder} --only jobs --cache-port jobs={} {restored}",
                    target.cache_port(0)
                ),
            );
            check(&target, 10_000, 1000);
            json(&target, 0, "cache delete jobs");
            create(&target, &format!("--no-password --shards 3 --proxy --rdb {folder}.rdb"));
            check(&target, 10_000, 1000);
            json(&target, 0, "cache delete jobs");
            target.ok(0, &["trash", "empty", "--all"]);
            json(&source, 0, &format!("cache set jobs --shards {count}"));
            assert_eq!(shards(&source).len(), count);
        }
        check(&source, 10_000, 1000);
    }

    #[test]
    fn a_restore_warns_of_an_overfull_shard_and_of_a_closed_memcached_port() {
        let cluster = start(setup(1).at_highest_level(), "");
        let saved = cluster.home().join("saved").display().to_string();
        json(
            &cluster,
            0,
            &format!("cache set jobs --memory 16MB --memcached-port {}", cluster.cache_port(0) - 1),
        );
        for _ in 0..10 {
            retry(&cluster, 0, &format!("RPUSH queue {}", "x".repeat(1_000_000)));
        }
        retry(&cluster, 0, "CONFIG SET requirepass secret");
        json(&cluster, 0, &format!("backup {saved}"));
        json(&cluster, 0, "cache delete jobs");
        let output = cluster.run(&[0], &["restore", &saved, "--only", "jobs", "--cache-shards", "jobs=2"]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
        assert!(said.contains("more than its share") && said.contains("no Memcached port"), "{said}");
    }

    #[test]
    fn idle_shards_stay_quiescent() {
        let cluster = start(setup(3).at_highest_level(), "--shards 2");
        let mut awake_at = Instant::now();
        let mut has_rested = || {
            let metrics = crate::http::get(&cluster.endpoint(0), "/metrics").body;
            if !metrics.lines().any(|line| line == "quorate_replicas_quiescent 2") {
                awake_at = Instant::now();
            }
            // This is longer than the intervals of the resharder and of the sharing.
            awake_at.elapsed() > Duration::from_secs(6)
        };
        wait_until!(has_rested(), TIMEOUT, "the shards are woken again and again");
    }

    #[test]
    fn a_lost_shard_is_named_and_given_up() {
        let mut cluster = start(setup(3).at_highest_level(), "--shards 3 --proxy --replicas 1");
        fill(&cluster, 300, 1);
        let all = shards(&cluster);
        let id = |at| u64::from_str_radix(&cluster.id(at, 0), 16).expect("an id");
        let held = |at| Some((at, all[1..].iter().find(|shard| shard["replicas"][0] == id(at))?));
        let (at, lost) = (1..3).find_map(held).expect("each member has a shard");
        cluster.kill(at);
        cluster.await_write(&[0]);
        let plan = cluster.retry(&[0], &["recover", &format!("m{at}"), "--apply"], TIMEOUT);
        let slots = lost["slots"].as_str().expect("slots");
        assert!(plan.contains(&format!("Lost slots of the cache jobs: {slots}.")), "{plan}");
        assert_eq!(json(&cluster, 0, "cache reset-lost jobs")["shards"][0]["slots"], slots);
        assert_eq!(retry(&cluster, 0, "DBSIZE"), (300 - lost["keys"].as_u64().expect("a count")).to_string());
        retry(&cluster, 0, "FLUSHALL");
        fill(&cluster, 300, 1);
        check(&cluster, 300, 1);
    }

    #[test]
    fn the_loss_of_the_first_shard_keeps_the_other_keys_and_the_password() {
        let mut cluster = start(setup(3).at_highest_level(), "--shards 3 --proxy --replicas 1");
        fill(&cluster, 300, 1);
        assert_eq!(retry(&cluster, 0, "CONFIG SET requirepass secret"), "OK");
        let lost = shards(&cluster).remove(0);
        let id = |at| u64::from_str_radix(&cluster.id(at, 0), 16).expect("an id");
        let at = (0..3).find(|at| lost["replicas"][0] == id(*at)).expect("a member");
        let left = (at + 1) % 3;
        cluster.kill(at);
        cluster.await_write(&[left]);
        let plan = cluster.retry(&[left], &["recover", &format!("m{at}"), "--apply"], TIMEOUT);
        assert!(plan.contains("cache reset-lost jobs") && !plan.contains("cache delete"), "{plan}");
        assert_eq!(json(&cluster, left, "cache reset-lost jobs")["shards"][0]["slots"], lost["slots"]);

        let kept = (300 - lost["keys"].as_u64().expect("a count")).to_string();
        let count = || {
            let mut redis = Redis::connect(cluster.cache_port(left)).ok()?;
            redis.try_call("AUTH secret").ok()?;
            redis.try_call("DBSIZE").ok()
        };
        wait_until!(count().as_ref() == Some(&kept), TIMEOUT, "{:?} keys are left", count());
        let redis = &mut Redis::at(&cluster, left);
        assert!(redis.try_call("LLEN k0").expect("a reply").contains("NOAUTH"));
        assert_eq!(redis.try_call("AUTH secret").expect("a reply"), "OK");
        exchange(redis, 50, &|key| (format!("FCALL seven 1 k{key}"), "7".into()));
    }

    #[test]
    fn a_shard_that_has_missed_a_new_password_does_not_accept_the_old_one() {
        let mut cluster = start(setup(3).at_highest_level(), "--shards 3 --replicas 1");
        assert_eq!(retry(&cluster, 0, "CONFIG SET requirepass old"), "OK");
        let all = shards(&cluster);
        let id = |at| u64::from_str_radix(&cluster.id(at, 0), 16).expect("an id");
        let [first, at] =
            [0, 1].map(|shard| (0..3).find(|at| all[shard]["replicas"][0] == id(*at)).expect("a member"));
        let left = [first];
        cluster.kill(at);
        cluster.await_write(&left);
        let output = cluster.run(&left, &["cache", "set", "jobs", "--new-password", "--command-timeout=30s"]);
        let warnings = String::from_utf8_lossy(&output.stderr);
        let printed = String::from_utf8_lossy(&output.stdout);
        let password = printed.lines().find_map(|line| line.strip_prefix("Password: ")).expect("a password");
        // The shard returns while the first one is down, so nothing tells it of the change.
        cluster.kill(first);
        cluster.restart(at);
        cluster.await_write(&[at]);
        let leader = || json(&cluster, at, "cache shards jobs")["shards"][1]["leader"].clone();
        wait_until!(leader() == all[1]["replicas"][0], TIMEOUT, "the shard has no leader");
        let log_in = |password: &str| {
            Redis::at(&cluster, at).try_call(&format!("AUTH {password}")).unwrap_or_default()
        };
        let is_decided = || {
            let reply = log_in("old");
            assert_ne!(reply, "OK");
            reply.starts_with("-WRONGPASS")
        };
        wait_until!(is_decided(), TIMEOUT, "no shard checks the login");
        assert_eq!(log_in(password), "OK");
        assert!(!output.status.success() && warnings.contains("jobs.2 has not confirmed"), "{output:?}");
    }

    #[test]
    fn a_shard_that_has_missed_a_new_password_closes_the_memcached_port() {
        let mut cluster = start(setup(3).at_highest_level(), "--shards 3 --replicas 1");
        let port = cluster.cache_port(0) - 1;
        json(&cluster, 0, &format!("cache set jobs --memcached-port {port}"));
        let all = shards(&cluster);
        let id = |at| u64::from_str_radix(&cluster.id(at, 0), 16).expect("an id");
        let [first, at] =
            [0, 1].map(|shard| (0..3).find(|at| all[shard]["replicas"][0] == id(*at)).expect("a member"));
        // The hash tag puts the item into the second shard.
        let key = "{c}";
        let port = cluster.cache_port(at) - 1;
        let request = format!("ms {key} 1\r\nx\r\n");
        wait_until!(
            super::super::memcached::ask(port, &request) == "HD\r\n",
            TIMEOUT,
            "the item is not stored"
        );
        cluster.kill(at);
        cluster.await_write(&[first]);
        let set = |flag| cluster.run(&[first], &["cache", "set", "jobs", flag, "--command-timeout=30s"]);
        let output = set("--eviction=allkeys-lru");
        set("--new-password");
        cluster.kill(first);
        cluster.restart(at);
        cluster.await_write(&[at]);
        let leader = || json(&cluster, at, "cache shards jobs")["shards"][1]["leader"].clone();
        wait_until!(leader() == all[1]["replicas"][0], TIMEOUT, "the shard has no leader");
        let reply = super::super::memcached::ask(port, &format!("mg {key} v\r\n"));
        assert!(reply.starts_with("SERVER_ERROR"), "{reply}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("jobs.2 has not confirmed"), "{output:?}");
    }

    #[test]
    fn a_cache_of_twice_a_members_memory_survives_the_loss_of_a_zone() {
        const BYTES: usize = 4000;
        const KEYS: usize = 2 * (32 << 20) / BYTES + 1;
        let mut cluster = Cluster::prepare(setup(9).at_highest_level().flag("--cache-memory=32MB"));
        (0..9).for_each(|at| cluster.launch_with(at, &[&format!("--zone=z{}", at % 3)]));
        cluster.start_all();
        cluster.await_level();
        let line = format!("cache create jobs --memory 96MB --no-password --port {}", cluster.cache_port(0));
        assert_refused(&cluster, &line, "--cache-memory");
        json(&cluster, 0, &format!("{line} --shards 6 --proxy"));
        fill(&cluster, KEYS, BYTES);

        let port = cluster.cache_port(0);
        let acknowledged = AtomicUsize::new(0);
        let count = || acknowledged.load(Ordering::SeqCst);
        std::thread::scope(|scope| {
            let faults = scope.spawn(|| {
                wait_until!(count() > 100, TIMEOUT, "nothing is written");
                [1, 4, 7].into_iter().for_each(|at| cluster.kill(at));
                let before = count();
                wait_until!(count() > before + 100, TIMEOUT, "the writes do not resume");
            });
            while !faults.is_finished() {
                let reply =
                    Redis::connect(port).and_then(|mut it| it.try_call(&format!("SET w{} 1", count())));
                acknowledged.fetch_add(usize::from(reply.is_ok_and(|it| it == "OK")), Ordering::SeqCst);
            }
        });
        exchange(&mut Redis::at(&cluster, 0), count(), &|key| (format!("GETDEL w{key}"), "1".into()));
        retry(&cluster, 0, &format!("DEL w{}", count()));
        check(&cluster, KEYS, BYTES);
    }
}
