//! Compares what a member serves with `content.json`, which describes the data and the backup of a release.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use quorate_harness::TIMEOUT;
use quorate_harness::s3::{Request, elements};
use quorate_kafka::Code;
use quorate_streams::batch::Header;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use super::archives::Release;
use super::member::{ENCRYPTION, Member, redis};
use crate::caches::client::Redis;
use crate::topics::client::{Client, Fetched, LATEST, fetching, open};

const READ_COMMITTED: i8 = 1;

/// `wide_port` is a port of the sharded cache, if the release has one.
pub fn assert_whole(release: &Release, member: &Member, wide_port: u16) {
    let saved = std::fs::read(release.folder.join("content.json")).expect("content.json");
    let saved: Map<String, Value> = serde_json::from_slice(&saved).expect("JSON");
    assert_lock_is_enforced(member, saved["locked/kept"][1].as_str().expect("a version"));
    let mut found = describe_cache(member);
    found["keys"] = member.command(&["get", "", "--prefix"]).into();
    found["tenant"] = member.command(&["get", "", "--prefix", "--keyspace=tenant"]).into();
    let versions = member.s3_ok(&Request::new("GET", "/locked").query("versions", "")).text();
    for key in elements(&versions, "Key") {
        found[format!("locked/{key}")] = describe_object(member, &key);
    }
    let mut kafka = member.kafka();
    for topic in ["plain", "compacted", "transactional"] {
        for partition in 0..kafka.metadata(topic).topics[0].partitions.len() as i32 {
            let records = read_committed(&mut kafka, topic, partition);
            found[format!("{topic}-{partition}")] = describe_partition(&records);
        }
    }
    if release.has_level_7() {
        found["queue"] = describe_queue(member);
        let number = |key| redis(wide_port, &format!("GET k{key}")).as_str()?.parse::<u64>().ok();
        found["wide"] = json!((0..300).map(number).sum::<Option<u64>>());
        let coded = member.s3_ok(&Request::new("GET", "/coded/big"));
        found["coded/big"] = hex(&Sha256::digest(&coded.body)).into();
    }
    let names = BTreeSet::from_iter(saved.keys().chain(found.as_object().expect("a map").keys()));
    let differing = Vec::from_iter(names.into_iter().filter(|&name| found.get(name) != saved.get(name)));
    assert!(differing.is_empty(), "{differing:?} differ from content.json: {found:#}");

    // The data also hold the following, which the file does not describe.
    assert_eq!(kafka.committed("readers", "plain", 0), 77);
    let settings = member.command(&["topic", "show", "compacted"]);
    let settings = Vec::from_iter(settings.split_whitespace()).join(" ");
    assert!(settings.contains("cleanup.policy compact retention.ms -1"), "{settings}");
    let mut reader = Redis::connect(member.cache_port).expect("a connection");
    assert_eq!(reader.call("AUTH reader pw"), "OK");
    assert!(reader.call("DEL string").starts_with("-NOPERM"));
}

fn assert_lock_is_enforced(member: &Member, version: &str) {
    let request = |method| {
        let request = Request::new(method, "/locked/kept").query("versionId", version);
        request.header("x-amz-bypass-governance-retention", "true")
    };
    for request in [request("DELETE"), request("PUT").query("retention", "").body(b"<Retention/>")] {
        assert_eq!(member.s3(&request).element("Code").as_deref(), Some("AccessDenied"), "{request:?}");
    }
    let retention = member.s3_ok(&request("GET").query("retention", ""));
    assert_eq!(retention.element("RetainUntilDate").as_deref(), Some("2100-01-01T00:00:00.000Z"));
}

fn hex(digest: &[u8]) -> String {
    String::from_iter(digest.iter().map(|byte| format!("{byte:02x}")))
}

fn describe_object(member: &Member, key: &str) -> Value {
    let object = member.s3_ok(&Request::new("GET", &format!("/locked/{key}")));
    json!([
        hex(&Sha256::digest(&object.body)),
        object.header("x-amz-version-id"),
        object.header("x-amz-object-lock-mode"),
        object.header(ENCRYPTION),
    ])
}

