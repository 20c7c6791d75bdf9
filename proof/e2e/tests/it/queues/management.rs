//! Tests the management API as autoscalers call it, and the announced version. The suite `production` checks
//! the API's logins.

use quorate_amqp_wire::method::QueueDeclare;
use quorate_amqp_wire::{Table, Value};
use quorate_harness::Cluster;
use quorate_harness::amqp::short;
use quorate_harness::dial::Dialer;
use serde_json::{Value as Json, json};

use super::{connect, connect_to, fill, json, setup, words};

/// More than a replica lists at once.
const MANY: usize = 1_050;

fn get(cluster: &Cluster, at: usize, path: &str) -> (u16, Json) {
    let response = Dialer::loopback(cluster.client_port(at)).get(path).expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a body");
    (head[9..12].parse().expect("a status"), serde_json::from_str(body).expect(body))
}

fn names(queues: &Json) -> Vec<&str> {
    queues.as_array().expect("a list").iter().map(|queue| queue["name"].as_str().expect("a name")).collect()
}

#[test]
fn an_autoscaler_reads_the_lengths_of_queues_at_any_member() {
    let cluster = &mut Cluster::start(setup(3).flag("--amqp-announced-version=4.2.5"));
    let created = json(cluster, 0, "vhost create jobs --replicas 1");
    let holder = (0..3).find(|at| created["members"] == json!([cluster.id(*at, 0)])).expect("a replica");
    let at = (holder + 1) % 3;
    let mut root = connect(cluster, at);
    assert_eq!(root.server_properties.get("version"), Some("4.2.5".into()));
    fill(&mut root, "a/b \"c\"", &["one"]);
    let mut jobs = connect_to(cluster, at, "jobs");
    cluster.ok(at, &words("vhost defaults jobs --prefix w max-length=9"));
    let arguments =
        Table::from_iter([("x-queue-type", "quorum".into()), ("x-message-ttl", Value::I32(600_000))]);
    jobs.call(QueueDeclare { queue: short("work"), durable: true, arguments, ..Default::default() })
        .expect("a queue");
    ["1", "2", "3"].into_iter().for_each(|body| jobs.put("work", body).expect("confirmed"));
    jobs.consume("work", 1).and_then(|()| jobs.delivery()).expect("a delivery");
    for number in 0..MANY {
        let queue = short(&format!("many.{number:04}"));
        jobs.send(QueueDeclare { queue, no_wait: true, ..Default::default() }).expect("sent");
    }
    jobs.sync().expect("all queues");
    check_answers(cluster, at);

    cluster.kill(holder);
    let (status, refusal) = get(cluster, at, "/api/queues");
    assert_eq!(status, 503, "a list must not leave out a virtual host: {refusal}");
}

fn check_answers(cluster: &Cluster, at: usize) {
    let ok = |path: &str| {
        let (status, answer) = get(cluster, at, path);
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    };
    let work = json!({
        "name": "work", "vhost": "jobs", "type": "quorum", "state": "running",
        "durable": true, "exclusive": false, "auto_delete": false,
        "arguments": { "x-queue-type": "quorum", "x-message-ttl": 600_000 },
        "effective_policy_definition": { "max-length": 9 },
        "consumers": 1, "messages": 3, "messages_ready": 2, "messages_unacknowledged": 1,
    });
    assert_eq!(ok("/api/queues/jobs/work"), work);
    assert_eq!(ok("/api/queues/%2F/a%2Fb%20%22c%22")["vhost"], "/");
    assert_eq!(names(&ok("/api/queues/%2F/")), ["a/b \"c\""]);
    assert_eq!(names(&ok("/api/queues")).len(), MANY + 2);
    let page =
        ok("/api/queues/jobs?page=1&use_regex=true&pagination=false&name=%5Ew%7C1049%24&page_size=100");
    assert_eq!(names(&page["items"]), ["many.1049", "work"]);
    assert_eq!([&page["page_count"], &page["total_count"]], [1, MANY + 1]);
    let overview = ok("/api/overview");
    assert_eq!(overview["rabbitmq_version"], "4.2.5");
    assert_eq!(overview["object_totals"]["queues"], MANY + 2);
    assert_eq!(
        overview["queue_totals"],
        json!({ "messages": 4, "messages_ready": 3, "messages_unacknowledged": 1 })
    );
    for (path, status) in [
        ("/api/queues/jobs/absent", 404),
        ("/api/queues/absent", 404),
        ("/api/nodes", 404),
        ("/api/queues?page=0", 400),
    ] {
        assert_eq!(get(cluster, at, path).0, status, "{path}");
    }
}
