//! Tests that commands, the trash and a full virtual host lose no message, and that none outlives its TTL.

use std::thread::sleep;
use std::time::Duration;

use quorate_amqp_wire::method::{BasicNack, QueueBind, QueueDeclare};
use quorate_amqp_wire::{Properties, Table, Value};
use quorate_harness::amqp::short;
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::json;

use super::deadlines::declare_with;
use super::{
    CONNECTION_FORCED, assert_holds, assert_refused, await_count, connect, connect_to, exclusive, fill, json,
    start, words,
};

fn import(cluster: &Cluster, definitions: &serde_json::Value) {
    let file = cluster.home().join("definitions.json");
    std::fs::write(&file, definitions.to_string()).expect("written");
    json(cluster, 0, &format!("vhost import default {}", file.display()));
}

#[test]
fn a_move_stops_at_a_full_target_and_leaves_the_rest_unchanged() {
    let cluster = &start(1);
    let mut client = connect(cluster, 0);
    declare_with(&mut client, "source", [("x-delivery-limit", Value::I32(1))]);
    declare_with(&mut client, "short", [("x-max-length", Value::I32(2))]);
    declare_with(
        &mut client,
        "full",
        [("x-max-length", Value::I32(0)), ("x-overflow", "reject-publish".into())],
    );
    ["1", "2", "3"].into_iter().for_each(|body| client.put("source", body).expect("confirmed"));
    assert_refused(cluster, 0, "queue move source short", "2 messages moved before, and 1 left");
    (0..3).for_each(|_| assert_refused(cluster, 0, "queue move source full", "is full"));
    assert_holds(&mut client, "short", &["1", "2"]);
    assert_holds(&mut client, "source", &["3"]);
}

#[test]
fn queues_do_not_end_in_the_trash() {
    const EXPIRES: Duration = Duration::from_secs(4);
    let cluster = &start(1);
    ["trash retention 1h", "vhost create shop"].into_iter().for_each(|line| _ = cluster.ok(0, &words(line)));
    let mut client = connect_to(cluster, 0, "shop");
    declare_with(&mut client, "expiring", [("x-expires", Value::I64(EXPIRES.as_millis() as i64))]);
    client.consume("expiring", 0).expect("a consumer");
    declare_with(&mut client, "limited", [("x-delivery-limit", Value::I32(0))]);
    client
        .call(QueueDeclare { queue: short("auto"), auto_delete: true, ..Default::default() })
        .expect("a queue");
    ["limited", "auto"].into_iter().for_each(|queue| client.consume(queue, 0).expect("a consumer"));
    let queues = ["expiring", "limited", "auto"];
    for queue in queues {
        client.put(queue, "m").and_then(|()| client.delivery()).expect("a delivery");
    }
    cluster.ok(0, &words("vhost delete shop"));
    assert_eq!(client.delivery().expect_err("the connection ends").code(), CONNECTION_FORCED);
    sleep(EXPIRES + Duration::from_secs(1));
    cluster.ok(0, &words("trash restore vhost/shop"));
    let mut client = connect_to(cluster, 0, "shop");
    queues.into_iter().for_each(|queue| assert_holds(&mut client, queue, &["m*"]));
}

#[test]
fn a_restart_of_its_member_ends_no_auto_delete_queue() {
    let mut cluster = start(1);
    let mut client = connect(&cluster, 0);
    client
        .call(QueueDeclare { queue: short("auto"), auto_delete: true, ..Default::default() })
        .expect("a queue");
    client.consume("auto", 0).and_then(|()| client.put("auto", "m")).expect("confirmed");
    cluster.stop(0);
    cluster.restart(0);
    assert_holds(&mut connect(&cluster, 0), "auto", &["m*"]);
}

