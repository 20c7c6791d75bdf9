//! A member's reports of its own state.

use alloc::collections::BTreeMap;

use quorate_group::cluster::report::FragmentsReport;

use super::volumes::Volumes;
use super::writer::GRACE_MS;
use crate::coding::CodingReport;
use crate::host::DiskState;
use crate::message::{Health, Report};
use crate::state::Peer;

impl Volumes {
    /// Returns this member's `Report`: its counts of blocks, whether it is full, and its progress in repair.
    pub fn report(&self) -> Report {
        let ((blocks, bytes), space) = (self.host.usage(), self.free_space_of(self.host.member()));
        let is_full = !(space.for_blocks && space.for_records);
        Report { blocks, bytes, is_full, ..self.state(|state| state.report.clone()) }
    }

    /// Returns the total bytes of this member's blocks in each volume.
    pub fn bytes_by_volume(&self) -> BTreeMap<u32, u64> {
        self.host.bytes_by_volume()
    }

    pub fn coding_report(&self) -> CodingReport {
        let (_, fragments) = self.missing_by_form();
        let report = self.state(|state| state.coding.clone());
        let obstacle = report.obstacle.or_else(|| self.obstacle_to_removal());
        CodingReport { volume_bytes: self.bytes_by_volume(), fragments, obstacle, ..report }
    }

    /// Returns the number of copies that this member lacks, and the state of its fragments.
    pub fn missing_by_form(&self) -> (u64, FragmentsReport) {
        let is_index_damaged = self.host.is_index_damaged();
        self.state(|state| {
            let mut fragments = state.coding.fragments.clone();
            fragments.complete.retain(|volume, _| !is_index_damaged && !state.stale.doubts(*volume));
            (state.report.missing.saturating_sub(fragments.missing.values().sum()), fragments)
        })
    }

    /// Returns the bytes of the lists of blobs and of changes that this member has exchanged with owners.
    pub fn list_bytes(&self) -> u64 {
        self.state(|state| state.list_bytes)
    }

    pub(super) fn status(&self) -> Health {
        Health { disk_failure: self.host.disk_failures(), ..self.health() }
    }

    /// Returns this member's report with further details: the state of its disk and clock, and whether its
    /// count of missing blocks is complete.
    pub fn health(&self) -> Health {
        let (report, volumes, now) = (self.report(), self.own_volumes(), self.now_ms());
        let (DiskState { failure, used_bytes, .. }, has_volumes) = (self.host.disk(), self.has_volumes());
        let clock_offset_ms = self.clock_offset_ms().unwrap_or(0);
        // A member refuses new blocks while it is being removed, so its count of missing blocks may be too
        // low. The same holds while it cannot find the blocks of a damaged page.
        let may_lack_more = self.is_being_removed() || self.host.is_index_damaged();
        self.state(|state| {
            let is_current =
                !may_lack_more && state.stale.is_empty() && state.counted.as_ref() == Some(&volumes);
            let has_missed = |(member, peer): (&u64, &Peer)| peer.has_hints().then_some(*member);
            Health {
                report,
                unreadable: state.unreadable,
                used_bytes,
                disk_failure: failure,
                silent_owners: state.silent_owners.clone(),
                left_out: state.peers.iter().filter_map(has_missed).collect(),
                clock_offset_ms,
                is_counted: !has_volumes || (is_current && state.silent_owners.is_empty()),
                is_stalled: state.writes.count > 0 && now > state.writes.progress_ms + GRACE_MS,
            }
        })
    }
}
