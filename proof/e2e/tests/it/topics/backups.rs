//! Tests `quorate backup` and `quorate restore` with topics.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_api::proto::{etcdserverpb, quorate as pb};
use quorate_harness::{Cluster, TIMEOUT, process, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::delete_records;
use quorate_streams::{SHARDS, shard_of_group};
use serde_json::Value;

use super::client::{Client, EARLIEST, LATEST, batch, creation};
use super::{AFTER_LOSS, blocks, client, start};

const ORDERS: &str = "orders";
const WIDE: &str = "wide";

/// A record size that exceeds the limit for requests to a member's gRPC port.
const LARGE_BYTES: usize = 3 << 20;

fn json(cluster: &Cluster, words: &[&str]) -> Value {
    serde_json::from_str(&cluster.ok(0, &[words, &["-w", "json"]].concat())).expect("JSON")
}

/// Runs a command that must fail with exit code 1, and print all of `texts`.
fn fails(cluster: &Cluster, words: &[&str], texts: &[&str]) {
    let output = cluster.run(&[0], words);
    let said = String::from_utf8_lossy(&output.stderr);
    let says_all = texts.iter().all(|text| said.contains(text));
    assert!(output.status.code() == Some(1) && says_all, "{words:?} should say {texts:?}: {output:?}");
}

fn shards(cluster: &Cluster) -> Vec<Value> {
    let output = cluster.run(&[0], &["status", "--groups", "-w", "json"]);
    let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    status["groups"].as_array().expect("groups").iter().filter(|it| it["kind"] == "shard").cloned().collect()
}

/// Returns the size and the path of each file in a backup folder's pool, the smallest file first.
fn pool(folder: &str) -> Vec<(u64, PathBuf)> {
    let entries = |path: PathBuf| fs::read_dir(path).expect("a folder").flatten().map(|entry| entry.path());
    let files = entries(Path::new(folder).join("blobs")).flat_map(entries);
    let mut files = Vec::from_iter(files.map(|path| (path.metadata().expect("a file").len(), path)));
    files.sort();
    files
}

fn trim(client: &mut Client, index: i32, offset: i64) {
    let partitions = vec![delete_records::RequestPartition { index, offset }];
    let topics = vec![delete_records::RequestTopic { name: ORDERS.into(), partitions }];
    let code = |response: &delete_records::Response| response.topics[0].partitions[0].error;
    assert_eq!(code(&client.retry(2, &delete_records::Request { topics, timeout_ms: 0 }, code)), Code::NONE);
}

/// Returns a topic name that is too long for a backup's file names. It begins with a dot, like the name of an
/// internal group.
fn odd_name() -> String {
    ".x".repeat(124)
}

/// Creates and fills the topics. In `ORDERS`, partition 0 gets segments and a tail, and is trimmed to the
/// middle of a batch. Partition 1 is trimmed to its end offset, 2, and so is empty. Partition 2 has a batch
/// of the cluster's first producer, and partition 3 is never written.
fn fill(cluster: &Cluster) {
    let client = &mut client(cluster, &[0]);
    client.create_topic(ORDERS, 4, &[("max.message.bytes", "4000000"), ("retention.ms", "-1")]);
    client.producer(ORDERS, 2).send(client, &["first"]);
    let mut producer = client.producer(ORDERS, 0);
    let values = Vec::from_iter((0..12).map(|number| format!("{number:04}").repeat(16 << 10)));
    values.chunks(3).for_each(|values| _ = producer.send(client, values));
    assert_eq!(producer.send(client, &["x".repeat(LARGE_BYTES)]), 12);
    wait_until!((0..3).map(|at| blocks(cluster, at)).sum::<u64>() >= 2, TIMEOUT, "nothing is offloaded");
    producer.send(client, &["last"]);
    client.producer(ORDERS, 1).send(client, &["a", "b"]);
    trim(client, 0, 4);
    trim(client, 1, 2);
    assert_eq!(client.commit("billing", ORDERS, 0, 7), Code::NONE);
    assert_eq!(client.commit("shipping", ORDERS, 1, 2), Code::NONE);
    client.create_topic(&odd_name(), 1, &[]);
    client.create_topic(WIDE, SHARDS.into(), &[]);
    for index in 0..SHARDS.into() {
        assert_eq!(client.produce(WIDE, index, batch(&[index.to_string()], 0, None)), Ok(0));
    }
}

#[test]
fn topics_are_restored_with_their_offsets() {
    let mut source = start(3);
    // With one replica of each shard, the loss of one member destroys some shards, but not the cluster.
    source.retry(&[0], &["replicas", "1", "--force"], TIMEOUT);
    let folder = source.home().join("backups");
    let folder = folder.to_str().expect("a path");
    let target = start(1);
    source.retry(&[0], &["backup", folder], TIMEOUT);
    target.retry(&[0], &["restore", folder], TIMEOUT);
    assert_eq!([shards(&source), shards(&target)].concat(), [] as [Value; 0]);

    fill(&source);
    a_second_run_shares_the_records(&source, folder);
    an_interrupted_restore_is_hidden_and_goes_on(&target, folder);
    everything_is_as_it_was(&source, &target);
    nothing_is_overwritten(&target, folder);
    readers_pass_a_final_gap(&target, folder);
    a_lost_shard_is_named(&mut source, &target, folder);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(only_root_is_served(&target));
}

fn a_second_run_shares_the_records(source: &Cluster, folder: &str) {
    // The large record may not be offloaded yet. If so, a later backup has to copy the new segment. So repeat
    // the backup until it copies little.
    let copied = || json(source, &["backup", folder])["copied_bytes"].as_u64().expect("a number");
    assert!(copied() > LARGE_BYTES as u64);
    wait_until!(copied() < 500_000, TIMEOUT, "each run reads the segments again");
    let stored = pool(folder);
    copied();
    assert_eq!(pool(folder), stored);
    source.ok(0, &["backup", "prune", folder, "--keep", "1"]);
    source.ok(0, &["backup", "verify", folder]);
    let listed = json(source, &["backup", "list", folder, "--run", "latest"]);
    let topics = listed["groups"].as_array().expect("groups").iter().filter(|it| it["kind"] == "topic");
    assert_eq!(Vec::from_iter(topics.map(|it| it["name"].clone())), [&odd_name(), ORDERS, WIDE]);
}

/// Checks that a partly restored topic is hidden from clients, and that its restore can be resumed. To make
/// the restore fail partway, this damages the largest file of the backup.
fn an_interrupted_restore_is_hidden_and_goes_on(target: &Cluster, folder: &str) {
    let client = &mut client(target, &[0]);
    let (_, path) = pool(folder).pop().expect("a file");
    let whole = fs::read(&path).expect("read");
    fs::write(&path, [b"?", &whole[1..]].concat()).expect("written");
    fails(target, &["backup", "verify", folder], &["topic orders, partition 0, offsets 12 to 12"]);
    fails(target, &["restore", folder], &["is damaged", "not restored: topic orders\n"]);
    assert_eq!(client.produce(ORDERS, 0, batch(&["early"], 0, None)), Err(Code::UNKNOWN_TOPIC_OR_PARTITION));
    assert_eq!(client.call(7, &creation(ORDERS, 1, &[])).topics[0].error, Code::TOPIC_ALREADY_EXISTS);

    let renamed = ["restore", folder, "--only", ORDERS, "--as", "gap"];
    fails(target, &renamed, &["is damaged"]);
    assert_eq!(client.delete_topic("gap"), Code::NONE);
    let output = target.run(&[0], &renamed);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success() && text.contains("Restored nothing"), "{output:?}");
    fails(target, &["topic", "show", "gap"], &["the restore of topic gap is unfinished"]);
    target.ok(0, &["topic", "delete", "gap"]);
    target.ok(0, &[&renamed[..], &["--skip-damaged"]].concat());
    let (after_gap, end) = client.fetch("gap", 0, 12).expect("records");
    assert_eq!((after_gap[0].offset, &after_gap[0].value[..], end), (13, &b"last"[..], 14));
    let stored = target.ok(0, &["topic", "read", "gap", "-w", "json"]).lines().count();
    let listed = super::commands::shown(target, 0, "topic list");
    let gap = listed["topics"].as_array().expect("a list").iter().find(|it| it["name"] == "gap");
    assert_eq!(gap.expect("listed")["records"], stored);

    fs::write(&path, whole).expect("written");
    assert!(target.ok(0, &["restore", folder]).contains("3 topics"));
}

