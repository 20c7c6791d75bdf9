//! Tests that no client costs the others their memory, their turn or their promises.

use std::io::Write;

use bytes::{Bytes, BytesMut};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::messages::{fetch, incremental_alter_configs, offset_commit};
use quorate_kafka::wire::Writer;
use quorate_kafka::{Code, records};
use quorate_streams::batch::HEADER_BYTES;

use super::client::{Client, Connection, batch, commitment, fetching, production};
use super::{client, setup, start};

/// Returns a batch of one value, in a Zstandard frame with this header and trailer.
fn zstd(header: [u8; 2], value: &[u8], trailer: &[u8]) -> Bytes {
    let plain = batch(&[value], 0, None);
    let mut out = [&plain[..HEADER_BYTES], &[0x28, 0xb5, 0x2f, 0xfd], &header].concat();
    out[22] = 4;
    // Each run of equal bytes becomes a block.
    for run in plain[HEADER_BYTES..].chunk_by(u8::eq).flat_map(|run| run.chunks(1 << 17)) {
        out.extend(&(run.len() << 3 | 2).to_le_bytes()[..3]);
        out.push(run[0]);
    }
    records::seal(BytesMut::from(&[&out, &[1, 0, 0][..], trailer].concat()[..]))
}

pub(super) fn set_limit(kafka: &mut Client, name: &str, value: &str) -> Code {
    use incremental_alter_configs::{Request, RequestConfig, RequestResource};
    let configs = vec![RequestConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resources = vec![RequestResource { resource_type: 4, resource_name: String::new(), configs }];
    kafka.retry(1, &Request { resources, validate_only: false }, |it| it.results[0].error).results[0].error
}

#[test]
fn a_retry_is_stored_once_among_many_producers() {
    let mut cluster = Cluster::start(setup(1).at_highest_level());
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 1, &[]);
    let first_of = |producer| batch(&["v"], 0, Some((producer, 0, 0)));
    let mut request = production("t", 0, first_of(0));
    request.topics.extend((1..=1_000).flat_map(|producer| production("t", 0, first_of(producer)).topics));
    kafka.retry(12, &request, |it| it.topics[1_000].partitions[0].error);
    assert_eq!(kafka.produce("t", 0, first_of(0)), Ok(0));

    assert_eq!(set_limit(kafka, "shard.max.producers", "1100"), Code::NONE);
    cluster.restart(0);
    assert_eq!(kafka.produce("t", 0, first_of(1)), Ok(1));
    assert_eq!(kafka.produce("t", 0, first_of(2_000)), Err(Code::POLICY_VIOLATION));
    assert_eq!(set_limit(kafka, "shard.max.producers", "2000"), Code::NONE);
    assert_eq!(kafka.produce("t", 0, first_of(2_000)), Ok(1_001));
}

#[test]
fn a_full_shard_is_in_the_status_and_refuses_only_new_offsets() {
    let cluster = Cluster::start(setup(1).at_highest_level());
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 2, &[]);
    assert_eq!(kafka.commit("a", "t", 0, 1), Code::NONE);
    assert_eq!(set_limit(kafka, "shard.max.offset.bytes", "120"), Code::NONE);
    assert_eq!(set_limit(kafka, "shard.max.offset.bytes", "-1"), Code::INVALID_CONFIG);
    cluster.shows(0, r#"quorate_streams_limit_used{limit="shard.max.offset.bytes",shard="4"} 98"#);
    let findings = || String::from_utf8(cluster.run(&[0], &["status"]).stderr).expect("text");
    wait_until!(findings().contains("Near a limit of topics"), TIMEOUT, "no warning");
    let mut request = commitment("a", "t", 0, 2);
    request.topics.extend(commitment("a", "t", 1, 2).topics);
    let codes = |it: &offset_commit::Response| [0, 1].map(|at| it.topics[at].partitions[0].error);
    assert_eq!(codes(&kafka.retry(8, &request, |it| codes(it)[0])), [Code::NONE, Code::POLICY_VIOLATION]);
    assert_eq!([0, 1].map(|index| kafka.committed("a", "t", index)), [2, -1]);

    for line in ["user add root:secret", "user grant-role root root", "user add app:secret", "auth enable"] {
        cluster.ok(0, &Vec::from_iter(line.split(' ')));
    }
    for (user, code) in [("app", Code::CLUSTER_AUTHORIZATION_FAILED), ("root", Code::NONE)] {
        let kafka = &mut client(&cluster, &[0]).with_login(user, "secret");
        assert_eq!(set_limit(kafka, "shard.max.groups", "5"), code);
    }
}

