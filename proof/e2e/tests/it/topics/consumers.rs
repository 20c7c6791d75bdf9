//! Tests the consumer protocol (KIP-848) through the Kafka port.

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::consumer_group_heartbeat::{Request, Response};
use quorate_kafka::messages::{consumer_group_describe, incremental_alter_configs as alter, list_groups};

use super::client::Client;
use super::{client, setup, start};

const GROUP: &str = "readers";

fn joining(pattern: &str) -> Request {
    Request {
        group: GROUP.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(pattern.into()),
        topic_partitions: Some(Vec::new()),
        ..Request::default()
    }
}

fn send(client: &mut Client, request: &Request) -> Response {
    client.retry(1, request, |response| response.error)
}

/// Sends heartbeats without news until the member is assigned exactly these topics.
fn await_topics(client: &mut Client, epoch: &mut i32, expected: &[u128]) {
    let mut assigned = || {
        let request = Request {
            group: GROUP.into(),
            member_id: "m".into(),
            member_epoch: *epoch,
            ..Request::default()
        };
        let response = send(client, &request);
        assert_eq!(response.error, Code::NONE);
        *epoch = response.member_epoch;
        Vec::from_iter(
            response.assignment.0.into_iter().flat_map(|it| it.topic_partitions).map(|it| it.topic_id),
        )
    };
    wait_until!(assigned() == expected, TIMEOUT, "the topics {expected:?}");
}

fn set(client: &mut Client, name: &str, value: &str) -> Code {
    let configs =
        vec![alter::RequestConfig { name: name.into(), value: Some(value.into()), config_operation: 0 }];
    let resources = vec![alter::RequestResource { resource_type: 32, resource_name: GROUP.into(), configs }];
    client.retry(1, &alter::Request { resources, validate_only: false }, |it| it.results[0].error).results[0]
        .error
}

/// Returns a cluster, a client of `root`, and one of a user who sees only the topics that begin with `shop.`.
fn start_with_users() -> (Cluster, Client, Client) {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
    let run = |line: &str| cluster.ok(0, &Vec::from_iter(line.split(' ')));
    let lines = "user add root:root-secret,user grant-role root root,user add alice:secret,role add shop,\
        user grant-role alice shop,role grant-acl shop read topic/shop.*,\
        role grant-acl shop write group/*,auth enable";
    lines.split(',').for_each(|line| drop(run(line)));
    let root = client(&cluster, &[0]).with_login("root", "root-secret");
    let alice = client(&cluster, &[0]).with_login("alice", "secret");
    (cluster, root, alice)
}

