//! Tests that the settings of topics and of the cluster hold, and that refusals name their causes.

use quorate_harness::Cluster;
use quorate_kafka::Code;
use quorate_kafka::messages::{
    describe_configs, incremental_alter_configs, init_producer_id, join_group, metadata,
};
use quorate_kafka::records::{self, Record};

use super::client::{Client, batch, commitment, creation, production};
use super::{client, setup};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

fn start() -> Cluster {
    Cluster::start(setup(1).at_highest_level())
}

/// Runs a command, and returns all that it prints.
fn run(cluster: &Cluster, line: &str) -> String {
    let output = cluster.run(&[0], &Vec::from_iter(line.split(' ')));
    String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
}

fn set(kafka: &mut Client, pairs: &str) {
    use incremental_alter_configs::{Request, RequestConfig, RequestResource};
    let config = |(name, value): (&str, &str)| RequestConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let configs = pairs.split(' ').filter_map(|pair| pair.split_once('=')).map(config).collect();
    let resources = vec![RequestResource { resource_type: BROKER, resource_name: String::new(), configs }];
    let answer = kafka.retry(1, &Request { resources, validate_only: false }, |it| it.results[0].error);
    assert_eq!(answer.results[0].error, Code::NONE, "{answer:?}");
}

/// Returns a setting as `value/source`, followed by its synonyms as `name/source`.
fn describe(kafka: &mut Client, resource_type: i8, resource: &str, name: &str) -> String {
    use describe_configs::{Request, RequestResource};
    let configuration_keys = Some(vec![name.into()]);
    let resources =
        vec![RequestResource { resource_type, resource_name: resource.into(), configuration_keys }];
    let request = Request { resources, include_synonyms: true, include_documentation: false };
    let config = kafka.retry(4, &request, |it| it.results[0].error).results.remove(0).configs.remove(0);
    let synonyms = String::from_iter(config.synonyms.iter().map(|it| format!(" {}/{}", it.name, it.source)));
    format!("{}/{}{synonyms}", config.value.unwrap_or_default(), config.config_source)
}

/// Asks for a topic as a producer does. Returns the code and the number of partitions.
fn first_use(kafka: &mut Client, name: &str) -> (Code, usize) {
    let topics = Some(vec![metadata::RequestTopic { name: Some(name.into()), topic_id: 0 }]);
    let request = metadata::Request { topics, allow_auto_topic_creation: true, ..Default::default() };
    let topic = kafka.call(12, &request).topics.remove(0);
    (topic.error, topic.partitions.len())
}

#[test]
fn the_retention_of_offsets_is_shown_as_it_holds() {
    const NAME: &str = "offsets.retention.minutes";
    let cluster = start();
    let kafka = &mut client(&cluster, &[0]);
    assert_eq!(describe(kafka, BROKER, "0", NAME), format!("{}/5 {NAME}/5", i32::MAX));
    set(kafka, &format!("{NAME}=10080"));
    assert_eq!(describe(kafka, BROKER, "0", NAME), format!("10080/3 {NAME}/3 {NAME}/5"));
}

#[test]
fn the_settings_of_the_cluster_hold() {
    let cluster = start();
    let kafka = &mut client(&cluster, &[0]);
    set(kafka, "num.partitions=3 log.retention.minutes=2 message.max.bytes=100 delete.topic.enable=false");
    assert_eq!(first_use(kafka, "t"), (Code::NONE, 3));
    assert_eq!(
        describe(kafka, TOPIC, "t", "retention.ms"),
        "120000/3 log.retention.minutes/3 log.retention.hours/5"
    );
    assert!(describe(kafka, BROKER, "0", "group.initial.rebalance.delay.ms").starts_with("500/5"));
    assert_eq!(kafka.produce("t", 0, batch(&[[0; 100]], 0, None)), Err(Code::MESSAGE_TOO_LARGE));
    assert_eq!(kafka.delete_topic("t"), Code::TOPIC_DELETION_DISABLED);

    set(kafka, "auto.create.topics.enable=false transaction.max.timeout.ms=3600000");
    assert_eq!(first_use(kafka, "u"), (Code::UNKNOWN_TOPIC_OR_PARTITION, 0));
    for (transaction_timeout_ms, code) in
        [(3_600_000, Code::NONE), (3_600_001, Code::INVALID_TRANSACTION_TIMEOUT)]
    {
        let transactional_id = Some("id".into());
        let request =
            init_producer_id::Request { transactional_id, transaction_timeout_ms, ..Default::default() };
        assert_eq!(kafka.retry(2, &request, |it| it.error).error, code);
    }

    set(kafka, "group.max.session.timeout.ms=60000 group.max.size=1 offset.metadata.max.bytes=1");
    let codes = [60_001, 60_000, 60_000].map(|session_timeout_ms| {
        let request = join_group::Request {
            group: "g".into(),
            session_timeout_ms,
            protocol_type: "consumer".into(),
            protocols: vec![Default::default()],
            ..Default::default()
        };
        kafka.retry(5, &request, |it| it.error).error
    });
    assert_eq!(
        codes,
        [Code::INVALID_SESSION_TIMEOUT, Code::MEMBER_ID_REQUIRED, Code::GROUP_MAX_SIZE_REACHED]
    );
    let mut commit = commitment("h", "t", 0, 0);
    commit.topics[0].partitions[0].committed_metadata = Some("ab".into());
    assert_eq!(kafka.send_commit(&commit), Code::OFFSET_METADATA_TOO_LARGE);
}