#[test]
fn a_compressed_batch_is_judged_by_its_content() {
    let cluster = start(1);
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 1, &[]);
    let of_level_22 = zstd([0, 17 << 3], &vec![0; 2 << 20], &[]);
    let with_wrong_checksum = zstd([4, 10 << 3], b"v", &[0; 4]);
    let results = [of_level_22, with_wrong_checksum].map(|batch| kafka.produce("t", 0, batch));
    assert_eq!(results, [Ok(0), Err(Code::INVALID_RECORD)]);
}

#[test]
fn partitions_take_turns_for_a_client_that_counts_on_a_session() {
    let cluster = start(1);
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 14, &[]);
    for index in [1, 12, 13] {
        kafka.produce("t", index, batch(&["v"], 0, None)).expect("an offset");
    }
    let topics = [0, 1, 12, 13].into_iter().flat_map(|index| fetching("t", index, 0).topics).collect();
    let request = fetch::Request { topics, max_bytes: 1, session_epoch: 0, ..fetching("t", 0, 0) };
    let served = [(); 4].map(|()| {
        let mut all = kafka.call(12, &request).topics.into_iter().flat_map(|topic| topic.partitions);
        all.find(|it| !it.records.0.concat().is_empty()).map(|it| it.index)
    });
    assert_eq!(served, [1, 12, 13, 1].map(Some));
}

/// A request that waits for memory gets it only by evicting a paused consumer, so none may be evicted.
#[test]
fn paused_consumers_hold_up_nobody() {
    let cluster = Cluster::start(setup(1).with_s3().flag("--request-memory-bytes=134217728"));
    cluster.create_s3_key(0);
    cluster.s3(0).create_bucket("bucket").expect("a bucket");
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 1, &[]);
    for _ in 0..9 {
        kafka.produce("t", 0, batch(&[vec![0; 1_000_000]], 0, None)).expect("an offset");
    }
    let mut request = fetching("t", 0, 0);
    request.topics[0].partitions[0].partition_max_bytes = 8 << 20;
    let mut paused = [(); 25].map(|()| {
        let mut connection = Connection::open(cluster.kafka_port(0)).expect("a connection");
        connection
            .socket
            .write_all(&Writer::request(12, 1, "tests", &request).pieces.concat())
            .expect("sent");
        connection.socket.peek(&mut [0]).expect("the beginning of a response");
        connection
    });
    assert_eq!(kafka.produce("t", 0, zstd([0, 10 << 3], b"v", &[])), Ok(9));
    assert_eq!(kafka.fetch_all("t", 0).len(), 10);
    cluster.s3(0).put("bucket", "key", &vec![0; 2 << 20]).expect("an object");
    assert!(paused.iter_mut().all(|connection| connection.read_frame().is_ok()), "a consumer is evicted");
    cluster.shows(0, r#"quorate_budget_used{budget="kafka_fetch_response_bytes"} 0"#);
}

#[test]
fn small_requests_pass_large_ones_that_have_stalled() {
    let cluster = Cluster::start(setup(1).flag("--request-memory-bytes=1600000"));
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 1, &[]);
    // The first takes all of Kafka's part, and the second all that it can borrow.
    let stalled = ["kafka_request_bytes", "body_bytes"].map(|budget| {
        let mut connection = Connection::open(cluster.kafka_port(0)).expect("a connection");
        connection.socket.write_all(&[&100_000_u32.to_be_bytes()[..], &[0; 2]].concat()).expect("sent");
        let line = format!("quorate_budget_used{{budget=\"{budget}\"}} 100000");
        cluster.shows(0, &line);
        (connection, line)
    });
    assert_eq!(kafka.produce("t", 0, batch(&["v"], 0, None)), Ok(0));
    stalled.iter().for_each(|(_, line)| cluster.shows(0, line));
}

#[test]
fn abandoned_groups_stop_no_commit_of_another() {
    let cluster = start(1);
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 1_000, &[]);
    assert_eq!(kafka.commit("billing", "t", 0, 1), Code::NONE);
    let shard = quorate_streams::shard_of_group;
    let names = (0..).map(|number| format!("g{number}"));
    for group in names.filter(|name| shard(name) == shard("billing")).take(200) {
        let mut request = commitment(&group, "t", 0, 1);
        let partition = |index| offset_commit::RequestPartition { index, ..Default::default() };
        request.topics[0].partitions.extend((1..1_000).map(partition));
        assert_eq!(kafka.send_commit(&request), Code::NONE);
    }
    assert_eq!(kafka.commit("billing", "t", 1, 1), Code::NONE);
}