#[test]
fn dead_letters_that_wait_for_room_outlive_their_exclusive_queues() {
    const QUEUES: usize = 24;
    let cluster = &start(1);
    json(cluster, 0, "vhost create shop --quota 2MB");
    let mut owner = connect_to(cluster, 0, "shop");
    let mut reader = connect_to(cluster, 0, "shop");
    fill(&mut reader, "dead", &[]);
    let arguments = Table::from_iter([
        ("x-message-ttl", Value::I32(0)),
        ("x-dead-letter-exchange", "".into()),
        ("x-dead-letter-routing-key", "dead".into()),
    ]);
    for queue in (0..QUEUES).map(|number| number.to_string()) {
        let bind = QueueBind { queue: short(&queue), exchange: short("amq.fanout"), ..Default::default() };
        owner.call(QueueDeclare { arguments: arguments.clone(), ..exclusive(&queue) }).expect("a queue");
        owner.call(bind).expect("a binding");
    }
    owner.publish("amq.fanout", "", &Properties::default(), &vec![0; 1 << 20]).expect("sent");
    owner.await_confirms().expect("confirmed");
    wait_until!(reader.count("dead").expect("a count") >= 16, TIMEOUT, "no letters arrive");
    owner.close().expect("closed");
    let waiting = QUEUES - reader.count("dead").expect("a count") as usize;
    assert!(waiting > 1, "there was room for all");
    cluster.ok(0, &words("queue purge dead --vhost shop"));
    await_count(&mut reader, "dead", waiting);
}

#[test]
fn an_expired_message_is_not_delivered() {
    const TTL_MS: i32 = 30;
    let cluster = &start(1);
    let mut client = connect(cluster, 0);
    declare_with(&mut client, "q", [("x-message-ttl", Value::I32(TTL_MS))]);
    // A member that has just got its first virtual host does not know the time yet.
    client.put("q", "first").expect("confirmed");
    await_count(&mut client, "q", 0);
    for round in 0..20 {
        client.put("q", "m").expect("confirmed");
        sleep(Duration::from_millis(TTL_MS as u64 + 10));
        assert_eq!(client.get("q").expect("an answer"), None, "in round {round}");
    }
}

#[test]
fn an_imported_policy_bounds_a_queue_with_a_higher_limit() {
    let cluster = &start(1);
    let queues = [("low", 1), ("high", 9)]
        .map(|(name, max)| json!({ "name": name, "arguments": { "x-max-length": max } }));
    let policy = json!({ "name": "short", "pattern": "", "definition": { "max-length": 2 } });
    import(cluster, &json!({ "queues": queues, "policies": [policy] }));
    let mut client = connect(cluster, 0);
    for (queue, expected) in [("low", &["3"][..]), ("high", &["2", "3"])] {
        ["1", "2", "3"].into_iter().for_each(|body| client.put(queue, body).expect("confirmed"));
        assert_eq!(client.count(queue).expect("a count") as usize, expected.len(), "{queue}");
        assert_holds(&mut client, queue, expected);
    }
}

#[test]
fn a_quorum_queue_of_release_3_gets_no_delivery_limit() {
    let cluster = &start(1);
    let arguments = json!({ "x-queue-type": "quorum", "x-dead-letter-exchange": "amq.fanout" });
    let queue = json!({ "name": "q", "durable": false, "arguments": arguments });
    import(cluster, &json!({ "rabbit_version": "3.13.7", "queues": [queue] }));
    let mut client = connect(cluster, 0);
    declare_with(
        &mut client,
        "q",
        [("x-queue-type", "quorum".into()), ("x-dead-letter-exchange", "amq.fanout".into())],
    );
    client.put("q", "m").expect("confirmed");
    for round in 0..25 {
        let delivery = client.get("q").expect("an answer").unwrap_or_else(|| panic!("gone in round {round}"));
        client.send(BasicNack { delivery_tag: delivery.tag, multiple: false, requeue: true }).expect("sent");
    }
}

#[test]
fn a_queue_cannot_ask_for_more_replicas_than_it_gets() {
    let cluster = &start(2);
    json(cluster, 0, "vhost create shop --replicas 2");
    let mut client = connect_to(cluster, 0, "shop");
    let codes = [2, 3].map(|replicas| {
        let arguments = Table::from_iter([("x-quorum-initial-group-size", Value::I32(replicas))]);
        client.call(QueueDeclare { arguments, ..Default::default() }).err().and_then(|it| it.code())
    });
    assert_eq!(codes, [None, Some(406)]);
}
