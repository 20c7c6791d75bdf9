//! What dead letters promise beyond RabbitMQ's answers, and the counters of dropped messages.

use quorate_amqp_wire::Value::{self, I32};
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties};
use quorate_queues::limits::{COPY_WORK_BYTES, ENTRY_WORK, MAX_DEATHS};
use quorate_queues::{DropReason, Usage};

use crate::client::{
    bind, declare, declare_delaying, declare_with, declare_with_dead_letters, error, get, message, method,
    reject, short, table, to,
};
use crate::cluster::{Cluster, START_MS};
use crate::defaults::set;

const NO_ROOM: (&str, Value) = ("x-max-length", I32(0));
const AT_LEAST_ONCE: (&str, Value) = ("x-dead-letter-strategy", Value::String(b"at-least-once"));
const AT_MOST_ONCE: (&str, Value) = ("x-dead-letter-strategy", Value::String(b"at-most-once"));
const REFUSING: (&str, Value) = ("x-overflow", Value::String(b"reject-publish"));

fn dropped(cluster: &Cluster) -> Vec<(&'static str, u64)> {
    cluster.check_replicas();
    let counts = DropReason::ALL.map(|reason| (reason.name(), cluster.members[0].state.dropped(reason)));
    counts.into_iter().filter(|(_, count)| *count != 0).collect()
}

#[test]
fn every_drop_is_counted_by_its_reason() {
    let (mut cluster, client) = Cluster::with_queues([
        declare_with("expiring", [("x-message-ttl", I32(0))]),
        declare_with("full", [NO_ROOM]),
        declare_with("refusing", [NO_ROOM, ("x-overflow", "reject-publish".into())]),
        declare_with_dead_letters("circle", "circle", &[NO_ROOM, AT_MOST_ONCE]),
        declare_with_dead_letters("astray", "absent", &[NO_ROOM, AT_MOST_ONCE]),
        declare_with("q", [("x-delivery-limit", I32(0))]),
    ]);
    for queue in ["expiring", "full", "refusing", "circle", "astray", "absent"] {
        cluster.publish(client, queue, ["m"]);
    }
    cluster.publish(client, "q", ["m"; 6]);
    cluster.exchange(client, &method(1, get("q")).repeat(3));
    cluster.call(client, reject(1, false));
    cluster.call(client, reject(2, true));
    cluster.call(client, QueuePurge::default());
    cluster.publish(client, "q", ["m"; 3]);
    cluster.call(client, QueueDelete::default());
    cluster.hang_up(client);
    cluster.run_for(1);
    let expected = [
        ("expired", 1),
        ("rejected", 1),
        ("maxlen", 2),
        ("delivery_limit", 1),
        ("purged", 3),
        ("queue_deleted", 4),
        ("unroutable", 2),
        ("cycle", 1),
    ];
    assert_eq!(dropped(&cluster), expected);
    let state = &cluster.members[0].state;
    assert_eq!((state.dead_lettered(DropReason::MaxLength), state.usage()), (2, Usage::default()));
}

#[test]
fn a_dead_letter_outlives_its_queue_and_a_restart_and_has_the_time_of_the_leader() {
    let (mut cluster, client) =
        Cluster::with_queues([declare("dead"), declare_with_dead_letters("q", "dead", &[])]);
    cluster.publish(client, "q", ["m"]);
    cluster.call(client, get("q"));
    cluster.wall_ms = 0;
    cluster.call(client, reject(1, false));
    cluster.call(client, QueueDelete::default());
    assert_eq!(cluster.depth(client, "dead"), 0);
    let checkpoint = cluster.members[0].checkpoint();
    cluster.restart(0, &checkpoint);
    cluster.wall_ms = START_MS + 7_000;
    cluster.elect(0);
    let client = cluster.connect(0);
    let [letter] = &cluster.take_all(client, "dead")[..] else { panic!("not one dead letter") };
    assert_eq!(letter.deaths()[0].get("time"), Some(Value::Timestamp(START_MS / 1_000 + 7)));
}

#[test]
fn large_dead_letters_take_steps_in_their_order_and_queues_take_turns() {
    let sources = ["busy", "other"].map(|queue| declare_with_dead_letters(queue, "dead", &[NO_ROOM]));
    let (mut cluster, client) = Cluster::with_queues(sources.into_iter().chain([declare("dead")]));
    cluster.wall_ms = 0;
    cluster.publish(client, "busy", (0..3).map(|number| vec![number; ENTRY_WORK * COPY_WORK_BYTES]));
    cluster.publish(client, "other", [[9]]);
    cluster.wall_ms = START_MS;
    let entries = cluster.log.len();
    cluster.tick(|_| true);
    while cluster.run_once() {
        cluster.check_replicas();
    }
    assert_eq!(cluster.log.len(), entries + 3);
    assert_eq!(Vec::from_iter(cluster.take_all(client, "dead").iter().map(|it| it.body()[0])), [0, 9, 1, 2]);
}

