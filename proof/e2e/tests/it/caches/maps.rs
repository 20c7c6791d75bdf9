//! Cluster clients whose map of slots is outdated.

use std::collections::BTreeSet;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_resp::Frame;

use super::client::{Redis, retry};
use super::{setup, start};

/// Returns the members that are masters in the map of member `at`.
fn masters(cluster: &Cluster, at: usize, library: &str) -> BTreeSet<usize> {
    let mut redis = connect(cluster, at, library);
    redis.send("CLUSTER SLOTS").expect("sent");
    let Ok(Frame::Array(ranges)) = redis.receive_frame() else { panic!("no map") };
    let member = |range: &Frame| {
        let Frame::Array(range) = range else { return None };
        let Frame::Array(master) = &range[2] else { return None };
        (0..3).find(|at| master[1] == Frame::Integer(cluster.cache_port(*at).into()))
    };
    ranges.iter().map(|range| member(range).expect("a member")).collect()
}

fn connect(cluster: &Cluster, at: usize, library: &str) -> Redis {
    retry(cluster, at, "PING");
    let mut redis = Redis::at(cluster, at);
    assert_eq!(redis.call(&format!("CLIENT SETINFO lib-name {library}")), "OK");
    redis
}

/// Adds up `DBSIZE` over the connections, or returns the first error.
fn count(masters: &mut [Redis]) -> Result<usize, String> {
    let replies = masters.iter_mut().map(|redis| redis.call("DBSIZE"));
    replies.map(|reply| reply.parse::<usize>().map_err(|_| reply)).sum()
}

mod long {
    use super::*;

    #[test]
    fn a_map_from_a_rolling_restart_misses_no_shard() {
        let mut cluster = start(setup(3).at_highest_level(), "--shards 3");
        // One key for each shard. The other members redirect it.
        let write = |cluster: &Cluster, key| {
            (0..3).any(|at| Redis::at(cluster, at).call(&format!("SET {key} 1")) == "OK")
        };
        for key in ["a", "b", "c"] {
            wait_until!(write(&cluster, key), TIMEOUT, "no member takes {key}");
        }
        let mut outdated = BTreeSet::new();
        for at in 0..3 {
            cluster.stop(at);
            if at == 0 {
                wait_until!(!masters(&cluster, 1, "idle").contains(&0), TIMEOUT, "m0 stays a master");
                outdated = masters(&cluster, 1, "idle");
            }
            cluster.restart(at);
            let is_even = || (0..3).all(|at| masters(&cluster, at, "other").len() == 3);
            wait_until!(is_even(), TIMEOUT, "m{at} leads no shard again");
        }
        let assert_refused = |cluster: &Cluster| {
            let counted = count(&mut Vec::from_iter(outdated.iter().map(|at| connect(cluster, *at, "idle"))));
            assert!(counted.as_ref().is_err_and(|why| why.starts_with("-CLUSTERDOWN")), "{counted:?}");
        };
        // Another process of the same program reads the current map.
        masters(&cluster, 2, "idle");
        assert_refused(&cluster);

        (0..3).for_each(|at| cluster.stop(at));
        (0..3).for_each(|at| cluster.launch(at));
        (0..3).for_each(|at| cluster.await_ready(at));
        let is_even = || (0..3).all(|at| masters(&cluster, at, "other").len() == 3);
        wait_until!(is_even(), TIMEOUT, "a member leads no shard");
        assert_refused(&cluster);
        let mut all = [0, 1, 2].map(|at| connect(&cluster, at, "idle"));
        let mut count_anew = || (masters(&cluster, 2, "idle").len() == 3).then(|| count(&mut all));
        wait_until!(count_anew() == Some(Ok(3)), TIMEOUT, "a client that reads the map again is refused");
        assert_eq!(connect(&cluster, 1, "idle").call("FLUSHALL"), "OK");
        wait_until!(count_anew() == Some(Ok(0)), TIMEOUT, "the flush has missed a shard");
    }
}
