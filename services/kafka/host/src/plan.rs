//! Calculates how much the log and the shards' state files can still grow, and derives the member's
//! [allowance](quorate_streams::ShardHost::allowance). The allowance limits two sizes in each shard: its
//! tails, and its log since the last checkpoint.
//!
//! Neither kind of file shrinks, and a member stops if it cannot extend such a file. So the allowance bounds
//! their sizes, and blocks may not use the space that the files need to reach these bounds. When a disk fills
//! up, offloads fail, the tails reach the allowance, and producers are refused, however fast they write.
//!
//! | what | at most, for each shard |
//! |---|---|
//! | tails | the allowance, and `MAX_TAILS_BYTES` |
//! | state file | `STATE_FACTOR` times that, plus the index and the offsets |
//! | log since the last checkpoint | the allowance |
//! | log before it, for followers that lag | a quarter of the allowance, and `MAX_RETAINED_BYTES` |
//!
//! A larger fixed reserve would not do: the bounds for full speed add up to gigabytes. So the allowance
//! scales with the size of the disk, and falls as the disk fills up. That leaves most of the disk to blocks.

use std::ops::RangeInclusive;

use quorate_node::disk_limits::MAX_PINNED_SEGMENTS;

/// The greatest [allowance](quorate_streams::ShardHost::allowance). A shard does not write this much between
/// two checkpoints.
const MAX_ALLOWANCE: u64 = 1 << 30;

/// The allowance (the limit on each shard's tails and on its log since the last checkpoint) that remains when
/// blocks have filled the disk. It admits batches of 1 MiB. Small disks get less.
const BASE_ALLOWANCE: u64 = 2 << 20;

const MIN_ALLOWANCE: u64 = 64 << 10;

/// Producers wait once a shard's tails reach this size, however much disk space is available.
const MAX_TAILS_BYTES: u64 = 64 << 20;

/// The worst-case size of a state file, as a multiple of its tails. The engine reuses a checkpoint's pages
/// only two checkpoints later (a factor of 3), and rounds value sizes up to a power of two (a factor of 2).
const STATE_FACTOR: u64 = 6;

/// The allowance is at most the disk's size divided by this number, which leaves most of the disk to blocks.
const DISK_FRACTION: u64 = 256;

/// `base_allowance` is at most the disk's size divided by this number. At that limit, the shards' state files
/// can take just over half of the disk.
const BASE_FRACTION: u64 = 128;

/// Block storage leaves a margin free, in addition to the space that the allowance needs. The margin is the
/// disk's size divided by this number, clamped to `MARGIN_BYTES`. Without it, the next writes to a keyspace
/// would lower the allowance on a disk that is full of blocks.
const MARGIN_FRACTION: u64 = 64;
const MARGIN_BYTES: RangeInclusive<u64> = 4 << 20..=1 << 30;

/// A group may always retain this much of its log, so that a follower that lags briefly needs no snapshot.
const MIN_RETAINED_BYTES: u64 = 256 << 10;

/// These two constants limit the log that a shard retains for lagging followers, and the log between two of
/// its checkpoints. Both parts are also kept in memory. At these limits, the entries of twelve busy shards
/// fit into the log segments that may be pinned (kept from reuse), so no entry has to be rewritten.
const MAX_RETAINED_BYTES: u64 = 4 << 20;
const MAX_CHECKPOINT_BYTES: u64 = 12 << 20;

