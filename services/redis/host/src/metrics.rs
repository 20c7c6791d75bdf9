//! The metrics of caches on a member: the conditions of all, and the figures of the busiest that it leads.

use std::cmp::Reverse;

use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use quorate_kv::GroupKind;
use quorate_node::metrics::family::{Family, Value};

use crate::figures::Figures;
use crate::shared::Shared;

const BUSIEST: usize = 20;

struct Observed<'a> {
    name: &'a str,
    figures: Figures,
    buffer_bytes: u64,
    has_leader: bool,
    is_listening: bool,
    is_loading: bool,
    is_damaged: bool,
    slots: u32,
    slots_to_move: u32,
}

type Metric = (MetricType, &'static str, &'static str, fn(&Observed) -> u64);

const OF_ALL: &[Metric] = &[
    (Gauge, "quorate_cache_has_leader", "1 if this member reaches a leader", |it| it.has_leader.into()),
    (Gauge, "quorate_cache_listening", "1 if this member has the port open", |it| it.is_listening.into()),
    (Gauge, "quorate_cache_loading", "1 while this member's replica loads", |it| it.is_loading.into()),
    (Gauge, "quorate_cache_loaded", "1 if this member has the data in memory", |it| {
        it.figures.is_loaded.into()
    }),
    (Gauge, "quorate_cache_damaged", "1 if this member's replica cannot load", |it| it.is_damaged.into()),
    (Gauge, "quorate_cache_full", "1 at the leader above 95 % of the memory with nothing to evict", |it| {
        it.figures.is_full().into()
    }),
    (Gauge, "quorate_cache_overhead_bytes", "Memory of buffers, sessions and uncommitted changes", |it| {
        it.figures.overhead_bytes + it.buffer_bytes
    }),
    (Gauge, "quorate_cache_slots", "Hash slots of a shard; 0 for a plain cache", |it| it.slots.into()),
    (Gauge, "quorate_cache_slots_to_move", "What is left of a resharding", |it| it.slots_to_move.into()),
];

const OF_BUSIEST: &[Metric] = &[
    (Gauge, "quorate_cache_used_bytes", "Memory of the data", |it| it.figures.used_bytes),
    (Gauge, "quorate_cache_limit_bytes", "Memory that the data may take", |it| it.figures.limit_bytes),
    (Gauge, "quorate_cache_keys", "Keys in all databases", |it| it.figures.keys),
    (Gauge, "quorate_cache_clients", "Clients on all members", |it| it.figures.clients),
    (Counter, "quorate_cache_commands", "Executed commands", |it| it.figures.counters.commands),
    (Counter, "quorate_cache_errors", "Error replies", |it| it.figures.counters.errors),
    (Counter, "quorate_cache_hits", "Reads that found their key", |it| it.figures.counters.hits),
    (Counter, "quorate_cache_misses", "Reads of missing keys", |it| it.figures.counters.misses),
    (Counter, "quorate_cache_expired_keys", "Expired keys", |it| it.figures.counters.expired),
    (Counter, "quorate_cache_evicted_keys", "Evicted keys", |it| it.figures.counters.evicted),
    (Counter, "quorate_cache_received_bytes", "Bytes of requests", |it| it.figures.counters.input_bytes),
    (Counter, "quorate_cache_sent_bytes", "Bytes of replies", |it| it.figures.counters.output_bytes),
];

fn family(&(kind, name, help, read): &Metric, caches: &[Observed]) -> Option<Family> {
    let sample = |cache: &Observed| {
        (vec![("cache", cache.name.into())], Value::Number(read(cache).try_into().unwrap_or(i64::MAX)))
    };
    (!caches.is_empty()).then(|| Family { name, help, kind, samples: caches.iter().map(sample).collect() })
}

pub fn families(shared: &Shared) -> Vec<Family> {
    let directory = shared.cluster.directory();
    let health = shared.own_health();
    let mut caches = Vec::new();
    for (name, entry) in directory.of_kind(GroupKind::Cache) {
        let route = shared.routes.read().get(&entry.id).cloned();
        let runner = route.as_ref().and_then(|route| route.runner());
        let figures = runner.as_ref().map(|runner| runner.figures()).unwrap_or_default();
        let is_damaged = runner.is_some_and(|runner| runner.damage.lock().is_some());
        let member = shared.cluster.member();
        let is_idle_witness =
            route.as_ref().is_some_and(|it| it.is_witness(member) && it.claimed_round(member).is_none());
        let cache = directory.cache_of(entry.id);
        caches.push(Observed {
            name,
            figures,
            buffer_bytes: route.as_ref().map_or(0, |route| route.buffer_bytes()),
            has_leader: route.is_some_and(|route| route.has_leader()),
            // Only the first shard has a port that could be closed.
            is_listening: cache != entry.id || health.listens_for(entry),
            is_loading: entry.replicas.contains(&member)
                && !is_idle_witness
                && !figures.is_loaded
                && !is_damaged,
            is_damaged,
            slots: directory.shard_map(cache).map_or(0, |map| map.slot_count(entry.id)),
            slots_to_move: directory.shard_map(entry.id).map_or(0, |map| map.slots_to_move()),
        });
    }
    let mut families = Vec::from_iter(OF_ALL.iter().filter_map(|metric| family(metric, &caches)));
    caches.retain(|cache| cache.figures.is_serving);
    caches.sort_by_key(|cache| Reverse(cache.figures.recent_commands()));
    caches.truncate(BUSIEST);
    families.extend(OF_BUSIEST.iter().filter_map(|metric| family(metric, &caches)));
    families
}
