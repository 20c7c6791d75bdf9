//! Tests transactions that change keys and append records to topics.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_api::proto::etcdserverpb::compare::TargetUnion;
use quorate_api::proto::etcdserverpb::request_op::Request as Op;
use quorate_api::proto::etcdserverpb::{Compare, RequestOp};
use quorate_api::proto::quorate as pb;
use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT, process, wait_until};
use quorate_kafka::messages::list_offsets;
use quorate_protocol::Random;
use quorate_streams::batch;
use tonic::Status;

use super::client::{LATEST, fetching, listing};
use super::{client, start};
use crate::common::quorate;

/// One more than the number of a shard's replicas, so that for each shard some member has no replica.
const MEMBERS: usize = 4;

/// The topic `events` has one partition for each of these keys. The two partitions are in different shards.
const KEYS: [&str; 2] = ["a", "b"];

const PAUSE: Duration = Duration::from_millis(10);

/// Runs `quorate txn`, and returns its standard output followed by its standard error.
fn txn(cluster: &Cluster, input: &str) -> String {
    let path = cluster.home().join("input");
    fs::write(&path, input).expect("written");
    let mut command = quorate();
    command.args(["txn", "--endpoints", &cluster.endpoint(0), "--command-timeout=30s"]);
    let output = process::output(command.stdin(File::open(path).expect("opened")));
    String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
}

fn check_command(cluster: &Cluster) {
    let ok = |line: &str| cluster.ok(0, &Vec::from_iter(line.split(' ').chain(["--command-timeout=30s"])));
    ok("topic create t --partitions 3 --config cleanup.policy=compact --config max.message.bytes=200");
    // The script below uses the key `abc`, which hashes to partition 0, as in Kafka's Java client.
    cluster.retry(&[0], &["topic", "write", "t", "old", "--record-key=21", "--partition=2"], TIMEOUT);
    let script = "version(\"k\") = \"0\"\n\nput k 1\n@topic/t\nwrite one --record-key abc\n\
                  write two --record-key abc --partition 2\nwrite --tombstone --record-key abc\n\n\
                  @topic/t\nwrite failed --record-key abc --header h=v\n";
    let places = "partition 0, offset 0\n\npartition 2, offset 1\n\npartition 0, offset 1\n";
    assert_eq!(txn(cluster, script), format!("SUCCESS\n\n@default\n\nOK\n\n@topic/t\n\n{places}"));
    assert_eq!(txn(cluster, script), "FAILURE\n\n@default\n\n@topic/t\n\npartition 0, offset 2\n");
    let alone = txn(cluster, "\n@topic/t\nwrite alone --record-key abc\n");
    assert_eq!(alone, "SUCCESS\n\n@topic/t\n\npartition 0, offset 3\n");
    let many = String::from_iter((0..128).map(|key| format!("write x --record-key {key}\n")));
    for (lines, why) in [
        ("@topic/t\nwrite keyless", "key"),
        ("@topic/t\nwrite x --record-key a --partition 3", "has no partition 3"),
        (&format!("@topic/t\nwrite {} --record-key a", "x".repeat(200)), "max.message.bytes"),
        (&format!("@topic/events\n{many}"), "too many operations"),
        ("@topic/missing\nwrite x", "topic missing does not exist"),
    ] {
        let said = txn(cluster, &format!("\nput k 2\n{lines}\n"));
        assert!(said.contains(why) && !said.starts_with("SUCCESS"), "{lines}: {said}");
    }
    assert_eq!(ok("get k"), "k\n1\n");
}

#[derive(Default)]
struct Progress {
    is_over: AtomicBool,
    /// The number of records that `follow` has read and checked.
    checked: AtomicU64,
}

async fn version(member: &Raw, key: &str) -> Result<i64, Status> {
    Ok(member.call(raw::range(key, "")).await?.kvs.first().map_or(0, |found| found.version))
}

/// In one transaction, increments a random key's version and appends the new version to the key's partition.
/// Returns that version and the record's offset, or `None` if the comparison failed or the offset is unknown.
async fn raise(member: &Raw, random: &mut Random) -> Result<Option<(i64, i64)>, Status> {
    let partition = random.below(KEYS.len() as u64) as u32;
    let key = KEYS[partition as usize];
    let old = version(member, key).await?;
    let keys = pb::TransactionPart {
        compare: vec![Compare {
            key: key.into(),
            target_union: Some(TargetUnion::Version(old)),
            ..Default::default()
        }],
        success: vec![RequestOp { request: Some(Op::RequestPut(raw::put(key, ""))) }],
        ..Default::default()
    };
    let value = (old + 1).to_string().into();
    let record = pb::TransactionRecord {
        key: key.into(),
        value,
        partition,
        has_partition: true,
        ..Default::default()
    };
    let records = pb::TransactionPart {
        keyspace: "topic/events".into(),
        success_records: vec![record],
        ..Default::default()
    };
    let protocol = random.below(3) as i32;
    let request = pb::TransactionCommitRequest {
        parts: vec![records, keys],
        protocol,
        outcome_only: random.percent(30),
    };
    let answer = member.call(request).await?;
    Ok(answer.results[0].positions.first().map(|it| (old + 1, it.offset)).filter(|(_, offset)| *offset >= 0))
}

/// Runs one writer. Returns the number of its transactions whose answers included the record's offset.
async fn write(members: Vec<Raw>, seed: u64, progress: Arc<Progress>) -> usize {
    let mut random = Random::new(seed);
    let mut told = 0;
    while !progress.is_over.load(Ordering::Relaxed) {
        let member = &members[random.below(MEMBERS as u64) as usize];
        if let Ok(Some((version, offset))) = raise(member, &mut random).await {
            assert_eq!(offset + 1, version);
            told += 1;
        }
        tokio::time::sleep(PAUSE).await;
    }
    told
}

