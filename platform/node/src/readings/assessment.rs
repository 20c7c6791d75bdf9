//! Metrics of the whole cluster as this member assesses it, and of this member's disks.

use std::time::Duration;

use prometheus_client::metrics::MetricType::Gauge;
use quorate_group::cluster::assessment::{self, Health, State};
use quorate_group::cluster::report::{DiskSpace, MemberReport};
use quorate_kv::GroupKind;

use crate::cluster::{Assessed, Cluster};
use crate::node::metrics::family::{Family, Value, one};

/// If the last survey is older than this, the metrics that are based on it are left out.
pub const MAX_SURVEY_AGE: Duration = Duration::from_secs(30);

pub fn families(cluster: &Cluster) -> Vec<Family> {
    let Some(assessed) = cluster.last_survey(MAX_SURVEY_AGE) else { return Vec::new() };
    let Assessed { survey, groups } = &*assessed;
    let tolerance = assessment::tolerance(groups).map_or(-1, |members| members as i64);
    let help = "Members that can be lost while everything keeps serving; -1 if something has no quorum";
    let mut families = vec![one(Gauge, "quorate_cluster_fault_tolerance", help, tolerance), by_state(groups)];
    families.extend(survey.report(cluster.member()).into_iter().flat_map(disks));
    families
}

fn by_state(groups: &[Health]) -> Family {
    let sample = |kind: GroupKind, state: State| {
        let count = groups.iter().filter(|group| group.kind == kind && group.state == state).count();
        (vec![("kind", kind.noun().into()), ("state", state.name().into())], Value::Number(count as i64))
    };
    let samples = GroupKind::ALL.into_iter().flat_map(|kind| State::ALL.map(|state| sample(kind, state)));
    let help = "Keyspaces, buckets, shards and volumes of the cluster, by their state";
    Family { name: "quorate_cluster_groups", help, kind: Gauge, samples: samples.collect() }
}

fn disks(report: &MemberReport) -> [Family; 2] {
    let family = |name, help, read: fn(DiskSpace) -> u64| {
        let sample =
            |(disk, space): (&str, _)| (vec![("disk", disk.into())], Value::Number(read(space) as i64));
        let samples = [("data", report.data_disk), ("files", report.files_disk)].map(sample);
        Family { name, help, kind: Gauge, samples: samples.into() }
    };
    [
        family("quorate_disk_used_bytes", "Used space of the file system", |space| space.used_bytes),
        family("quorate_disk_free_bytes", "Free space of the file system", |space| space.free_bytes),
    ]
}