/// The space of a file system, not counting the reserve that a member always keeps free.
#[derive(Clone, Copy, Debug)]
pub struct Disk {
    pub device: u64,
    pub usable_bytes: u64,
    /// The free space beyond the reserve, or `None` if less than the reserve is free.
    pub spare_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct StateFile {
    /// The part of the file's disk space that holds tails, or that is free to hold them.
    pub reusable_bytes: u64,
    pub tail_bytes: u64,
}

/// A member's disks and files at one moment.
#[derive(Clone, Debug)]
pub struct Measurement {
    pub log_disk: Disk,
    pub state_disk: Disk,
    pub blocks_device: u64,
    pub segment_bytes: u64,
    /// The disk space of all files of the log, including the spare ones.
    pub log_bytes: u64,
    /// The state file of each shard that has a replica on this member.
    pub states: Vec<StateFile>,
}

pub fn retained_bytes(allowance: u64) -> u64 {
    MAX_RETAINED_BYTES.min(allowance / 4)
}

/// Returns how much a shard writes to the log before a checkpoint is due.
pub fn checkpoint_bytes(allowance: u64) -> u64 {
    MAX_CHECKPOINT_BYTES.min(allowance / 2)
}

impl Measurement {
    /// Returns the greatest allowance that needs at most half of the spare space, but at least the base
    /// allowance. If even the base allowance does not fit, it is halved until it fits. Returns 0 if that
    /// would go below `MIN_ALLOWANCE`.
    pub fn allowance(&self) -> u64 {
        let base = self.base_allowance();
        let greatest = (self.workspace_bytes() / DISK_FRACTION).min(MAX_ALLOWANCE);
        // Only powers of two are tried, so that the allowance changes rarely.
        let steps = (0..u64::BITS).rev().map(|exponent| 1 << exponent);
        let mut steps = steps.filter(|step| (base..=greatest).contains(step));
        let mut fractions = (0..u64::BITS).map(|shift| base >> shift).take_while(|it| *it >= MIN_ALLOWANCE);
        let ample = steps.find(|step| self.fits(*step, 2));
        ample.or_else(|| fractions.find(|fraction| self.fits(*fraction, 1))).unwrap_or(0)
    }

    /// Returns the allowance for which space is kept free even when the disk is full.
    pub fn base_allowance(&self) -> u64 {
        (self.workspace_bytes() / BASE_FRACTION).clamp(MIN_ALLOWANCE, BASE_ALLOWANCE)
    }

    /// Returns how many bytes this member's block storage must leave free for the log and the state files, in
    /// addition to the disk's reserve.
    pub fn withheld_bytes(&self, allowance: u64) -> u64 {
        let is_shared = [self.log_disk.device, self.state_disk.device].contains(&self.blocks_device);
        let margin = (self.state_disk.usable_bytes / MARGIN_FRACTION)
            .clamp(*MARGIN_BYTES.start(), *MARGIN_BYTES.end());
        if is_shared { self.growth_on(self.blocks_device, allowance) + margin } else { 0 }
    }

    /// Returns how many segments of the log a group may pin, that is, keep from being reused. Older entries
    /// that the group still needs are written again. The limit is twice the size of the entries that all
    /// shards keep, so that such rewrites are at most half of the log's writes.
    pub fn pinned_segments(&self, allowance: u64) -> u64 {
        (2 * self.kept_log_bytes(allowance)).div_ceil(self.segment_bytes).clamp(1, MAX_PINNED_SEGMENTS as u64)
    }

    /// Returns the limit on the retained log of each non-shard group, in bytes. `groups` is the number of
    /// such groups. Their retained entries together must fit well within `pinned_segments`, or each rewrite
    /// of these entries would trigger another rewrite.
    pub fn retained_by_others(&self, allowance: u64, groups: usize) -> u64 {
        match self.pinned_segments(allowance) {
            pinned if pinned == MAX_PINNED_SEGMENTS as u64 => u64::MAX,
            pinned => (pinned * self.segment_bytes / 4 / groups.max(1) as u64).max(MIN_RETAINED_BYTES),
        }
    }

    /// Returns how much the log and the state files can still grow on a file system.
    pub fn growth_on(&self, device: u64, allowance: u64) -> u64 {
        // The log consists of the segments that groups keep from reuse, the segments into which their entries
        // are rewritten, and the next segment.
        let rewritten = self.kept_log_bytes(allowance).div_ceil(self.segment_bytes).max(1);
        let log_bytes = (self.pinned_segments(allowance) + rewritten + 1) * self.segment_bytes;
        let of_state = |state: &StateFile| {
            // Tails can exceed the allowance after it has been lowered. They then accept no more batches.
            let bytes = (STATE_FACTOR * allowance.min(MAX_TAILS_BYTES)).max(2 * state.tail_bytes);
            bytes.saturating_sub(state.reusable_bytes)
        };
        let growths = [
            (self.log_disk, log_bytes.saturating_sub(self.log_bytes)),
            (self.state_disk, self.states.iter().map(of_state).sum()),
        ];
        growths.iter().filter(|(disk, _)| disk.device == device).map(|(_, bytes)| bytes).sum()
    }

