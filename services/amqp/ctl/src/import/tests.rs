//! What definitions files mean.

use serde_json::{Value, json};

use super::*;

fn parse(file: &Value, target: &str, from: Option<&str>) -> Result<Plan, String> {
    Plan::parse(file.to_string().as_bytes(), target, from)
}

/// Each policy has its priority, its pattern, and one key with the value 1. Its name is its pattern.
fn translate(policies: &[(i64, &str, &str)]) -> (Vec<String>, Vec<String>) {
    let policy = |&(priority, pattern, key): &(i64, &str, &str)| json!({ "name": pattern, "pattern": pattern, "priority": priority, "definition": { key: 1 } });
    let plan =
        parse(&json!({ "policies": Vec::from_iter(policies.iter().map(policy)) }), "any", None).unwrap();
    let defaults = plan.definitions.defaults.iter().map(|it| format!("{}: {}", it.prefix, it.arguments));
    (defaults.collect(), plan.unsupported)
}

#[test]
fn the_virtual_host_is_the_only_one_in_use_or_has_the_same_name_or_is_named() {
    let queue = |vhost: &str| json!({ "vhost": vhost, "name": format!("of {vhost}"), "arguments": [] });
    let chosen = |file: &Value, target, from| {
        parse(file, target, from)
            .map(|plan| String::from_iter(plan.definitions.queues.into_iter().map(|it| it.name)))
    };
    let one = json!({
        "vhosts": [{ "name": "/" }, { "name": "My_App" }],
        "exchanges": [{ "vhost": "/", "name": "amq.rabbitmq.log", "type": "topic" }],
        "queues": [queue("My_App")],
    });
    assert_eq!(chosen(&one, "app", None).unwrap(), "of My_App");
    assert_eq!(chosen(&one, "app", Some("/")).unwrap(), "");
    let two = json!({ "queues": [queue("/"), queue("shop")] });
    assert_eq!(chosen(&two, "default", None).unwrap(), "of /");
    assert_eq!(chosen(&two, "default", Some("shop")).unwrap(), "of shop");
    for from in [None, Some("absent")] {
        assert_eq!(
            chosen(&two, "app", from).unwrap_err(),
            "choose one of its virtual hosts with --from: /, shop"
        );
    }
    let unnamed = json!({ "queues": [{ "name": "q" }] });
    assert_eq!(chosen(&unnamed, "app", None).unwrap(), "q");
    assert!(chosen(&unnamed, "app", Some("/")).unwrap_err().contains("leave out --from"));
}

#[test]
fn what_is_not_supported_is_named_and_takes_its_bindings_with_it() {
    let bind = |source, destination| json!({ "source": source, "destination": destination });
    let file = json!({
        "metadata": { "default_queue_type": "quorum" },
        "exchanges": [{ "name": "hash", "type": "x-consistent-hash" }, { "name": "amq.topic", "type": "topic" }],
        "queues": [{ "name": "log", "type": "stream" }, { "name": "hash", "arguments": { "x-dead-letter-exchange": "hash" } }],
        "bindings": [
            bind("hash", "hash"), bind("amq.topic", "log"), bind("amq.rabbitmq.trace", "hash"), bind("", "hash"),
            bind("amq.topic", "hash"),
        ],
        "parameters": [{ "component": "shovel", "name": "away" }],
    });
    let Plan { definitions, unsupported, .. } = parse(&file, "any", None).unwrap();
    let expected = [
        "the default queue type 'quorum': clients that declare such queues must name x-queue-type",
        "exchange 'hash': the type 'x-consistent-hash' is not supported",
        "queue 'log': the type 'stream' is not supported",
        "binding from 'hash' to 'hash': it needs 'hash'",
        "binding from 'amq.topic' to 'log': it needs 'log'",
        "binding from 'amq.rabbitmq.trace' to 'hash': it needs 'amq.rabbitmq.trace'",
        "dead letters of queue 'hash': without 'hash' they reach no queue",
        "parameter 'away': 'shovel' is not supported",
    ];
    assert_eq!(unsupported, expected);
    assert_eq!(
        [definitions.exchanges.len(), definitions.queues.len(), definitions.bindings.len()],
        [0, 1, 1]
    );
}

#[test]
fn a_queue_gets_the_policy_of_the_highest_priority() {
    let (defaults, unsupported) = translate(&[
        (1, ".*", "max-length"),
        (0, "^outranked", "expires"),
        (2, "^a", "message-ttl"),
        (3, "^a-exempt", "ha-mode"),
        (-1, r"^(?!amq\.)", "queue-mode"),
    ]);
    assert_eq!(
        defaults,
        [
            "a-exempt: {}",
            r#"a: {"x-message-ttl":1,"x-precedence":"lower"}"#,
            r#": {"x-max-length":1,"x-precedence":"lower"}"#
        ]
    );
    assert_eq!(unsupported, [""; 0]);
    assert_eq!(translate(&[(0, ".*", "ha-mode")]), (vec![], vec![]));
}

#[test]
fn no_queue_gets_a_rule_from_which_another_policy_may_exempt_it() {
    let (defaults, unsupported) = translate(&[(0, ".*", "max-length"), (0, "keep$", "ha-mode")]);
    assert_eq!(defaults, [""; 0]);
    assert_eq!(unsupported, ["policy '.*': policy 'keep$' may override it, and cannot be translated"]);
}

