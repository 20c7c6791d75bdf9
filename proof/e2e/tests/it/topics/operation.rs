//! Tests what an operator sees and does in a running cluster: metrics and consumer groups.

use std::collections::BTreeMap;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::{join_group, sync_group};

use super::client::Client;
use super::{client, start};
use crate::http::get;
use crate::packaging::{MONITORING, TOPIC_METRICS, named_metrics};

/// A consumer group name that would break the metrics format, and the escaped form of that name in a label.
const ODD_GROUP: (&str, &str) = ("a\"} 1\n\\%", "a%22} 1%0A%5C%25");

/// Returns the values of a member's metrics, by name and labels.
fn metrics(cluster: &Cluster, at: usize) -> BTreeMap<String, u64> {
    let text = get(&cluster.endpoint(at), "/metrics").body;
    let samples = text.lines().filter_map(|line| line.rsplit_once(' '));
    samples.filter_map(|(name, value)| Some((name.into(), value.parse().ok()?))).collect()
}

/// Collects a metric from all members. The metric must have a single label. Returns a map from the label's
/// value to the metric's value.
fn labelled(cluster: &Cluster, name: &str) -> BTreeMap<String, u64> {
    let label = |(sample, value): (String, u64)| {
        Some((sample.strip_prefix(name)?.split_once('"')?.1.strip_suffix("\"}")?.into(), value))
    };
    (0..cluster.len()).flat_map(|at| metrics(cluster, at)).filter_map(label).collect()
}

#[test]
fn topics_and_consumer_groups_are_measured_and_administered() {
    let cluster = &start(3);
    let kafka = &mut client(cluster, &[0]);
    // Topic `tN` gets N records in each of its two partitions. Consumer group `gN` commits offset 1 in
    // partition 0. `ODD_GROUP` takes the place of `g2`.
    for count in 1..=21 {
        let topic = format!("t{count}");
        kafka.create_topic(&topic, 2, &[]);
        for partition in 0..2 {
            assert_eq!(kafka.producer(&topic, partition).send(kafka, &vec!["value"; count]), 0);
        }
        let group = if count == 2 { ODD_GROUP.0.into() } else { format!("g{count}") };
        assert_eq!(kafka.commit(&group, &topic, 0, 1), Code::NONE);
    }
    assert_eq!(kafka.commit("g21", "t21", 1, 0), Code::NONE);
    check_metrics(cluster);
    check_groups(cluster, kafka);
}

fn check_metrics(cluster: &Cluster) {
    let mut lags = BTreeMap::from_iter((3..=20).map(|count| (format!("g{count}"), count - 1)));
    lags.extend([("g21".into(), 41), (ODD_GROUP.1.into(), 1)]);
    let records = BTreeMap::from_iter((2..=21).map(|count| (format!("t{count}"), 2 * count)));
    let measured =
        || ["group_lag", "topic"].map(|of| labelled(cluster, &format!("quorate_streams_{of}_records")));
    wait_until!(measured() == [lags.clone(), records.clone()], TIMEOUT, "{:?}", measured());

    let all = Vec::from_iter((0..3).flat_map(|at| metrics(cluster, at).into_keys()));
    let named = MONITORING.into_iter().flat_map(named_metrics).filter(|name| name.starts_with(TOPIC_METRICS));
    for name in named {
        assert!(all.iter().any(|it| it.split('{').next() == Some(&name)), "no metric is called {name}");
    }
}

fn check_groups(cluster: &Cluster, kafka: &mut Client) {
    let run = |line: &str| {
        let line = format!("topic groups {line} -w simple --command-timeout=30s");
        let output = cluster.run(&[1], &Vec::from_iter(line.split(' ')));
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    };
    let refused = |line: &str, why: &str| {
        let result = run(line);
        assert!(result.as_ref().is_err_and(|said| said.contains(why)), "{line}: {result:?}");
    };
    cluster.retry(&[0], &["topic", "trim", "t9", "--partition=1", "--before=4"], TIMEOUT);
    assert_eq!(run("t9 --reset g9 --to end"), Ok("0, 9\n1, 9\n".into()));
    assert_eq!(run("t9 --reset g9 --to start"), Ok("0, 0\n1, 4\n".into()));
    assert_eq!(run("t9 --reset g9 --to 7 --partition 0"), Ok("0, 7\n".into()));
    refused("t9 --reset= --to end", "is empty");
    refused("t9 --reset g9 --to 5", "add --partition");
    refused("t9 --reset g9 --to 3 --partition 1", "starts at 4 and ends at 9");
    refused("t9 --reset g9 --to 10 --partition 1", "starts at 4 and ends at 9");
    assert_eq!([0, 1].map(|index| kafka.committed("g9", "t9", index)), [7, 4]);
    assert_eq!(run("--delete g9"), Ok("Consumer group g9 deleted\n".into()));
    assert_eq!(kafka.committed("g9", "t9", 0), -1);
    refused("--delete g9", "does not exist");

    let join = join_group::Request {
        group: "g8".into(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group::RequestProtocol { name: "range".into(), metadata: "".into() }],
        ..Default::default()
    };
    // Follow `JoinGroup` with `SyncGroup`, so that the shard stores the consumer's membership. Otherwise the
    // membership would be lost if the shard's leader changed.
    let joined = kafka.retry(3, &join, |it| it.error);
    let sync = sync_group::Request {
        group: join.group,
        generation: joined.generation,
        member_id: joined.member_id,
        ..Default::default()
    };
    assert_eq!(kafka.retry(3, &sync, |it| it.error).error, Code::NONE);
    refused("t8 --reset g8 --to end", "has members");
    refused("--delete g8", "has members");
    assert_eq!(kafka.committed("g8", "t8", 0), 1);
}