/// Reads a partition as a consumer with `isolation.level=read_committed` does.
fn read_committed(kafka: &mut Client, topic: &str, partition: i32) -> Vec<Fetched> {
    let end = kafka.offset(topic, partition, LATEST).expect("the end");
    let mut records = Vec::new();
    let mut next = 0;
    let begun = Instant::now();
    while next < end {
        assert!(begun.elapsed() < TIMEOUT, "{topic}-{partition} stops at {next} of {end}");
        let mut request = fetching(topic, partition, next);
        request.isolation_level = READ_COMMITTED;
        let response = kafka.retry(12, &request, |it| it.topics[0].partitions[0].error);
        let answer = &response.topics[0].partitions[0];
        assert_eq!(answer.error, Code::NONE);
        let mut aborted = Vec::from_iter(answer.aborted_transactions.iter().flatten());
        let batches = answer.records.0.concat();
        let mut rest = &batches[..];
        while let Some(header) = Header::parse(rest) {
            let covers = |producer, first| producer == header.producer && first <= header.base_offset;
            if header.is_control() {
                aborted.retain(|it| !covers(it.producer_id, it.first_offset));
            } else if !aborted.iter().any(|it| covers(it.producer_id, it.first_offset)) {
                records.extend(open(&rest[..header.bytes]));
            }
            next = header.base_offset + i64::from(header.last_offset_delta) + 1;
            rest = &rest[header.bytes..];
        }
    }
    records
}

/// Only the newest record of each key counts, so the description is the same before and after compaction.
fn describe_partition(records: &[Fetched]) -> Value {
    let mut newest = BTreeMap::new();
    newest.extend(records.iter().map(|record| (&record.key, record.offset)));
    let mut hash = Sha256::new();
    for record in records.iter().filter(|record| newest[&record.key] == record.offset) {
        hash.update(format!("{} ", record.offset));
        hash.update(&record.value);
    }
    json!({ "keys": newest.len(), "last offset": newest.values().max(), "sha256": hex(&hash.finalize()) })
}

/// Returns the number of messages and the hash of their bodies, and leaves them in the queue.
fn describe_queue(member: &Member) -> Value {
    let mut amqp = member.amqp();
    let bodies = Vec::from_iter(amqp.get_all("jobs").expect("messages").into_iter().map(|it| it.body));
    amqp.requeue_all().expect("an answer");
    let shown = member.command(&["queue", "show", "jobs"]);
    assert!(shown.contains("events") && shown.contains("x-max-priority"), "{shown}");
    json!([bodies.len(), hex(&Sha256::digest(bodies.concat()))])
}

fn describe_cache(member: &Member) -> Value {
    let call = |line| member.redis(line);
    let strings = |reply: Value| serde_json::from_value::<Vec<String>>(reply).expect("strings");
    let sorted = |reply| BTreeSet::from_iter(strings(reply));
    let fields = |reply| Map::from_iter(strings(reply).chunks(2).map(|it| (it[0].clone(), json!(it[1]))));
    let scored = |pair: &[String]| json!([pair[0], pair[1].parse::<f64>().expect("a score")]);
    let stream = call("XRANGE stream - +");
    let stream = stream.as_array().expect("entries").iter().map(|it| json!([it[0], fields(it[1].clone())]));
    json!({
        "string": [call("GET string"), call("EXPIRETIME string")],
        "list": [call("LLEN list"), call("LINDEX list -1")],
        "set": sorted(call("SMEMBERS set")),
        "hash": fields(call("HGETALL hash")),
        "zset": Vec::from_iter(strings(call("ZRANGE zset 0 -1 WITHSCORES")).chunks(2).map(scored)),
        "stream": [Vec::from_iter(stream), call("XPENDING stream g")[0]],
        "function": call("FCALL seven 0"),
        "users": sorted(call("ACL USERS")),
    })
}
