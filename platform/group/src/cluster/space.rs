//! The free space of the members' disks, as the balancer uses it.
//!
//! A measurement is always somewhat old. So it comes with the directory of its time, and every replica that
//! was not complete then is subtracted in full. Thus no two moves count the same free space.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use quorate_kv::{Directory, DirectoryEntry, GroupKind};

use super::assessment::Survey;
use super::report::{BlocksReport, DiskSpace};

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
        }
        space
    }

    fn measured(&self, kind: GroupKind) -> &BTreeMap<u64, Room> {
        if kind.has_consensus() { &self.for_groups } else { &self.for_volumes }
    }

    pub(super) fn is_full(&self, kind: GroupKind, member: u64) -> bool {
        self.measured(kind).get(&member).is_some_and(|room| room.required_bytes == 0)
    }

    /// Estimates the size of a replica. Uploads are spread evenly over the volumes, so a volume has the mean
    /// size. Members do not report the sizes of groups, which therefore fit on any disk that is not full.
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
        let mut left = self.measured(kind).clone();
        for (member, bytes) in self.withheld_bytes.iter().filter(|_| kind.has_disk_reserve()) {
            left.entry(*member).or_default().take(*bytes);
        }
        self.subtract_arrivals(kind, directory, &mut left, |_| true);
        // A member withholds space only if its shards and its blocks share a disk.
        let is_shared = |member| self.withheld_bytes.contains_key(&member);
        match kind {
            GroupKind::Shard => self.subtract_arrivals(GroupKind::Volume, directory, &mut left, is_shared),
            GroupKind::Volume => self.subtract_arrivals(GroupKind::Shard, directory, &mut left, is_shared),
            GroupKind::Keyspace | GroupKind::Bucket | GroupKind::Cache => {}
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
            let was_complete = |member: &u64| {
                earlier
                    .get(&entry.id)
                    .is_some_and(|it| it.replicas.contains(member) && !it.joining.contains(member))
            };
            let was_leaving =
                |member: &u64| earlier.get(&entry.id).is_some_and(|it| it.leaving.contains(member));
            let leaving = entry.leaving.iter().filter(|member| !was_leaving(member));
            for member in entry
                .replicas
                .iter()
                .chain(leaving)
                .filter(|member| !was_complete(member) && counts(**member))
            {
                left.entry(*member).or_default().take(bytes);
            }
        }
    }
}

/// Returns the members from which a new replica may get the entry's data.
fn holders(entry: &DirectoryEntry) -> impl Iterator<Item = u64> {
    entry.replicas.iter().chain(&entry.leaving).copied().filter(|member| !entry.joining.contains(member))
}