fn everything_is_as_it_was(source: &Cluster, target: &Cluster) {
    let [mut old, mut new] = [source, target].map(|cluster| client(cluster, &[0]));
    for (index, (start, end)) in (0..).zip([(4, 14), (2, 2), (0, 1), (0, 0)]) {
        assert_eq!([EARLIEST, LATEST].map(|which| new.offset(ORDERS, index, which)), [Ok(start), Ok(end)]);
        assert!(new.fetch_all(ORDERS, index) == old.fetch_all(ORDERS, index), "partition {index} differs");
    }
    assert_eq!(new.metadata(ORDERS).topics[0].partitions.len(), 4);
    assert_eq!(new.metadata(&odd_name()).topics[0].partitions.len(), 1);
    assert_eq!([0, 1].map(|index| new.committed("billing", ORDERS, index)), [7, -1]);
    assert_eq!(new.committed("shipping", ORDERS, 1), 2);
    // The new cluster gives this producer the same id as the producer of a restored batch. Even so, the new
    // batch must not count as a duplicate of the restored batch.
    assert!(new.producer(ORDERS, 2).send(&mut new, &["second"]) > AFTER_LOSS);
    // A batch of this size is accepted only if the topic's `max.message.bytes` was restored.
    assert!(new.produce(ORDERS, 1, batch(&["x".repeat(1_100_000)], 0, None)).expect("appended") > AFTER_LOSS);
}

