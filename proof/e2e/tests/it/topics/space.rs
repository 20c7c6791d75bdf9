//! Tests that a full disk stops only producers, however fast they are.

use std::time::Instant;

use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::end_txn;
use serde_json::Value;

use super::client::{Client, EARLIEST, LATEST, batch, production};
use super::transactions::{initialization, transactional_batch};
use super::{blocks, client, setup};
use crate::files::space::RESERVE_BYTES;

/// The size of each member's disk. The last disk is smaller and fills up first. The other two members then go
/// on storing blocks without that member.
const DISK_BYTES: [u64; 3] = [232 << 20, 232 << 20, 176 << 20];

const PRODUCERS: i32 = 12;

fn produce(kafka: &mut Client, topic: &str, partition: i32) -> Code {
    let request = production(topic, partition, batch(&[vec![b'x'; 300_000]], 0, None));
    kafka.call(12, &request).topics[0].partitions[0].error
}

/// Returns true if at least two of the three disks are full. No segment can then reach a majority, so the
/// remaining disk may never fill up.
fn is_full(cluster: &Cluster) -> bool {
    let shown = cluster.retry(&[0], &["files", "status", "-w", "json"], TIMEOUT);
    let status: Value = serde_json::from_str(&shown).expect("JSON");
    status["members"].as_array().expect("a list").iter().filter(|member| member["full"] == true).count() >= 2
}

/// Produces through all members and without pauses, until every producer is refused and the disks are full.
fn fill(cluster: &Cluster, topic: &str, partitions: i32) {
    let begun = Instant::now();
    let run = |number: i32| {
        let kafka = &mut client(cluster, &[number as usize % cluster.len()]);
        while produce(kafka, topic, number % partitions) != Code::KAFKA_STORAGE_ERROR {
            assert!(begun.elapsed() < 2 * TIMEOUT, "producers are not refused");
        }
    };
    loop {
        std::thread::scope(|scope| (0..PRODUCERS).for_each(|number| _ = scope.spawn(move || run(number))));
        if is_full(cluster) {
            return;
        }
        assert!(begun.elapsed() < 2 * TIMEOUT, "producers are refused although the disks are not full");
    }
}

/// Begins a transaction with a record for the topic `open`, and returns the request that commits it.
fn begin_transaction(kafka: &mut Client) -> end_txn::Request {
    kafka.create_topic("open", 1, &[]);
    let producer = kafka.retry(5, &initialization("id"), |it| it.error);
    let sequence = (producer.producer_id, producer.producer_epoch, 0);
    let mut request = production("open", 0, transactional_batch(&[("key", Some("value"))], sequence));
    request.transactional_id = Some("id".into());
    let answer = kafka.retry(12, &request, |it| it.topics[0].partitions[0].error);
    assert_eq!(answer.topics[0].partitions[0].error, Code::NONE);
    let (producer_id, producer_epoch, _) = sequence;
    end_txn::Request { transactional_id: "id".into(), producer_id, producer_epoch, committed: true }
}

fn used_bytes(cluster: &Cluster, at: usize) -> u64 {
    let disk = rustix::fs::statvfs(cluster.data_dir(at)).expect("a file system");
    (disk.f_blocks - disk.f_bfree) * disk.f_frsize
}

mod long {
    use super::*;

    #[test]
    fn a_full_disk_stops_only_producers_until_records_expire() {
        let mut cluster = Cluster::prepare(setup(3));
        let disks = (0..3).map(|at| Tmpfs::mount(&cluster.data_dir(at), DISK_BYTES[at]));
        let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
        cluster.start_all();
        let cluster = &cluster;
        let kafka = &mut client(cluster, &[2]);
        let commit = begin_transaction(kafka);
        kafka.create_topic("t", PRODUCERS, &[]);
        fill(cluster, "t", PRODUCERS);
        assert!(blocks(cluster, 0) > blocks(cluster, 2), "the smallest disk limits the others");
        for (at, bytes) in DISK_BYTES.into_iter().enumerate() {
            assert!(used_bytes(cluster, at) + RESERVE_BYTES <= bytes, "m{at} has used its reserve");
        }

        let end = kafka.offset("t", 0, LATEST).expect("the end");
        assert_eq!(kafka.fetch_all("t", 0).len() as i64, end);
        assert_eq!(kafka.commit("readers", "t", 0, end), Code::NONE);
        assert_eq!(kafka.committed("readers", "t", 0), end);
        assert_eq!(kafka.retry(5, &commit, |it| it.error).error, Code::NONE);
        assert_eq!(cluster.retry(&[2], &["topic", "read", "open"], TIMEOUT).matches("value").count(), 1);
        cluster.retry(&[2], &["put", "key", "stored"], TIMEOUT);
        assert!(cluster.ok(2, &["get", "key"]).contains("stored"));

        cluster.retry(&[0], &["topic", "set", "t", "--config=retention.ms=1"], TIMEOUT);
        let sweep = || cluster.retry(&[0], &["files", "sweep"], TIMEOUT);
        wait_until!((sweep(), blocks(cluster, 0)).1 < 2, TIMEOUT, "the segments stay");
        assert_eq!(kafka.offset("t", 0, EARLIEST), Ok(end));
        // Produce more than a shard's tail can hold. This succeeds only if offloading works again.
        for _ in 0..10 {
            wait_until!(produce(kafka, "open", 0) == Code::NONE, TIMEOUT, "the disks stay full");
        }

        // Shrink two disks, as if other files had used half of their reserve of free space. The shards have
        // no quorum without them, so the third member must refuse producers, too.
        let kafka = &mut client(cluster, &[0]);
        let mut send = || {
            let request = production("open", 0, batch(&["small"], 0, None));
            kafka.call(12, &request).topics[0].partitions[0].error
        };
        (1..3).for_each(|at| disks[at].resize(used_bytes(cluster, at) + RESERVE_BYTES / 2));
        wait_until!(send() == Code::KAFKA_STORAGE_ERROR, TIMEOUT, "producers go on");
        (1..3).for_each(|at| disks[at].resize(DISK_BYTES[at]));
        wait_until!(send() == Code::NONE, TIMEOUT, "producers stay refused");
    }
}
