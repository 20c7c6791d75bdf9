//! The metrics of topics on a member.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use quorate_kafka::CallCounts;
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::metrics::family::{Family, Value, label, one};
use quorate_streams::{Answer, CATALOG, Query, Streams};

use crate::shard::ShardReplica;
use crate::usage::{TopicUsage, Usage};

fn value(counter: &AtomicU64) -> i64 {
    counter.load(Ordering::Relaxed) as i64
}

pub fn families(cluster: &Cluster, kafka: &quorate_kafka::Service, streams: &Streams) -> Vec<Family> {
    let by_call = |name, help, counter: fn(&CallCounts) -> &AtomicU64| {
        let sample =
            |(call, counts): (&str, _)| (vec![("call", call.into())], Value::Number(value(counter(counts))));
        Family { name, help, kind: Counter, samples: kafka.counts().map(sample).collect() }
    };
    let directory = cluster.directory();
    let shards = directory.of_kind(GroupKind::Shard).filter(|(name, _)| !quorate_kv::is_system_group(name));
    let tails = shards.filter_map(|(name, entry)| {
        match cluster.host::<ShardReplica>(entry.id)?.query_local(&Query::Summary) {
            Answer::Summary { tail_bytes, .. } => {
                Some((vec![("shard", name.into())], Value::Number(tail_bytes as i64)))
            }
            _ => None,
        }
    });
    vec![
        by_call("quorate_streams_requests", "Kafka requests that were served", |counts| &counts.requests),
        by_call("quorate_streams_errors", "Kafka responses with an error code", |counts| &counts.errors),
        one(
            Counter,
            "quorate_streams_received_bytes",
            "Bytes of Kafka requests",
            value(&kafka.received_bytes),
        ),
        one(Counter, "quorate_streams_sent_bytes", "Bytes of Kafka responses", value(&kafka.sent_bytes)),
        Family {
            name: "quorate_streams_tail_bytes",
            help: "Bytes of records in a shard that have not moved to the volumes; at 64 MiB producers wait",
            kind: Gauge,
            samples: tails.collect(),
        },
        one(
            Gauge,
            "quorate_streams_waiting_appends",
            "Appends of producers that wait until records have moved to the volumes",
            streams.waiting_appends() as i64,
        ),
    ]
}

pub fn of_limits(cluster: &Cluster) -> [Family; 2] {
    let family = |name, help| Family { name, help, kind: Gauge, samples: Vec::new() };
    let mut used = family("quorate_streams_limit_used", "What is taken of a limit of a shard");
    let mut limits = family("quorate_streams_limit", "The value of a limit of a shard");
    for (shard, entry) in cluster.directory().of_kind(GroupKind::Shard) {
        let Some(replica) = cluster.host::<ShardReplica>(entry.id) else { continue };
        for (name, taken, limit) in replica.limits(shard == CATALOG) {
            let labels = vec![("shard", shard.into()), ("limit", name.into())];
            used.samples.push((labels.clone(), Value::Number(taken as i64)));
            limits.samples.push((labels, Value::Number(limit as i64)));
        }
    }
    [used, limits]
}

pub fn of_usage(usage: &Usage) -> [Family; 3] {
    let number = |value: u64| Value::Number(value.try_into().unwrap_or(i64::MAX));
    let by_topic = |name, help, read: fn(&TopicUsage) -> u64| {
        let sample = |topic: &TopicUsage| (vec![("topic", topic.name.clone())], number(read(topic)));
        Family { name, help, kind: Gauge, samples: usage.topics.iter().map(sample).collect() }
    };
    let lags = usage.lags.iter().map(|(name, lag)| (vec![("group", label(name))], number(*lag)));
    [
        by_topic("quorate_streams_topic_bytes", "Bytes in one copy of a large topic", |it| it.bytes),
        by_topic("quorate_streams_topic_records", "Records in a large topic", |it| it.records),
        Family {
            name: "quorate_streams_group_lag_records",
            help: "Records after the committed offsets of the consumer groups that lag most",
            kind: Gauge,
            samples: lags.collect(),
        },
    ]
}