#[test]
fn a_regular_expression_follows_the_topics_that_its_user_may_see() {
    let (cluster, mut root, mut alice) = start_with_users();
    let run = |line: &str| cluster.ok(0, &Vec::from_iter(line.split(' ')));
    let [first, bank, _] =
        ["shop.eu.orders", "bank.orders", "shop.orders.old"].map(|it| root.create_topic(it, 2, &[]));
    assert_eq!(set(&mut alice, "consumer.heartbeat.interval.ms", "1"), Code::INVALID_CONFIG);
    assert_eq!(set(&mut alice, "consumer.assignment.interval.ms", "0"), Code::NONE);
    assert_eq!(send(&mut alice, &joining("(")).error, Code::INVALID_REGULAR_EXPRESSION);
    let unknown = Request { server_assignor: Some("sticky".into()), ..joining("") };
    assert_eq!(send(&mut alice, &unknown).error, Code::UNSUPPORTED_ASSIGNOR);
    let hidden = Request { subscribed_topic_names: Some(vec!["bank.orders".into()]), ..joining("") };
    assert_eq!(send(&mut alice, &hidden).error, Code::TOPIC_AUTHORIZATION_FAILED);
    for (count, code) in [(20_000, Code::TOPIC_AUTHORIZATION_FAILED), (20_001, Code::INVALID_REQUEST)] {
        let names = (0..count).map(|number| format!("t{number}")).collect();
        let many = Request { subscribed_topic_names: Some(names), ..joining("") };
        assert_eq!(send(&mut alice, &many).error, code);
    }

    let mut epoch = send(&mut alice, &joining(".*orders")).member_epoch;
    await_topics(&mut alice, &mut epoch, &[first]);
    let second = root.create_topic("shop.us.orders", 1, &[]);
    await_topics(&mut alice, &mut epoch, &[first, second]);
    assert!(run("topic groups --user=root:root-secret").contains("Stable"));
    assert_eq!(root.call(5, &list_groups::Request::default()).groups[0].group_type, "consumer");
    assert_eq!(root.delete_topic("shop.eu.orders"), Code::NONE);
    await_topics(&mut alice, &mut epoch, &[second]);

    let describe = consumer_group_describe::Request { groups: vec![GROUP.into()], ..Default::default() };
    assert_eq!(alice.call(1, &describe).groups[0].members[0].member_epoch, epoch);
    assert_eq!(send(&mut root, &Request { member_id: "n".into(), ..hidden }).error, Code::NONE);
    assert_eq!(alice.call(1, &describe).groups[0].error, Code::TOPIC_AUTHORIZATION_FAILED);

    assert_eq!(
        send(&mut root, &Request { member_id: "n".into(), member_epoch: -1, ..joining("") }).error,
        Code::NONE
    );
    run("role grant-acl shop read topic/bank.orders --user=root:root-secret");
    epoch = send(&mut alice, &joining(".*orders")).member_epoch;
    await_topics(&mut alice, &mut epoch, &[bank, second]);
}

mod long {
    use super::*;
    use crate::topics::limits::set_limit;

    #[test]
    fn hidden_topics_do_not_make_an_expression_too_complex() {
        let (_cluster, mut root, mut alice) = start_with_users();
        // Nearly every digit of these names leads to a new state, and many distinct bytes make states large.
        let digits = |seed: u32| format!("{:0120b}", 3_u128.wrapping_pow(1_000 * seed) >> 8);
        for seed in 1..=100 {
            root.create_topic(&(digits(seed) + &digits(100 + seed)), 1, &[]);
        }
        let bytes = String::from_iter((0..=u8::MAX).map(|byte| format!("\\x{byte:02x}")));
        let request = joining(&format!(".*1.{{40}}|{bytes}"));
        assert_eq!(send(&mut alice, &request).error, Code::NONE);
        assert_eq!(send(&mut root, &request).error, Code::INVALID_REGULAR_EXPRESSION);
    }

    #[test]
    fn the_status_warns_while_new_partitions_wait_for_room() {
        let cluster = start(1);
        let kafka = &mut client(&cluster, &[0]);
        let has_warning = || {
            String::from_utf8_lossy(&cluster.run(&[0], &["status"]).stderr).contains("Near a limit of topics")
        };
        let small = kafka.create_topic("small", 1, &[]);
        let mut epoch = send(kafka, &joining(".*")).member_epoch;
        assert_eq!(set_limit(kafka, "shard.max.membership.bytes", "8000"), Code::NONE);
        let large = kafka.create_topic("large", 100, &[]);
        assert!(!has_warning());
        await_topics(kafka, &mut epoch, &[small]);
        wait_until!(has_warning(), TIMEOUT, "a warning");
        assert_eq!(set_limit(kafka, "shard.max.membership.bytes", "80000"), Code::NONE);
        await_topics(kafka, &mut epoch, &[small, large]);
        wait_until!(!has_warning(), TIMEOUT, "the end of the warning");
    }

    #[test]
    fn the_settings_of_a_group_are_restored() {
        let [source, target] = [1, 1].map(start);
        assert_eq!(set(&mut client(&source, &[0]), "consumer.heartbeat.interval.ms", "6000"), Code::NONE);
        let folder = source.home().join("backups");
        let folder = folder.to_str().expect("text");
        source.ok(0, &["backup", folder]);
        target.ok(0, &["restore", folder]);
        assert_eq!(send(&mut client(&target, &[0]), &joining(".*")).heartbeat_interval_ms, 6_000);
    }
}
