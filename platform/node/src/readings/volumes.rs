//! Metrics of the blocks on this member. The time series exist even before the first volume does, so that
//! alerts never refer to a missing series.

use prometheus_client::metrics::MetricType::{Counter, Gauge};

use crate::cluster::Cluster;
use crate::node::metrics::family::{Family, one};

pub fn families(cluster: &Cluster) -> Vec<Family> {
    let Some(access) = cluster.volumes() else { return Vec::new() };
    let health = access.volumes.health();
    let report = &health.report;
    let rows = [
        (Gauge, "quorate_files_blocks", "Blocks on this member's disk", report.blocks),
        (Gauge, "quorate_files_stored_bytes", "Size of these blocks", report.bytes),
        (Gauge, "quorate_files_used_bytes", "Space that they take on the disk", health.used_bytes),
        (
            Gauge,
            "quorate_files_disk_failed",
            "Whether this member's disk for blocks cannot be used",
            health.disk_failure.is_some().into(),
        ),
        (
            Gauge,
            "quorate_files_counted",
            "Whether the number of missing blocks is known",
            health.is_counted.into(),
        ),
        (
            Counter,
            "quorate_files_failed_reads",
            "Reads of blocks that the disk has failed",
            health.unreadable,
        ),
        (Gauge, "quorate_files_full", "Whether this member has no room for objects", report.is_full.into()),
        (
            Gauge,
            "quorate_files_missing_blocks",
            "Blocks that this member ought to have and has not",
            report.missing,
        ),
        (
            Gauge,
            "quorate_files_scrubbing",
            "Whether a requested scrub is running",
            report.is_scrubbing.into(),
        ),
        (Counter, "quorate_files_fetched_blocks", "Blocks fetched from other members", report.fetched),
        (Counter, "quorate_files_handed_over_blocks", "Blocks removed after a move", report.handed_over),
        (Counter, "quorate_files_swept_blocks", "Blocks removed as garbage", report.swept),
        (Counter, "quorate_files_damaged_blocks", "Blocks that failed their checksum", report.damaged),
        (Counter, "quorate_files_repair_rounds", "Rounds of repair that have ended", report.repairs_ended),
    ];
    rows.into_iter().map(|(kind, name, help, value)| one(kind, name, help, value as i64)).collect()
}