#[test]
fn a_policy_that_would_act_otherwise_here_is_named_and_spares_other_prefixes() {
    let arguments = json!({ "x-queue-type": "quorum", "x-overflow": "drop-head" });
    let other = json!({ "name": "other", "pattern": "^other", "definition": { "max-length": 1 } });
    for (definition, why) in [
        (json!({ "max-length": 5, "delivery-limit": 1 }), "only to quorum queues"),
        (json!({ "max-length": 5, "queue-mode": "lazy" }), "would reach 'quorum'"),
        (json!({ "max-length": 5, "overflow": "reject-publish" }), "the x-overflow of 'quorum'"),
        (json!({ "max-length-bytes": 5, "max-age": "7D" }), "the key 'max-age'"),
        (json!({ "dead-letter-routing-key": "k" }), "needs a 'dead-letter-exchange'"),
    ] {
        let file = json!({
            "queues": [{ "name": "quorum", "arguments": arguments }],
            "policies": [{ "name": "p", "pattern": "^q", "definition": definition }, other],
        });
        let Plan { definitions, unsupported, .. } = parse(&file, "any", None).unwrap();
        assert!(matches!(&unsupported[..], [only] if only.contains(why)), "{unsupported:?}");
        assert_eq!(Vec::from_iter(definitions.defaults.iter().map(|it| &it.prefix)), ["other"]);
    }
}

#[test]
fn a_quorum_queue_keeps_what_it_keeps_in_its_release_or_is_named() {
    let import = |version: Option<&str>, mut arguments: Value| {
        arguments["x-queue-type"] = "quorum".into();
        let file = json!({ "rabbit_version": version, "queues": [{ "name": "q", "arguments": arguments }] });
        let mut plan = parse(&file, "any", None).unwrap();
        (plan.definitions.queues.remove(0).arguments, plan.unsupported.join("; "))
    };
    for (version, is_unlimited, has_priorities) in [
        (None, true, false),
        (Some("3.13.7"), true, false),
        (Some("4.0.0"), false, true),
        (Some("4.2.5"), false, true),
        (Some("4.10.0-rc.1"), true, true),
    ] {
        let (arguments, named) = import(version, json!({}));
        let found = [arguments.contains(r#""x-implied-delivery-limit":-1"#), named.contains("priorities")];
        assert_eq!(found, [is_unlimited, has_priorities], "{version:?}");
    }
    let own = json!({ "x-delivery-limit": 5, "x-max-priority": 9 });
    assert_eq!(import(Some("4.2.5"), own.clone()).1, "");
    assert!(import(Some("4.3.0"), own).1.contains("basic.nack"));
    let (arguments, named) =
        import(Some("4.3.0"), json!({ "x-delayed-retry-type": "all", "x-delayed-retry-min": 9 }));
    assert!(!arguments.contains("retry") && named.contains("delayed retries"), "{arguments} {named}");
}

#[test]
fn a_policy_that_asks_for_more_replicas_is_named() {
    let policy =
        json!({ "name": "ha", "pattern": "", "definition": { "ha-mode": "exactly", "ha-params": 3 } });
    let mut plan = parse(&json!({ "policies": [policy] }), "any", None).unwrap();
    [3, 2].into_iter().for_each(|replicas| plan.check_replicas(replicas));
    assert_eq!(plan.unsupported, ["policy 'ha': its 3 replicas, since the virtual host has 2"]);
}

#[test]
fn a_queue_that_asks_for_more_replicas_is_named_and_loses_that_argument() {
    let queue = json!({ "name": "q", "arguments": { "x-quorum-initial-group-size": 3, "x-max-length": 1 } });
    let mut plan = parse(&json!({ "queues": [queue] }), "any", None).unwrap();
    plan.check_replicas(3);
    assert_eq!(plan.unsupported, [""; 0]);
    plan.check_replicas(2);
    assert!(matches!(&plan.unsupported[..], [why] if why.contains("'q': its x-quorum-initial-group-size")));
    assert_eq!(plan.definitions.queues[0].arguments, r#"{"x-max-length":1}"#);
}

#[test]
fn a_malformed_file_is_refused_with_the_place() {
    for (text, why) in [
        ("[{rabbit, []}].", "it is not JSON"),
        ("[1]", "not a definitions file"),
        (r#"{"queues": {}}"#, "queues must be an array"),
        (r#"{"queues": [{"name": "q"}, 7]}"#, "queues[1].name must be a string"),
        (
            "\u{feff}{\"queues\": [{\"name\": \"q\", \"durable\": \"yes\"}]}",
            "queues[0].durable must be true or false",
        ),
        (r#"{"queues": [{"name": "q", "arguments": [1]}]}"#, "queues[0].arguments must be an object"),
    ] {
        let refusal = Plan::parse(text.as_bytes(), "any", None).unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn calls_are_bounded_in_number_and_size() {
    let sizes =
        |count, bytes| Vec::from_iter(batches(vec!["x".repeat(bytes); count], |it| it).map(|it| it.len()));
    assert_eq!([sizes(1_001, 2), sizes(4, 100 << 10), sizes(0, 0)], [&[500, 500, 1][..], &[3, 1], &[]]);
}
