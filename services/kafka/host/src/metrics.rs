//! The metrics of topics on a member.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use quorate_kafka::CallCounts;
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::metrics::family::{Family, Value, one};
use quorate_streams::{Answer, Query};

use crate::shard::ShardReplica;

fn value(counter: &AtomicU64) -> i64 {
    counter.load(Ordering::Relaxed) as i64
}

pub fn families(cluster: &Cluster, kafka: &quorate_kafka::Service) -> Vec<Family> {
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
    ]
}
