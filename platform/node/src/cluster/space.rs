//! The members' disk space, for the balancer and for the guard of drains.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_group::cluster::space::Space;
use quorate_kv::{GroupKind, levels};
use quorate_protocol::NodeId;

use super::Cluster;
use super::survey::Assessed;
use crate::disk_limits::reserve_bytes;
use crate::node::groups::GroupId;

/// How long a member may take to report the size of its blocks.
const REPORT_TIMEOUT_MS: u64 = 2_000;

impl Cluster {
    /// Returns one usable folder of blocks on each file system.
    pub(super) fn files_disks(&self) -> Vec<PathBuf> {
        let mut paths = match self.volumes() {
            Some(access) => access.folders.usable_paths().map(PathBuf::from).collect(),
            None => self.node.config.files_directories(),
        };
        let mut devices = BTreeSet::new();
        paths.retain(|path| devices.insert(quorate_disks::device(path)));
        paths
    }

    /// Returns the replicas, by member and id, that take no new data for lack of space.
    pub fn withdrawn_replicas(&self) -> Vec<(u64, GroupId)> {
        let directory = self.directory();
        let mut withdrawn = Vec::new();
        for member in self.members().full_members() {
            if let Some(condition) = self.node.peers.detector().condition_of(NodeId(member)) {
                let for_space = condition.withdrawn.iter().filter(|group| !condition.has_failed(**group));
                withdrawn.extend(for_space.map(|group| (member, *group)));
                // The first group stands for the member as a whole, which may have nothing else to withdraw.
                let is_sick = condition.dropout.is_some() || condition.handicap.is_low_on_space;
                withdrawn.extend(is_sick.then_some((member, self.first.id)));
            }
            // The blocks may have a disk of their own, which the detector does not watch.
            if self.volumes().is_some_and(|access| !access.volumes.free_space_of(member).for_blocks) {
                let held = directory.of_kind(GroupKind::Volume).filter(|(_, it)| it.is_held_by(member));
                withdrawn.extend(held.map(|(_, volume)| (member, volume.id)));
            }
        }
        withdrawn
    }

    /// Measures the disks of these members. Also returns the survey that this takes.
    pub async fn measure_space(self: &Arc<Self>, members: Vec<u64>) -> (Space, Arc<Assessed>) {
        let directory = self.directory();
        let has_volumes = directory.of_kind(GroupKind::Volume).next().is_some();
        let mut reports = Vec::new();
        if let Some(access) =
            self.volumes().filter(|_| has_volumes && self.node.level.get() < levels::BALANCING)
        {
            reports = access.volumes.reports_within(REPORT_TIMEOUT_MS).await;
        }
        let assessed = self.survey(Duration::ZERO).await;
        let mut space = Space { directory, ..Space::of(&assessed.survey, members, reserve_bytes) };
        space.block_bytes.extend(reports.into_iter().filter_map(|(id, report)| Some((id, report?.bytes))));
        (space, assessed)
    }
}
