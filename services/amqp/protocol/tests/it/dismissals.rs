//! No message is lost to what the cluster does to its clients, or to a rule that they have not asked for.

use quorate_amqp_wire::Method;
use quorate_amqp_wire::Value::{self, I32};
use quorate_amqp_wire::method::*;
use quorate_queues::limits::AUTO_DELETE_GRACE_MS;

use crate::client::{
    bind, consume, declare, declare_with, declare_with_dead_letters, deliveries, error, get, names, reject,
};
use crate::cluster::{Cluster, START_MS};

const QUORUM: (&str, Value) = ("x-queue-type", Value::String(b"quorum"));

fn queues(cluster: &mut Cluster) -> u64 {
    cluster.settle();
    cluster.check_replicas();
    cluster.members[0].state.census().queues
}

/// Returns a cluster whose second member has given up the consumer of an auto-delete queue with a message.
fn dismissed(cluster: Cluster, name: &str) -> (Cluster, usize) {
    let (mut cluster, client) = cluster.and_queues([]);
    let consumer = cluster.connect(1);
    cluster.call(consumer, QueueDeclare { auto_delete: true, ..declare(name) });
    cluster.call(consumer, consume(""));
    cluster.publish(client, name, ["m"]);
    cluster.abandon_feed(1);
    cluster.run_for(2);
    (cluster, client)
}

#[test]
fn an_auto_delete_queue_waits_for_its_clients_but_not_for_ever() {
    assert_eq!(queues(&mut dismissed(Cluster::at_level_7(2), "q").0), 0);
    assert_eq!(queues(&mut dismissed(Cluster::new(2), "").0), 0);
    let redeclaration = QueueDeclare { auto_delete: true, ..declare("q") };
    for (request, left) in [(Method::from(get("q")), 0), (redeclaration.into(), 1), (consume("q").into(), 1)]
    {
        let (mut cluster, client) = dismissed(Cluster::new(2), "q");
        cluster.wall_ms += AUTO_DELETE_GRACE_MS - 1_000;
        cluster.run_for(1);
        assert_eq!(cluster.members[0].state.peek("q").count(), 1);
        cluster.call(client, request);
        cluster.run_for(2);
        assert_eq!(queues(&mut cluster), left);
    }
}

#[test]
fn a_dismissal_does_not_exhaust_a_delivery_limit() {
    let (mut cluster, client) = Cluster::with_queues([declare_with("q", [("x-delivery-limit", I32(2))])]);
    cluster.publish(client, "q", ["m"]);
    for expected in ["m", "m*", "m*", "m*"] {
        let consumer = cluster.connect(0);
        assert_eq!(deliveries(&cluster.call(consumer, consume("q"))), [expected]);
        cluster.dismiss(consumer);
    }
    for left in [1, 0] {
        let consumer = cluster.connect(0);
        cluster.call(consumer, consume("q"));
        cluster.hang_up(consumer);
        cluster.settle();
        assert_eq!(cluster.depth(client, "q"), left);
    }
}

#[test]
fn a_pause_is_no_disuse() {
    let (mut cluster, _) = Cluster::with_queues([declare_with("q", [("x-expires", I32(2_000))])]);
    cluster.run_for(2);
    cluster.wall_ms = 0;
    cluster.run_for(1);
    cluster.wall_ms = START_MS + 60_000;
    cluster.run_for(4);
    assert_eq!(queues(&mut cluster), 1);
    cluster.run_for(1);
    assert_eq!(queues(&mut cluster), 0);
}

#[test]
fn a_letter_of_the_implied_delivery_limit_waits_for_a_queue() {
    let at_most_once = ("x-dead-letter-strategy", "at-most-once".into());
    for (arguments, expected) in [(&[QUORUM][..], 1), (&[QUORUM, at_most_once], 0)] {
        let arguments = arguments.iter().copied().chain([("x-dead-letter-exchange", "amq.fanout".into())]);
        let request = QueueDeclare { arguments: arguments.collect(), ..declare("q") };
        let (mut cluster, client) = Cluster::with_queues([request]);
        cluster.publish(client, "q", ["m"]);
        for tag in 1..=21 {
            cluster.call(client, get("q"));
            cluster.call(client, reject(tag, true));
        }
        cluster.run_for(2);
        cluster.call(client, declare("dead"));
        cluster.call(client, bind("dead", "amq.fanout", ""));
        cluster.run_for(20);
        assert_eq!(["q", "dead"].map(|it| cluster.depth(client, it)), [0, expected]);
        cluster.check_replicas();
    }
}

#[test]
fn the_implied_delivery_limit_only_makes_dead_letters() {
    let exempt = [QUORUM, ("x-implied-delivery-limit", I32(-1))];
    for (is_upgraded, expected) in [(false, [0, 0, 0, 2]), (true, [1, 0, 1, 1])] {
        let (mut cluster, client) = Cluster::at_level_7(1).and_queues([
            declare_with("plain", [QUORUM]),
            declare_with_dead_letters("limited", "dead", &[QUORUM]),
            declare_with_dead_letters("imported", "dead", &exempt),
            declare_with_dead_letters("imported", "dead", &[QUORUM]),
            declare("dead"),
        ]);
        if is_upgraded {
            cluster.raise_level();
        }
        let mut tags = 1..;
        for queue in ["plain", "limited", "imported"] {
            cluster.publish(client, queue, ["m"]);
            for tag in tags.by_ref().take(21) {
                cluster.call(client, get(queue));
                cluster.call(client, reject(tag, true));
            }
        }
        assert_eq!(["plain", "limited", "imported", "dead"].map(|it| cluster.depth(client, it)), expected);
        cluster.check_replicas();
    }
}

#[test]
fn an_argument_for_a_protection_that_is_not_given_is_refused() {
    for (name, refused, accepted) in [
        ("x-delayed-retry-type", "all".into(), "disabled".into()),
        ("x-message-deduplication", Value::Bool(true), Value::Bool(false)),
        ("x-quorum-initial-group-size", I32(4), I32(3)),
    ] {
        let (mut cluster, client) = Cluster::with_queues([]);
        cluster.sockets[client].connection().expect("it is open").set_replicas(3);
        assert_eq!(names(&cluster.call(client, declare_with("q", [(name, accepted)]))), ["queue.declare_ok"]);
        let (code, why) = error(&cluster.call(client, declare_with("q", [(name, refused)])));
        assert!(code == 406 && why.contains(name), "{why}");
    }
}

#[test]
fn a_dismissal_raises_the_level_if_that_entry_was_lost() {
    let (mut cluster, client) =
        Cluster::at_level_7(2).and_queues([QueueDeclare { auto_delete: true, ..declare("q") }]);
    cluster.call(client, consume("q"));
    cluster.level = quorate_queues::QUEUE_SAFEGUARDS;
    cluster.dismiss(client);
    assert_eq!(queues(&mut cluster), 1);
}
