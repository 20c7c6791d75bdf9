//! How a thread of the node tells the process that the node must end.

use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_channel::Sender;

/// Why a node ends although nobody has stopped it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// It cannot continue. Nothing more may be written or acknowledged.
    Failed(String),
    /// It has been removed from the cluster. It may be shut down in order.
    Removed,
}

#[derive(Debug)]
pub struct StopSignal {
    sender: Sender<StopReason>,
    failed: AtomicBool,
}

impl StopSignal {
    pub fn new(sender: Sender<StopReason>) -> Self {
        StopSignal { sender, failed: AtomicBool::new(false) }
    }

    /// The node cannot continue. Only the first reason is reported: the others follow from it.
    pub fn fail(&self, reason: String) {
        if !self.failed.swap(true, Ordering::SeqCst) {
            tracing::error!("this node must stop: {reason}");
            let _ = self.sender.send(StopReason::Failed(reason));
        }
    }

    /// The node is no longer a member of its cluster.
    pub fn removed(&self) {
        let _ = self.sender.send(StopReason::Removed);
    }

    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }
}
