//! What a member tells Kafka's clients while it reaches no other member.

use quorate_harness::{TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::metadata;

use super::client::{Connection, LATEST, batch, fetching, listing, production};
use super::{client, start};

#[test]
fn a_member_that_is_cut_off_sends_its_clients_to_the_others() {
    let mut cluster = start(3);
    let mut client = client(&cluster, &[0]);
    client.create_topic("t", 1, &[]);
    wait_until!(client.metadata("t").brokers.len() == 3, TIMEOUT, "not all brokers are listed");
    assert_eq!(client.offset("t", 0, LATEST), Ok(0));

    // `ListOffsets` must refuse a request that names a partition twice, because each lookup by timestamp may
    // have to decompress a segment.
    let mut repeated = listing("t", 0, 0);
    repeated.topics.push(repeated.topics[0].clone());
    assert_eq!(client.call(7, &repeated).topics[0].partitions[0].error, Code::INVALID_REQUEST);

    cluster.kill(1);
    cluster.kill(2);
    let open = || Connection::open(cluster.kafka_port(0)).expect("a connection");
    let all_topics = metadata::Request::default();
    let leader = || open().call(12, &all_topics).expect("an answer").topics[0].partitions[0].leader_id;
    wait_until!(leader() == -1, TIMEOUT, "the partition still has a leader");
    let mut connection = open();
    let fetched = connection.call(12, &fetching("t", 0, 0)).expect("an answer");
    assert_eq!(fetched.topics[0].partitions[0].error, Code::NOT_LEADER_OR_FOLLOWER);
    // A timeout would leave the outcome open, and would not make a producer look for another broker.
    let produced = connection.call(12, &production("t", 0, batch(&["v"], 0, None))).expect("an answer");
    assert_eq!(produced.topics[0].partitions[0].error, Code::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(connection.call(12, &all_topics).expect("an answer").brokers.len(), 3);
    assert!(connection.call(12, &all_topics).is_err(), "the connection stays open");
}
