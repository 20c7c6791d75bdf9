//! The free space of the members' disks, as the balancer uses it.
//!
//! A measurement is always somewhat old. So it comes with the directory of its time, and every replica that
//! was not complete then is subtracted in full. Thus no two moves count the same free space.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use quorate_kv::{Directory, DirectoryEntry, GroupKind};

use super::assessment::Survey;
use super::report::{BlocksReport, DiskSpace, MemberReport, Usage};
use crate::GroupId;

/// The space that a member keeps free for the growth of each shard, even on a disk that is full of blocks.
const SHARD_BYTES: u64 = 12 << 20;

/// The bytes that new replicas may take on one disk. The default is a full disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    /// For replicas that are missing, or must leave their member.
    pub required_bytes: u64,
    /// For moves that only improve the spread or the balance. It is less, so that these never fill a disk.
    pub optional_bytes: u64,
}

impl Room {
    pub const UNLIMITED: Room = Room { required_bytes: u64::MAX, optional_bytes: u64::MAX };

    /// The room of a member that has not answered. Repair must not depend on an answer.
    pub const UNKNOWN: Room = Room { required_bytes: u64::MAX, optional_bytes: 0 };

    /// Returns the room on a disk that counts as full once only `reserve_bytes` are free.
    pub fn new(free_bytes: u64, reserve_bytes: u64) -> Room {
        let required_bytes = free_bytes.saturating_sub(reserve_bytes);
        Room { required_bytes, optional_bytes: required_bytes.saturating_sub(reserve_bytes) }
    }

    pub(super) fn take(&mut self, bytes: u64) {
        self.required_bytes = self.required_bytes.saturating_sub(bytes);
        self.optional_bytes = self.optional_bytes.saturating_sub(bytes);
    }
}

/// What one member has reported about its disks and its replicas.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    pub data_disk: DiskSpace,
    pub files_disk: DiskSpace,
    pub usage: Usage,
}

/// One measurement of all members' disks.
#[derive(Clone, Debug, Default)]
pub struct Space {
    /// The directory before the members were asked.
    pub directory: Arc<Directory>,
    /// Each member's room for the replicas of groups. A member that is absent gets none.
    pub for_groups: BTreeMap<u64, Room>,
    /// Each member's room for volumes.
    pub for_volumes: BTreeMap<u64, Room>,
    /// The bytes that each member keeps free for the shards that it has.
    pub withheld_bytes: BTreeMap<u64, u64>,
    /// The bytes of the blocks on each member.
    pub block_bytes: BTreeMap<u64, u64>,
    /// Members with the id of a replica that has recently not fit there. The balancer fills this in.
    pub misfits: BTreeSet<(u64, u32)>,
    /// The members that have reported the sizes of all their replicas. There are none below level 7.
    pub usage: BTreeMap<u64, Measured>,
}

impl Space {
    /// Returns the room of these members according to a survey. `reserve_bytes` returns the space that must
    /// stay free on a disk of a given size.
    pub fn of(
        survey: &Survey,
        members: impl IntoIterator<Item = u64>,
        reserve_bytes: fn(u64) -> u64,
    ) -> Space {
        let room = |disk: DiskSpace| match disk.used_bytes.saturating_add(disk.free_bytes) {
            // The file system does not report its size.
            0 => Room::UNLIMITED,
            total_bytes => Room::new(disk.free_bytes, reserve_bytes(total_bytes)),
        };
        let mut space = Space { directory: Arc::clone(&survey.directory), ..Space::default() };
        let volumes = BTreeSet::from_iter(survey.directory.of_kind(GroupKind::Volume).map(|(_, it)| it.id));
        for member in members {
            let [for_groups, mut for_volumes] = match survey.answers.get(&member) {
                // The member has not inspected its blocks, so their disk only seems unusable.
                Some(Some(report)) if report.is_outdated || report.blocks == BlocksReport::default() => {
                    [room(report.data_disk), Room::UNKNOWN]
                }
                Some(Some(report)) if report.blocks.is_full || !report.blocks.is_usable => {
                    [room(report.data_disk), Room::default()]
                }
                Some(Some(report)) => [report.data_disk, report.files_disk].map(room),
                // The member's release sends no reports.
                Some(None) => [Room::UNLIMITED; 2],
                None => [Room::UNKNOWN; 2],
            };
            if let Some(bytes @ 1..) = survey.report(member).map(|report| report.withheld_bytes) {
                for_volumes.take(bytes);
                space.withheld_bytes.insert(member, bytes);
            }
            space.for_groups.insert(member, for_groups);
            space.for_volumes.insert(member, for_volumes);
            survey.report(member).inspect(|report| space.add_usage(member, report, &volumes));
        }
        space
    }

    fn add_usage(&mut self, member: u64, report: &MemberReport, volumes: &BTreeSet<GroupId>) {
        let MemberReport { data_disk, files_disk, ref usage, .. } = *report;
        let knows_blocks = volumes.is_empty() || report.blocks != BlocksReport::default();
        if knows_blocks && !usage.bytes.is_empty() {
            let sizes = usage.bytes.iter().filter(|(id, _)| volumes.contains(id)).map(|(_, bytes)| *bytes);
            self.block_bytes.insert(member, sizes.fold(0, u64::saturating_add));
            self.usage.insert(member, Measured { data_disk, files_disk, usage: usage.clone() });
        }
    }