    fn fits(&self, allowance: u64, times: u64) -> bool {
        let has_room = |disk: &Disk| disk.spare_bytes >= Some(times * self.growth_on(disk.device, allowance));
        [self.log_disk, self.state_disk].iter().all(has_room)
    }

    fn kept_log_bytes(&self, allowance: u64) -> u64 {
        self.states.len() as u64 * (allowance + retained_bytes(allowance))
    }

    /// Returns the usable size of the state files' disk, minus the log's minimum size if it shares that disk.
    fn workspace_bytes(&self) -> u64 {
        let is_shared = self.log_disk.device == self.state_disk.device;
        self.state_disk.usable_bytes.saturating_sub(if is_shared { 3 * self.segment_bytes } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use quorate_streams::SHARDS;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the `Measurement` of a new member with one disk. `usable` and `spare` are in MiB.
    fn member(usable: u64, spare: u64) -> Measurement {
        let disk = Disk { device: 1, usable_bytes: usable * MIB, spare_bytes: Some(spare * MIB) };
        Measurement {
            log_disk: disk,
            state_disk: disk,
            blocks_device: 1,
            segment_bytes: 64 * MIB,
            log_bytes: 128 * MIB,
            states: vec![StateFile::default(); SHARDS.into()],
        }
    }

    #[test]
    fn the_allowance_follows_the_size_of_the_disk_and_its_free_space() {
        let disks = [(256, 128), (448, 320), (19_000, 18_000), (19_000, 1_100), (19_000, 208), (19_000, 207)];
        let allowances = disks.map(|(usable, spare)| member(usable, spare).allowance());
        assert_eq!(allowances, [MIB / 2, 2 * MIB, 64 * MIB, 4 * MIB, 2 * MIB, MIB]);
        assert_eq!(member(19_000, 65).allowance(), 0);
        assert_eq!(member(184, 56).allowance(), 0, "a third segment of the log does not fit");
    }

    #[test]
    fn the_free_space_that_the_manual_names_is_enough() {
        let with = |size: u64, free: u64| {
            let reserve = (size / 20).min(2_048);
            Measurement { log_bytes: 0, ..member(size - reserve, free - reserve) }
        };
        for (size, least) in [(2_048, 500), (20_480, 2_048), (65_536, 4_608), (1 << 20, 4_608)] {
            for it in (least..size).step_by(100).map(|free| with(size, free)) {
                assert!(it.allowance() >= BASE_ALLOWANCE, "{it:?}");
                assert!(Some(it.withheld_bytes(it.allowance())) < it.state_disk.spare_bytes, "{it:?}");
            }
        }
        assert_eq!([with(20_480, 12_800), with(65_536, 13_824)].map(|it| it.allowance()), [64 * MIB; 2]);
    }

    #[test]
    fn a_short_log_is_shared_with_the_other_groups() {
        let member = member(19_000, 18_000);
        assert_eq!(member.retained_by_others(64 * MIB, 8), u64::MAX);
        assert_eq!([8, 1_000].map(|groups| member.retained_by_others(2 * MIB, groups)), [2 * MIB, MIB / 4]);
    }

    #[test]
    fn each_file_system_is_charged_with_its_own_files() {
        let mut member = member(19_000, 18_000);
        let margin = 19_000 * MIB / MARGIN_FRACTION;
        assert_eq!(member.withheld_bytes(2 * MIB), (64 + 144) * MIB + margin);
        member.log_disk = Disk { device: 2, usable_bytes: 200 * MIB, spare_bytes: Some(72 * MIB) };
        assert_eq!((member.allowance(), member.withheld_bytes(2 * MIB)), (2 * MIB, 144 * MIB + margin));
        member.blocks_device = 3;
        assert_eq!(member.withheld_bytes(2 * MIB), 0);
    }
}
