//! The metrics of virtual hosts. Each is reported by the member that leads it.

use std::cmp::Reverse;
use std::sync::Arc;

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use quorate_node::Cluster;
use quorate_node::metrics::family::{Family, Value, label};
use quorate_queues::{DropReason, QueueSummary, VirtualHost};
use quorate_storage::Store;

use crate::calls::{self, Summary};
use crate::replica::VirtualHostReplica;

/// The number of queues of a virtual host that have metrics of their own. They are the longest.
const MAX_QUEUES: usize = 20;

fn number(value: u64) -> Value {
    Value::Number(value.try_into().unwrap_or(i64::MAX))
}

pub fn families(cluster: &Cluster, led: &[Arc<VirtualHostReplica>]) -> Vec<Family> {
    let summarize =
        |host: &Arc<VirtualHostReplica>| Some((host.name.clone(), calls::summary(cluster, host).ok()?));
    let summaries = Vec::from_iter(led.iter().filter_map(summarize));
    let by_host = |name, help, read: fn(&Summary) -> u64| {
        let samples = summaries.iter().map(|(host, it)| (vec![("vhost", host.clone())], number(read(it))));
        Family { name, help, kind: Gauge, samples: samples.collect() }
    };
    let longest = Vec::from_iter(led.iter().flat_map(|host| longest_queues(host).map(|it| (&host.name, it))));
    let by_queue = |name, help, read: fn(&QueueSummary) -> u64| {
        let labels = |host: &String, queue: &str| vec![("vhost", host.clone()), ("queue", label(queue))];
        let samples = longest.iter().map(|(host, it)| (labels(host, &it.name), number(read(it))));
        Family { name, help, kind: Gauge, samples: samples.collect() }
    };
    vec![
        by_reason(
            led,
            "quorate_amqp_dropped",
            "Messages that ended without a consumer or a dead letter",
            VirtualHost::dropped,
        ),
        by_reason(
            led,
            "quorate_amqp_dead_lettered",
            "Messages that became dead letters",
            VirtualHost::dead_lettered,
        ),
        waiting_dead_letters(led),
        by_host("quorate_amqp_messages", "Messages in a virtual host", |it| it.messages),
        by_host("quorate_amqp_message_bytes", "Bytes of messages, which count against the quota", |it| {
            it.bytes
        }),
        by_host("quorate_amqp_queues", "Queues of a virtual host", |it| it.census.queues),
        by_host("quorate_amqp_connections", "Connections to a virtual host", |it| it.census.connections),
        by_host("quorate_amqp_consumers", "Consumers in a virtual host", |it| it.census.consumers),
        by_host("quorate_amqp_blocked", "1 while publishers are blocked", |it| {
            it.block_reason.is_some().into()
        }),
        by_queue("quorate_amqp_queue_ready", "Messages of a long queue that wait for a consumer", |it| {
            it.ready
        }),
        by_queue("quorate_amqp_queue_unacknowledged", "Unacknowledged deliveries of a long queue", |it| {
            it.unacknowledged
        }),
        by_queue("quorate_amqp_queue_consumers", "Consumers of a long queue", |it| it.consumers),
        by_queue(
            "quorate_amqp_queue_oldest_age_seconds",
            "Age of the oldest ready message of a long queue",
            |it| it.oldest_age_ms / 1_000,
        ),
    ]
}

fn by_reason(
    led: &[Arc<VirtualHostReplica>],
    name: &'static str,
    help: &'static str,
    count: fn(&VirtualHost<Store>, DropReason) -> u64,
) -> Family {
    let mut samples = Vec::new();
    for (host, state) in led.iter().filter_map(|host| Some((host, host.read()?))) {
        let labels =
            |reason: DropReason| vec![("vhost", host.name.clone()), ("reason", reason.name().into())];
        samples.extend(DropReason::ALL.map(|reason| (labels(reason), number(count(&state, reason)))));
    }
    Family { name, help, kind: Counter, samples }
}

fn waiting_dead_letters(led: &[Arc<VirtualHostReplica>]) -> Family {
    let sample = |host: &Arc<VirtualHostReplica>| {
        let count = host.read()?.waiting_dead_letters();
        Some((vec![("vhost", host.name.clone())], number(count)))
    };
    Family {
        name: "quorate_amqp_waiting_dead_letters",
        help: "Dead letters and due delayed messages that no queue has taken yet",
        kind: Gauge,
        samples: led.iter().filter_map(sample).collect(),
    }
}

fn longest_queues(host: &VirtualHostReplica) -> impl Iterator<Item = QueueSummary> {
    let mut queues =
        host.read().map(|state| Vec::from_iter(state.queues("", host.now_ms()))).unwrap_or_default();
    queues.sort_by_key(|queue| Reverse(queue.ready + queue.unacknowledged));
    queues.into_iter().take(MAX_QUEUES)
}
