//! `quorate cache save`, and caches in `quorate backup` and `quorate restore`.

use std::process::Command;
use std::sync::mpsc::channel;

use quorate_api::proto::quorate as pb;
use quorate_harness::{Cluster, Process, TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{assert_refused, json, placement, setup, start};
use crate::common::quorate;
use crate::files::outages::said;

/// `WRITES` creates values of various types, and `READS` reads the test data back. Commas separate the
/// requests.
const WRITES: &str = "SET text a PXAT 99999999999999,RPUSH list a b c,PEXPIREAT list 88888888888888,SADD set 1 2,\
    ZADD scores 1.5 a -inf b,XADD log 1-1 a b,XADD log 2-1 c d,XGROUP CREATE log g 0,\
    XREADGROUP GROUP g c COUNT 1 STREAMS log >,SETRANGE long 3000000 end,SELECT 15,SET far away,SELECT 0";
const READS: &str = "GET text,PEXPIRETIME text,LRANGE list 0 -1,PEXPIRETIME list,SMISMEMBER set 1 2 3,\
    ZRANGE scores 0 -1 WITHSCORES,XRANGE log - +,XPENDING log g,GET long,HGET hash large,DBSIZE,SELECT 15,\
    GET far,SELECT 0,FCALL seven 0";

pub(super) const LOAD_LIBRARY: &str = "FUNCTION LOAD REPLACE #!lua\tname=numbers\n\
    redis.register_function{function_name='seven',callback=function()return(7)end,flags={'no-writes'}}";

fn run_all(redis: &mut Redis, lines: &str) -> Vec<String> {
    let replies = lines.split(',').map(|line| redis.call(line));
    replies.inspect(|reply| assert!(!reply.starts_with('-'), "{reply}")).collect()
}

fn fill(cluster: &Cluster) -> Vec<String> {
    retry(cluster, 0, "MSET first 0 filler 0 second 0");
    let mut redis = Redis::at(cluster, 0);
    run_all(&mut redis, &format!("{WRITES},HSET hash large {}", "0123456".repeat(500_000)));
    assert_eq!(redis.call(LOAD_LIBRARY), "numbers");
    run_all(&mut redis, READS)
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.home().join(name).display().to_string()
}

/// Checks the data that `fill` wrote. The counters `first` and `second` are always set together, so they must
/// be equal. They must also have reached `count`.
fn check(redis: &mut Redis, expected: &[String], count: u64) {
    for ((line, reply), expected) in READS.split(',').zip(run_all(redis, READS)).zip(expected) {
        assert!(reply == *expected, "{line}: {reply:.200}");
    }
    assert_eq!(redis.call("GET first"), redis.call("GET second"));
    assert!(redis.call("GET first").parse::<u64>().expect("a number") >= count);
}

/// Checks that Valkey can load the saved `dump.rdb` and then has the expected data. Deletes the cache first,
/// so that Valkey can take its port.
fn check_in_valkey(cluster: &Cluster, expected: &[String], count: u64) {
    let Some(server) = std::env::var_os("VALKEY_SERVER") else {
        return quorate_harness::skip("no VALKEY_SERVER");
    };
    let port = cluster.cache_port(0);
    json(cluster, 0, "cache delete jobs");
    wait_until!(Redis::connect(port).is_err(), TIMEOUT, "the port stays open");
    let flags = ["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", "", "--dir"];
    let mut valkey = Process::start(Command::new(server).args(flags).arg(cluster.home()));
    valkey.prints("Ready to accept");
    check(&mut Redis::at(cluster, 0), expected, count);
    assert!(Redis::at(cluster, 0).call("AUTH reader word").starts_with("-WRONGPASS"));
}

#[test]
fn a_volatile_cache_is_scanned_and_comes_back_empty() {
    let cluster = start(setup(1), "--durability none");
    let expected = fill(&cluster);
    let output = cluster.run(&[0], &["cache", "save", "jobs", &path(&cluster, "dump.rdb")]);
    assert!(output.status.success() && said(&output).contains("SCAN and DUMP"), "{output:?}");
    let folder = path(&cluster, "saved");
    for line in [&format!("backup {folder}"), "cache delete jobs", &format!("restore {folder} --only jobs")] {
        json(&cluster, 0, line);
    }
    assert_eq!(retry(&cluster, 0, "DBSIZE"), "0");
    assert!(retry(&cluster, 0, "INFO").contains("durability:none"));
    check_in_valkey(&cluster, &expected, 0);
}

#[test]
fn a_failover_of_a_volatile_cache_does_not_replace_the_saved_file() {
    let mut cluster = start(setup(3), "--durability none");
    retry(&cluster, 0, &format!("MSET{}", String::from_iter((0..40_000).map(|key| format!(" {key} v")))));
    let file = path(&cluster, "dump.rdb");
    std::fs::write(&file, "old").expect("written");
    let (leader, _) = placement(&cluster);
    let endpoint = cluster.endpoints_of(&[(leader + 1) % 3]);
    let mut save = Process::start(quorate().args(["cache", "save", "jobs", &file, "--endpoints", &endpoint]));
    save.says("SCAN and DUMP");
    cluster.kill(leader);
    // `cache save` may have finished before the leader was killed.
    if save.ends().success() {
        save.prints("40000 keys");
    } else {
        save.says("lost its keys");
        assert_eq!(std::fs::read(&file).expect("a file"), b"old");
    }
}

/// Creates the cache `jobs` in the state that an interrupted restore leaves: one key is restored, and the
/// next has arrived only in part.
async fn interrupt_restore(cluster: &Cluster) {
    let settings =
        pb::CacheSettings { port: cluster.cache_port(0).into(), memory_bytes: 8 << 20, ..Default::default() };
    let request = pb::CacheCreateRequest { name: "jobs".into(), settings: Some(settings) };
    let id = cluster.raw(0).call(request).await.expect("created").cache.expect("a cache").id;
    let mut requests = Vec::new();
    let put = "APPLY a 1 \x01\0\x01k\x01v\0";
    for line in ["BEGIN origin a", put, put, "PIECE a 2 half", "PIECE b 3 half"] {
        quorate_resp::encode_request(&Vec::from_iter(format!("TRANSFER {line}").split(' ')), &mut requests);
    }
    let answer =
        cluster.raw(0).call(pb::CacheExecuteRequest { id, routed: false, requests: requests.into() }).await;
    let expected = ":1\r\n+OK\r\n+OK\r\n+OK\r\n-ERR another restore of this cache has begun\r\n";
    assert_eq!(answer.expect("executed").replies, expected);
}

#[test]
fn a_full_cache_comes_back_whole_after_an_interrupted_restore() {
    let cluster = start(setup(1), "--eviction allkeys-lru");
    let expected = fill(&cluster);
    let limit_to_used = |less: u64| {
        let info = retry(&cluster, 0, "INFO memory");
        let used = info.lines().find_map(|line| line.strip_prefix("used_memory:")?.parse::<u64>().ok());
        retry(&cluster, 0, &format!("CONFIG SET maxmemory {}", used.expect("a number") - less));
    };
    // Storing the `maxmemory` setting takes memory, so set it once before measuring the memory in use.
    retry(&cluster, 0, "CONFIG SET maxmemory 9999999");
    limit_to_used(0);
    let folder = path(&cluster, "saved");
    json(&cluster, 0, &format!("backup {folder}"));
    json(&cluster, 0, "cache delete jobs");
    quorate_harness::run_async(interrupt_restore(&cluster));
    let create = format!("cache create jobs --memory 8MB --port {} --no-password", cluster.cache_port(0));
    assert_refused(&cluster, &create, "half restored");
    assert!(Redis::at(&cluster, 0).call("GET k").starts_with("-NOAUTH"));

    json(&cluster, 0, &format!("restore {folder} --only jobs"));
    let mut redis = Redis::at(&cluster, 0);
    // Wait long enough for eviction to run, so that the check below would notice any evicted key.
    redis.call("BLPOP nothing 0.2");
    check(&mut redis, &expected, 0);
    limit_to_used(100_000);
    wait_until!(
        !redis.call("INFO stats").contains("evicted_keys:0"),
        TIMEOUT,
        "a lower limit evicts nothing"
    );
}

mod long {
    use super::*;

    #[test]
    fn a_busy_cache_is_saved_through_a_member_without_a_replica() {
        let cluster = start(setup(5), "--replicas 3 --copies 2 --durability async --eviction volatile-ttl");
        let expected = fill(&cluster);
        let (leader, replicas) = placement(&cluster);
        let outsider = (0..5).find(|at| !replicas.contains(at)).expect("a member");
        let mut redis = Redis::at(&cluster, leader);
        run_all(&mut redis, "ACL SETUSER reader on >word ~text +get");
        let script = run_all(&mut redis, "SCRIPT LOAD return(7),CONFIG SET requirepass secret").remove(0);
        let (acknowledged, progress) = channel();
        let writer = std::thread::spawn(move || {
            let filler = "x".repeat(200_000);
            (1u64..).find(|count| {
                assert_eq!(redis.call(&format!("MSET first {count} filler {filler} second {count}")), "OK");
                acknowledged.send(*count).is_err()
            })
        });
        // Wait for about 200 writes, which is enough to cause a rewrite of the journal.
        let count = progress.iter().nth(200).expect("writes");
        let folder = path(&cluster, "saved");
        json(&cluster, outsider, &format!("backup {folder}"));
        json(&cluster, outsider, &format!("cache save jobs {}", path(&cluster, "dump.rdb")));
        drop(progress);
        writer.join().expect("no write fails");
        json(&cluster, 0, &format!("backup prune {folder} --keep 1"));
        json(&cluster, 0, &format!("backup verify {folder}"));
        assert_eq!(
            json(&cluster, 0, &format!("backup list {folder} --run latest"))["groups"][1]["kind"],
            "cache"
        );
        assert_refused(&cluster, &format!("restore {folder} --only cache/jobs"), "is in use");
        assert_refused(&cluster, &format!("restore {folder} --only jobs --as old"), "--cache-port old=PORT");
        check_in_valkey(&cluster, &expected, count);

        let other = Cluster::start(setup(3));
        let restore = format!("restore {folder} --cache-port jobs={}", other.cache_port(0));
        json(&other, 0, &restore);
        assert_eq!(json(&other, 0, "cache list")["caches"][0]["copies"], 2);
        let mut redis = Redis::at(&other, 1);
        assert!(redis.call("GET text").starts_with("-NOAUTH"));
        assert_eq!(run_all(&mut redis, &format!("AUTH secret,EVALSHA {script} 0")), ["OK", "7"]);
        check(&mut redis, &expected, count);
        let info = redis.call("INFO");
        for setting in ["durability:async", "maxmemory_policy:volatile-ttl", "maxmemory:134217728"] {
            assert!(info.contains(setting), "{info}");
        }
        redis.call("SET text newer");
        json(&other, 0, &restore);
        assert_eq!(redis.call("GET text"), "newer");
        assert!(redis.call("TRANSFER BARRIER").starts_with("-NOPERM"));
        assert_eq!(run_all(&mut redis, "AUTH reader word,GET text"), ["OK", "newer"]);
        assert!(redis.call("GET first").starts_with("-NOPERM"));
    }
}
