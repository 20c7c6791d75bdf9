//! The choices between speed and consistency: reads at followers, and `WAIT`.

use std::sync::Arc;

use quorate_harness::{TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{assert_refused, json, leader, placement, setup, start};

#[test]
fn a_minority_answers_reads_of_old_and_new_connections() {
    let mut cluster = start(setup(3).with_stable_leader(), "--reads any");
    assert_eq!(json(&cluster, 0, "cache list")["caches"][0]["reads"], "any");
    assert_refused(&cluster, "cache set jobs --reads bounded", "bounded=MS");
    let first = leader(&cluster);
    // Each iteration kills all members except `left`, which is first a follower and then the original leader.
    for (round, left) in [(first + 1) % 3, first].into_iter().enumerate() {
        let mut old = Redis::at(&cluster, left);
        old.call("AUTH secret");
        for line in ["CONFIG SET requirepass secret", "SELECT 1", &format!("SET a {round}")] {
            assert_eq!(old.call(line), "OK");
        }
        wait_until!(old.call("GET a") == round.to_string(), TIMEOUT, "m{left} lacks the write");
        let others = [(left + 1) % 3, (left + 2) % 3];
        others.into_iter().for_each(|at| cluster.kill(at));
        assert_eq!(old.call("GET a"), round.to_string());
        let mut new = Redis::at(&cluster, left);
        assert!(new.call("GET a").starts_with("-NOAUTH"));
        for line in ["AUTH secret", "CLIENT SETINFO lib-name test", "SELECT 1"] {
            assert_eq!(new.call(line), "OK");
        }
        assert_eq!(new.call("GET a"), round.to_string());
        assert!(new.call("INFO").contains("loading:0"));
        others.into_iter().for_each(|at| cluster.restart(at));
        leader(&cluster);
        assert_eq!(new.call("APPEND a x"), "2");
    }
}

#[test]
fn a_follower_answers_bounded_reads_and_sentinel_names_the_leader() {
    let cluster = start(setup(3).with_stable_leader(), "--reads bounded=60000 --durability async");
    let first = leader(&cluster);
    let mut redis = Redis::at(&cluster, (first + 1) % 3);
    assert_eq!([redis.call("SET a 1"), redis.call("WAIT 2 0")], ["OK", "1"]);
    // `INFO` counts only the leader's hits, so an unchanged count shows that the follower served the read.
    let hits =
        || retry(&cluster, first, "INFO stats").lines().find(|it| it.contains("hits")).map(String::from);
    let mut is_local = || {
        let before = hits();
        assert_eq!(redis.call("GET a"), "1");
        hits() == before
    };
    wait_until!(is_local(), TIMEOUT, "all reads go to the leader");
    let port = quorate_resp::Frame::Bulk(cluster.cache_port(first).to_string().into_bytes());
    assert!(redis.call("SENTINEL GET-MASTER-ADDR-BY-NAME jobs").contains(&format!("{port:?}")));
    assert!(redis.call("INFO").contains("connected_slaves:1\r"));
    let down = format!("{:?}", quorate_resp::Frame::Bulk(b"s_down,slave,disconnected".into()));
    cluster.hang((first + 2) % 3, true);
    let replicas = || retry(&cluster, first, "SENTINEL REPLICAS jobs");
    wait_until!(replicas().matches(&down).count() == 1, TIMEOUT, "a hung replica is listed as healthy");
}

#[test]
fn a_drain_fails_no_writer_reader_or_blocked_client() {
    let cluster = start(setup(4).with_stable_leader(), "--durability async --reads any");
    let drained = leader(&cluster);
    let running = Arc::new(());
    let threads = [0, 1, 2, 3].map(|at| {
        let [mut producer, mut consumer, mut sleeper] = [at; 3].map(|at| Redis::at(&cluster, at));
        sleeper.send(&format!("BRPOPLPUSH end{at} ends 0")).expect("sent");
        let running = Arc::downgrade(&running);
        std::thread::spawn(move || {
            for job in (0..u64::MAX).take_while(|_| running.strong_count() > 0) {
                consumer.send(&format!("BRPOPLPUSH todo{at} done{at} 0")).expect("sent");
                assert_eq!(producer.call(&format!("LPUSH todo{at} {job}")), "1");
                assert_eq!(consumer.receive().expect("a job"), job.to_string());
                assert!(matches!(&*producer.call("WAIT 1 0"), "0" | "1"));
                assert_eq!(consumer.call("EXISTS absent"), "0");
                assert_eq!(producer.call(&format!("INCR count{at}")), (job + 1).to_string());
            }
            producer.call(&format!("LPUSH end{at} last"));
            assert_eq!(sleeper.receive().expect("a job"), "last");
        })
    });
    wait_until!(retry(&cluster, 0, "EXISTS done0 done1 done2 done3") == "4", TIMEOUT, "no progress");
    cluster.ok(0, &["node", "drain", &format!("m{drained}")]);
    assert!(!placement(&cluster).1.contains(&drained));
    drop(running);
    threads.into_iter().for_each(|thread| thread.join().expect("no error"));
}
