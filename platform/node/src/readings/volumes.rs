//! Metrics of the blocks on this member. The time series exist even before the first volume does, so that
//! alerts never refer to a missing series.

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use quorate_disks::{FolderState, Folders};
use quorate_kv::Directory;
use quorate_volumes::CodingReport;

use crate::cluster::Cluster;
use crate::node::metrics::family::{Family, Value, one};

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
            "Whether one of this member's disks for blocks cannot be used",
            access.folders.failures().is_some().into(),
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
        (
            Counter,
            "quorate_files_list_bytes",
            "Lists of blobs that repair has exchanged",
            access.volumes.list_bytes(),
        ),
    ];
    rows.into_iter()
        .map(|(kind, name, help, value)| one(kind, name, help, value as i64))
        .chain(of_erasure(&cluster.directory(), &access.volumes.coding_report()))
        .chain(of_folders(&access.folders))
        .collect()
}

fn of_erasure(directory: &Directory, report: &CodingReport) -> [Family; 7] {
    let coded = report.volume_bytes.iter().filter(|(id, _)| directory.coded_volume(**id).is_some());
    [
        (
            Gauge,
            "quorate_files_fragment_bytes",
            "Size of the fragments on this member",
            coded.map(|(_, bytes)| *bytes).sum(),
        ),
        (
            Gauge,
            "quorate_files_unconverted_bytes",
            "Size of the copies and fragments here that do not have the cluster's erasure code",
            report.unconverted_bytes(directory),
        ),
        (
            Gauge,
            "quorate_files_missing_fragments",
            "Fragments among the missing blocks",
            report.fragments.missing.values().sum(),
        ),
        (
            Gauge,
            "quorate_files_conversion_held_up",
            "Whether blocks that are due cannot be converted",
            report.obstacle.is_some().into(),
        ),
        (
            Counter,
            "quorate_files_converted_blocks",
            "Copies and fragments removed after a conversion",
            report.converted,
        ),
        (
            Counter,
            "quorate_files_fragment_mismatches",
            "Times that a fragment differed from its block",
            report.mismatches,
        ),
        (
            Counter,
            "quorate_files_replaced_fragments",
            "Wrong fragments replaced by a deep scrub",
            report.replaced,
        ),
    ]
    .map(|(kind, name, help, value)| one(kind, name, help, value as i64))
}

fn of_folders(folders: &Folders) -> [Family; 3] {
    let family = |name, help, value: fn(&FolderState) -> i64| {
        let sample = |state: FolderState| {
            // The encoder does not escape the values of labels.
            let path = state.path.to_string_lossy().replace(['"', '\\', '\n'], "_");
            (vec![("folder", path)], Value::Number(value(&state)))
        };
        let samples = (0..folders.count()).map(|number| sample(folders.state_of(number))).collect();
        Family { name, help, kind: Gauge, samples }
    };
    [
        family("quorate_files_folder_failed", "Whether a folder of blocks cannot be used", |it| {
            it.failure.is_some().into()
        }),
        family("quorate_files_folder_used_bytes", "Space that a folder's blocks take", |it| {
            it.used_bytes as i64
        }),
        family(
            "quorate_files_folder_index_entries_in_memory",
            "Blocks of a folder that its index file lacks",
            |it| it.index_entries_in_memory as i64,
        ),
    ]
}
