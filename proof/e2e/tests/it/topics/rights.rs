//! Tests the rights of users who log in with SASL/PLAIN. The rights change while one connection stays open.

use quorate_harness::Cluster;
use quorate_kafka::Code;
use quorate_kafka::messages::{
    Request, delete_groups, describe_log_dirs, list_groups, list_transactions, metadata, sasl_authenticate,
};

use super::client::{Connection, LATEST, production};
use super::commands::assert_refused;
use super::requests::assert_ends_connection;
use super::samples::{self, GROUP, Need, Sample, TOPIC};
use super::transactions::{initialization, transactional_batch};
use super::{client, setup};

/// An ACL: its type, and the prefix to which it applies.
type Grant = (&'static str, &'static str);

const CONSUME: Grant = ("read", "topic/");
const PRODUCE: Grant = ("write", "topic/");
const MANAGE: Grant = ("write", "admin/");
const JOIN: Grant = ("write", "group/");
const TRANSACT: Grant = ("write", "transaction/");
const SEE_TOPICS: Grant = ("read", "admin/");
const SEE_GROUPS: Grant = ("read", "group/");
const SEE_TRANSACTIONS: Grant = ("read", "transaction/");

/// Permissions that must not authorize any of the sample requests.
const USELESS: [Grant; 3] = [("read", "admin/x"), ("read", "group/x"), ("readwrite", "topic/x")];

const REFUSALS: [Code; 4] = [
    Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    Code::TOPIC_AUTHORIZATION_FAILED,
    Code::GROUP_AUTHORIZATION_FAILED,
    Code::CLUSTER_AUTHORIZATION_FAILED,
];

fn is_allowed(need: Need, grants: &[Grant]) -> bool {
    let has_any = |wanted: &[Grant]| wanted.iter().any(|grant| grants.contains(grant));
    match need {
        Need::Nothing | Need::Login => true,
        Need::Describe => has_any(&[CONSUME, PRODUCE, MANAGE, SEE_TOPICS]),
        Need::Root => false,
        Need::DescribeGroup => has_any(&[JOIN, SEE_GROUPS]),
        Need::DescribeTransaction => has_any(&[TRANSACT, SEE_TRANSACTIONS]),
        Need::Consume => has_any(&[CONSUME]),
        Need::Produce => has_any(&[PRODUCE]),
        Need::Create => has_any(&[PRODUCE, MANAGE]),
        Need::Manage => has_any(&[MANAGE]),
        Need::Group => has_any(&[JOIN]),
        Need::GroupAndDescribe => has_any(&[JOIN, SEE_GROUPS]) && is_allowed(Need::Describe, grants),
        Need::GroupAndConsume => has_any(&[JOIN]) && has_any(&[CONSUME]),
        Need::Transaction => has_any(&[TRANSACT]),
        Need::TransactionAndProduce => has_any(&[TRANSACT]) && has_any(&[PRODUCE]),
        Need::TransactionAndGroup => has_any(&[TRANSACT]) && has_any(&[JOIN]),
        Need::TransactionAndGroupAndConsume => {
            has_any(&[TRANSACT]) && is_allowed(Need::GroupAndConsume, grants)
        }
    }
}

/// Checks every Kafka call in its oldest and its latest API version. `grants` is `None` for a caller without
/// a login.
fn check(connection: &mut Connection, samples: &[Sample], grants: Option<&[Grant]>) {
    // `SaslAuthenticate` is skipped, because its sample request would end the connection.
    for sample in samples.iter().filter(|sample| sample.api != sasl_authenticate::Request::API) {
        let is_allowed = grants.map_or(sample.need == Need::Nothing, |it| is_allowed(sample.need, it));
        // `DescribeLogDirs` has an error code only from version 3 on.
        let oldest =
            if sample.api == describe_log_dirs::Request::API { 3 } else { *sample.api.versions.start() };
        for version in [oldest, *sample.api.versions.end()] {
            let code = sample.ask(connection, version);
            let is_right = if is_allowed { code == sample.code } else { REFUSALS.contains(&code) };
            assert!(is_right, "{} in version {version} with {grants:?}: {code:?}", sample.api.name);
        }
    }
    let may = |need| grants.is_some_and(|grants| is_allowed(need, grants));
    let topics = connection.call(12, &metadata::Request::default()).expect("an answer").topics;
    assert_eq!(topics.len(), usize::from(may(Need::Describe)), "{grants:?}");
    let folders = connection.call(1, &describe_log_dirs::Request::default()).expect("an answer").results;
    assert_eq!(folders.iter().any(|it| !it.topics.is_empty()), may(Need::Describe), "{grants:?}");
    let groups = connection.call(5, &list_groups::Request::default()).expect("an answer").groups;
    assert_eq!(groups.iter().any(|it| it.group == GROUP), may(Need::DescribeGroup), "{grants:?}");
    let listed = connection.call(1, &list_transactions::Request::default()).expect("an answer");
    assert_eq!(listed.transaction_states.len(), usize::from(may(Need::DescribeTransaction)), "{grants:?}");
    let code = connection.call(4, &initialization("known")).expect("an answer").error;
    assert_eq!(code == Code::NONE, may(Need::Transaction), "{code:?} with {grants:?}");
    let mut request = production(TOPIC, 0, transactional_batch(&[("key", Some("value"))], (0, 0, 0)));
    request.transactional_id = Some("unknown".into());
    let code = connection.call(12, &request).expect("an answer").topics[0].partitions[0].error;
    assert_eq!(REFUSALS.contains(&code), !may(Need::TransactionAndProduce), "{code:?} with {grants:?}");
}

