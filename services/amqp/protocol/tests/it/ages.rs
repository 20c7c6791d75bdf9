//! The age of a queue's oldest message.

use quorate_amqp_wire::Value::I32;
use quorate_amqp_wire::method::BasicGet;

use crate::client::{declare_with, get, message, properties, reject, to};
use crate::cluster::Cluster;
use crate::expiry::{end_feed, tick_alone};

fn age_s(cluster: &Cluster) -> u64 {
    cluster.members[0].state.queues("", cluster.wall_ms).next().unwrap().oldest_age_ms.div_ceil(1_000)
}

#[test]
fn the_oldest_ready_message_counts_whatever_its_priority() {
    let (mut cluster, client) = Cluster::with_queues([declare_with("q", [("x-max-priority", I32(9))])]);
    for priority in [5, 0, 9] {
        cluster.exchange(client, &message(1, to("", "q"), &properties(Some(priority), None), b""));
        cluster.run_for(20);
    }
    assert_eq!(age_s(&cluster), 30);
    cluster.call(client, BasicGet { no_ack: true, ..get("q") });
    cluster.call(client, get("q"));
    assert_eq!(age_s(&cluster), 20);
    cluster.call(client, reject(2, true));
    assert_eq!(age_s(&cluster), 30);
    cluster.check_replicas();
    cluster.take_all(client, "q");
    assert_eq!(age_s(&cluster), 0);
}

#[test]
fn dating_takes_an_entry_a_second_and_then_lets_the_group_quiesce() {
    let (mut cluster, client) = Cluster::with_queues([declare_with("q", [])]);
    let before = cluster.log.len();
    for _ in 0..20 {
        cluster.publish(client, "q", ["m"]);
        cluster.run_for(1);
    }
    assert_eq!(cluster.log.len() - before, 20 + 10);
    end_feed(&mut cluster);
    (0..3).for_each(|_| tick_alone(&mut cluster));
    assert!(!cluster.is_active());
}
