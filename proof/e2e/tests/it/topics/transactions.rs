//! Tests transactions and compaction by key through the Kafka port.

use bytes::Bytes;
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::{
    add_offsets_to_txn, end_txn, find_coordinator, init_producer_id, offset_fetch, txn_offset_commit,
};
use quorate_kafka::records::{self, Codecs, Record, Sequence};
use quorate_streams::batch::{self, GZIP, HEADER_BYTES, Header};
use quorate_streams::compaction::Compression;

use super::client::{Client, LATEST, base_time_ms, fetching, listing, production};
use super::{client, member_at, start};

const READ_COMMITTED: i8 = 1;

pub fn initialization(id: &str) -> init_producer_id::Request {
    init_producer_id::Request {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    }
}

pub fn transactional_batch(entries: &[(&str, Option<&str>)], sequence: Sequence) -> Bytes {
    let records = entries.iter().map(|(key, value)| Record {
        timestamp: base_time_ms(),
        key: Some(key.as_bytes()),
        value: value.map(str::as_bytes),
        ..Record::default()
    });
    records::build_transactional(&Vec::from_iter(records), sequence)
}

/// A transactional producer that uses version 2 of Kafka's transaction protocol (KIP-890). In each
/// transaction, it sends at most one batch to each partition.
#[derive(Clone)]
pub(super) struct Writer {
    id: &'static str,
    pub producer_id: i64,
    producer_epoch: i16,
}

impl Writer {
    pub fn new(kafka: &mut Client, id: &'static str) -> Writer {
        let answer = kafka.retry(5, &initialization(id), |it| it.error);
        assert_eq!(answer.error, Code::NONE);
        Writer { id, producer_id: answer.producer_id, producer_epoch: answer.producer_epoch }
    }

    pub fn batch(&self, entries: &[(&str, Option<&str>)]) -> Bytes {
        transactional_batch(entries, (self.producer_id, self.producer_epoch, 0))
    }

    pub fn send_batch(&self, kafka: &mut Client, topic: &str, partition: i32, batch: Bytes) -> Code {
        let mut request = production(topic, partition, batch);
        request.transactional_id = Some(self.id.into());
        kafka.retry(12, &request, |it| it.topics[0].partitions[0].error).topics[0].partitions[0].error
    }

    /// Writes a value to both partitions of `t`, and adds an offset of the consumer group `g` to the
    /// transaction.
    fn write(&self, kafka: &mut Client, value: &str, committed_offset: i64) {
        for partition in 0..2 {
            assert_eq!(
                self.send_batch(kafka, "t", partition, self.batch(&[("key", Some(value))])),
                Code::NONE
            );
        }
        let answer = kafka.retry(5, &self.offsets(committed_offset), |it| it.topics[0].partitions[0].error);
        assert_eq!(answer.topics[0].partitions[0].error, Code::NONE);
    }

    fn offsets(&self, committed_offset: i64) -> txn_offset_commit::Request {
        use txn_offset_commit::{Request, RequestPartition, RequestTopic};
        let Writer { id, producer_id, producer_epoch } = *self;
        let partitions = vec![RequestPartition { committed_offset, ..Default::default() }];
        let topics = vec![RequestTopic { name: "t".into(), topic_id: 0, partitions }];
        let group = "g".into();
        Request {
            transactional_id: id.into(),
            group,
            producer_id,
            producer_epoch,
            topics,
            ..Default::default()
        }
    }

    pub fn end(&mut self, kafka: &mut Client, committed: bool) -> Code {
        let Writer { id, producer_id, producer_epoch } = *self;
        let request =
            end_txn::Request { transactional_id: id.into(), producer_id, producer_epoch, committed };
        let answer = kafka.retry(5, &request, |it| it.error);
        if answer.error == Code::NONE {
            *self = Writer { id, producer_id: answer.producer_id, producer_epoch: answer.producer_epoch };
        }
        answer.error
    }
}

fn stable_offset(kafka: &mut Client, topic: &str) -> i64 {
    let mut request = listing(topic, 0, LATEST);
    request.isolation_level = READ_COMMITTED;
    kafka.retry(7, &request, |it| it.topics[0].partitions[0].error).topics[0].partitions[0].offset
}

