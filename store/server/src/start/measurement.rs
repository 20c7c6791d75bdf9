//! Measures the members' disks for the balancer, in the background.

use std::sync::Arc;
use std::time::Duration;

use quorate_group::cluster::space::Space;
use quorate_kv::GroupKind;
use quorate_node::disk_limits::reserve_bytes;
use quorate_node::groups::GroupId;
use quorate_node::{Cluster, ManagerInput};
use quorate_protocol::NodeId;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// How long a member may take to report the size of its blocks.
const REPORT_TIMEOUT_MS: u64 = 2_000;

/// The measurement in progress, if any.
#[derive(Default)]
pub struct Measurement(Option<oneshot::Receiver<Space>>);

impl Measurement {
    /// Begins to measure, unless `members` is empty or a measurement is in progress. The replica manager is
    /// woken when the result is there.
    pub fn begin(&mut self, cluster: &Arc<Cluster>, members: &[u64]) {
        if members.is_empty() || self.0.is_some() {
            return;
        }
        let (sender, receiver) = oneshot::channel();
        self.0 = Some(receiver);
        let members = members.to_vec();
        let here = Arc::clone(cluster);
        cluster.node.runtime.spawn(async move {
            let _ = sender.send(measure(&here, members).await);
            here.node.manager.send(ManagerInput::Members);
        });
    }

    pub fn take(&mut self) -> Option<Space> {
        let result = self.0.as_mut()?.try_recv();
        if !matches!(result, Err(TryRecvError::Empty)) {
            self.0 = None;
        }
        result.ok()
    }
}

/// Returns the replicas, by member and group, that are withdrawn for lack of space.
pub fn withdrawn_replicas(cluster: &Cluster) -> Vec<(u64, GroupId)> {
    let members = cluster.members();
    let detector = cluster.node.peers.detector();
    let conditions = members.voters().filter_map(|id| Some((id, detector.condition_of(NodeId(id))?)));
    conditions.flat_map(|(id, it)| it.withdrawn.iter().map(move |group| (id, *group))).collect()
}

async fn measure(cluster: &Arc<Cluster>, members: Vec<u64>) -> Space {
    let directory = cluster.directory();
    let mut reports = Vec::new();
    if let Some(access) = cluster.volumes().filter(|_| directory.of_kind(GroupKind::Volume).next().is_some())
    {
        reports = access.volumes.reports_within(REPORT_TIMEOUT_MS).await;
    }
    let block_bytes = reports.into_iter().filter_map(|(id, report)| Some((id, report?.bytes))).collect();
    let assessed = cluster.survey(Duration::ZERO).await;
    Space { directory, block_bytes, ..Space::of(&assessed.survey, members, reserve_bytes) }
}
