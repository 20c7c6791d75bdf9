//! Gives the members' reports to [`Volumes::grow`] while this member leads the first group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_group::cluster::assessment::Survey;
use quorate_kv::{GroupKind, levels};
use quorate_volumes::Volumes;
use quorate_volumes::growth::{Disk, VOLUMES_PER_MEMBER};

use crate::cluster::Cluster;

const INTERVAL: Duration = Duration::from_secs(10);

/// The balancer surveys the members this often, so few surveys are made only for the volumes.
const MAX_SURVEY_AGE: Duration = Duration::from_secs(30);

pub async fn run(cluster: Arc<Cluster>, volumes: Volumes) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let is_due = cluster.first.leadership.is_leader()
            && cluster.node.level.get() >= levels::ADDED_VOLUMES
            && cluster.directory().of_kind(GroupKind::Volume).next().is_some();
        if is_due {
            let disks = disks(&cluster.survey(MAX_SURVEY_AGE).await.survey);
            if let Err(error) = volumes.grow(&disks, VOLUMES_PER_MEMBER).await {
                tracing::warn!("volumes cannot be added yet: {error}");
            }
        }
    }
}

fn disks(survey: &Survey) -> BTreeMap<u64, Disk> {
    let disk = |member: u64| {
        let report = survey.report(member)?;
        let total_bytes = report.files_disk.used_bytes.saturating_add(report.files_disk.free_bytes);
        let free_bytes = report.files_disk.free_bytes.saturating_sub(report.withheld_bytes);
        Some((member, Disk { total_bytes, free_bytes, volume_bytes: report.usage.bytes.clone() }))
    };
    survey.members.full_members().filter_map(disk).collect()
}
