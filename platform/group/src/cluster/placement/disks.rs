//! The file systems of a cluster, as they will be once all moves have ended.
//!
//! A disk's *capacity* is what the replicas on it take, plus its free space. Its *fill* is their part of
//! that. So the files of other programs make a disk smaller, not fuller: moving replicas could never make up
//! for them. Members that share a file system have one disk, so a move between them changes no fill.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::GroupKind;

use crate::FIRST_GROUP;
use crate::cluster::report::DiskSpace;
use crate::cluster::space::Space;

/// Balancing fills no disk beyond this, counting all files.
const MAX_USED_PERCENT: u64 = 85;

#[derive(Clone, Copy)]
pub struct Disk {
    /// 0 if it is not known.
    pub capacity_bytes: f64,
    pub planned_bytes: f64,
    /// The size of the replicas that were not complete here at the time of the measurement.
    pub arriving_bytes: u64,
    headroom_bytes: u64,
}

impl Disk {
    fn new(space: DiskSpace) -> Disk {
        let headroom_bytes = match space.used_bytes.saturating_add(space.free_bytes) {
            0 => u64::MAX,
            total_bytes => (total_bytes / 100 * MAX_USED_PERCENT).saturating_sub(space.used_bytes),
        };
        Disk {
            capacity_bytes: space.free_bytes as f64,
            planned_bytes: 0.0,
            arriving_bytes: 0,
            headroom_bytes,
        }
    }

    pub fn is_known(&self) -> bool {
        self.capacity_bytes > 0.0
    }

    /// Returns the fill in percent, if the disk had `bytes` more.
    pub fn fill_with(&self, bytes: f64) -> f64 {
        100.0 * (self.planned_bytes + bytes) / self.capacity_bytes.max(1.0)
    }

    /// Returns true if `bytes` fit below the limit for balancing. Space that moves will free does not count.
    pub fn has_headroom(&self, bytes: u64) -> bool {
        self.arriving_bytes.saturating_add(bytes) < self.headroom_bytes
    }
}

/// Returns which of a member's two disks has the replicas of a kind.
pub fn side(kind: GroupKind) -> usize {
    usize::from(!kind.has_consensus())
}

/// Returns the disks, and for each of `members` the indexes of its two. Only the first group is planned yet.
pub fn find(space: &Space, members: impl Iterator<Item = u64>) -> (Vec<Disk>, Vec<[usize; 2]>) {
    let sides =
        BTreeMap::from_iter(space.directory.iter().map(|(name, it)| (it.id, side(GroupKind::of(name)))));
    let mut disks = Vec::new();
    let mut known = BTreeMap::new();
    let mut of_members = Vec::new();
    for member in members {
        let measured = space.usage.get(&member);
        let spaces = measured.map(|it| [it.data_disk, it.files_disk]).unwrap_or_default();
        let ids = measured.map(|it| [it.usage.data_disk_id, it.usage.files_disk_id]).unwrap_or_default();
        let totals = spaces.map(|it| it.used_bytes.saturating_add(it.free_bytes));
        let own = [0, 1].map(|side| {
            // Without ids, a member's two folders are taken to share a disk if they report the same size.
            let key = if ids[side] == 0 { Err((member, totals[side])) } else { Ok(ids[side]) };
            *known.entry(key).or_insert_with(|| {
                disks.push(Disk::new(spaces[side]));
                disks.len() - 1
            })
        });
        for (id, bytes) in measured.into_iter().flat_map(|it| &it.usage.bytes) {
            let side = sides.get(id).copied().unwrap_or(0);
            let disk = &mut disks[own[side]];
            disk.capacity_bytes += if totals[side] > 0 { *bytes as f64 } else { 0.0 };
            disk.planned_bytes += if *id == FIRST_GROUP { *bytes as f64 } else { 0.0 };
        }
        of_members.push(own);
    }
    (disks, of_members)
}
