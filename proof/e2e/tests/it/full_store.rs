//! A keyspace whose quota is used up, as clients and operators see it.

use std::time::{Duration, Instant};

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use crate::common::setup;
use crate::http::{get, post};

#[test]
fn the_alarm_stays_while_writers_are_refused() {
    let cluster = Cluster::start(setup(1).flag("--quota-backend-bytes=5120"));
    let endpoint = cluster.endpoint(0);
    let put = |number: usize| {
        let json = format!(r#"{{"key":"a2V{number}","value":"{}"}}"#, "eHh4".repeat(341));
        post(&endpoint, "/v3/kv/put", &json).status
    };
    let stored = (0..6).take_while(|number| put(*number) == 200).count();
    assert_eq!(stored, 4);
    let is_healthy = || get(&endpoint, "/health").status == 200;
    let wait_for = |healthy: bool| {
        wait_until!(is_healthy() == healthy, TIMEOUT, "its health does not change");
    };
    wait_for(false);
    // The keyspace must stay full and unhealthy for longer than the interval at which the member checks for
    // free space.
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_millis(1500) {
        assert!(!is_healthy() && put(5) != 200);
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(post(&endpoint, "/v3/kv/deleterange", r#"{"key":"a2V0"}"#).status, 200);
    assert_eq!(post(&endpoint, "/v3/kv/compaction", r#"{"revision":6,"physical":true}"#).status, 200);
    wait_for(true);
    assert_eq!(put(5), 200);
}
