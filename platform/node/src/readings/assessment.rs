//! Metrics of the whole cluster as this member assesses it, and of this member's disks.

use std::time::Duration;

use prometheus_client::metrics::MetricType::Gauge;
use quorate_group::cluster::assessment::{self, Health, State};
use quorate_group::cluster::progress::MoveProgress;
use quorate_group::cluster::report::{DiskSpace, Dropout, MemberReport};
use quorate_kv::GroupKind;

use crate::cluster::{Assessed, Cause, Cluster};
use crate::node::metrics::family::{Family, Value, one};

/// If the last survey is older than this, the metrics that are based on it are left out.
pub const MAX_SURVEY_AGE: Duration = Duration::from_secs(30);

pub fn families(cluster: &Cluster) -> Vec<Family> {
    let Some(assessed) = cluster.last_survey(MAX_SURVEY_AGE) else { return Vec::new() };
    let Assessed { survey, groups, .. } = &*assessed;
    let tolerance = assessment::tolerance(groups).map_or(-1, |members| members as i64);
    let help = "Members that can be lost while everything keeps serving; -1 if something has no quorum";
    let mut families = vec![one(Gauge, "quorate_cluster_fault_tolerance", help, tolerance), by_state(groups)];
    families.extend(survey.report(cluster.member()).into_iter().flat_map(disks));
    families.extend(faults(&assessed, cluster.member()));
    families.extend(moves(&survey.moves()));
    families
}

fn moves(moves: &[MoveProgress]) -> [Family; 3] {
    let sum = |read: fn(&MoveProgress) -> u64| moves.iter().map(read).fold(0, u64::saturating_add) as i64;
    [
        one(Gauge, "quorate_cluster_moves", "Groups and volumes that are moving", moves.len() as i64),
        one(
            Gauge,
            "quorate_cluster_move_bytes",
            "Bytes that the running moves copy in all",
            sum(|it| it.total_bytes),
        ),
        one(
            Gauge,
            "quorate_cluster_move_done_bytes",
            "Bytes that the running moves have copied",
            sum(|it| it.done_bytes),
        ),
    ]
}

fn faults(Assessed { survey, refusals, .. }: &Assessed, own: u64) -> [Family; 4] {
    let sample = |cause: &str, count: usize| (vec![("cause", cause.into())], Value::Number(count as i64));
    let refusing =
        |cause: Cause| sample(cause.name(), refusals.values().filter(|it| it.contains_key(&cause)).count());
    let dropped = |cause: Dropout| {
        sample(cause.name(), survey.reports().filter(|(_, it)| it.dropout == Some(cause)).count())
    };
    let is_in_minority = i64::from(survey.is_in_minority(own));
    let broken = survey.links().broken().count() as i64;
    [
        one(Gauge, "quorate_cluster_in_minority", "1 if this member reaches no majority", is_in_minority),
        one(Gauge, "quorate_cluster_broken_links", "Broken links between running members", broken),
        Family {
            name: "quorate_cluster_refusing_groups",
            help: "Groups that have a leader and refuse requests",
            kind: Gauge,
            samples: Cause::ALL.map(refusing).into(),
        },
        Family {
            name: "quorate_cluster_dropouts",
            help: "Members that run, but whose replicas take no part",
            kind: Gauge,
            samples: Dropout::ALL.map(dropped).into(),
        },
    ]
}

fn by_state(groups: &[Health]) -> Family {
    let sample = |kind: GroupKind, state: State| {
        let count = groups.iter().filter(|group| group.kind == kind && group.state == state).count();
        (vec![("kind", kind.noun().into()), ("state", state.name().into())], Value::Number(count as i64))
    };
    let samples = GroupKind::ALL.into_iter().flat_map(|kind| State::ALL.map(|state| sample(kind, state)));
    let help = "Groups and volumes of the cluster, by their kind and state";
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
