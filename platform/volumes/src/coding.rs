//! How far the cluster's erasure coding is, according to the members' reports.

use alloc::collections::BTreeMap;
use alloc::string::String;

use quorate_directory::{Directory, GroupKind};
use quorate_group::cluster::report::FragmentsReport;
use quorate_protocol::layout;

/// A member's part in erasure coding. Event counters start at 0 when the member starts. Needs level 7.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CodingReport {
    /// The bytes that the member stores of each volume.
    pub volume_bytes: BTreeMap<u32, u64>,
    pub fragments: FragmentsReport,
    /// The copies and fragments that it has removed because their blocks are complete in another form.
    pub converted: u64,
    /// How often a fragment has not matched its block, although it passed the disk's checksum.
    pub mismatches: u64,
    /// The wrong fragments that a deep scrub has replaced.
    pub replaced: u64,
    pub passes_begun: u64,
    pub passes_ended: u64,
    /// Why the last pass of the conversion has left work undone.
    pub obstacle: Option<String>,
}

layout!(struct CodingReport {
    volume_bytes, fragments, converted, mismatches, replaced, passes_begun, passes_ended, obstacle
});

impl CodingReport {
    /// Returns the size of the member's copies and fragments that do not have the cluster's form.
    pub fn unconverted_bytes(&self, directory: &Directory) -> u64 {
        let outdated = self.volume_bytes.iter().filter(|(id, _)| directory.is_outdated(**id));
        outdated.fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }
}

/// Sizes of data, without redundancy. A block that is being converted counts in both of its forms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CodingTotals {
    /// The data that has fragments of any code.
    pub coded_bytes: u64,
    /// The data that does not have the cluster's form yet. That includes blobs that are too young.
    pub waiting_bytes: u64,
    /// The data in the coded volumes of which some position is incomplete, or does not answer.
    pub degraded_bytes: u64,
}

impl CodingTotals {
    /// Adds up the `reports` of the members that have answered.
    pub fn of(directory: &Directory, reports: &BTreeMap<u64, CodingReport>) -> CodingTotals {
        let mut totals = CodingTotals::default();
        for (_, volume) in directory.of_kind(GroupKind::Volume) {
            let stored = reports.values().filter_map(|report| report.volume_bytes.get(&volume.id));
            let code = directory.coded_volume(volume.id).map(|coded| coded.code);
            let bytes = stored.max().unwrap_or(&0).saturating_mul(code.map_or(1, |code| code.data().into()));
            let presumed = |member| reports.get(&member)?.fragments.presumed_complete_at(member, volume);
            let is_degraded = directory.coded_volume(volume.id).is_some_and(|coded| {
                coded.complete_holders(volume, |id| reports.contains_key(&id), presumed).len()
                    < coded.positions.len()
            });
            let add =
                |total: &mut u64, counts: bool| *total = total.saturating_add(if counts { bytes } else { 0 });
            add(&mut totals.coded_bytes, code.is_some());
            add(&mut totals.waiting_bytes, directory.is_outdated(volume.id));
            add(&mut totals.degraded_bytes, is_degraded);
        }
        totals
    }
}
