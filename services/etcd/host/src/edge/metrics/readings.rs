//! Metrics that are read from the state at each scrape, under etcd's names
//! (`docs/etcd/reference.md`, Metrics).

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::{Gauge, Unknown};
use quorate_api::version::{CLUSTER_VERSION, VERSION};
use quorate_kv::Storage;

use super::calls;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::capacity::shown_bytes;
use quorate_node::metrics::family::{Family, Value, one};
use quorate_node::readings;

#[derive(Debug)]
pub struct Readings(Vec<Family>);

impl Readings {
    pub fn new(group: &KeyspaceReplica) -> Self {
        let mut families = store(group);
        families.extend(consensus(group));
        families.extend(versions_and_health(group));
        families.extend(readings::of_member(&group.node));
        if group.replica.is_first() {
            families.extend(readings::of_services(&group.cluster));
        }
        families.extend(calls::families(&group.shared.metrics.rpcs));
        families.iter_mut().for_each(Family::sort);
        Readings(families)
    }
}

impl Collector for Readings {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        for Family { name, help, kind, samples } in &self.0 {
            let mut metric = encoder.encode_descriptor(name, help, None, *kind)?;
            for (labels, value) in samples {
                // A metric without labels has only one sample.
                if labels.is_empty() {
                    value.encode(*kind, metric)?;
                    break;
                }
                value.encode(*kind, metric.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

fn store(group: &KeyspaceReplica) -> Vec<Family> {
    let state = group.state.read();
    let (in_use, file_bytes) = (shown_bytes(&state), state.storage().size().total as i64);
    let compact = state.compact_revision();
    let (keys, auth_revision) = (state.key_count(), state.auth().revision());
    drop(state);
    // Alerting rules divide by the quota, so "no quota" is reported as a very large number, not as 0.
    let quota = group.capacity.get().limit.map_or(i64::MAX, |quota| quota as i64);
    let watch_streams = group.watch_streams.load(Ordering::Relaxed) as i64;
    vec![
        one(Gauge, "etcd_server_quota_backend_bytes", "Quota of the store", quota),
        // Both metrics report the size in use, to suit etcd's alerting rules. Those rules compare the total
        // size with the quota, which here limits the size in use. They also advise a defragmentation if the
        // two sizes are far apart, and Quorate never needs one.
        one(Gauge, "etcd_mvcc_db_total_size_in_bytes", "Size of the data, as the quota counts it", in_use),
        one(Gauge, "etcd_mvcc_db_total_size_in_use_in_bytes", "The same", in_use),
        one(Gauge, "quorate_state_file_bytes", "Size of the state's file", file_bytes),
        one(Gauge, "etcd_debugging_mvcc_keys_total", "Keys", keys as i64),
        one(Gauge, "etcd_debugging_auth_revision", "Revision of users and roles", auth_revision as i64),
        one(Gauge, "etcd_debugging_mvcc_watch_stream_total", "Watch streams", watch_streams),
        one(Gauge, "etcd_debugging_mvcc_watcher_total", "Watchers", group.watchers.load(Ordering::Relaxed)),
        one(
            Gauge,
            "etcd_debugging_mvcc_slow_watcher_total",
            "Watchers that are served from history",
            group.lagging_watchers.load(Ordering::Relaxed),
        ),
        one(Gauge, "etcd_debugging_mvcc_current_revision", "Revision", group.revision()),
        one(Gauge, "etcd_debugging_mvcc_compact_revision", "Compacted up to", compact),
    ]
}

fn consensus(group: &KeyspaceReplica) -> Vec<Family> {
    let leadership = &group.replica.leadership;
    let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as i64;
    vec![
        one(
            Gauge,
            "etcd_server_has_leader",
            "Whether a leader is known",
            leadership.leader().is_some().into(),
        ),
        one(Gauge, "etcd_server_is_leader", "Whether this member leads", leadership.is_leader().into()),
        one(
            Gauge,
            "etcd_server_is_learner",
            "Whether this member is a learner",
            group.replica.is_learner().into(),
        ),
        one(
            Gauge,
            "etcd_server_proposals_committed_total",
            "Index committed",
            read(&group.replica.committed),
        ),
        one(Gauge, "etcd_server_proposals_applied_total", "Index applied", read(&group.replica.applied)),
        one(
            Gauge,
            "quorate_log_repairing",
            "Whether this member is fetching what its log has lost",
            group.replica.view.is_repairing().into(),
        ),
    ]
}

fn versions_and_health(group: &KeyspaceReplica) -> Vec<Family> {
    let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as i64;
    let node = &group.node;
    let metrics = &group.shared.metrics;
    let info = |name, help, label, value: String| {
        let samples = vec![(vec![(label, value)], Value::Number(1))];
        Family { name, help, kind: Gauge, samples }
    };
    // Leave out the patch number, which has no meaning in a cluster version.
    let cluster_version = CLUSTER_VERSION.rsplit_once('.').map_or(CLUSTER_VERSION, |(minor, _)| minor);
    vec![
        info("etcd_server_id", "This member", "server_id", format!("{:x}", node.identity.member)),
        info("etcd_server_version", "The release whose rules hold", "server_version", VERSION.into()),
        info(
            "etcd_cluster_version",
            "The members' common release",
            "cluster_version",
            cluster_version.into(),
        ),
        one(
            Unknown,
            "etcd_server_health_success",
            "Health checks that succeeded",
            read(&metrics.health_success),
        ),
        one(
            Unknown,
            "etcd_server_health_failures",
            "Health checks that failed",
            read(&metrics.health_failures),
        ),
    ]
}
