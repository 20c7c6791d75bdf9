//! Values that are read when they are asked for, under etcd's names (`docs/etcd/reference.md`, Metrics).

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::{Counter, Gauge, Unknown};
use quorate_api::version::{CLUSTER_VERSION, VERSION};
use quorate_kv::Storage;

use super::family::{Family, Labels, Value, one};
use super::{budgets, calls, files, peers, replicas};
use crate::group::Group;
use crate::group::capacity::shown_bytes;
use crate::node::NodeContext;
use crate::node::process;

#[derive(Debug)]
pub struct Readings(Vec<Family>);

impl Readings {
    pub fn new(group: &Group) -> Self {
        let mut families = store(group);
        families.extend(consensus(group));
        families.extend(replicas::families(group));
        families.extend(files::families(group));
        families.extend(node(&group.node));
        families.extend(peers::families(&group.node));
        families.extend(budgets::families(&group.node));
        families.extend(usage());
        families.extend(calls::families(&group.node.metrics.rpcs));
        families.iter_mut().for_each(Family::sort);
        Readings(families)
    }
}

impl Collector for Readings {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        for Family { name, help, kind, samples } in &self.0 {
            let mut metric = encoder.encode_descriptor(name, help, None, *kind)?;
            for (labels, value) in samples {
                // Without labels there is a single sample.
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

fn store(group: &Group) -> Vec<Family> {
    let state = group.state.read();
    let (in_use, file_bytes) = (shown_bytes(&state), state.storage().size().total as i64);
    let compact = state.compact_revision();
    let (keys, auth_revision) = (state.key_count(), state.auth().revision());
    drop(state);
    // Alerts divide by the quota: without one it is very large, not 0.
    let quota = group.capacity.get().limit.map_or(i64::MAX, |quota| quota as i64);
    let watch_streams = group.watch_streams.load(Ordering::Relaxed) as i64;
    vec![
        one(Gauge, "etcd_server_quota_backend_bytes", "Quota of the store", quota),
        // Alerts treat the difference of the two sizes as the space that a defragmentation frees, and the
        // total as the size that the quota limits.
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

fn consensus(group: &Group) -> Vec<Family> {
    let leadership = &group.leadership;
    let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as i64;
    vec![
        one(
            Gauge,
            "etcd_server_has_leader",
            "Whether a leader is known",
            leadership.leader().is_some().into(),
        ),
        one(Gauge, "etcd_server_is_leader", "Whether this member leads", leadership.is_leader().into()),
        one(Gauge, "etcd_server_is_learner", "Whether this member is a learner", group.is_learner().into()),
        one(Gauge, "etcd_server_proposals_committed_total", "Index committed", read(&group.committed)),
        one(Gauge, "etcd_server_proposals_applied_total", "Index applied", read(&group.applied)),
        one(
            Gauge,
            "quorate_log_repairing",
            "Whether this member is fetching what its log has lost",
            group.view.is_repairing().into(),
        ),
    ]
}

fn node(node: &NodeContext) -> Vec<Family> {
    let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as i64;
    let metrics = &node.metrics;
    let info = |name, help, label, value: String| {
        let samples = vec![(vec![(label, value)], Value::Number(1))];
        Family { name, help, kind: Gauge, samples }
    };
    // The patch number of the cluster version has no meaning.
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
        one(Gauge, "etcd_disk_wal_write_bytes_total", "Bytes written to the log", read(&metrics.wal_bytes)),
        one(
            Gauge,
            "quorate_wal_damaged_places",
            "Places of the log that are known to be damaged",
            read(&metrics.wal_damaged_places),
        ),
        one(
            Counter,
            "quorate_wal_scrubbed_bytes",
            "Bytes of the log read again to look for damage",
            read(&metrics.wal_scrubbed_bytes),
        ),
        one(
            Counter,
            "quorate_wal_scrub_rounds",
            "Times that all of the log was read again",
            read(&metrics.wal_scrub_rounds),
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

fn usage() -> Vec<Family> {
    let process = process::usage();
    let seconds = |kind, name, help, value| Family {
        name,
        help,
        kind,
        samples: vec![(Labels::new(), Value::Seconds(value))],
    };
    vec![
        one(Gauge, "process_resident_memory_bytes", "Resident memory", process.resident_bytes),
        one(Gauge, "process_virtual_memory_bytes", "Virtual memory", process.virtual_bytes),
        one(
            Gauge,
            "process_virtual_memory_max_bytes",
            "Virtual memory there may be",
            process.max_virtual_bytes,
        ),
        seconds(Counter, "process_cpu_seconds", "Processor time", process.cpu_seconds),
        seconds(Gauge, "process_start_time_seconds", "Start, in unix time", process.start_seconds),
        one(Gauge, "process_open_fds", "Open files", process.open_files),
        one(Gauge, "process_max_fds", "Files that may be open", process.max_files),
        one(Gauge, "os_fd_used", "Open files", process.open_files),
        one(Gauge, "os_fd_limit", "Files that may be open", process.max_files),
    ]
}