/// Reads records from the offsets in `ends`, and advances these offsets. For each record, checks that the put
/// of the same transaction is visible, too.
async fn follow(member: &Raw, ends: &mut BTreeMap<u32, i64>, progress: &Progress) -> Result<(), Status> {
    let from = ends.iter().map(|(&partition, &offset)| pb::TopicPosition { partition, offset }).collect();
    let request = pb::TopicReadRequest { name: "events".into(), from, wait_ms: 200 };
    for record in member.call(request).await?.records {
        assert_eq!(record.value, (record.offset + 1).to_string(), "lost, repeated or out of order");
        let found = version(member, KEYS[record.partition as usize]).await?;
        assert!(found > record.offset, "{record:?} was read, but its key has the version {found}");
        ends.insert(record.partition, record.offset + 1);
        progress.checked.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// Reads and checks the topic's new records until the test is over. Returns the offset reached in each
/// partition.
async fn read(members: Vec<Raw>, progress: Arc<Progress>) -> BTreeMap<u32, i64> {
    let mut ends = BTreeMap::from([(0, 0), (1, 0)]);
    for member in members.iter().cycle().take_while(|_| !progress.is_over.load(Ordering::Relaxed)) {
        if follow(member, &mut ends, &progress).await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    }
    ends
}

async fn has_no_doubts(members: &[Raw]) -> bool {
    for member in members {
        if !member.call(pb::TransactionListRequest {}).await.is_ok_and(|it| it.transactions.is_empty()) {
            return false;
        }
    }
    true
}

/// A reader needs both properties to see each transaction whole.
#[test]
fn committed_ends_include_what_another_partition_has_shown_and_batches_name_their_transaction() {
    const TRANSACTIONS: usize = 100;
    let cluster = start(1);
    let mut kafka = client(&cluster, &[0]);
    kafka.create_topic("ledger", 2, &[]);
    let record = |partition| pb::TransactionRecord { partition, has_partition: true, ..Default::default() };
    let part = pb::TransactionPart {
        keyspace: "topic/ledger".into(),
        success_records: vec![record(0), record(1)],
        ..Default::default()
    };
    let request = pb::TransactionCommitRequest { parts: vec![part], ..Default::default() };
    let endpoint = cluster.endpoint(0);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            quorate_harness::run_async(async {
                let member = raw::at(&endpoint);
                for _ in 0..TRANSACTIONS {
                    member.call(request.clone()).await.expect("committed");
                }
            });
        });
        for index in [0, 1].into_iter().cycle().take_while(|_| !writer.is_finished()) {
            let shown = kafka.offset("ledger", 1 - index, LATEST).expect("an end");
            let request = list_offsets::Request { isolation_level: 1, ..listing("ledger", index, LATEST) };
            let answer = kafka.retry(7, &request, |it| it.topics[0].partitions[0].error);
            let end = answer.topics[0].partitions[0].offset;
            assert!(end >= shown, "partition {index} ends at {end}, after the other has shown {shown}");
        }
    });
    let [debits, credits] = [0, 1].map(|index| {
        assert_eq!(kafka.fetch_all("ledger", index).len(), TRANSACTIONS);
        let answer = kafka.retry(12, &fetching("ledger", index, 0), |it| it.topics[0].partitions[0].error);
        let batches = batch::split(answer.topics[0].partitions[0].records.0.concat().into());
        BTreeSet::from_iter(batches.filter(|(it, _)| it.is_tagged()).map(|(it, _)| it.producer))
    });
    assert_eq!(debits.len(), TRANSACTIONS);
    assert_eq!(debits, credits);
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn keys_and_records_change_together_while_members_are_killed() {
        let mut cluster = start(MEMBERS);
        cluster.ok(0, &["topic", "create", "events", "--partitions=2", "--command-timeout=30s"]);
        check_command(&cluster);

        let members =
            Vec::from_iter((0..MEMBERS).map(|at| cluster.raw(at).with_timeout(Duration::from_secs(3))));
        let progress = Arc::new(Progress::default());
        let writers = [1, 2, 3].map(|seed| tokio::spawn(write(members.clone(), seed, Arc::clone(&progress))));
        let reader = tokio::spawn(read(members.clone(), Arc::clone(&progress)));
        let advance = async || {
            let checked = || progress.checked.load(Ordering::Relaxed);
            let goal = checked() + 10;
            wait_until!(checked() >= goal || reader.is_finished(), TIMEOUT, "transactions stand still");
        };
        for at in [0, 1] {
            advance().await;
            cluster.kill(at);
            advance().await;
            cluster.restart(at);
        }
        advance().await;
        (0..MEMBERS).for_each(|at| cluster.kill(at));
        cluster.start_all();
        advance().await;
        progress.is_over.store(true, Ordering::Relaxed);

        let mut told = 0;
        for writer in writers {
            told += writer.await.expect("a writer's checks");
        }
        assert!(told > 0, "no transaction has returned an offset");
        let mut ends = reader.await.expect("the reader's checks");
        let mut is_complete = async || {
            let is_read =
                has_no_doubts(&members).await && follow(&members[0], &mut ends, &progress).await.is_ok();
            let versions =
                [version(&members[0], KEYS[0]).await.ok(), version(&members[0], KEYS[1]).await.ok()];
            is_read && ends.values().copied().map(Some).eq(versions)
        };
        wait_until!(is_complete().await, TIMEOUT, "a key was changed without its record");
    }
}
