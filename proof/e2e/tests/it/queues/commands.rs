//! Tests `quorate vhost` and `quorate queue`, and the metrics. The member that gets them has no replica.

use quorate_amqp_wire::Value;
use quorate_amqp_wire::method::QueueBind;
use quorate_harness::Cluster;
use quorate_harness::amqp::{Amqp, Login, short};
use quorate_harness::dial::Dialer;
use serde_json::json;

use super::{CONNECTION_FORCED, assert_holds, assert_refused, connect_to, fill, json, start, words};

#[test]
fn an_operator_manages_virtual_hosts_and_queues() {
    let cluster = &start(2);
    assert_eq!(json(cluster, 0, "vhost list"), json!({ "vhosts": [] }));
    let created = json(cluster, 0, "vhost create jobs --replicas 1 --quota 500MB");
    assert_eq!(created["urls"], json!([format!("amqp://127.0.0.1:{}/jobs", cluster.amqp_port(0))]));
    let holder = usize::from(created["members"] != json!([cluster.id(0, 0)]));
    let at = 1 - holder;
    assert_refused(cluster, at, "vhost create jobs", "exists");
    assert_refused(cluster, at, "vhost create Jobs", "name");
    assert_refused(cluster, at, "vhost set jobs", "name a setting");
    assert_refused(cluster, at, "vhost set absent --quota 1GB", "there is no virtual host absent");
    assert_refused(cluster, at, "queue list", "there is no virtual host");
    let changed = json(cluster, at, "vhost set jobs --quota 1GB");
    assert_eq!([&changed["quota_bytes"], &changed["replicas"]], [1 << 30, 1]);

    let mut client = connect_to(cluster, at, "jobs");
    queues_are_shown(cluster, at, &mut client);
    the_leader_reports_metrics(cluster, holder);
    queues_are_changed(cluster, at, &mut client);

    cluster.ok(at, &words("vhost delete jobs"));
    let failure = client.delivery().expect_err("the connection ends");
    assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}");
    let refusal = Amqp::dial(&Dialer::loopback(cluster.amqp_port(at)), Login::GUEST, "jobs").err();
    assert_eq!(refusal.and_then(|it| it.code()), Some(530));
    json(cluster, at, "vhost create jobs");
    assert_eq!(json(cluster, at, "queue list --vhost jobs"), json!({ "queues": [] }));
}

fn queues_are_shown(cluster: &Cluster, at: usize, client: &mut Amqp) {
    fill(client, "work", &["held", "second", "third"]);
    let bind = QueueBind {
        queue: short("work"),
        exchange: short("amq.topic"),
        routing_key: short("orders.*"),
        ..Default::default()
    };
    client.call(bind).and_then(|_| client.get("work")).expect("an answer");
    let usage = &json(cluster, at, "vhost list")["vhosts"][0]["usage"];
    assert_eq!([&usage["queues"], &usage["messages"], &usage["connections"]], [1, 3, 1]);
    let listed = &json(cluster, at, "queue list --vhost jobs")["queues"][0];
    assert_eq!([&listed["ready"], &listed["unacknowledged"], &listed["consumers"]], [2, 1, 0]);
    let peeked = json(cluster, at, "queue peek work --count 1 --vhost jobs")["messages"].take();
    assert!(peeked[0]["body"] == "second" && peeked[1].is_null(), "{peeked}");
    for (line, text) in [
        ("vhost list", "serving"),
        ("queue list --vhost jobs", "durable"),
        ("queue show work --vhost jobs", "2 ready, 1 unacknowledged"),
        ("queue show work --vhost jobs", "bound to amq.topic by \"orders.*\""),
        ("queue peek work --vhost jobs", "  third\n"),
    ] {
        let shown = cluster.ok(at, &words(line));
        assert!(shown.contains(text), "{line}: {shown}");
    }
    assert_refused(cluster, at, "queue show absent --vhost jobs", "there is no queue absent");
}

fn the_leader_reports_metrics(cluster: &Cluster, leader: usize) {
    for (name, value) in
        [("messages", 3), ("queues", 1), ("connections", 1), ("consumers", 0), ("blocked", 0)]
    {
        cluster.shows(leader, &format!("quorate_amqp_{name}{{vhost=\"jobs\"}} {value}"));
    }
    for (name, value) in [("ready", 2), ("unacknowledged", 1), ("consumers", 0)] {
        cluster.shows(leader, &format!("quorate_amqp_queue_{name}{{queue=\"work\",vhost=\"jobs\"}} {value}"));
    }
}

fn queues_are_changed(cluster: &Cluster, at: usize, client: &mut Amqp) {
    let run = |line: &str| json(cluster, at, &format!("queue {line} --vhost jobs"));
    let refuses = |line: &str, why| assert_refused(cluster, at, &format!("queue {line} --vhost jobs"), why);
    assert_eq!(run("purge work")["messages"], 2);
    run("publish orders.new routed --exchange amq.topic --header origin=operator");
    let routed = client.get("work").expect("an answer").expect("a message");
    assert_eq!(routed.properties.headers().get("origin"), Some(Value::from("operator")));
    run("publish work direct");
    client.requeue_all().expect("an answer");
    assert_holds(client, "work", &["held*", "routed*", "direct"]);
    client.requeue_all().expect("an answer");

    fill(client, "dead", &["first", "second", "third"]);
    fill(client, "retried", &[]);
    assert_eq!(run("move dead retried --count 1")["messages"], 1);
    assert_eq!(run("move dead retried")["messages"], 2);
    refuses("move retried absent", "absent");
    assert_holds(client, "retried", &["first", "second", "third"]);
    run("delete dead");
    refuses("delete retried", "3 unacknowledged");
    run("delete retried --force");

    refuses("publish absent text", "no queue");
    refuses("publish work text --exchange absent", "no exchange 'absent'");
    refuses("purge absent", "no queue 'absent'");
    refuses("delete absent", "there is no queue absent");
    refuses("delete work", "--force");
    assert_eq!(run("delete work --force")["messages"], 3);
    assert_eq!(run("list"), json!({ "queues": [] }));
}