fn as_root(cluster: &Cluster, line: &str) {
    cluster.ok(0, &Vec::from_iter(line.split(' ').chain(["--user=root:root-secret"])));
}

fn logged_in(cluster: &Cluster, password: &str) -> (Connection, Code) {
    let mut connection = Connection::open(cluster.kafka_port(0)).expect("a connection");
    let code = connection.log_in("alice", password).expect("an answer");
    (connection, code)
}

/// Returns true if the member has closed the connection. A member does so when the connection's login is no
/// longer valid, to make the client log in again.
fn is_ended(connection: &mut Connection) -> bool {
    connection.call(12, &metadata::Request::default()).is_err()
}

#[test]
fn every_call_needs_its_right() {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
    let port = cluster.kafka_port(0);
    let mut root = client(&cluster, &[0]);
    let samples = samples::all(root.create_topic(TOPIC, 2, &[]));
    // Commit an offset that no sample request deletes, so that the consumer group always exists.
    assert_eq!(root.commit(GROUP, TOPIC, 1, 0), Code::NONE);
    assert_eq!(root.retry(4, &initialization("known"), |it| it.error).error, Code::NONE);
    // While authentication is off, any password is accepted. That must not count as a login later.
    let (mut early, code) = logged_in(&cluster, "guess");
    assert_eq!(code, Code::NONE);
    for line in [
        "user add root:root-secret",
        "user grant-role root root",
        "user add alice:first",
        "role add app",
        "user grant-role alice app",
        "auth enable",
    ] {
        cluster.ok(0, &Vec::from_iter(line.split(' ')));
    }
    assert!(is_ended(&mut early));
    check(&mut Connection::open(port).expect("a connection"), &samples, None);
    assert_ends_connection(port, &(1_u32 << 20).to_be_bytes());
    let (mut refused, code) = logged_in(&cluster, "guess");
    assert_eq!(code, Code::SASL_AUTHENTICATION_FAILED);
    assert!(is_ended(&mut refused));
    let mut root = root.with_login("root", "root-secret");
    assert_eq!(root.offset(TOPIC, 0, LATEST), Ok(0), "a refused batch was appended");

    let (mut alice, code) = logged_in(&cluster, "first");
    assert_eq!(code, Code::NONE);
    let grant = |(access, prefix): &Grant| {
        as_root(&cluster, &format!("role grant-acl app {access} {prefix}*"));
    };
    for grants in [
        &[PRODUCE][..],
        &[CONSUME],
        &[MANAGE],
        &[JOIN],
        &[JOIN, PRODUCE],
        &[JOIN, CONSUME],
        &[TRANSACT, JOIN],
        &[TRANSACT, PRODUCE],
        &[TRANSACT, JOIN, CONSUME],
        &[SEE_TOPICS, SEE_GROUPS, SEE_TRANSACTIONS],
        &USELESS,
    ] {
        grants.iter().for_each(grant);
        check(&mut alice, &samples, Some(grants));
        for (_, prefix) in grants {
            as_root(&cluster, &format!("role revoke-acl app {prefix}*"));
        }
        check(&mut alice, &samples, Some(&[]));
    }
    grant(&CONSUME);
    a_new_password_ends_the_login(&cluster, &mut alice, &samples);
}

fn a_new_password_ends_the_login(cluster: &Cluster, alice: &mut Connection, samples: &[Sample]) {
    quorate_harness::run_async(async {
        let options = etcd_client::ConnectOptions::new().with_user("root", "root-secret");
        let mut root =
            etcd_client::Client::connect([cluster.endpoint(0)], Some(options)).await.expect("root");
        root.user_change_password("alice", "second").await.expect("changed");
    });
    assert!(is_ended(alice));
    assert_eq!(logged_in(cluster, "first").1, Code::SASL_AUTHENTICATION_FAILED);
    check(&mut logged_in(cluster, "second").0, samples, Some(&[CONSUME]));
}

#[test]
fn deleting_a_group_needs_the_right_to_consume_its_topics() {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
    let mut root = client(&cluster, &[0]);
    for topic in ["open", "secret"] {
        root.create_topic(topic, 1, &[]);
        assert_eq!(root.commit("g", topic, 0, 0), Code::NONE);
    }
    for line in [
        "user add root:root-secret",
        "user grant-role root root",
        "user add alice:first",
        "role add app",
        "user grant-role alice app",
        "role grant-acl app write group/g",
        "role grant-acl app read topic/open",
        "auth enable",
    ] {
        cluster.ok(0, &Vec::from_iter(line.split(' ')));
    }
    let (mut alice, _) = logged_in(&cluster, "first");
    let request = delete_groups::Request { groups: vec!["g".into()] };
    let mut delete = || alice.call(2, &request).expect("an answer").results[0].error;
    assert_eq!(delete(), Code::GROUP_AUTHORIZATION_FAILED);
    assert_refused(&cluster, 0, "topic groups --delete g --user alice:first", "may not consume");
    // A topic in the trash keeps its offsets, and can come back.
    as_root(&cluster, "topic delete secret");
    assert_eq!(delete(), Code::GROUP_AUTHORIZATION_FAILED);
    as_root(&cluster, "role grant-acl app read topic/secret");
    assert_eq!(delete(), Code::NONE);
}