#[test]
fn a_chain_that_fills_the_history_is_taken_for_a_cycle() {
    let link = |at: usize| declare_with_dead_letters(&at.to_string(), &(at + 1).to_string(), &[NO_ROOM]);
    let last = MAX_DEATHS.to_string();
    let end = declare_with_dead_letters(&last, "further", &[]);
    let (mut cluster, client) = Cluster::with_queues((0..MAX_DEATHS).map(link).chain([end]));
    cluster.publish(client, "0", ["too far"]);
    cluster.publish(client, "1", ["arrives"]);
    let [letter] = &cluster.take_all(client, &last)[..] else { panic!("not one dead letter") };
    assert_eq!((letter.body(), letter.deaths().len()), (&b"arrives"[..], MAX_DEATHS - 1));
    assert_eq!((dropped(&cluster), cluster.members[0].state.waiting_dead_letters()), (vec![], 1));
}

#[test]
fn from_level_8_on_a_letter_that_would_circle_waits() {
    for (is_upgraded, strategy, waiting) in [
        (true, &[][..], 1),
        (true, &[AT_LEAST_ONCE], 1),
        (true, &[AT_MOST_ONCE], 0),
        (false, &[AT_LEAST_ONCE], 0),
    ] {
        let rules = [strategy, &[("x-message-ttl", I32(500))]].concat();
        let (mut cluster, client) = Cluster::at_level_7(2).and_queues([
            declare_with_dead_letters("a", "b", &rules),
            declare_with_dead_letters("b", "a", &rules),
        ]);
        if is_upgraded {
            cluster.raise_level();
        }
        cluster.publish(client, "a", ["m"]);
        cluster.run_for(600);
        let entries = cluster.log.len();
        cluster.run_for(360);
        assert!(cluster.log.len() <= entries + 4, "it is tried once in 3 minutes");
        assert_eq!(cluster.members[0].state.waiting_dead_letters(), waiting);
        assert_eq!(dropped(&cluster), Vec::from_iter((waiting == 0).then_some(("cycle", 1))));
    }
}

#[test]
fn letters_wait_until_their_target_is_exempt_from_the_defaults_that_make_them_circle() {
    let (mut cluster, client) = Cluster::with_queues(["orders", "orders-failed"].map(declare));
    let defaults = [
        ("x-message-ttl", I32(500)),
        ("x-dead-letter-exchange", "".into()),
        ("x-dead-letter-routing-key", "orders-failed".into()),
    ];
    set(&mut cluster, "orders", &defaults).unwrap();
    cluster.publish(client, "orders", ["1", "2"]);
    cluster.run_for(10);
    let summary = cluster.members[0].state.queues("orders-failed", 0).next().unwrap();
    assert_eq!((summary.ready, summary.unacknowledged), (0, 2));
    set(&mut cluster, "orders-failed", &[]).unwrap();
    assert_eq!(collect(&mut cluster, client, "orders-failed"), ["1", "2"]);
}

#[test]
fn letters_with_a_mistyped_routing_key_wait_until_it_is_corrected() {
    let route = |key: &'static str| {
        [("x-dead-letter-exchange", "amq.direct".into()), ("x-dead-letter-routing-key", key.into())]
    };
    for is_declared_anew in [false, true] {
        let (mut cluster, client) = Cluster::with_queues(["q", "dead"].map(declare));
        cluster.call(client, bind("dead", "amq.direct", "failed"));
        set(&mut cluster, "q", &route("failed")).unwrap();
        cluster.publish(client, "q", ["1", "2", "3"]);
        set(&mut cluster, "q", &route("typo")).unwrap();
        reject_all(&mut cluster, client, 3);
        cluster.run_for(10);
        assert_eq!(cluster.members[0].state.waiting_dead_letters(), 3);
        if is_declared_anew {
            cluster.call(client, QueueDelete { queue: short("q"), ..Default::default() });
            cluster.call(client, declare_with("q", route("failed")));
        } else {
            set(&mut cluster, "q", &route("failed")).unwrap();
        }
        assert_eq!(collect(&mut cluster, client, "dead"), ["1", "2", "3"]);
    }
}

#[test]
fn a_dead_letter_at_least_once_waits_for_a_queue_with_room() {
    let (mut cluster, client) =
        Cluster::with_queues([declare_with_dead_letters("q", "dead", &[NO_ROOM, AT_LEAST_ONCE])]);
    cluster.publish(client, "q", ["1", "2"]);
    cluster.run_for(4);
    cluster.call(
        client,
        declare_with("dead", [("x-max-length", I32(1)), ("x-overflow", "reject-publish".into())]),
    );
    for expected in ["1", "2"] {
        cluster.run_for(100);
        assert_eq!((cluster.take_bodies(client, "dead"), dropped(&cluster)), (vec![expected.into()], vec![]));
    }
}

