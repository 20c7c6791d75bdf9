//! Ports, disks, memory and names that a cache competes for.

use std::io::Write;
use std::net::{Shutdown, TcpListener};

use quorate_api::proto::quorate as pb;
use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, TIMEOUT, raw, wait_until};
use quorate_resp::Frame;

use super::client::{Redis, retry};
use super::{assert_refused, create, json, leader, said, setup, start};

#[test]
fn a_port_that_cannot_be_served_is_refused_or_reported() {
    let cluster = Cluster::start(setup(3));
    let take = |at| TcpListener::bind(("127.0.0.1", cluster.cache_port(at))).expect("a free port");
    let [own, other] = [0, 2].map(take);
    let line = |name, at| format!("cache create {name} --memory 8MB --port {}", cluster.cache_port(at));
    assert_refused(&cluster, &line("jobs", 0), "cannot listen on");
    drop(own);
    for line in [&line("jobs", 0), "cache list"] {
        let output = cluster.run(&[0], &Vec::from_iter(line.split(' ').chain(["--command-timeout=30s"])));
        assert!(said(&output).contains("m2 does not listen for the cache jobs"), "{output:?}");
    }
    assert_refused(&cluster, &line("next", 1), "collides with cache/jobs");
    drop(other);
    let reported = || json(&cluster, 0, "cache list")["caches"][0]["not_listening"][0].clone();
    wait_until!(reported().is_null(), TIMEOUT, "m2 is still reported");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_creation_does_not_replace_the_password_of_another() {
    let cluster = Cluster::start(setup(1));
    let port = cluster.cache_port(0).into();
    let settings = Some(pb::CacheSettings { port, memory_bytes: 8 << 20, ..Default::default() });
    let begun = cluster.raw(0).call(pb::CacheCreateRequest { name: "jobs".into(), settings }).await;
    let id = begun.expect("created").cache.expect("a cache").id;
    let requests = "CONFIG SET first-requirepass first\r\n".into();
    cluster.raw(0).call(pb::CacheExecuteRequest { id, routed: false, requests }).await.expect("executed");
    assert_refused(&cluster, &format!("cache create jobs --memory 8MB --port {port}"), "already exists");
    assert_eq!(Redis::at(&cluster, 0).call("AUTH first"), "OK");
    json(&cluster, 0, "cache set jobs --new-password");
}

#[test]
fn new_memory_replaces_the_limit_of_a_client() {
    let cluster = start(setup(1), "");
    retry(&cluster, 0, "CONFIG SET maxmemory 8mb");
    json(&cluster, 0, "cache set jobs --memory 64MB");
    wait_until!(retry(&cluster, 0, "INFO").contains("maxmemory:67108864\r"), TIMEOUT, "the limit stays");
}

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn a_member_near_its_limit_returns_the_gaps_in_its_heap_to_the_system() {
    let cluster = start(setup(1).flag("--memory-limit=64MiB"), "--durability none");
    retry(&cluster, 0, "PING");
    let mut redis = Redis::at(&cluster, 0);
    (0..2_000).for_each(|key| assert_eq!(redis.call(&format!("SETRANGE {key} 49999 x")), "50000"));
    let full_bytes = cluster.member(0).memory_bytes();
    (0..2_000).filter(|key| key % 10 != 9).for_each(|key| assert_eq!(redis.call(&format!("DEL {key}")), "1"));
    wait_until!(cluster.member(0).memory_bytes() < full_bytes - (60 << 20), TIMEOUT, "the memory is kept");
}

#[test]
fn the_nearly_full_disks_of_a_majority_stop_new_data() {
    const DISK_BYTES: u64 = 1 << 30;
    let mut cluster = Cluster::prepare(setup(3));
    let disks: Option<Vec<_>> = (0..3).map(|at| Tmpfs::mount(&cluster.data_dir(at), DISK_BYTES)).collect();
    let Some(disks) = disks else { return };
    cluster.start_all();
    create(&cluster, "--no-password");
    let leader = leader(&cluster);
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    for at in followers {
        let disk = rustix::fs::statvfs(cluster.data_dir(at)).expect("a file system");
        disks[at].resize((disk.f_blocks - disk.f_bfree) * disk.f_frsize + (12 << 20));
    }
    let mut redis = Redis::at(&cluster, 0);
    wait_until!(redis.call("SET a 1").starts_with("-MISCONF"), TIMEOUT, "data are still taken");
    assert_eq!(redis.call("DEL b"), "0");
    let list = || said(&cluster.run(&[0], &["cache", "list"]));
    wait_until!(list().contains("the cache jobs takes no new data"), TIMEOUT, "{}", list());
    disks[followers[0]].resize(DISK_BYTES);
    retry(&cluster, 0, "SET a 1");
}

#[test]
fn a_blocked_client_that_leaves_takes_no_job() {
    let cluster = start(setup(3), "");
    for at in 0..3 {
        let mut worker = Redis::at(&cluster, at);
        worker.send("BLPOP jobs 0").expect("sent");
        wait_until!(
            retry(&cluster, at, "INFO").contains("blocked_clients:1\r"),
            TIMEOUT,
            "it does not block"
        );
        worker.socket.shutdown(Shutdown::Write).expect("closed");
        assert_eq!(worker.receive().map_err(|error| error.kind()), Err(std::io::ErrorKind::UnexpectedEof));
        retry(&cluster, at, "RPUSH jobs first");
        assert_eq!(retry(&cluster, at, "LPOP jobs"), "first");
    }
}

#[test]
fn no_job_is_lost_to_workers_that_read_late() {
    const JOBS: usize = 70;
    let cluster = start(setup(3), "");
    let leader = leader(&cluster);
    let mut producer = Redis::at(&cluster, leader);
    let mut workers = Vec::new();
    // A job that stays in the cache is the only one, since the next overwrites it.
    for _ in 0..JOBS {
        assert_eq!(producer.call("SETRANGE job 6000000 x"), "6000001");
        let mut worker = Redis::at(&cluster, (leader + 1) % 3);
        worker.send("GETDEL job").expect("sent");
        worker.socket.peek(&mut [0]).expect("the start of a reply");
        workers.push((worker, producer.call("EXISTS job") == "0"));
    }
    for (mut worker, has_taken) in workers {
        let reply = worker.receive().expect("the whole reply");
        assert!(if has_taken { reply.len() == 6_000_001 } else { reply.starts_with("-OOM") }, "{reply:.99}");
    }
    assert_eq!(retry(&cluster, leader, "GETDEL job").len(), 6_000_001);
}

#[test]
fn only_unlock_enables_a_disabled_default_user() {
    let cluster = start(setup(1), "");
    retry(&cluster, 0, "ACL SETUSER default reset");
    let output = cluster.run(&[0], &["cache", "set", "jobs", "--no-password"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("stays disabled"), "{output:?}");
    assert!(Redis::at(&cluster, 0).call("SET a 1").starts_with("-NOAUTH"));
    assert_refused(&cluster, "cache set jobs --unlock", "--new-password");
    json(&cluster, 0, "cache set jobs --no-password --unlock");
    assert_eq!(Redis::at(&cluster, 0).call("SET a 1"), "OK");
}

#[test]
fn clients_that_do_not_read_cost_a_worker_no_job() {
    let cluster = start(setup(1), "--durability none");
    let job = "j".repeat(18 << 20);
    retry(&cluster, 0, "SETRANGE page 16000000 x");
    retry(&cluster, 0, &format!("RPUSH jobs {job} {job}"));
    let mut stalled = Vec::new();
    for request in ["GET page", "EVAL return(redis.call('get','page')) 0"] {
        for _ in 0..14 {
            let mut client = Redis::at(&cluster, 0);
            client.send(request).expect("sent");
            _ = client.socket.peek(&mut [0]);
            stalled.push(client);
        }
        assert!(Redis::at(&cluster, 0).call("LPOP jobs") == job);
    }
    assert!(stalled.iter_mut().any(|client| client.receive().is_err()), "the buffers have no limit");
}

#[test]
fn transactions_that_fill_the_budget_of_before_images_all_complete() {
    for durability in ["sync", "async", "none"] {
        let cluster = start(setup(1), &format!("--durability {durability}"));
        retry(&cluster, 0, "SETRANGE a 60000 x");
        let mut client = Redis::at(&cluster, 0);
        let requests = "MULTI\r\nSETRANGE a 0 x\r\nEXEC\r\nMEMORY STATS\r\n".repeat(1000);
        client.socket.write_all(requests.as_bytes()).expect("sent");
        for _ in 0..1000 {
            let replies = [(); 4].map(|()| client.receive_frame().expect("a reply"));
            let [.., Frame::Array(_), Frame::Array(figures)] = &replies else { panic!("{replies:?}") };
            assert!(!figures.iter().any(|it| matches!(it, Frame::Integer(18_000_000..))), "{figures:?}");
        }
    }
}

mod long {
    use super::*;

    /// The cache retains more log entries for followers than the log's rewrite budget allows it to copy to a
    /// newer segment. The old segments must still be freed.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_large_idle_cache_does_not_make_the_log_grow_for_ever() {
        const SEGMENT_MIB: usize = 34;
        let segments = format!("--wal-segment-bytes={}", SEGMENT_MIB << 20);
        let cluster = Cluster::start(crate::common::setup(1).flag(&segments).flag("--cache-memory=2GB"));
        let port = cluster.cache_port(0);
        json(&cluster, 0, &format!("cache create jobs --memory 1GB --no-password --port {port}"));
        let value = "x".repeat(1 << 20);
        for key in 0..2 * SEGMENT_MIB {
            assert_eq!(retry(&cluster, 0, &format!("SET {key} {value}")), "OK");
        }
        let segments = || {
            let files = std::fs::read_dir(cluster.data_dir(0).join("wal")).expect("the log");
            let paths = files.flatten().map(|file| file.path());
            paths.filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        };
        let newest = segments().max().expect("a segment");
        let member = cluster.raw(0);
        for _ in 0..20 * SEGMENT_MIB {
            if !newest.exists() {
                return;
            }
            member.call(raw::put("key", value.as_str())).await.expect("a put");
        }
        panic!("the log has grown to {} segments", segments().count());
    }
}
