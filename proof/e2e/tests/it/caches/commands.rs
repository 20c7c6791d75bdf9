//! `quorate cache`, and what clients see of its settings.

use std::io::Write;

use quorate_api::proto::quorate as pb;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{assert_refused, create, json, placement, setup, start};
use crate::common::{program, refused};
use crate::released::{program_of, releases};

#[test]
fn every_member_serves_those_who_know_the_password() {
    let cluster = Cluster::start(setup(5));
    let created = create(&cluster, "");
    let password = created["password"].as_str().expect("a password");
    assert_eq!(created["url"], format!("redis://default:{password}@127.0.0.1:{}", cluster.cache_port(0)));
    for at in 0..5 {
        let mut redis = Redis::at(&cluster, at);
        assert!(redis.call("AUTH wrong").starts_with("-WRONGPASS"));
        assert!(redis.call("GET count").starts_with("-NOAUTH"));
        assert_eq!(redis.call(&format!("AUTH {password}")), "OK");
        assert_eq!(redis.call("INCR count"), (at + 1).to_string());
    }
    let changed = json(
        &cluster,
        4,
        "cache set jobs --new-password --durability async --eviction allkeys-lru --memory 64MB",
    );
    let mut redis = Redis::at(&cluster, 2);
    assert!(redis.call(&format!("AUTH {password}")).starts_with("-WRONGPASS"));
    assert_eq!(redis.call(&format!("AUTH {}", changed["password"].as_str().expect("a password"))), "OK");
    wait_until!(redis.call("INFO memory").contains("maxmemory:67108864\r"), TIMEOUT, "the limit stays");
    let listed = &json(&cluster, 3, "cache list")["caches"][0];
    assert!(listed["keys"] == 1 && listed["used_bytes"].as_u64() > Some(0), "{listed}");
    assert!(listed["durability"] == "async" && listed["eviction"] == "allkeys-lru", "{listed}");

    json(&cluster, 1, "cache delete jobs");
    let is_closed = |at| Redis::connect(cluster.cache_port(at)).is_err();
    wait_until!((0..5).all(is_closed), TIMEOUT, "a port stays open");
    create(&cluster, "--no-password");
    assert_eq!(Redis::at(&cluster, 2).call("DBSIZE"), "0");
}

#[test]
fn caches_get_only_the_memory_that_members_give() {
    let mut cluster = Cluster::prepare(setup(4));
    cluster.launch_with(3, &["--cache-memory=0"]);
    cluster.start_all();
    create(&cluster, "--no-password");
    assert_eq!(placement(&cluster).1, [0, 1, 2]);
    assert_eq!(Redis::at(&cluster, 3).call("SET a 1"), "OK");
    let spare = cluster.proxy_port(0);
    for (line, why) in [
        (&*format!("cache create b --memory 400MB --port {spare}"), "m1 has 384MB free of 512MB"),
        (&format!("cache create b --memory 1MB --port {spare}"), "at least 8MB"),
        (&format!("cache create B --memory 8MB --port {spare}"), "a cache's name"),
        (&format!("cache create jobs --memory 8MB --port {spare}"), "already exists"),
        (&format!("cache create b --memory 8MB --port {}", cluster.cache_port(0)), "another cache"),
        (&format!("cache set jobs --port {}", cluster.peer_port(0)), "itself listens"),
        ("cache create b --memory 8MB", "--port"),
        ("cache set jobs --memory 1GB", "896MB more"),
        ("cache set jobs --replicas 4", "m3 has 0MB free of 0MB"),
        ("cache set jobs --durability none", "another cache"),
        ("cache set jobs --password-stdin", "--no-password"),
        ("cache delete b", "no cache b"),
        ("node drain m1", "cache jobs"),
    ] {
        assert_refused(&cluster, line, why);
    }
    cluster.restart(3);
    cluster.launch_with(1, &["--cache-memory=0"]);
    wait_until!(placement(&cluster).1.iter().all(|at| *at != 1), TIMEOUT, "m1 keeps its replica");
    wait_until!(placement(&cluster).1.len() == 3, TIMEOUT, "m3 gets no replica");
    assert_eq!(retry(&cluster, 1, "GET a"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_creation_lets_nobody_in_and_can_be_completed() {
    let cluster = Cluster::start(setup(1));
    let port = cluster.cache_port(0).into();
    let settings = Some(pb::CacheSettings { port, memory_bytes: 8 << 20, ..Default::default() });
    cluster.raw(0).call(pb::CacheCreateRequest { name: "jobs".into(), settings }).await.expect("created");
    assert!(Redis::at(&cluster, 0).call("SET a 1").starts_with('-'));
    assert!(cluster.ok(0, &["cache", "list"]).contains("(incomplete)"));
    assert_refused(&cluster, "cache set jobs --no-password", "repeat its `quorate cache create`");
    assert_eq!(create(&cluster, "--no-password --durability none")["complete"], true);
    assert_eq!(Redis::at(&cluster, 0).call("SET a 1"), "OK");

    let port = cluster.proxy_port(0);
    json(&cluster, 0, &format!("cache set jobs --port {port}"));
    wait_until!(Redis::connect(port).is_ok(), TIMEOUT, "the new port stays closed");
    assert_eq!(Redis::connect(port).expect("a connection").call("GET a"), "1");
}

#[test]
fn a_client_that_does_not_read_costs_only_its_connection() {
    let cluster = start(setup(3), "");
    retry(&cluster, 0, &format!("SET large {}", "x".repeat(500_000)));
    let before = [0, 1, 2].map(|at| cluster.member(at).memory_bytes());
    let mut deaf = [0, 1, 2].map(|at| Redis::at(&cluster, at));
    for redis in &mut deaf {
        redis.socket.write_all("GET large\r\n".repeat(1_000).as_bytes()).expect("sent");
        redis.socket.peek(&mut [0]).expect("the replies begin");
    }
    for (at, before) in before.into_iter().enumerate() {
        let mut redis = Redis::at(&cluster, at);
        (0..100).for_each(|_| assert_eq!(redis.call("SET a 1"), "OK"));
        assert!(cluster.member(at).memory_bytes() < before + (200 << 20), "m{at} holds the replies");
    }
}

#[test]
fn a_cluster_with_an_older_member_refuses_caches() {
    let Some(release) = releases().pop() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(Setup::new(program_of(&release, directory.path()), 2));
    cluster.stop(0);
    cluster.set_binary(0, program().as_ref());
    cluster.restart(0);
    for endpoint in cluster.endpoints() {
        let port = cluster.cache_port(0);
        let line =
            format!("cache create a --memory 8MB --port {port} --command-timeout=30s --endpoints {endpoint}");
        let why = refused(&Vec::from_iter(line.split(' ')), 1);
        assert!(why.contains("once all members run release 0.4"), "{why}");
    }
}
