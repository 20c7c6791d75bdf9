//! The member's metrics whose values are collected at scrape time. Metrics that etcd also has use
//! etcd's names.

mod assessment;
mod budgets;
mod peers;
mod volumes;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use prometheus_client::metrics::MetricType::{Counter, Gauge};

use crate::cluster::{Cluster, detection};
use crate::node::metrics::family::{Family, Labels, Value, one};
use crate::node::workers::WorkerStatus;
use crate::node::{NodeContext, process};
pub use assessment::MAX_SURVEY_AGE;

/// Returns the metrics of the log, the peers, the budgets and the process.
pub fn of_member(node: &NodeContext) -> Vec<Family> {
    [log(node), peers::families(node), budgets::families(node), usage()].into_iter().flatten().collect()
}

/// Returns the metrics of the background tasks, the replicas, the cluster's health, the volumes and all
/// services.
pub fn of_services(cluster: &Cluster) -> Vec<Family> {
    let mut families = workers(&cluster.node);
    families.push(quiescent_replicas(cluster));
    families.push(memory_holders(cluster));
    families.push(faults(&cluster.node));
    families.extend(assessment::families(cluster));
    families.extend(volumes::families(cluster));
    families.extend(cluster.services().iter().flat_map(|service| service.metrics()));
    families
}

fn quiescent_replicas(cluster: &Cluster) -> Family {
    let count = cluster.first.all_others().iter().filter(|replica| replica.is_quiescent()).count();
    one(
        Gauge,
        "quorate_replicas_quiescent",
        "Replicas of idle groups, which send no heartbeats",
        count as i64,
    )
}

fn memory_holders(cluster: &Cluster) -> Family {
    let sample = |(group, bytes)| (vec![("group", group)], Value::Number(bytes as i64));
    let samples = cluster.memory_holders().into_iter().map(sample).collect();
    Family {
        name: "quorate_group_memory_bytes",
        help: "The groups that hold most memory",
        kind: Gauge,
        samples,
    }
}

fn faults(node: &NodeContext) -> Family {
    let faults = detection::faults(node.peers.detector().condition());
    let samples =
        faults.map(|(name, _, is_on)| (vec![("fault", name.to_owned())], Value::Number(is_on.into())));
    let help = "Whether the failure detector has found this fault in this member";
    Family { name: "quorate_member_fault", help, kind: Gauge, samples: samples.into() }
}

fn log(node: &NodeContext) -> Vec<Family> {
    let read = |count: &AtomicU64| count.load(Ordering::Relaxed) as i64;
    let metrics = &node.metrics;
    vec![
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
    ]
}

fn workers(node: &NodeContext) -> Vec<Family> {
    let statuses = node.workers.statuses();
    let family = |kind, name, help, read: fn(&WorkerStatus) -> u64| {
        let sample = |(worker, status): (&&str, _)| {
            (vec![("worker", (*worker).to_owned())], Value::Number(read(status) as i64))
        };
        Family { name, help, kind, samples: statuses.iter().map(sample).collect() }
    };
    vec![
        family(Gauge, "quorate_worker_tasks", "Background tasks that run", |status| status.tasks as u64),
        family(Counter, "quorate_worker_failures", "Failures of background tasks", |status| status.failures),
        family(
            Gauge,
            "quorate_worker_last_failure_timestamp_seconds",
            "Last failure, in unix time",
            |status| {
                let since =
                    status.last_failure.as_ref().and_then(|(at, _)| at.duration_since(UNIX_EPOCH).ok());
                since.unwrap_or_default().as_secs()
            },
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
