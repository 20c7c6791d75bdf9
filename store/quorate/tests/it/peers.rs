//! What the network between members, and a member that pauses, may cost their clients: nothing but time.

use std::time::Duration;

use crate::lab::Lab;
use crate::leadership::stopped;
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::proxy::Proxies;
use quorate_harness::{Cluster, Setup, raw};
use rustix::process::Signal;
use tokio::task::block_in_place as blocking;

quorate_harness::under_each_protocol!(
    async a_member_that_was_paused_for_a_moment_costs_no_write,
    a_lost_connection_between_members_costs_no_write
);

const ALL: [usize; 3] = [0, 1, 2];

fn put(value: usize) -> pb::PutRequest {
    pb::PutRequest { key: "k".into(), value: value.to_string().into(), ..Default::default() }
}

/// How often the key has been written.
async fn version(client: &raw::Raw) -> i64 {
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    client.call(range).await.expect("a read").kvs[0].version
}

/// On Linux SIGCONT interrupts system calls, although nobody handles it.
async fn a_member_that_was_paused_for_a_moment_costs_no_write(protocol: &str) {
    let mut lab = blocking(|| Lab::under(protocol, 3, 3, &[]));
    for round in 0..20 {
        let leader = lab.leader(&ALL).await;
        let client = raw::at(&lab.endpoint((leader + 1 + round % 2) % 3));
        lab.member(leader).signal(Signal::STOP);
        blocking(|| stopped(lab.member(leader).id()));
        lab.member(leader).signal(Signal::CONT);
        client.call(put(round)).await.unwrap_or_else(|error| panic!("round {round}: {error:?}"));
        assert_eq!(version(&client).await, round as i64 + 1);
    }
}

/// Puts through a follower, while its connection to the leader is closed again and again with what is on its way.
async fn a_lost_connection_between_members_costs_no_write(protocol: &str) {
    const WRITERS: usize = 8;
    const PUTS: usize = 40;
    let (cluster, proxies) = blocking(|| {
        let binary = env!("CARGO_BIN_EXE_quorate");
        let mut cluster = Cluster::prepare(Setup::new(binary, 3).protocol(protocol).proxied());
        let proxies = Proxies::start(&cluster).expect("free ports");
        cluster.start_all();
        (cluster, proxies)
    });
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let status = raw::status(&cluster.endpoint(follower)).await.expect("it serves");
    let id = status.header.expect("a header").member_id;
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let client = raw::at(&cluster.endpoint(follower));
            tokio::spawn(async move {
                for at in 0..PUTS {
                    client.call(put(at)).await.unwrap_or_else(|error| panic!("{writer}/{at}: {error:?}"));
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            })
        })
        .collect();
    let mut lost = 0;
    while writers.iter().any(|writer| !writer.is_finished()) {
        proxies.set((id, leader), |rule| rule.epoch += 1);
        lost += 1;
        tokio::time::sleep(Duration::from_millis(70)).await;
    }
    for writer in writers {
        writer.await.expect("every put is answered");
    }
    assert!(lost > 5, "{lost} connections were lost");
    let written = version(&raw::at(&cluster.endpoint(follower))).await;
    assert_eq!(written, (WRITERS * PUTS) as i64, "each put was applied once");
    blocking(move || drop((proxies, cluster)));
}
