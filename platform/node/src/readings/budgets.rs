//! Metrics for each resource limit of the member: how much is in use, and how many requests were refused.

use std::sync::atomic::Ordering;

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use quorate_budget::Usage;

use crate::node::NodeContext;
use crate::node::metrics::family::{Family, Value, one};

pub fn families(node: &NodeContext) -> Vec<Family> {
    let descriptors = &node.descriptors;
    let cache = &node.accounts.page_cache;
    let mut budgets = vec![
        // The status leaves this out, because it would warn of a full cache.
        (
            "index_cache_bytes",
            Usage { used: cache.used_bytes(), limit: cache.limit_bytes(), refusals: 0, evictions: 0 },
        ),
        ("monitor_connections", descriptors.monitors.usage()),
        ("replica_descriptors", descriptors.of_groups()),
        ("replica_threads", node.pools.usage()),
    ];
    budgets.extend(node.memory_budgets());
    budgets.extend(descriptors.of_services());
    let family = |kind, name, help, read: fn(&Usage) -> u64| {
        let sample = |(budget, usage): &(&str, Usage)| {
            let value = i64::try_from(read(usage)).unwrap_or(i64::MAX);
            (vec![("budget", (*budget).to_owned())], Value::Number(value))
        };
        Family { name, help, kind, samples: budgets.iter().map(sample).collect() }
    };
    let limit = i64::try_from(node.config.memory_limit().0).unwrap_or(i64::MAX);
    let waiting = node.waiting_replicas.load(Ordering::Relaxed) as i64;
    vec![
        family(Gauge, "quorate_budget_used", "What is taken of a budget", |usage| usage.used as u64),
        family(Gauge, "quorate_budget_limit", "The size of a budget", |usage| usage.limit as u64),
        family(Counter, "quorate_budget_refusals", "Requests or connections refused", |usage| usage.refusals),
        family(Counter, "quorate_budget_evictions", "Connections ended to make room", |usage| {
            usage.evictions
        }),
        one(Gauge, "quorate_memory_limit_bytes", "The memory that the services share", limit),
        one(
            Gauge,
            "quorate_replicas_waiting",
            "Replicas that wait for a descriptor, or for their state to be read",
            waiting,
        ),
    ]
}
