//! Exchanges of the type `x-delayed-message`. The expectations follow the documentation of RabbitMQ's plugin,
//! which is not part of the differential tests.

use quorate_amqp_wire::Value::{self, I32};
use quorate_amqp_wire::method::*;
use quorate_queues::limits::CLEANUP_STEP;
use quorate_queues::{DropReason, Usage};

use crate::client::{
    bind, consume, declare, declare_delaying, declare_with, deliveries, error, get, message, method, names,
    properties, reject, short, table, to,
};
use crate::cluster::Cluster;

/// The exchange `x` routes the key `a.b` to the queue `q`.
fn start() -> (Cluster, usize) {
    let (mut cluster, client) = Cluster::with_queues([declare("q")]);
    cluster.call(client, declare_delaying("x", "topic"));
    cluster.call(client, bind("q", "x", "a.*"));
    (cluster, client)
}

fn delayed(publish: BasicPublish, delay: Value, body: &str) -> Vec<u8> {
    let properties = properties(None, Some("1000")).with_headers(&table([("x-delay", delay)]));
    message(1, publish, &properties, body.as_bytes())
}

#[test]
fn messages_arrive_in_the_order_of_their_deadlines() {
    let (mut cluster, client) = start();
    cluster.call(client, consume("q"));
    for (delay, body) in [
        (I32(1_500), "late"),
        ("500".into(), "string"),
        (Value::F64(500.5), "fraction"),
        (I32(0), "zero"),
        (I32(-500), "negative"),
        (Value::I64(1 << 32), "huge"),
        ("soon".into(), "word"),
    ] {
        cluster.send(client, &delayed(to("x", "a.b"), delay, body));
    }
    let arrivals = [(); 5].map(|()| {
        let bodies = deliveries(&cluster.received(client)).join(" ");
        cluster.run_for(1);
        cluster.check_replicas();
        bodies
    });
    assert_eq!(arrivals, ["zero negative huge word", "string fraction", "", "late", ""]);
}

#[test]
fn a_delayed_message_is_confirmed_at_once_and_routed_and_aged_after_its_delay() {
    let (mut cluster, client) = start();
    cluster.call(client, ConfirmSelect::default());
    for key in ["later", "never"] {
        let publish = delayed(BasicPublish { mandatory: true, ..to("x", key) }, I32(5_000), key);
        assert_eq!(names(&cluster.exchange(client, &publish)), ["basic.return", "basic.ack"]);
    }
    let bound = delayed(BasicPublish { mandatory: true, ..to("x", "a.b") }, I32(50_000), "bound");
    assert_eq!(names(&cluster.exchange(client, &bound)), ["basic.ack"]);
    cluster.call(client, bind("q", "x", "later"));
    cluster.run_for(12);
    let state = &cluster.members[0].state;
    assert_eq!((state.waiting_dead_letters(), state.dropped(DropReason::Expired)), (1, 0));
    assert_eq!(cluster.depth(client, "q"), 1);
    cluster.run_for(1);
    assert_eq!(cluster.members[0].state.dropped(DropReason::Expired), 1);
}

#[test]
fn a_dead_letter_is_delayed_but_no_message_twice() {
    let (mut cluster, client) = start();
    let route =
        table([("x-dead-letter-exchange", "x".into()), ("x-dead-letter-routing-key", "retry".into())]);
    cluster.call(client, QueueDeclare { arguments: route, ..declare("work") });
    cluster.call(client, bind("work", "x", "retry"));
    cluster.exchange(client, &delayed(to("", "work"), I32(500), "m"));
    cluster.call(client, get("work"));
    cluster.call(client, reject(1, false));
    assert_eq!(cluster.depth(client, "work"), 0);
    cluster.run_for(2);
    let (properties, _) = cluster.call(client, get("work")).remove(0).content.unwrap();
    assert_eq!(properties.headers().get("x-delay"), Some(I32(-500)));
    cluster.call(client, reject(2, false));
    assert_eq!(cluster.depth(client, "work"), 1);
}

#[test]
fn deleting_the_exchange_frees_its_messages_in_steps() {
    let (mut cluster, client) = start();
    let count = 3 * CLEANUP_STEP;
    cluster.exchange(client, &delayed(to("x", "a.b"), I32(500), "m").repeat(count));
    cluster.run_for(1);
    assert_eq!(cluster.members[0].state.usage().references, count as u64);
    let delete = ExchangeDelete { exchange: short("x"), ..Default::default() };
    cluster.send(
        client,
        &[method(1, delete), method(1, declare_delaying("x", "fanout")), method(1, bind("q", "x", ""))]
            .concat(),
    );
    cluster.run_once();
    cluster.check_replicas();
    assert_eq!(cluster.members[0].state.usage().messages, 2 * CLEANUP_STEP as u64);
    // The rest is due before it is freed, and must not reach the new exchange.
    cluster.run_for(1);
    let state = &cluster.members[0].state;
    assert_eq!((state.dropped(DropReason::ExchangeDeleted), state.usage()), (count as u64, Usage::default()));
}

