//! Tests `quorate vhost import` and `quorate vhost defaults`. The member that gets them has no replica.

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::{Value, json};

use super::{assert_holds, assert_refused, connect_to, fill, json, start, words};

fn definitions(further_queues: usize) -> Value {
    let numbered = (0..further_queues).map(|number| json!({ "name": format!("z{number}"), "vhost": "Shop" }));
    let named = [
        json!({ "name": "orders.new", "vhost": "Shop", "durable": true, "arguments": {} }),
        json!({ "name": "failed", "vhost": "Shop", "durable": true, "arguments": {} }),
        json!({ "name": "log", "vhost": "Shop", "arguments": { "x-queue-type": "stream" } }),
    ];
    json!({
        "vhosts": [{ "name": "/" }, { "name": "Shop" }],
        "exchanges": [{ "name": "by-kind", "vhost": "Shop", "type": "headers" }],
        "queues": Vec::from_iter(named.into_iter().chain(numbered)),
        "bindings": [
            { "vhost": "Shop", "source": "amq.fanout", "destination": "by-kind", "destination_type": "exchange" },
            {
                "vhost": "Shop", "source": "by-kind", "destination": "orders.new", "destination_type": "queue",
                "arguments": { "x-match": "all", "kind": "order" },
            },
        ],
        "policies": [{
            "vhost": "Shop", "name": "short", "pattern": "^orders\\.", "apply-to": "queues",
            "definition": { "max-length": 2, "dead-letter-exchange": "", "dead-letter-routing-key": "failed" },
        }],
    })
}

#[test]
fn a_definitions_file_is_imported_and_its_policies_become_defaults() {
    let cluster = &start(2);
    let created = json(cluster, 0, "vhost create shop --replicas 1");
    let at = usize::from(created["members"] == json!([cluster.id(0, 0)]));
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, definitions(600).to_string()).expect("written");
    let import = |name: &str| format!("vhost import {name} {}", file.path().display());

    assert_refused(cluster, at, &import("other"), "queue 'log': the type 'stream' is not supported");
    assert_refused(cluster, at, "queue list --vhost other", "there is no virtual host");
    for name in ["shop", "shop", "other"] {
        let done = json(cluster, at, &format!("{} --skip-unsupported", import(name)));
        assert_eq!(["exchanges", "queues", "bindings", "defaults"].map(|it| &done[it]), [1, 602, 2, 1]);
        let listed = json(cluster, at, &format!("queue list --vhost {name}"));
        assert_eq!(listed["queues"].as_array().map(Vec::len), Some(602));
    }

    let mut client = connect_to(cluster, at, "shop");
    fill(&mut client, "orders.new", &["first", "second"]);
    json(cluster, at, "queue publish any third --exchange amq.fanout --header kind=order --vhost shop");
    assert_holds(&mut client, "failed", &["first"]);
    let age = || json(cluster, at, "queue show orders.new --vhost shop")["oldest_age_ms"].as_u64();
    wait_until!(age() > Some(0), TIMEOUT, "the messages do not age");
    defaults_are_changed(cluster, at);
    assert_holds(&mut client, "orders.new", &["third"]);

    let policy = json!({ "name": "all", "pattern": "", "definition": { "max-length": 9 } });
    let conflicting = json!({ "queues": [{ "name": "failed", "durable": false }], "policies": [policy] });
    std::fs::write(&file, conflicting.to_string()).expect("written");
    assert_refused(cluster, at, &import("shop"), "inequivalent arg 'durable' for queue 'failed'");
    std::fs::write(&file, r#"{"queues": []}"#).expect("written");
    assert_eq!(json(cluster, at, &import("shop"))["kept_defaults"], json!(["orders.n"]));
}

fn defaults_are_changed(cluster: &Cluster, at: usize) {
    let change = |line: &str| json(cluster, at, &format!("vhost defaults shop {line}"))["defaults"].take();
    let refuses = |line: &str, why| assert_refused(cluster, at, &format!("vhost defaults shop {line}"), why);
    refuses("--prefix orders.n max-length=1", "--force");
    change("--prefix orders.n max-length=1 x-dead-letter-exchange=7 --force");
    let shown = cluster.ok(at, &words("queue show orders.new --vhost shop"));
    assert!(shown.contains("x-max-length=1 (default)") && shown.contains("the oldest has waited"), "{shown}");
    change("--prefix orders. --remove");
    assert_eq!(
        change("--prefix orders.n --none --force"),
        json!([{ "prefix": "orders.n", "arguments": {} }])
    );
    refuses("--prefix orders. --remove", "has no defaults");
    refuses("--prefix orders. max-length=many", "expected integer");
    refuses("--prefix orders. max-lenght=1", "these can: expires");
    refuses("--prefix orders. max-length=1 x-max-length=2", "given twice");
    refuses("--prefix orders.", "required");
}
