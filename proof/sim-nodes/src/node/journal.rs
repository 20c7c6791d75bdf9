//! A process's record of the log of one replica: which writes it has made, and which are durable.

use quorate_protocol::{LogId, Recovered, Seq, Status};

use crate::verdict::log_recovery::{PendingWrites, last_entry, log_order};

pub struct Journal {
    /// A number that distinguishes this replica from earlier replicas of the same group on this node.
    pub replica: u64,
    /// The last write that was appended to the log.
    pub appended: Seq,
    /// The last write that contains a promise (the vote or ballot that consensus must persist); `None` once
    /// that write is durable.
    pub promise: Option<Seq>,
    /// The last write that has been put into a frame on the disk, whether or not that frame is synced.
    pub written: Seq,
    pub synced: Seq,
    pub pending: PendingWrites,
    /// The last entry that the log has lost to damage; `None` once the log reaches that far again.
    pub lost_to: Option<LogId>,
}

impl Journal {
    pub fn new(replica: u64, found: &Recovered) -> Self {
        let last = last_entry(found);
        let lost_to = (log_order(found.held) > log_order(last)).then_some(found.held);
        let pending = PendingWrites::default();
        Journal {
            replica,
            appended: Seq(0),
            promise: None,
            written: Seq(0),
            synced: Seq(0),
            pending,
            lost_to,
        }
    }

    /// Records where the log ends after a step of the replica. `status` is the status after that step.
    pub fn stepped(&mut self, status: Status) {
        self.lost_to = self.lost_to.filter(|held| log_order(*held) > log_order(status.last));
        self.pending.log_ends_at(self.lost_to.unwrap_or(status.last));
    }
}
