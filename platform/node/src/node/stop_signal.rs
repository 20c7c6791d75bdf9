//! Lets any thread tell the process that the member must stop.

use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_channel::Sender;

/// The reason why a member stops without having been asked to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The member cannot continue. Nothing more may be written or acknowledged.
    Failed(String),
    /// The member has been removed from the cluster. It may be shut down gracefully.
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

    /// Reports that the member cannot continue. Only the first reason is reported, since later failures are
    /// its consequences.
    pub fn fail(&self, reason: String) {
        if !self.failed.swap(true, Ordering::SeqCst) {
            tracing::error!("this node must stop: {reason}");
            let _ = self.sender.send(StopReason::Failed(reason));
        }
    }

    /// Reports that this member has been removed from its cluster.
    pub fn removed(&self) {
        let _ = self.sender.send(StopReason::Removed);
    }

    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }
}
