//! A queue loses no message merely because its consumer waits for the connection's credit.

use quorate_amqp_wire::Value::I32;
use quorate_amqp_wire::method::*;
use quorate_queues::limits::{CREDIT_BYTES, OVERDRAFT_BYTES};

use crate::client::{ack, consume, declare, declare_with, message, properties, to};
use crate::cluster::Cluster;

const BODY_BYTES: usize = CREDIT_BYTES as usize;

/// Returns the first bytes of what a consumer gets that reads only after a burst of messages.
fn burst(cluster: &mut Cluster, consumer: usize, count: u8, expiration: Option<&str>) -> Vec<u8> {
    let publisher = cluster.connect(0);
    cluster.sockets[consumer].is_stalled = true;
    for number in 0..count {
        let body = vec![number; BODY_BYTES];
        cluster.exchange(publisher, &message(1, to("", "q"), &properties(None, expiration), &body));
    }
    cluster.check_replicas();
    cluster.sockets[consumer].is_stalled = false;
    cluster.received(consumer).iter().map(|it| it.body()[0]).collect()
}

#[test]
fn a_burst_reaches_a_consumer_that_lacks_only_credit() {
    let one = ("x-max-length", I32(1));
    for (queue, expiration) in [
        (declare_with("q", [("x-message-ttl", I32(0))]), None),
        (declare("q"), Some("0")),
        (declare_with("q", [one]), None),
        (declare_with("q", [one, ("x-overflow", "reject-publish".into())]), None),
    ] {
        let (mut cluster, client) = Cluster::with_queues([queue]);
        cluster.call(client, BasicConsume { no_ack: true, ..consume("q") });
        assert_eq!(burst(&mut cluster, client, 4, expiration), [0, 1, 2, 3]);
    }
}

#[test]
fn the_overdraft_has_a_limit_and_is_available_again_after_it() {
    let (mut cluster, client) = Cluster::with_queues([declare("q")]);
    cluster.call(client, BasicConsume { no_ack: true, ..consume("q") });
    let fitting = (OVERDRAFT_BYTES / CREDIT_BYTES) as u8;
    assert_eq!(burst(&mut cluster, client, fitting + 2, Some("0")), Vec::from_iter(0..fitting));
    assert_eq!(burst(&mut cluster, client, 3, Some("0")), [0, 1, 2]);
}

#[test]
fn the_overdraft_respects_the_prefetch() {
    for global in [false, true] {
        let (mut cluster, client) = Cluster::with_queues([declare("q")]);
        cluster.call(client, BasicQos { prefetch_count: 2, global, ..Default::default() });
        cluster.call(client, consume("q"));
        assert_eq!(burst(&mut cluster, client, 3, Some("0")), [0, 1]);
        cluster.call(client, ack(1));
        assert_eq!(burst(&mut cluster, client, 2, Some("0")), [0]);
    }
}
