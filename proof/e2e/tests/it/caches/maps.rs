//! Cluster clients whose map of slots is outdated.

use std::collections::BTreeSet;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_resp::Frame;

use super::client::{Redis, retry};
use super::{setup, start};

/// One key for each shard.
const KEYS: [&str; 3] = ["a", "b", "c"];

fn filled() -> Cluster {
    let cluster = start(setup(3).at_highest_level(), "--shards 3");
    for key in KEYS {
        let write = |at| Redis::at(&cluster, at).call(&format!("SET {key} 1")) == "OK";
        wait_until!((0..3).any(write), TIMEOUT, "no member takes {key}");
    }
    cluster
}

/// Returns the members that are masters in the map of member `at`.
fn masters(cluster: &Cluster, at: usize) -> BTreeSet<usize> {
    retry(cluster, at, "PING");
    let mut redis = Redis::at(cluster, at);
    redis.send("CLUSTER SLOTS").expect("sent");
    let Ok(Frame::Array(ranges)) = redis.receive_frame() else { panic!("no map") };
    let member = |range: &Frame| {
        let Frame::Array(range) = range else { return None };
        let Frame::Array(master) = &range[2] else { return None };
        (0..3).find(|at| master[1] == Frame::Integer(cluster.cache_port(*at).into()))
    };
    ranges.iter().map(|range| member(range).expect("a member")).collect()
}

/// Adds up `DBSIZE` over the masters, or returns the first error.
fn count(cluster: &Cluster, masters: &BTreeSet<usize>) -> Result<usize, String> {
    let replies = masters.iter().map(|at| Redis::at(cluster, *at).call("DBSIZE"));
    replies.map(|reply| reply.parse::<usize>().map_err(|_| reply)).sum()
}

/// Returns the keys that a scan of each master finds, in ascending order.
fn scan(cluster: &Cluster, masters: &BTreeSet<usize>) -> Vec<String> {
    let mut found = Vec::new();
    for at in masters {
        let mut redis = Redis::at(cluster, *at);
        let mut next = Some("0".to_owned());
        while let Some(cursor) = next {
            redis.send(&format!("SCAN {cursor}")).expect("sent");
            let page = redis.receive_frame().expect("a reply");
            let Frame::Array(both) = &page else { panic!("{page:?}") };
            let [cursor, Frame::Array(keys)] = &both[..] else { panic!("{page:?}") };
            found.extend(keys.iter().map(text));
            next = Some(text(cursor)).filter(|cursor| cursor != "0");
        }
    }
    found.sort();
    found
}

fn text(frame: &Frame) -> String {
    let Frame::Bulk(bytes) = frame else { panic!("{frame:?}") };
    String::from_utf8_lossy(bytes).into()
}

#[test]
fn the_masters_of_a_new_cache_report_each_key_once() {
    let cluster = filled();
    for at in 0..3 {
        let masters = masters(&cluster, at);
        assert_eq!(count(&cluster, &masters), Ok(3));
        assert_eq!(scan(&cluster, &masters), KEYS);
    }
}

mod long {
    use super::*;

    #[test]
    fn a_map_from_a_restart_misses_no_shard() {
        let mut cluster = filled();
        cluster.stop(0);
        wait_until!(!masters(&cluster, 1).contains(&0), TIMEOUT, "m0 stays a master");
        let outdated = masters(&cluster, 1);
        let check = |cluster: &Cluster| {
            let is_even = || (0..3).all(|at| masters(cluster, at).len() == 3);
            wait_until!(is_even(), TIMEOUT, "a member leads no shard");
            let mut found = scan(cluster, &outdated);
            found.dedup();
            assert_eq!(found, KEYS);
            // The second attempt must not be taken for that of a client with a new map.
            for _ in 0..2 {
                let counted = count(cluster, &outdated);
                assert!(counted.as_ref().is_err_and(|why| why.contains("--proxy")), "{counted:?}");
            }
        };
        cluster.restart(0);
        check(&cluster);

        (0..3).for_each(|at| cluster.stop(at));
        (0..3).for_each(|at| cluster.launch(at));
        (0..3).for_each(|at| cluster.await_ready(at));
        check(&cluster);
        assert_eq!(Redis::at(&cluster, 1).call("FLUSHALL"), "OK");
        assert!(scan(&cluster, &outdated).is_empty());
    }
}