/// Returns the error code and the committed offset of the consumer group `g`. The request sets
/// `require_stable`, so it gets an error while an open transaction has an offset pending.
fn stable_commit(kafka: &mut Client) -> (Code, i64) {
    let topics = Some(vec![offset_fetch::RequestTopic { name: "t".into(), indexes: vec![0] }]);
    let request =
        offset_fetch::Request { group: "g".into(), topics, require_stable: true, ..Default::default() };
    let answer = &kafka.retry(7, &request, |it| it.error).topics[0].partitions[0];
    (answer.error, answer.committed_offset)
}

fn read(cluster: &Cluster, at: usize, topic: &str) -> String {
    cluster.retry(&[at], &["topic", "read", topic], TIMEOUT)
}

/// Writes batches to the compacted topic `c`. The first is compressed, and the last is large enough to push
/// the others out of the tail. Returns the values that should remain after compaction, one per line.
fn fill_compacted_topic(kafka: &mut Client) -> String {
    kafka.create_topic("c", 1, &[("cleanup.policy", "compact"), ("max.message.bytes", "2000000")]);
    let mut writer = Writer::new(kafka, "compacting");
    let large = "x".repeat(1 << 20);
    let transactions: [(&[_], bool); 4] = [
        (&[("a", Some("old")), ("b", Some("kept")), ("a", Some("older"))], true),
        (&[("b", Some("aborted"))], false),
        (&[("a", Some("new"))], true),
        (&[("large", Some(&large))], true),
    ];
    for (entries, is_commit) in transactions {
        let mut batch = writer.batch(entries);
        if entries.len() > 1 {
            let header = Header::parse(&batch).expect("a header");
            let compressed = Codecs.gzip(&batch[HEADER_BYTES..]);
            batch = batch::assemble(&Header { attributes: header.attributes | GZIP, ..header }, &compressed);
        }
        assert_eq!(writer.send_batch(kafka, "c", 0, batch), Code::NONE);
        assert_eq!(writer.end(kafka, is_commit), Code::NONE);
    }
    format!("kept\nnew\n{large}\n")
}

/// A request that is sent once, and never repeated, stands for one that was delayed on an abandoned
/// connection.
#[test]
fn a_delayed_request_of_a_producer_that_keeps_its_epoch_stays_out_of_its_next_transaction() {
    let cluster = &Cluster::start(super::setup(1).at_highest_level());
    let [mut kafka, mut first, mut second, mut third] = [(); 4].map(|()| client(cluster, &[0]));
    kafka.create_topic("t", 1, &[]);
    let writer = Writer::new(&mut kafka, "id");
    let Writer { id, producer_id, producer_epoch } = writer;
    let ending =
        |committed| end_txn::Request { transactional_id: id.into(), producer_id, producer_epoch, committed };
    let end = |on: &mut Client, committed| {
        assert_eq!(on.retry(3, &ending(committed), |it| it.error).error, Code::NONE);
    };
    let begin = |on: &mut Client| {
        let group = "g".into();
        let request =
            add_offsets_to_txn::Request { transactional_id: id.into(), producer_id, producer_epoch, group };
        assert_eq!(on.retry(3, &request, |it| it.error).error, Code::NONE);
    };
    let code = |it: &txn_offset_commit::Response| it.topics[0].partitions[0].error;
    let add =
        |on: &mut Client, offset| assert_eq!(code(&on.retry(3, &writer.offsets(offset), code)), Code::NONE);

    begin(&mut first);
    add(&mut first, 1);
    add(&mut second, 1);
    end(&mut kafka, true);
    begin(&mut kafka);
    assert_eq!(code(&second.call(3, &writer.offsets(2))), Code::NONE, "a trusted connection needs no retry");
    first.call(3, &writer.offsets(1));
    end(&mut kafka, true);
    assert_eq!(stable_commit(&mut kafka), (Code::NONE, 2));

    begin(&mut third);
    end(&mut kafka, true);
    begin(&mut kafka);
    add(&mut second, 3);
    third.call(3, &ending(true));
    end(&mut kafka, false);
    begin(&mut kafka);
    second.call(3, &writer.offsets(3));
    end(&mut kafka, true);
    assert_eq!(stable_commit(&mut kafka), (Code::NONE, 2));
}

mod long {
    use super::*;

