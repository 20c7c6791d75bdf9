//! Measures the members' disks for the balancer, in the background.

use std::sync::Arc;

use quorate_group::cluster::space::Space;
use quorate_node::{Cluster, ManagerInput};
use tokio::sync::oneshot::{self, error::TryRecvError};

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
            let _ = sender.send(here.measure_space(members).await.0);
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