fn nothing_is_overwritten(target: &Cluster, folder: &str) {
    let client = &mut client(target, &[0]);
    assert_eq!(client.commit("billing", ORDERS, 0, 9), Code::NONE);
    target.ok(0, &["restore", folder]);
    fails(target, &["restore", folder, "--only", "topic/orders"], &["was restored from this run before"]);
    fails(target, &["restore", folder, "--only", WIDE, "--as", ORDERS], &["exists already"]);
    assert_eq!(client.committed("billing", ORDERS, 0), 9);
    assert_eq!(target.ok(0, &["topic", "read", ORDERS, "--partition", "2"]), "first\nsecond\n");
    client.create_topic("taken", 1, &[]);
    fails(target, &["restore", folder, "--only", WIDE, "--as", "taken"], &["exists already"]);
    assert_eq!(client.offset("taken", 0, LATEST), Ok(0));
}

/// Checks that readers get past a gap at the end of a partition. To make the gap, the test damages the
/// smallest backup file, which holds the only record of one partition of `WIDE`.
fn readers_pass_a_final_gap(target: &Cluster, folder: &str) {
    let (_, path) = pool(folder).swap_remove(0);
    let whole = fs::read(&path).expect("read");
    fs::write(&path, [b"?", &whole[1..]].concat()).expect("written");
    target.ok(0, &["restore", folder, "--only", WIDE, "--as", "short", "--skip-damaged"]);
    fs::write(&path, whole).expect("written");
    let count = usize::from(SHARDS);
    assert_eq!(target.ok(0, &["topic", "read", "short"]).lines().count(), count - 1);
    if Command::new("kcat").arg("-V").output().is_ok() {
        let words = ["-C", "-e", "-t", "short", "-b", &target.kafka_server(0), "-X", "check.crcs=true"];
        let output = process::output(Command::new("kcat").args(words).args(["-X", "fetch.wait.max.ms=10"]));
        let lines = String::from_utf8_lossy(&output.stdout).lines().count();
        assert!(output.status.success() && lines == count - 1, "{output:?}");
    } else {
        quorate_harness::skip("kcat is not installed");
    }
    let client = &mut client(target, &[0]);
    for index in 0..SHARDS.into() {
        assert!(client.produce("short", index, batch(&["new"], 0, None)).expect("appended") > AFTER_LOSS);
    }
    assert_eq!(target.ok(0, &["topic", "read", "short"]).lines().count(), 2 * count - 1);
}

