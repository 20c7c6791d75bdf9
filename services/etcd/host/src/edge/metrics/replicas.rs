//! Metrics of the keyspaces of which this member has a replica.
//!
//! The busiest have series of their own, and all others are added up, so that thousands of tenants do not
//! make thousands of series.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use prometheus_client::metrics::MetricType::Gauge;

use crate::keyspace::routes::Keyspaces;
use crate::keyspace::{KeyspaceReplica, Scope};
use quorate_node::metrics::family::{Family, Value};

/// The maximum number of keyspaces with their own series.
const LISTED: usize = 20;

/// The label of the series that sums up all keyspaces without their own series. No keyspace has this name.
const OTHERS: &str = "(others)";

/// Returns the metrics by keyspace. The default keyspace is not among them.
pub fn families(keyspaces: &Keyspaces) -> Vec<Family> {
    let mut groups = keyspaces.all();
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
        family("quorate_keyspace_watchers", "Watchers", &|group| group.watchers.load(Ordering::Relaxed)),
        family("quorate_keyspace_is_leader", "Whether this member leads", &|group| {
            group.replica.leadership.is_leader().into()
        }),
    ]
}