#[test]
fn a_setting_that_promises_more_protection_than_there_is_is_refused() {
    let cluster = start();
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 1, &[("min.compaction.lag.ms", "10")]);
    for (name, value) in
        [("min.insync.replicas", "3"), ("remote.storage.enable", "true"), ("max.compaction.lag.ms", "5")]
    {
        let request = creation("u", 1, &[("min.compaction.lag.ms", "10"), (name, value)]);
        assert_eq!(kafka.call(7, &request).topics[0].error, Code::INVALID_CONFIG, "{name}");
        use incremental_alter_configs::{Request, RequestConfig, RequestResource};
        let configs =
            vec![RequestConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
        let resources = vec![RequestResource { resource_type: TOPIC, resource_name: "t".into(), configs }];
        assert_eq!(
            kafka.call(1, &Request { resources, validate_only: false }).results[0].error,
            Code::INVALID_CONFIG
        );
        for command in ["set t", "create u --config min.compaction.lag.ms=10"] {
            let said = run(&cluster, &format!("topic {command} --config {name}={value}"));
            assert!(said.contains("would hold instead"), "{said}");
        }
    }
    let mut request = creation("u", 1, &[]);
    request.topics[0].replication_factor = 3;
    assert_eq!(kafka.call(7, &request).topics[0].error, Code::INVALID_REPLICATION_FACTOR);
}

mod long {
    use super::*;

    #[test]
    fn a_topic_takes_no_records_while_its_minimum_of_replicas_exceeds_a_majority() {
        let cluster = Cluster::start(setup(4));
        cluster.retry(&[0], &["replicas", "4", "--force"], quorate_harness::TIMEOUT);
        let kafka = &mut client(&cluster, &[0]);
        kafka.create_topic("t", 1, &[("min.insync.replicas", "3")]);
        assert_eq!(kafka.produce("t", 0, batch(&["v"], 0, None)), Ok(0));
        let folder = cluster.home().join("backups");
        cluster.ok(0, &["backup", folder.to_str().expect("a path")]);
        cluster.retry(&[0], &["replicas", "3", "--force"], quorate_harness::TIMEOUT);
        let answer = kafka.call(12, &production("t", 0, batch(&["v"], 0, None)));
        assert_eq!(answer.topics[0].partitions[0].error, Code::NOT_ENOUGH_REPLICAS);
        assert!(run(&cluster, "topic write t v").contains("min.insync.replicas=3"));
        assert!(run(&cluster, "status").contains("exceeds a majority: t."));
        run(&cluster, "topic set t --config min.insync.replicas=2");
        assert_eq!(kafka.produce("t", 0, batch(&["v"], 0, None)), Ok(1));
        let said = run(&cluster, &format!("restore {} --only topic/t --as u", folder.display()));
        assert!(said.contains("min.insync.replicas is 2, because 3 cannot hold"), "{said}");
    }

    #[test]
    fn a_request_grows_only_so_far_by_decompression() {
        use quorate_streams::batch::{GZIP, HEADER_BYTES, Header, assemble};
        use quorate_streams::compaction::Compression;

        let cluster = start();
        let kafka = &mut client(&cluster, &[0]);
        kafka.create_topic("t", 1, &[("compression.type", "uncompressed")]);
        let plain = batch(&[vec![0; 1_000_000]], 0, None);
        let header = Header { attributes: GZIP, ..Header::parse(&plain).expect("a header") };
        let compressed = assemble(&header, &records::Codecs.gzip(&plain[HEADER_BYTES..]));
        let mut request = production("t", 0, compressed.clone());
        for later in vec![compressed; 8].into_iter().chain([batch(&["small"], 0, None)]) {
            request.topics.extend(production("t", 0, later).topics);
        }
        let answer = kafka.retry(7, &request, |it| it.topics[0].partitions[0].error);
        let codes = Vec::from_iter(answer.topics.iter().map(|it| it.partitions[0].error));
        assert_eq!(codes[0], Code::NONE);
        assert_eq!(codes[8..], [Code::KAFKA_STORAGE_ERROR; 2]);
    }

    #[test]
    fn a_refused_batch_names_its_bad_records() {
        let cluster = start();
        let kafka = &mut client(&cluster, &[0]);
        kafka.create_topic("t", 1, &[("cleanup.policy", "compact")]);
        let good = Record { key: Some(b"k"), ..Record::default() };
        let late = Record { timestamp: 1 << 50, ..good.clone() };
        let batch = records::build(&[good.clone(), Record::default(), good, late], None);
        let answer = kafka.call(8, &production("t", 0, batch)).topics.remove(0).partitions.remove(0);
        assert_eq!(Vec::from_iter(answer.record_errors.iter().map(|it| it.batch_index)), [1, 3]);
    }