    #[test]
    fn transactions_outlive_their_coordinator_and_compaction_keeps_what_they_commit() {
        let mut cluster = start(3);
        let kafka = &mut client(&cluster, &[0, 1, 2]);
        kafka.create_topic("t", 2, &[]);
        let compacted = fill_compacted_topic(kafka);
        let mut writer = Writer::new(kafka, "id");
        writer.write(kafka, "aborted", 1);
        assert_eq!(writer.end(kafka, false), Code::NONE);
        assert_eq!(stable_commit(kafka), (Code::NONE, -1));
        writer.write(kafka, "committed", 2);
        assert_eq!((stable_offset(kafka, "t"), stable_commit(kafka).0), (2, Code::UNSTABLE_OFFSET_COMMIT));
        assert_eq!(read(&cluster, 0, "t"), "");

        let find = find_coordinator::Request { key: "id".into(), key_type: 1, ..Default::default() };
        let coordinator = member_at(&cluster, kafka.retry(3, &find, |it| it.error).port);
        cluster.kill(coordinator);
        let left = (coordinator + 1) % 3;
        assert_eq!(writer.end(kafka, true), Code::NONE);
        assert_eq!((stable_offset(kafka, "t"), stable_commit(kafka)), (4, (Code::NONE, 2)));

        writer.write(kafka, "fenced", 3);
        Writer::new(kafka, "id");
        assert_eq!(
            writer.send_batch(kafka, "t", 0, writer.batch(&[("key", None)])),
            Code::INVALID_PRODUCER_EPOCH
        );
        assert_eq!(writer.end(kafka, true), Code::PRODUCER_FENCED);
        assert_eq!(stable_commit(kafka), (Code::NONE, 2));
        assert_eq!(read(&cluster, left, "t"), "committed\ncommitted\n");
        let mut request = fetching("t", 0, 0);
        request.isolation_level = READ_COMMITTED;
        let mut aborted = || {
            let answer = kafka.retry(12, &request, |it| it.topics[0].partitions[0].error);
            let listed = answer.topics[0].partitions[0].aborted_transactions.iter().flatten();
            Vec::from_iter(listed.map(|it| it.first_offset))
        };
        wait_until!(aborted() == [0, 4], TIMEOUT, "{:?}", aborted());

        wait_until!(read(&cluster, left, "c") == compacted, TIMEOUT, "{:.200}", read(&cluster, left, "c"));
    }
}

/// KafkaJS does this after a send that has failed, but was stored.
#[test]
fn sequence_numbers_that_are_used_again_acknowledge_no_other_batch() {
    let cluster = &Cluster::start(super::setup(1).at_highest_level());
    let kafka = &mut client(cluster, &[0]);
    kafka.create_topic("t", 2, &[]);
    let request = init_producer_id::Request { transactional_id: None, ..initialization("") };
    let id = kafka.retry(5, &request, |it| it.error).producer_id;
    let mut send = |value: &str, later_ms: i64| {
        let record = |timestamp| Record { timestamp, value: Some(value.as_bytes()), ..Record::default() };
        let batch =
            records::build(&[base_time_ms(), base_time_ms() + later_ms].map(record), Some((id, 0, 0)));
        let answer = kafka.retry(9, &production("t", 1, batch), |it| it.topics[0].partitions[0].error);
        answer.topics[0].partitions[0].error
    };
    let codes = [send("a", 0), send("a", 0), send("a", 5), send("b", 0)];
    assert_eq!(codes, [Code::NONE, Code::NONE, Code::NONE, Code::OUT_OF_ORDER_SEQUENCE_NUMBER]);
    // Nothing is left to compare with, whether or not another batch follows.
    super::commands::ok(cluster, 0, "topic trim t --all");
    assert_eq!(send("b", 0), Code::DUPLICATE_SEQUENCE_NUMBER);
    super::commands::ok(cluster, 0, "topic write t b b --partition 1");
    assert_eq!(send("b", 0), Code::DUPLICATE_SEQUENCE_NUMBER);

    let writer = Writer::new(kafka, "id");
    let Writer { id, producer_id, producer_epoch } = writer;
    let batch = writer.batch(&[("key", Some("value"))]);
    for _retry in 0..2 {
        assert_eq!(writer.send_batch(kafka, "t", 0, batch.clone()), Code::NONE);
    }
    let abort =
        end_txn::Request { transactional_id: id.into(), producer_id, producer_epoch, committed: false };
    assert_eq!(kafka.retry(3, &abort, |it| it.error).error, Code::NONE);
    assert_eq!(writer.send_batch(kafka, "t", 0, batch), Code::OUT_OF_ORDER_SEQUENCE_NUMBER);
}