fn a_lost_shard_is_named(source: &mut Cluster, target: &Cluster, folder: &str) {
    let old = &mut client(source, &[0]);
    assert_eq!(old.delete_topic(ORDERS), Code::NONE);
    let groups = Vec::from_iter((0..SHARDS).map(|number| {
        (0..).map(|at| format!("group-{at}")).find(|name| shard_of_group(name) == number).expect("a name")
    }));
    for (group, index) in groups.iter().flat_map(|group| (0..SHARDS).map(move |index| (group, index))) {
        assert_eq!(old.commit(group, WIDE, index.into(), 1), Code::NONE);
    }
    source.kill(2);
    source.await_write(&[0]);
    let lost = || {
        let stuck =
            shards(source).into_iter().filter(|it| it["state"] == "no-quorum" || it["state"] == "no-copy");
        Vec::from_iter(stuck.map(|it| it["name"].as_str().and_then(|it| it.parse().ok()).expect("a number")))
    };
    wait_until!(!lost().is_empty(), TIMEOUT, "no shard is lost: {:?}", shards(source));
    let lost: Vec<u8> = lost();
    fails(source, &["backup", folder], &[&format!("shard {} has 1 partition", lost[0]), "is incomplete"]);

    let words = ["restore", folder, "--only", WIDE, "--as", "rest"];
    fails(target, &words, &["--skip-damaged"]);
    target.ok(0, &[&words[..], &["--skip-damaged"]].concat());
    let new = &mut client(target, &[0]);
    let ends = Vec::from_iter((0..SHARDS).map(|it| new.offset("rest", it.into(), LATEST).expect("the end")));
    assert_eq!(ends.iter().filter(|end| **end == 0).count(), lost.len());
    let kept = groups.iter().find(|group| !lost.contains(&shard_of_group(group))).expect("a group");
    assert_eq!(Vec::from_iter((0..SHARDS).map(|index| new.committed(kept, "rest", index.into()))), ends);
}

/// Checks that backup and restore calls need `root`. They are refused even to a user with all topic rights.
async fn only_root_is_served(cluster: &Cluster) {
    let lines = [
        "user add root:secret",
        "user add alice:secret",
        "role add topics",
        "role grant-acl topics readwrite topic/*",
        "role grant-acl topics readwrite admin/*",
        "role grant-acl topics readwrite group/*",
        "role grant-acl topics readwrite transaction/*",
        "user grant-role alice topics",
        "auth enable",
    ];
    lines.iter().for_each(|line| _ = cluster.ok(0, &Vec::from_iter(line.split(' '))));
    let login = etcdserverpb::AuthenticateRequest { name: "alice".into(), password: "secret".into() };
    let alice = cluster.raw(0).with_token(&cluster.raw(0).call(login).await.expect("a token").token);
    let upload = async { alice.converse(&pb::RangeRestoreRequest::default()).await?.next().await };
    let refusals = [
        alice.call(pb::TopicsPlanRequest {}).await.err(),
        alice.call(pb::OffsetsSaveRequest::default()).await.err(),
        alice.call(pb::RangeSaveRequest::default()).await.err(),
        alice.call(pb::SegmentSaveRequest::default()).await.err(),
        alice.call(pb::TopicRestoreRequest::default()).await.err(),
        upload.await.err(),
    ];
    assert_eq!(refusals.map(|it| it.map(|status| status.code())), [Some(tonic::Code::PermissionDenied); 6]);
}