    #[test]
    fn a_size_that_cannot_hold_is_reported_and_named_in_errors() {
        let cluster = start();
        let kafka = &mut client(&cluster, &[0]);
        let id = kafka.create_topic("t", 2, &[("max.message.bytes", "20000000")]);
        let mut request = production("t", 0, batch(&[vec![0; 17 << 20]], 0, None));
        request.topics.extend(production("t", 1, batch(&["v"], 0, None)).topics);
        request.topics.iter_mut().for_each(|topic| topic.topic_id = id);
        for version in [8, 9, 13] {
            let answer = kafka.retry(version, &request, |it| it.topics[1].partitions[0].error);
            let [large, small] = [0, 1].map(|at| &answer.topics[at].partitions[0]);
            assert_eq!([large.error, small.error], [Code::MESSAGE_TOO_LARGE, Code::NONE]);
            assert!(large.message.as_ref().is_some_and(|it| it.contains("8 MiB")));
        }
        assert!(describe(kafka, TOPIC, "t", "max.message.bytes").starts_with("8388608/1"));
        assert!(run(&cluster, "status").contains("max.message.bytes cannot hold: t has 8388608"));
    }

    #[test]
    fn a_topic_that_cannot_be_created_on_first_use_gets_a_final_error() {
        let cluster = start();
        let kafka = &mut client(&cluster, &[0]);
        kafka.create_topic("t", 1, &[]);
        let name = "__consumer_offsets";
        assert_eq!(first_use(kafka, name).0, Code::INVALID_TOPIC_EXCEPTION);
        assert_eq!(kafka.call(7, &creation(name, 1, &[])).topics[0].error, Code::INVALID_TOPIC_EXCEPTION);
        assert_eq!(kafka.produce(name, 0, batch(&["v"], 0, None)), Err(Code::INVALID_TOPIC_EXCEPTION));
        assert!(run(&cluster, "topic create __transaction_state").contains("reserved"));
        set(kafka, "num.partitions=20000");
        assert_eq!(first_use(kafka, "u").0, Code::TOPIC_AUTHORIZATION_FAILED);
    }

    #[test]
    fn a_restore_leaves_out_only_the_settings_that_are_refused() {
        let [source, target] = &[start(), start()];
        let kafka = &mut client(source, &[0]);
        set(kafka, "group.min.session.timeout.ms=9000 shard.max.groups=7");
        set(kafka, "group.consumer.heartbeat.interval.ms=7 group.consumer.min.heartbeat.interval.ms=7");
        kafka.create_topic("t", 1, &[]);
        let folder = source.home().join("backups");
        let folder = folder.to_str().expect("a path");
        source.ok(0, &["backup", folder]);

        let kafka = &mut client(target, &[0]);
        set(kafka, "group.max.session.timeout.ms=8000");
        assert!(run(target, &format!("restore {folder}")).contains("timeout.ms=9000 is not restored"));
        for name in ["shard.max.groups", "group.consumer.heartbeat.interval.ms"] {
            assert!(describe(kafka, BROKER, "", name).starts_with("7/3"));
        }
    }

    #[test]
    fn a_restore_brings_the_settings_back_and_shortens_no_retention() {
        let source = start();
        let kafka = &mut client(&source, &[0]);
        set(kafka, "log.retention.ms=-1 shard.max.groups=7");
        kafka.create_topic("t", 1, &[]);
        let folder = source.home().join("backups");
        let folder = folder.to_str().expect("a path");
        source.ok(0, &["backup", folder]);
        assert!(run(&source, "events").contains("log.retention.ms=-1"));

        let empty = start();
        empty.ok(0, &["restore", folder]);
        let kafka = &mut client(&empty, &[0]);
        assert!(describe(kafka, TOPIC, "t", "retention.ms").starts_with("-1/3"));
        assert!(describe(kafka, BROKER, "", "shard.max.groups").starts_with("7/3"));

        let used = start();
        let kafka = &mut client(&used, &[0]);
        set(kafka, "log.retention.bytes=1 log.message.timestamp.type=LogAppendTime");
        set(kafka, "log.cleaner.delete.retention.ms=999999999");
        kafka.create_topic("other", 1, &[]);
        assert!(run(&used, &format!("restore {folder}")).contains("log.retention.ms=-1 is not restored"));
        assert!(describe(kafka, TOPIC, "t", "message.timestamp.type").starts_with("CreateTime/1"));
        assert!(describe(kafka, TOPIC, "t", "delete.retention.ms").starts_with("999999999/"));
        for name in ["retention.ms", "retention.bytes"] {
            assert!(describe(kafka, TOPIC, "t", name).starts_with("-1/1"));
        }
    }
}
