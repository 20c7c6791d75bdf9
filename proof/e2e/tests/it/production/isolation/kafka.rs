//! Checks the indirect ways to another application's topics and groups: subscriptions, settings and sessions.

use quorate_harness::kafka::fetching;

use super::*;

const BROKER: i8 = 4;
const CONSUMER_GROUP: i8 = 32;

pub fn check(machine: &Machine, owner: &App, other: &App) {
    let connection = &mut other.kafka().expect("a login");
    check_subscriptions(connection, other);
    check_settings(owner, connection);
    // A fetch in a session names no topic, and must notice a revocation all the same.
    machine.ok(&format!("app grant sam read topic/{}", owner.topic()));
    let first = m::fetch::Request { session_epoch: 0, ..fetching(&owner.topic(), 0, 0) };
    let session_id = connection.call(12, &first).expect("an answer").session_id;
    assert_ne!(session_id, 0);
    machine.ok(&format!("app revoke sam topic/{}", owner.topic()));
    let next = m::fetch::Request { session_id, session_epoch: 1, ..Default::default() };
    let topics = connection.call(12, &next).expect("an answer").topics;
    assert_eq!(topics[0].partitions[0].error, Code::TOPIC_AUTHORIZATION_FAILED);
}

fn check_subscriptions(connection: &mut Connection, app: &App) {
    let mut request = m::consumer_group_heartbeat::Request {
        group: "sam.readers".into(),
        member_id: "reader".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    assert_eq!(connection.call(1, &request).expect("an answer").error, Code::TOPIC_AUTHORIZATION_FAILED);
    request.subscribed_topic_names = None;
    request.subscribed_topic_regex = Some("sam[a-z-]*".into());
    let own = app.create_topic("sam-own", 1).expect("a topic");
    let assigned = retry(|| {
        let answer = connection.call(1, &request).expect("an answer");
        request.member_epoch = answer.member_epoch;
        let topics = answer.assignment.0.iter().flat_map(|it| &it.topic_partitions);
        let ids = Vec::from_iter(topics.map(|it| it.topic_id));
        if ids.is_empty() { Err(describe(answer)) } else { Ok(ids) }
    });
    assert_eq!(assigned, [own]);
}

fn set(connection: &mut Connection, resource_type: i8, resource: &str, name: &str) -> Code {
    use m::incremental_alter_configs::{Request, RequestConfig, RequestResource};
    let configs = vec![RequestConfig { name: name.into(), config_operation: 0, value: Some("50000".into()) }];
    let resources = vec![RequestResource { resource_type, resource_name: resource.into(), configs }];
    connection.call(1, &Request { resources, validate_only: false }).expect("an answer").results[0].error
}

fn check_settings(owner: &App, other: &mut Connection) {
    use m::describe_configs::{Request, RequestResource};
    let resource =
        RequestResource { resource_type: CONSUMER_GROUP, resource_name: GROUP.into(), ..Default::default() };
    let request = Request { resources: vec![resource], ..Default::default() };
    let own = &mut owner.kafka().expect("a login");
    for (connection, code) in [(own, Code::NONE), (other, Code::GROUP_AUTHORIZATION_FAILED)] {
        assert_eq!(set(connection, CONSUMER_GROUP, GROUP, "consumer.session.timeout.ms"), code);
        assert_eq!(connection.call(4, &request).expect("an answer").results[0].error, code);
        let listed = connection.call(1, &m::list_config_resources::Request::default()).expect("an answer");
        assert_eq!(describe(listed).contains(GROUP), code == Code::NONE);
        assert_eq!(set(connection, BROKER, "", "log.retention.ms"), Code::CLUSTER_AUTHORIZATION_FAILED);
    }
}
