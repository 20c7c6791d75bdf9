//! Redis Cluster's protocol and the proxy, on real members.

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{json, setup, start};

/// Sends a request to a member, and follows redirections.
fn follow(cluster: &Cluster, at: usize, line: &str) -> String {
    let mut reply = Redis::at(cluster, at).call(line);
    for _ in 0..3 {
        let Some((_, port)) = reply.strip_prefix("-MOVED ").and_then(|it| it.rsplit_once(':')) else { break };
        reply = Redis::connect(port.parse().expect("a port")).expect("the node runs").call(line);
    }
    reply
}

#[test]
fn a_sharded_cache_redirects_and_then_becomes_a_proxy_that_outlives_a_member() {
    let mut cluster = start(setup(3).at_highest_level(), "--shards 3");
    let is_redirected = |at| Redis::at(&cluster, at).call("GET a").starts_with("-MOVED 15495 127.0.0.1:");
    wait_until!((0..3).filter(|at| is_redirected(*at)).count() == 2, TIMEOUT, "two members must redirect");
    let script = Redis::at(&cluster, 1).call("SCRIPT LOAD return(redis.call('publish','news',KEYS[1]))");
    let mut subscriber = Redis::at(&cluster, 0);
    subscriber.call("SUBSCRIBE news");
    for (at, key) in ["a", "b", "c"].into_iter().enumerate() {
        assert_eq!(follow(&cluster, at, &format!("SET {key} 1")), "OK");
        assert_eq!(follow(&cluster, at, &format!("EVALSHA {script} 1 {key}")), "1");
        subscriber.receive().expect("a message");
    }
    json(&cluster, 0, "cache set jobs --proxy");
    assert!(subscriber.receive().is_err(), "a change of the mode closes connections");
    assert_eq!(retry(&cluster, 0, "DBSIZE"), "3");
    let mut client = Redis::at(&cluster, 0);
    assert_eq!(client.call("EXISTS a b c"), "3");
    cluster.kill(2);
    assert_eq!(client.call("EXISTS a b c"), "3");
}

mod long {
    use std::thread::sleep;
    use std::time::Duration;

    use super::{Redis, setup, start};

    #[test]
    fn a_new_connection_waits_for_a_script_instead_of_failing() {
        let cluster = start(setup(1).at_highest_level(), "--shards 2 --proxy");
        let [mut busy, mut reader, mut killer] = [0; 3].map(|at| Redis::at(&cluster, at));
        assert_eq!(busy.call("SET a 1"), "OK");
        busy.send("EVAL repeat\tuntil(false) 1 b").expect("it is sent");
        sleep(Duration::from_millis(300));
        reader.send("GET a").expect("it is sent");
        sleep(Duration::from_millis(300));
        killer.call("SCRIPT KILL");
        assert_eq!(reader.receive().expect("a reply"), "1");
    }
}