#[test]
fn at_level_7_a_purge_ends_the_dead_letters_that_wait() {
    let (mut cluster, client) = Cluster::at_level_7(1).and_queues([declare_with_dead_letters(
        "q",
        "absent",
        &[NO_ROOM, AT_LEAST_ONCE],
    )]);
    cluster.publish(client, "q", ["m"]);
    cluster.call(client, QueuePurge { queue: short("q"), ..Default::default() });
    cluster.run_for(3);
    assert_eq!(
        (dropped(&cluster), cluster.members[0].state.usage()),
        (vec![("purged", 1)], Usage::default())
    );
}

#[test]
fn dead_letters_that_wait_count_for_their_queue_and_then_for_its_remnant() {
    let purge = |queue| Method::from(QueuePurge { queue, ..Default::default() });
    let delete = |queue| Method::from(QueueDelete { queue, ..Default::default() });
    for (limit, end, reason) in [
        (("x-max-length", I32(3)), purge as fn(_) -> _, "purged"),
        (("x-max-length-bytes", I32(6)), delete, "queue_deleted"),
    ] {
        let rules =
            [limit, AT_LEAST_ONCE, ("x-overflow", "reject-publish".into()), ("x-message-ttl", I32(0))];
        let (mut cluster, client) = Cluster::with_queues([declare_with_dead_letters("q", "absent", &rules)]);
        (0..5).for_each(|_| cluster.publish(client, "q", ["mm"]));
        cluster.run_for(40);
        assert_eq!(dropped(&cluster), [("maxlen", 2)]);
        let summary = cluster.members[0].state.queues("q", 0).next().unwrap();
        assert_eq!((summary.ready, summary.unacknowledged), (0, 3));
        for _queue_and_remnant in 0..2 {
            assert_eq!(dropped(&cluster), [("maxlen", 2)]);
            let holder = cluster.members[0].state.queues("", 0).find(|it| it.unacknowledged == 3);
            let queue = holder.unwrap().name;
            let other = cluster.connect(0);
            let if_empty = QueueDelete { queue: queue.clone(), if_empty: true, ..Default::default() };
            assert!(error(&cluster.call(other, if_empty)).1.ends_with("not empty"));
            cluster.call(client, end(queue));
        }
        assert_eq!(dropped(&cluster), [("maxlen", 2), (reason, 3)]);
        assert_eq!(cluster.members[0].state.usage(), Usage::default());
    }
}

/// Rejects this many messages of `q`, on a channel that has had no deliveries.
fn reject_all(cluster: &mut Cluster, client: usize, count: u64) {
    for tag in 1..=count {
        cluster.call(client, get("q"));
        cluster.call(client, reject(tag, false));
    }
}

/// Empties a queue again and again, while the messages that wait for it are retried.
fn collect(cluster: &mut Cluster, client: usize, queue: &str) -> Vec<String> {
    let mut bodies = Vec::new();
    for _ in 0..4 {
        bodies.extend(cluster.take_bodies(client, queue));
        cluster.run_for(40);
    }
    cluster.check_replicas();
    bodies.sort();
    bodies
}

#[test]
fn from_level_8_on_dead_letters_wait_for_a_full_queue_by_default() {
    let all = ["1", "2", "3", "4", "5"];
    for (is_upgraded, strategy, kept) in [(true, &[][..], 5), (true, &[AT_MOST_ONCE], 2), (false, &[], 2)] {
        let (mut cluster, client) = Cluster::at_level_7(2).and_queues([
            declare_with_dead_letters("q", "dead", strategy),
            declare_with("dead", [("x-max-length", I32(2)), REFUSING]),
        ]);
        if is_upgraded {
            cluster.raise_level();
        }
        cluster.publish(client, "q", all);
        reject_all(&mut cluster, client, 5);
        cluster.members[0].checkpoint();
        assert_eq!(collect(&mut cluster, client, "dead"), all[..kept]);
    }
}

#[test]
fn dead_letters_wait_for_their_exchange_and_its_binding() {
    let (mut cluster, client) =
        Cluster::with_queues([declare_with("q", [("x-dead-letter-exchange", "x".into()), NO_ROOM])]);
    cluster.publish(client, "q", ["1", "2"]);
    cluster
        .call(client, ExchangeDeclare { exchange: short("x"), kind: short("fanout"), ..Default::default() });
    cluster.publish(client, "q", ["3"]);
    cluster.run_for(10);
    cluster.call(client, declare("dead"));
    cluster.call(client, bind("dead", "x", ""));
    assert_eq!(collect(&mut cluster, client, "dead"), ["1", "2", "3"]);
    assert_eq!(dropped(&cluster), []);
}

