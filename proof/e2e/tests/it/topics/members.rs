//! Tests topics in clusters whose members change, differ in their ports, or run an older release.

use std::collections::BTreeSet;

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::{api_versions, metadata};
use quorate_streams::{CATALOG, SHARDS};
use serde_json::Value;

use super::client::{Connection, batch, creation, production};
use super::{blocks, client, setup};
use crate::common::program;
use crate::files::released::release;
use crate::released::program_of;

const TOPIC: &str = "events";

/// Returns the replicated groups of one kind, such as shards, as `quorate status` lists them.
fn groups(cluster: &Cluster, kind: &str) -> Vec<Value> {
    let output = cluster.run(&[0], &["status", "--groups", "-w", "json"]);
    let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let all = status["groups"].as_array().expect("groups").iter();
    all.filter(|group| group["kind"] == kind).cloned().collect()
}

fn assert_no_shard(cluster: &Cluster) {
    assert_eq!([groups(cluster, "shard"), groups(cluster, "volume")].concat(), [] as [Value; 0]);
}

/// Two members advertise the same address, and the third has no Kafka port.
#[test]
fn one_address_serves_all_partitions() {
    let mut cluster = Cluster::prepare(Setup { kafka_scheme: None, ..setup(3) });
    let advertised = format!("--advertise-kafka-urls={}", cluster.kafka_url(0));
    cluster.launch_with(0, &[&cluster.kafka_flag(0), &advertised]);
    cluster.launch_with(1, &[&cluster.kafka_flag(1), &advertised, "--kafka-auto-create=false"]);
    cluster.start_all();
    assert!(Connection::open(cluster.kafka_port(2)).is_err());
    // An `ApiVersions` request, as a health check would send, must not create any shard.
    assert_eq!(client(&cluster, &[0]).call(0, &api_versions::Request::default()).error, Code::NONE);
    assert_no_shard(&cluster);

    let partitions = i32::from(SHARDS);
    let mut clients = [0, 1].map(|at| client(&cluster, &[at]));
    clients[0].create_topic(TOPIC, partitions, &[]);
    assert_eq!(groups(&cluster, "shard").len(), usize::from(SHARDS) + 1);
    let tells_of_leading = |line: &str| line.contains("group=\"shard ") && line.contains("role=Leader");
    let leads = || cluster.log(2).lines().any(|line| tells_of_leading(line) && !line.contains(CATALOG));
    wait_until!(leads(), TIMEOUT, "the member without a port leads no shard");
    for index in 0..partitions {
        let value = index.to_string();
        assert_eq!(clients[0].produce(TOPIC, index, batch(&[&value], 0, None)), Ok(0));
        assert_eq!(clients[1].values(TOPIC, index), [value]);
    }
    for client in &mut clients {
        let mut is_one_broker = || {
            let metadata = client.metadata(TOPIC);
            let [broker] = &metadata.brokers[..] else { panic!("{:?}", metadata.brokers) };
            assert_eq!(format!("{}:{}", broker.host, broker.port), cluster.kafka_server(0));
            let leaders = BTreeSet::from_iter(metadata.topics[0].partitions.iter().map(|it| it.leader_id));
            leaders == [broker.node_id].into()
        };
        wait_until!(is_one_broker(), TIMEOUT, "a partition has no leader, or one that is no broker");
    }
    only_some_members_create_topics(&cluster);
    a_topic_that_is_created_again_is_empty(&cluster);
}

fn asking_for(topic: &str) -> metadata::Request {
    let topics = Some(vec![metadata::RequestTopic { topic_id: 0, name: Some(topic.into()) }]);
    metadata::Request { topics, allow_auto_topic_creation: true, ..Default::default() }
}