    /// Returns the size of each entry according to `usage`. A volume has that of its largest replica, since
    /// others may lack blocks. A group has that of its smallest, since a new replica has no unused pages.
    pub(super) fn sizes(&self) -> BTreeMap<GroupId, u64> {
        let mean_bytes = self.replica_bytes(GroupKind::Volume);
        let size = |(name, entry): (&str, &DirectoryEntry)| {
            let reports = entry.sources().filter_map(|member| self.usage.get(&member));
            let sizes = reports.map(|it| it.usage.bytes.get(&entry.id).copied());
            match GroupKind::of(name).has_consensus() {
                true => (entry.id, sizes.flatten().min().unwrap_or(0)),
                false => (entry.id, sizes.max().map_or(mean_bytes, Option::unwrap_or_default)),
            }
        };
        self.directory.iter().map(size).collect()
    }

    /// Returns a member's room at the time of the measurement.
    pub(super) fn room(&self, kind: GroupKind, member: u64) -> Option<Room> {
        let mut room = *self.measured(kind).get(&member)?;
        room.take(self.withheld_bytes.get(&member).copied().filter(|_| kind.has_disk_reserve()).unwrap_or(0));
        Some(room)
    }

    fn measured(&self, kind: GroupKind) -> &BTreeMap<u64, Room> {
        if kind.has_consensus() { &self.for_groups } else { &self.for_volumes }
    }

    pub(super) fn is_full(&self, kind: GroupKind, member: u64) -> bool {
        self.measured(kind).get(&member).is_some_and(|room| room.required_bytes == 0)
    }

    /// Estimates the size of a replica that no member has reported. A volume has the mean size, and a group
    /// fits on any disk that is not full.
    ///
    /// Only a shard needs room to grow, or its new member would withdraw all its shards.
    pub(super) fn replica_bytes(&self, kind: GroupKind) -> u64 {
        if kind.has_consensus() {
            return if kind.has_disk_reserve() && !self.withheld_bytes.is_empty() { SHARD_BYTES } else { 0 };
        }
        // Leaving members may have only a part of a volume. They are left out, so the estimate errs high.
        let has_reported = |member: &u64| self.block_bytes.contains_key(member);
        let copies = |(_, volume): (&str, &DirectoryEntry)| {
            let staying =
                holders(volume).filter(|member| volume.replicas.contains(member)).filter(has_reported);
            // Together they have a copy, but any single one may be the empty target of a recalled move.
            let has_copy = holders(volume).next().is_some() && holders(volume).all(|id| has_reported(&id));
            staying.count().max(usize::from(has_copy))
        };
        let copies: usize = self.directory.of_kind(kind).map(copies).sum();
        let has_data = self.directory.of_kind(kind).any(|(_, volume)| holders(volume).next().is_some());
        if copies == 0 && has_data && !self.block_bytes.is_empty() {
            // Only members without data have reported, so nothing is known to fit.
            return u64::MAX;
        }
        let bytes = self.block_bytes.values().fold(0, |sum: u64, bytes| sum.saturating_add(*bytes));
        bytes.div_ceil(copies.max(1) as u64)
    }

    /// Returns the room that each member has left once the moves in `directory` have ended.
    pub(super) fn left(&self, kind: GroupKind, directory: &Directory) -> BTreeMap<u64, Room> {
        let members = self.measured(kind).keys();
        let mut left = BTreeMap::from_iter(members.filter_map(|id| Some((*id, self.room(kind, *id)?))));
        self.subtract_arrivals(kind, directory, &mut left, |_| true);
        // A member withholds space only if its shards and its blocks share a disk.
        let is_shared = |member| self.withheld_bytes.contains_key(&member);
        match kind {
            GroupKind::Shard => self.subtract_arrivals(GroupKind::Volume, directory, &mut left, is_shared),
            GroupKind::Volume => self.subtract_arrivals(GroupKind::Shard, directory, &mut left, is_shared),
            _ => {}
        }
        left
    }

    fn subtract_arrivals(
        &self,
        kind: GroupKind,
        directory: &Directory,
        left: &mut BTreeMap<u64, Room>,
        counts: impl Fn(u64) -> bool,
    ) {
        let bytes = self.replica_bytes(kind);
        let earlier = BTreeMap::from_iter(self.directory.of_kind(kind).map(|(_, entry)| (entry.id, entry)));
        for (_, entry) in directory.of_kind(kind) {
            for member in arrivals(earlier.get(&entry.id).copied(), entry).filter(|member| counts(*member)) {
                left.entry(member).or_default().take(bytes);
            }
        }
    }
}

/// Returns the members whose replicas a measurement may lack. `earlier` is the entry as it was then.
pub(super) fn arrivals(
    earlier: Option<&DirectoryEntry>,
    entry: &DirectoryEntry,
) -> impl Iterator<Item = u64> {
    let was_complete = move |member: &u64| earlier.is_some_and(|it| it.complete().any(|id| id == *member));
    let leaving = entry.leaving.iter().filter(move |id| !earlier.is_some_and(|it| it.leaving.contains(id)));
    entry.replicas.iter().chain(leaving).copied().filter(move |member| !was_complete(member))
}

/// Returns the members from which a new replica may get the entry's data.
fn holders(entry: &DirectoryEntry) -> impl Iterator<Item = u64> {
    entry.replicas.iter().chain(&entry.leaving).copied().filter(|member| !entry.joining.contains(member))
}
