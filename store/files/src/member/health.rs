//! A member's reports of its own state.

use super::files::Files;
use super::writer::GRACE_MS;
use crate::host::DiskState;
use crate::message::{Health, Report};
use crate::shared::Peer;

impl Files {
    /// Returns this member's report.
    pub fn report(&self) -> Report {
        let ((blocks, bytes), room) = (self.host.usage(), self.room_of(self.host.member()));
        let is_full = !(room.for_blocks && room.for_records);
        Report { blocks, bytes, is_full, ..self.shared(|shared| shared.report.clone()) }
    }

    /// Returns the report, with details on how far it can be trusted.
    pub fn health(&self) -> Health {
        let (report, volumes, now) = (self.report(), self.own_volumes(), self.now_ms());
        let (DiskState { failure, used_bytes, .. }, has_volumes) = (self.host.disk(), self.has_volumes());
        let clock_offset_ms = self.clock_offset_ms().unwrap_or(0);
        // A member refuses blocks while it is being removed.
        let is_leaving = self.is_being_removed();
        self.shared(|shared| {
            let is_current =
                !is_leaving && shared.stale.is_empty() && shared.counted.as_ref() == Some(&volumes);
            let has_missed = |(member, peer): (&u64, &Peer)| {
                (!peer.hints.is_empty() || !peer.hints_sent.is_empty()).then_some(*member)
            };
            Health {
                report,
                unreadable: shared.unreadable,
                used_bytes,
                disk_failure: failure,
                silent_buckets: shared.silent_buckets.clone(),
                left_out: shared.peers.iter().filter_map(has_missed).collect(),
                clock_offset_ms,
                is_counted: !has_volumes || (is_current && shared.silent_buckets.is_empty()),
                is_stalled: shared.writes.count > 0 && now > shared.writes.progress_ms + GRACE_MS,
            }
        })
    }
}
