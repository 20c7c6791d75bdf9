//! Caches in which only some replicas keep the data in memory.

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{assert_refused, json, leader, setup, start};
use crate::files::outages::await_health;
use crate::http::get;

/// Returns the running members on which the metric `quorate_cache_{gauge}` is 1 for the cache `jobs`.
fn members_with(cluster: &Cluster, gauge: &str) -> Vec<usize> {
    let line = format!("quorate_cache_{gauge}{{cache=\"jobs\"}} 1");
    let shows =
        |at: &usize| cluster.runs(*at) && get(&cluster.endpoint(*at), "/metrics").body.contains(&line);
    (0..cluster.len()).filter(shows).collect()
}

/// Waits until exactly `count` members have the cache's table in memory, and no member is still loading it.
/// Returns the members that have the table.
fn await_tables(cluster: &Cluster, count: usize) -> Vec<usize> {
    let mut loaded = Vec::new();
    let mut is_settled = || {
        let is_loading = !members_with(cluster, "loading").is_empty();
        loaded = members_with(cluster, "loaded");
        !is_loading && loaded.len() == count
    };
    wait_until!(is_settled(), TIMEOUT, "{:?} have tables", members_with(cluster, "loaded"));
    loaded
}

#[test]
fn nothing_is_lost_when_the_holders_are_killed_in_turn() {
    let mut cluster = start(setup(3), "--copies 2 --reads any");
    let holders = await_tables(&cluster, 2);
    let witness = (0..3).find(|at| !holders.contains(at)).expect("a witness");
    for round in 0..4 {
        await_health(&cluster, 1);
        retry(&cluster, witness, &format!("SADD rounds {round}"));
        cluster.kill(holders[round % 2]);
        assert_eq!(retry(&cluster, witness, "SCARD rounds"), (round + 1).to_string());
        assert_eq!(await_tables(&cluster, 1), [holders[1 - round % 2]]);
        cluster.restart(holders[round % 2]);
        assert_eq!(await_tables(&cluster, 2), holders);
    }
}

#[test]
fn a_witness_has_a_table_only_while_no_holder_runs() {
    let mut cluster = start(setup(3), "");
    retry(&cluster, 0, "SET before 1");
    assert_eq!(json(&cluster, 0, "cache set jobs --copies 1")["copies"], 1);
    let holder = await_tables(&cluster, 1)[0];
    let witness = (holder + 1) % 3;
    cluster.kill(holder);
    retry(&cluster, witness, "SET meanwhile 1");
    cluster.restart(holder);
    wait_until!(members_with(&cluster, "loaded") == [holder], TIMEOUT, "a witness keeps its table");
    assert_eq!(retry(&cluster, witness, "EXISTS before meanwhile"), "2");
    json(&cluster, 0, "cache set jobs --copies 0");
    await_tables(&cluster, 3);
    assert_refused(&cluster, "cache create c --memory 8MB --port 1 --durability none --copies 1", "copies");
}

#[test]
fn restarts_of_the_only_holder_fail_no_write() {
    let mut cluster = start(setup(3).with_stable_leader(), "--copies 1");
    let holder = await_tables(&cluster, 1)[0];
    let mut redis = Redis::at(&cluster, (holder + 1) % 3);
    let (acknowledged, progress) = std::sync::mpsc::sync_channel(1 << 16);
    let writer = std::thread::spawn(move || {
        for count in (1..u64::MAX).take_while(|_| acknowledged.send(()).is_ok()) {
            assert_eq!(redis.call("INCR count"), count.to_string());
        }
    });
    progress.iter().nth(10).expect("writes");
    cluster.stop(holder);
    cluster.restart(holder);
    wait_until!(leader(&cluster) == holder, TIMEOUT, "a witness keeps leading");
    assert_eq!(await_tables(&cluster, 1), [holder]);
    drop(progress);
    writer.join().expect("no write fails");
}
