//! Sentinel's events and roles on real members. `proof/clients/redis/sentinel.py` has the real clients.

use quorate_resp::Frame;

use super::client::{Redis, retry, text};
use super::{json, leader, setup, start};

fn subscribe(mut redis: Redis, channel: &str) -> Redis {
    redis.call(&format!("SUBSCRIBE {channel}"));
    redis
}

/// Returns the first message that begins with `prefix`. The placement of a new cache may cause earlier ones.
fn await_event(redis: &mut Redis, prefix: &str) -> String {
    loop {
        let Frame::Array(words) = redis.receive_frame().expect("an event") else { panic!("no message") };
        if text(&words[2]).starts_with(prefix) {
            return text(&words[2]);
        }
    }
}

#[test]
fn old_and_new_subscribers_hear_of_a_killed_leader_and_the_roles_agree() {
    let mut cluster = start(setup(3).with_stable_leader(), "");
    let old = leader(&cluster);
    let old_port = cluster.cache_port(old);
    let others = [(old + 1) % 3, (old + 2) % 3];
    let mut early = subscribe(Redis::at(&cluster, others[0]), "+switch-master");
    let mut failures = subscribe(Redis::at(&cluster, others[1]), "+sdown");
    cluster.kill(old);
    let switch = await_event(&mut early, &format!("jobs 127.0.0.1 {old_port} "));
    await_event(&mut failures, &format!("slave 127.0.0.1:{old_port} "));
    await_event(&mut subscribe(Redis::at(&cluster, others[1]), "+switch-master"), &switch);

    for asked in others {
        let listed = retry(&cluster, asked, "SENTINEL SENTINELS jobs");
        let port = |at| Frame::Bulk(cluster.cache_port(at).to_string().into_bytes());
        let lists = |at| listed.contains(&format!("{:?}", port(at)));
        assert_eq!(others.map(lists), others.map(|at| at != asked));
    }

    let masters = || others.map(|at| retry(&cluster, at, "INFO replication").contains("role:master"));
    assert_eq!(masters(), [true; 2]);
    retry(&cluster, others[0], "SENTINEL REPLICAS jobs");
    assert_eq!(masters(), others.map(|at| switch.ends_with(&format!(" {}", cluster.cache_port(at)))));
    json(&cluster, others[0], "cache set jobs --roles master");
    assert_eq!(masters(), [true; 2]);
}