#[test]
fn a_queue_that_drops_its_head_shows_the_letters_for_an_undeclared_queue_and_refuses_nothing() {
    let (mut cluster, client) =
        Cluster::with_queues([declare_with_dead_letters("q", "dead", &[("x-max-length", I32(1))])]);
    cluster.publish(client, "q", ["1", "2", "3"]);
    cluster.publish(client, "q", ["4"]);
    let state = &cluster.members[0].state;
    let summary = state.queues("q", 0).next().unwrap();
    assert_eq!((summary.ready, summary.unacknowledged, state.waiting_dead_letters()), (1, 3, 3));
    cluster.call(client, declare("dead"));
    assert_eq!(collect(&mut cluster, client, "dead"), ["1", "2", "3"]);
    assert_eq!(cluster.members[0].state.waiting_dead_letters(), 0);
}

#[test]
fn letters_that_wait_do_not_keep_each_other_out_of_a_retry_loop() {
    let (mut cluster, client) =
        Cluster::with_queues([declare_with_dead_letters("q", "q", &[("x-max-length", I32(1)), REFUSING])]);
    for body in ["1", "2", "3"] {
        cluster.publish(client, "q", [body]);
        cluster.call(client, get("q"));
    }
    (1..=3).for_each(|tag| _ = cluster.call(client, reject(tag, false)));
    assert_eq!(collect(&mut cluster, client, "q"), ["1", "2", "3"]);
}

#[test]
fn a_full_queue_passes_dead_letters_on_if_it_asks_for_that_and_has_a_route() {
    let passing = [NO_ROOM, ("x-overflow", "reject-publish-dlx".into())];
    for (full, passed, waiting) in
        [(declare_with_dead_letters("full", "dead", &passing), 1, 0), (declare_with("full", passing), 0, 1)]
    {
        let (mut cluster, client) =
            Cluster::with_queues([declare_with_dead_letters("q", "full", &[NO_ROOM]), full, declare("dead")]);
        cluster.publish(client, "q", ["m"]);
        assert_eq!(cluster.depth(client, "dead"), passed);
        assert_eq!(cluster.members[0].state.waiting_dead_letters(), waiting);
    }
}

#[test]
fn a_delayed_dead_letter_waits_for_a_full_queue() {
    let (mut cluster, client) = Cluster::with_queues([
        declare_with("q", [("x-dead-letter-exchange", "x".into()), NO_ROOM]),
        declare_with("dead", [("x-max-length", I32(1)), REFUSING]),
    ]);
    cluster.call(client, declare_delaying("x", "fanout"));
    cluster.call(client, bind("dead", "x", ""));
    let delayed = Properties::default().with_headers(&table([("x-delay", I32(500))]));
    cluster.exchange(client, &message(1, to("", "q"), &delayed, b"m").repeat(2));
    assert_eq!(collect(&mut cluster, client, "dead"), ["m", "m"]);
}

#[test]
fn a_delayed_message_that_waits_is_retried_soon_and_outlasts_a_new_declaration_of_its_queue() {
    let (mut cluster, client) = Cluster::with_queues([declare_with("q", [NO_ROOM, REFUSING])]);
    cluster.call(client, declare_delaying("x", "fanout"));
    cluster.call(client, bind("q", "x", ""));
    let delayed = Properties::default().with_headers(&table([("x-delay", I32(20_000))]));
    cluster.exchange(client, &message(1, to("x", ""), &delayed, b"m"));
    cluster.run_for(44);
    cluster.members[0].checkpoint();
    cluster.call(client, QueueDelete { queue: short("q"), ..Default::default() });
    cluster.run_for(10);
    cluster.call(client, declare("q"));
    cluster.call(client, bind("q", "x", ""));
    cluster.run_for(24);
    assert_eq!(cluster.take_bodies(client, "q"), ["m"]);
    assert_eq!(dropped(&cluster), []);
}

#[test]
fn from_level_8_on_a_message_returns_to_the_queue_whose_delivery_limit_it_has_reached() {
    for (is_upgraded, kept) in [(true, 1), (false, 0)] {
        let (mut cluster, client) = Cluster::at_level_7(2).and_queues([
            declare_with_dead_letters("work", "retry", &[("x-delivery-limit", I32(0))]),
            declare_with_dead_letters("retry", "work", &[("x-message-ttl", I32(500))]),
        ]);
        if is_upgraded {
            cluster.raise_level();
        }
        cluster.publish(client, "work", ["m"]);
        cluster.call(client, get("work"));
        cluster.call(client, reject(1, true));
        cluster.run_for(6);
        assert_eq!((cluster.depth(client, "work"), cluster.depth(client, "retry")), (kept, 0));
    }
}
