//! Metrics of the keyspaces of which this member has a replica.
//!
//! The busiest keyspaces (those that have applied the most entries) have time series of their own. All others
//! are added up, so that thousands of tenants do not create thousands of series.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prometheus_client::metrics::MetricType::Gauge;

use crate::keyspace::routes::Keyspaces;
use crate::keyspace::{KeyspaceReplica, Scope};
use quorate_node::metrics::family::{Family, Value};

/// The maximum number of keyspaces that get their own time series. The remaining ones are added up.
const LISTED: usize = 20;

/// The label of the series that adds up all keyspaces without a series of their own. No keyspace can have
/// this name.
const OTHERS: &str = "(others)";

/// Returns the metrics for each keyspace, except the default keyspace.
pub fn families(keyspaces: &Keyspaces) -> Vec<Family> {
    let mut groups = keyspaces.all();
    groups.retain(|group| !group.is_trashed());
    if groups.is_empty() {
        return Vec::new();
    }
    groups.sort_by_cached_key(|group| {
        (std::cmp::Reverse(group.replica.applied.load(Ordering::Relaxed)), group.replica.id)
    });
    let (listed, others) = groups.split_at(groups.len().min(LISTED));
    let family = |name, help, read: &dyn Fn(&KeyspaceReplica) -> i64| {
        let label = |name: &str| vec![("keyspace", name.to_owned())];
        let own = |group: &Arc<KeyspaceReplica>| match &group.scope {
            Scope::Keyspace { name, .. } => Some((label(name), Value::Number(read(group)))),
            Scope::Default => None,
        };
        let mut samples: Vec<_> = listed.iter().filter_map(own).collect();
        if !others.is_empty() {
            samples.push((label(OTHERS), Value::Number(others.iter().map(|group| read(group)).sum())));
        }
        Family { name, help, kind: Gauge, samples }
    };
    vec![
        family("quorate_keyspace_applied_entries", "Entries applied", &|group| {
            group.replica.applied.load(Ordering::Relaxed) as i64
        }),
        family("quorate_keyspace_in_use_bytes", "Size of the data", &|group| {
            group.capacity.get().in_use as i64
        }),
        family("quorate_keyspace_client_memory_bytes", "Memory held for clients", &|group| {
            group.memory.used() as i64
        }),
        family("quorate_keyspace_watchers", "Watchers", &|group| group.watchers.load(Ordering::Relaxed)),
        family("quorate_keyspace_is_leader", "Whether this member leads", &|group| {
            group.replica.leadership.is_leader().into()
        }),
        fullest(&groups),
    ]
}

/// Returns the quota usage, in percent, of the keyspaces that are closest to their quotas. These need not be
/// the busiest keyspaces.
fn fullest(groups: &[Arc<KeyspaceReplica>]) -> Family {
    let percent = |group: &Arc<KeyspaceReplica>| {
        let Scope::Keyspace { name, .. } = &group.scope else { return None };
        let quota = group.capacity.get();
        Some((quota.in_use.saturating_mul(100).checked_div(quota.limit?)?, name.to_string()))
    };
    let mut shares: Vec<(u64, String)> = groups.iter().filter_map(percent).collect();
    shares.sort_unstable();
    let sample = |(percent, name)| (vec![("keyspace", name)], Value::Number(percent as i64));
    Family {
        name: "quorate_keyspace_quota_used_percent",
        help: "Size of the data, as a share of the quota",
        kind: Gauge,
        samples: shares.into_iter().rev().take(LISTED).map(sample).collect(),
    }
}
