//! What the process of a node knows about its log: what it has written, and what is durable.

use quorate_protocol::{LogId, Recovered, Seq, Status};

use super::disk_faults::DiskFaults;
use crate::verdict::log_recovery::{DurableLog, PendingWrites, last_entry, log_order};

pub struct Journal {
    /// The last write that was appended to the log.
    pub appended: Seq,
    /// The last write that contains a promise; 0 once it is durable.
    pub promise: Seq,
    /// The last write of the frame that is being synced, and where the log ended before this frame.
    pub in_flight: Option<(Seq, (u64, u64))>,
    pub pending: PendingWrites,
    /// The last entry that the log has lost to damage, until it has been recovered.
    pub lost_to: Option<LogId>,
    pub disk_faults: DiskFaults,
}

impl Journal {
    pub fn new(disk_faults: DiskFaults, found: &Recovered) -> Self {
        let last = last_entry(found);
        let lost_to = (log_order(found.held) > log_order(last)).then_some(found.held);
        let pending = PendingWrites::default();
        Journal { appended: Seq(0), promise: Seq(0), in_flight: None, pending, lost_to, disk_faults }
    }

    /// The replica has finished a step with this status.
    pub fn stepped(&mut self, status: Status) {
        self.lost_to = self.lost_to.filter(|held| log_order(*held) > log_order(status.last));
        self.pending.log_ends_at(self.lost_to.unwrap_or(status.last));
    }

    /// Returns what is certainly durable when the process ends.
    pub fn crashed(&self, mut log: DurableLog) -> DurableLog {
        self.pending.crashed(&mut log);
        log
    }
}
