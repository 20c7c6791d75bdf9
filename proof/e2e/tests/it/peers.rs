//! Network faults between members, and a member that pauses, may delay requests but must not fail them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::setup;
use crate::leadership::stopped;
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::proxy::Proxies;
use quorate_harness::{Cluster, raw};
use rustix::process::Signal;

quorate_harness::under_each_protocol!(
    async a_member_that_was_paused_for_a_moment_costs_no_write,
    a_lost_connection_between_members_costs_no_write
);

fn put(value: usize) -> pb::PutRequest {
    raw::put("k", value.to_string())
}

/// Returns the version of the key `k`, which is the number of times that it has been written.
async fn version(client: &raw::Raw) -> i64 {
    client.call(raw::range("k", "")).await.expect("a read").kvs[0].version
}

/// On Linux SIGCONT interrupts system calls, even if it has no handler. A member must not take that for a
/// lost connection.
async fn a_member_that_was_paused_for_a_moment_costs_no_write(protocol: &str) {
    let cluster = Cluster::start(setup(3).protocol(protocol).with_stable_leader());
    for round in 0..20 {
        let leader = cluster.leader().await;
        let client = cluster.raw((leader + 1 + round % 2) % 3);
        cluster.member(leader).signal(Signal::STOP);
        stopped(cluster.member(leader).id());
        cluster.member(leader).signal(Signal::CONT);
        client.call(put(round)).await.unwrap_or_else(|error| panic!("round {round}: {error:?}"));
        assert_eq!(version(&client).await, round as i64 + 1);
    }
}

/// Sends puts to a follower, while the follower's connection to the leader is closed repeatedly. Each time
/// the data in flight is lost, but no put may fail.
async fn a_lost_connection_between_members_costs_no_write(protocol: &str) {
    const WRITERS: usize = 8;
    const MIN_PUTS: usize = 40;
    const MIN_LOSSES: usize = 6;
    let mut cluster = Cluster::prepare(setup(3).protocol(protocol).with_stable_leader().proxied());
    // `Proxies::start` blocks on a runtime of its own, so it needs `block_in_place`.
    let proxies = tokio::task::block_in_place(|| Proxies::start(&cluster)).expect("free ports");
    cluster.start_all();
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let status = raw::status(&cluster.endpoint(follower)).await.expect("it serves");
    let id = status.header.expect("a header").member_id;
    let losses = Arc::new(AtomicUsize::new(0));
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let client = cluster.raw(follower);
            let losses = Arc::clone(&losses);
            tokio::spawn(async move {
                let mut at = 0;
                while at < MIN_PUTS || losses.load(Ordering::SeqCst) < MIN_LOSSES {
                    client.call(put(at)).await.unwrap_or_else(|error| panic!("{writer}/{at}: {error:?}"));
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    at += 1;
                }
                at
            })
        })
        .collect();
    while writers.iter().any(|writer| !writer.is_finished()) {
        proxies.set((id, leader), |rule| rule.epoch += 1);
        losses.fetch_add(1, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(70)).await;
    }
    let mut puts = 0;
    for writer in writers {
        puts += writer.await.expect("every put is answered");
    }
    let written = version(&cluster.raw(follower)).await;
    assert_eq!(written, puts as i64, "each put was applied once");
    tokio::task::block_in_place(move || drop((proxies, cluster)));
}