/// Returns the number of messages that are due, and wait for a queue of `x`.
fn overdue(cluster: &Cluster) -> Option<u64> {
    cluster.check_replicas();
    let mut queues = cluster.members[0].state.queues("", 0);
    queues.find(|it| &*it.name == "amq.delayed.x").map(|it| it.unacknowledged)
}

fn delete_queue(cluster: &mut Cluster, client: usize) {
    cluster.call(client, QueueDelete { queue: short("q"), ..Default::default() });
}

#[test]
fn from_level_8_on_a_due_message_waits_for_a_binding_or_a_purge() {
    for (is_upgraded, is_purged) in [(true, false), (true, true), (false, false)] {
        let (mut cluster, client) = Cluster::at_level_7(2).and_queues([declare("q")]);
        cluster.call(client, declare_delaying("x", "topic"));
        cluster.call(client, bind("q", "x", "a.*"));
        for (delay, body) in [(500, "1"), (1_500, "2")] {
            cluster.exchange(client, &delayed(to("x", "a.b"), I32(delay), body));
        }
        if is_upgraded {
            cluster.raise_level();
        }
        delete_queue(&mut cluster, client);
        cluster.run_for(10);
        assert_eq!(overdue(&cluster), is_upgraded.then_some(2));
        if is_purged {
            cluster.call(client, QueuePurge { queue: short("amq.delayed.x"), ..Default::default() });
        }
        cluster.call(client, declare("q"));
        cluster.call(client, BasicConsume { no_ack: true, ..consume("q") });
        cluster.call(client, bind("q", "x", "a.*"));
        cluster.run_for(20);
        let expected: &[&str] = if is_upgraded && !is_purged { &["1", "2"] } else { &[] };
        // Each has its own attempts, so the later can overtake.
        let mut bodies = deliveries(&cluster.received(client));
        bodies.sort();
        assert_eq!(bodies, expected);
        assert_eq!((overdue(&cluster), cluster.members[0].state.usage()), (None, Usage::default()));
    }
}

#[test]
fn an_exchange_is_in_use_while_it_delays_messages() {
    for auto_delete in [false, true] {
        let (mut cluster, client) = Cluster::with_queues([declare("q")]);
        cluster.call(client, ExchangeDeclare { auto_delete, ..declare_delaying("x", "fanout") });
        cluster.call(client, bind("q", "x", ""));
        cluster.exchange(client, &delayed(to("x", ""), I32(500), "m"));
        delete_queue(&mut cluster, client);
        let delete = ExchangeDelete { exchange: short("x"), if_unused: true, ..Default::default() };
        let other = cluster.connect(0);
        assert!(error(&cluster.call(other, delete.clone())).1.ends_with("in use"));
        cluster.run_for(4);
        assert_eq!(names(&cluster.call(client, delete)), ["exchange.delete_ok"]);
        cluster.run_for(4);
        assert_eq!(overdue(&cluster), Some(1));
    }
}

#[test]
fn both_types_of_a_delaying_exchange_are_checked() {
    for (request, why) in [
        (declare_delaying("y", "x-delayed-message"), "must be an existing exchange type"),
        (
            ExchangeDeclare { arguments: table([]), ..declare_delaying("y", "") },
            "must be an existing exchange type",
        ),
        (declare_delaying("x", "direct"), "received 'direct' but current is 'topic'"),
        (
            ExchangeDeclare { kind: short("topic"), ..declare_delaying("x", "topic") },
            "current is 'x-delayed-message'",
        ),
    ] {
        let (mut cluster, client) = start();
        assert_eq!(names(&cluster.call(client, declare_delaying("x", "topic"))), ["exchange.declare_ok"]);
        assert!(error(&cluster.call(client, request)).1.ends_with(why), "{why}");
    }
}

#[test]
fn the_due_delays_of_one_exchange_hold_up_neither_other_exchanges_nor_other_timers() {
    let (mut cluster, client) = start();
    cluster.call(client, declare_with("expiring", [("x-message-ttl", I32(500))]));
    cluster.call(client, declare_delaying("busy", "fanout"));
    cluster.make_expensive(client, "busy");
    cluster.exchange(client, &delayed(to("busy", ""), I32(400), "m").repeat(10));
    cluster.exchange(client, &delayed(to("x", "a.b"), I32(500), "m"));
    cluster.publish(client, "expiring", ["m"]);
    cluster.tick(|_| true);
    for _ in 0..2 {
        cluster.run_once();
        cluster.check_replicas();
    }
    let state = &cluster.members[0].state;
    assert_eq!((state.dropped(DropReason::Expired), state.peek("q").count()), (1, 1));
    assert!(state.waiting_dead_letters() < 10);
    cluster.settle();
    assert_eq!(cluster.members[0].state.waiting_dead_letters(), 10);
}
