//! Tests the cost of the log that all groups of a member share.

use std::time::Duration;

use quorate_harness::{Cluster, TIMEOUT, cluster, raw, wait_until};

use crate::common::setup;

const KEYSPACES: [&str; 3] = ["a", "b", "c"];
const VALUE_BYTES: usize = 100_000;
const PUTS: usize = 60;

fn written_bytes(cluster: &Cluster) -> usize {
    let metrics = cluster::metrics(&cluster.endpoint(0)).expect("an answer");
    let value = metrics.lines().find_map(|line| line.strip_prefix("etcd_disk_wal_write_bytes_total "));
    value.and_then(|value| value.parse().ok()).expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_that_retain_more_than_the_log_holds_are_not_rewritten_for_ever() {
    let cluster =
        Cluster::start(setup(1).flag("--wal-segment-bytes=1048576").flag("--max-request-bytes=200000"));
    for name in KEYSPACES {
        cluster.ok(0, &["keyspace", "create", name]);
    }
    let member = cluster.raw(0);
    let cost_of_puts = async || {
        let before = written_bytes(&cluster);
        for name in KEYSPACES.iter().cycle().take(PUTS) {
            member.with_keyspace(name).call(raw::put("key", vec![0; VALUE_BYTES])).await.expect("a put");
            // Leave time for checkpoints: a log entry can be discarded only after a checkpoint.
            tokio::time::sleep(Duration::from_millis(40)).await;
        }
        written_bytes(&cluster) - before
    };
    cost_of_puts().await;
    wait_until!(cost_of_puts().await < 3 * PUTS * VALUE_BYTES, TIMEOUT, "the log mostly rewrites itself");
}