fn only_some_members_create_topics(cluster: &Cluster) {
    let ask = |at| client(cluster, &[at]).retry(12, &asking_for("new"), |it| it.topics[0].error);
    assert_eq!(ask(1).topics[0].error, Code::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(ask(0).topics[0].partitions.len(), 1);
}

fn a_topic_that_is_created_again_is_empty(cluster: &Cluster) {
    let [mut admin, mut other] = [0, 1].map(|at| client(cluster, &[at]));
    let old_id = admin.create_topic("again", 1, &[]);
    let mut producer = other.producer("again", 0);
    producer.send(&mut other, &["old 0", "old 1"]);
    assert_eq!(other.commit("readers", "again", 0, 2), Code::NONE);

    assert_eq!(admin.delete_topic("again"), Code::NONE);
    assert_eq!(admin.metadata("again").topics[0].error, Code::UNKNOWN_TOPIC_OR_PARTITION);
    assert_ne!(admin.create_topic("again", 1, &[]), old_id);
    assert_eq!(other.metadata("again").topics[0].error, Code::NONE);
    assert_eq!(other.committed("readers", "again", 0), -1);
    let mut by_id = production("", 0, batch(&["lost"], 0, None));
    by_id.topics[0].topic_id = old_id;
    let refusal = other.retry(13, &by_id, |it| it.topics[0].partitions[0].error);
    assert_eq!(refusal.topics[0].partitions[0].error, Code::UNKNOWN_TOPIC_ID);
    // The producer does not know that the topic was deleted and created again, and continues its old sequence
    // numbers.
    assert_eq!(producer.send(&mut other, &["new"]), 0);
    assert_eq!(admin.values("again", 0), ["new"]);
}

#[test]
fn a_cluster_of_release_0_3_takes_topics_once_it_is_upgraded() {
    let Some(release) = release() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(Setup::new(program_of(&release, directory.path()), 3).protocol("raft"));
    let upgrade = |cluster: &mut Cluster, at| {
        cluster.stop(at);
        cluster.set_binary(at, program().as_ref());
        cluster.launch_with(at, &[&cluster.kafka_flag(at)]);
        cluster.await_ready(at);
    };
    upgrade(&mut cluster, 0);
    upgrade(&mut cluster, 1);
    cluster.await_write(&[0]);
    let mut client = client(&cluster, &[0]);
    assert_eq!(client.call(12, &asking_for(TOPIC)).topics[0].error, Code::LEADER_NOT_AVAILABLE);
    let refusal = client.call(7, &creation(TOPIC, 1, &[])).topics.remove(0);
    assert!(refusal.message.as_ref().is_some_and(|message| message.contains("upgrade")), "{refusal:?}");
    assert_no_shard(&cluster);
    // The member of the old release must still work. It would not if it had received an unknown command.
    cluster.await_write(&[2]);

    upgrade(&mut cluster, 2);
    client.create_topic(TOPIC, 1, &[]);
    client.producer(TOPIC, 0).send(&mut client, &["first"]);
    assert_eq!(super::client(&cluster, &[2]).values(TOPIC, 0), ["first"]);
}

mod long {
    use super::*;

    /// Of the three original members, one gets a new disk, one is replaced by a new member, and one is
    /// killed. So the final reads can succeed only if the data was copied.
    #[test]
    fn a_replaced_disk_and_a_new_member_get_all_records() {
        let mut cluster = Cluster::found(setup(4), 3);
        let mut writer = client(&cluster, &[2]);
        writer.create_topic(TOPIC, 1, &[]);
        let mut producer = writer.producer(TOPIC, 0);
        let sent = Vec::from_iter((0..40).map(|number| format!("{number:04}").repeat(16 << 10)));
        sent.chunks(2).for_each(|values| _ = producer.send(&mut writer, values));
        assert_eq!(writer.commit("readers", TOPIC, 0, 7), Code::NONE);
        wait_until!(blocks(&cluster, 1) >= 2, TIMEOUT, "the records are not offloaded");

        cluster.kill(1);
        std::fs::remove_dir_all(cluster.data_dir(1)).expect("removed");
        cluster.launch_among(1, &[0, 1, 2], &["--replace-lost-disk"]);
        cluster.await_ready(1);
        cluster.retry(&[2], &["node", "can-stop", "m0"], TIMEOUT);
        wait_until!(blocks(&cluster, 1) >= 2, TIMEOUT, "the new disk gets no segments");

        let peer_url = cluster.peer_url(3);
        cluster.retry(&[2], &["member", "add", "m3", "--peer-urls", &peer_url], TIMEOUT);
        cluster.launch_with(3, &["--initial-cluster-state=existing"]);
        cluster.await_ready(3);
        let drained = cluster.id(0, 2);
        cluster.ok(2, &["node", "drain", &drained]);
        assert_eq!(blocks(&cluster, 0), 0);
        cluster.retry(&[2], &["member", "remove", &drained], TIMEOUT);
        cluster.ends_as_removed(0);
        cluster.retry(&[1], &["node", "can-stop", "m2"], TIMEOUT);
        cluster.kill(2);

        for at in [1, 3] {
            let mut reader = client(&cluster, &[at]);
            assert!(reader.values(TOPIC, 0) == sent, "m{at} has other records");
            assert_eq!(reader.committed("readers", TOPIC, 0), 7);
        }
        assert_eq!(producer.send(&mut client(&cluster, &[3]), &["next"]), 40);
    }
}
