//! Tests what the recorded answers of one broker cannot show about fetch sessions and administrative calls.

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::{end_txn, fetch, write_txn_markers};

use super::client::{Client, Connection, batch, fetching, production};
use super::transactions::{initialization, transactional_batch};
use super::{client, setup};

fn opening(indexes: impl IntoIterator<Item = i32>) -> fetch::Request {
    let topics = indexes.into_iter().flat_map(|index| fetching("t", index, 0).topics).collect();
    fetch::Request { topics, max_bytes: 1, session_epoch: 0, ..Default::default() }
}

fn ask(connection: &mut Connection, request: &fetch::Request) -> fetch::Response {
    connection.call(12, request).expect("an answer")
}

fn logged_in(cluster: &Cluster, user: &str) -> Connection {
    let mut connection = Connection::open(cluster.kafka_port(0)).expect("a connection");
    assert_eq!(connection.log_in(user, "secret").expect("an answer"), Code::NONE);
    connection
}

fn as_root(cluster: &Cluster, line: &str) {
    cluster.ok(0, &Vec::from_iter(line.split(' ').chain(["--user=root:secret"])));
}

#[test]
fn sessions_and_aborts_respect_other_users() {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4").flag("--request-memory-bytes=32000000"));
    client(&cluster, &[0]).create_topic("t", 14, &[]);
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "user add app:secret",
        "role add app",
        "user grant-role app app",
        "role grant-acl app read topic/t",
        "role grant-acl app write admin/t",
        "auth enable",
    ] {
        cluster.ok(0, &Vec::from_iter(line.split(' ')));
    }
    let root = &mut client(&cluster, &[0]).with_login("root", "secret");
    for index in 1..14 {
        root.produce("t", index, batch(&["v"], 0, None)).expect("an offset");
    }
    sessions_are_bounded(&cluster);
    a_session_is_fair_and_private(&cluster);
    an_abort_ends_the_whole_transaction(&cluster, root);
}

/// The sessions of a user have room for about 2,900 partitions, and all for 3,900.
fn sessions_are_bounded(cluster: &Cluster) {
    let [mut first, mut second, mut other] = ["app", "app", "root"].map(|user| logged_in(cluster, user));
    let session_id = ask(&mut first, &opening(0..2_500)).session_id;
    assert_ne!(session_id, 0);
    let without = ask(&mut second, &opening(0..600));
    assert_eq!((without.error, without.session_id, without.topics.len()), (Code::NONE, 0, 600));
    assert_ne!(ask(&mut other, &opening(0..600)).session_id, 0);
    let growth = fetch::Request { session_id, session_epoch: 1, ..opening(2_500..3_100) };
    assert_eq!(ask(&mut first, &growth).error, Code::FETCH_SESSION_ID_NOT_FOUND);
    assert_ne!(ask(&mut second, &opening(0..600)).session_id, 0);
    drop((second, other));
    cluster.shows(0, r#"quorate_budget_used{budget="kafka_fetch_request_bytes"} 0"#);
}

fn a_session_is_fair_and_private(cluster: &Cluster) {
    let [mut owner, mut other] = ["app", "root"].map(|user| logged_in(cluster, user));
    let session_id = ask(&mut owner, &opening([0, 1, 12, 13])).session_id;
    let next = |session_epoch: i32| fetch::Request { session_id, session_epoch, ..opening([]) };
    assert_eq!(ask(&mut other, &next(1)).error, Code::FETCH_SESSION_ID_NOT_FOUND);
    ask(&mut other, &next(-1));
    let mut served = |epoch: i32| {
        let partitions = ask(&mut owner, &next(epoch)).topics.into_iter().flat_map(|it| it.partitions);
        Vec::from_iter(partitions.map(|it| (it.index, it.error)))
    };
    for (epoch, index) in (1..).zip([12, 13, 1, 12]) {
        assert_eq!(served(epoch), [(index, Code::NONE)]);
    }
    as_root(cluster, "role revoke-acl app topic/t");
    assert_eq!(served(5), [0, 1, 12, 13].map(|index| (index, Code::TOPIC_AUTHORIZATION_FAILED)));
}

fn an_abort_ends_the_whole_transaction(cluster: &Cluster, root: &mut Client) {
    use write_txn_markers::{Request, RequestMarker, RequestTopic};
    let producer_id = root.retry(4, &initialization("id"), |it| it.error).producer_id;
    for index in [1, 2] {
        let mut request = production("t", index, transactional_batch(&[("k", None)], (producer_id, 0, 0)));
        request.transactional_id = Some("id".into());
        root.retry(12, &request, |it| it.topics[0].partitions[0].error);
    }
    let mark = |user: &str, index: i32, producer_epoch: i16, committed: bool| {
        let topics = vec![RequestTopic { name: "t".into(), indexes: vec![index] }];
        let markers =
            vec![RequestMarker { producer_id, producer_epoch, committed, topics, ..Default::default() }];
        let response = logged_in(cluster, user).call(1, &Request { markers }).expect("an answer");
        response.markers[0].topics[0].partitions[0].error
    };
    let mut stable_offset = || root.call(12, &fetching("t", 2, 0)).topics[0].partitions[0].last_stable_offset;
    assert_eq!(mark("app", 1, 0, false), Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    assert_eq!(mark("root", 1, 7, false), Code::INVALID_PRODUCER_EPOCH);
    assert_eq!(mark("root", 1, 0, true), Code::INVALID_REQUEST);
    // Partition 13 is in the shard of partition 1, but not in the transaction.
    assert_eq!(mark("root", 13, 0, false), Code::NONE);
    assert_eq!(stable_offset(), 1);
    assert_eq!(mark("root", 1, 0, false), Code::NONE);
    wait_until!(stable_offset() == 3, TIMEOUT, "the other partition has no marker");
    let commit =
        end_txn::Request { transactional_id: "id".into(), producer_id, producer_epoch: 0, committed: true };
    assert_eq!(root.call(5, &commit).error, Code::PRODUCER_FENCED);
}
