//! Decides how many volumes a cluster has, and what share of the uploads each of them gets.
//!
//! Data moves in whole volumes. So an even spread needs many more volumes than members, and each must be
//! small beside a disk. Volumes are added, and never split or removed: a blob's id names its volume, so no
//! block moves when their number changes.
//!
//! A volume is *sealed* while it, or a position of its coded volume, exceeds a twentieth of its smallest
//! disk. It then has the weight 0, and another volume is added in its place. The other weights aim at filling
//! all disks at the same time.
//!
//! Weights are only advice, and are not stored. Every replica accepts the blocks of a sealed volume.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_directory::{Directory, DirectoryEntry, MAX_KEYSPACES};

/// The number of volumes for each member that are not sealed.
pub const VOLUMES_PER_MEMBER: usize = 10;

/// Volumes are entries of the directory, and must leave most of it to keyspaces and buckets.
pub const MAX_VOLUMES: usize = 2_048;

/// The weight of the volumes with the most room, and of those that have not been measured.
pub const MAX_WEIGHT: u8 = u8::MAX;

/// The number of volumes of the maximum size that fill a disk.
const VOLUMES_PER_DISK: u64 = 20;

/// Sealing multiplies the number of volumes by at most this. Otherwise one tiny disk would exhaust them.
const MAX_SEALING_FACTOR: usize = 3;

/// No volume is added to a directory of this size. Its last entries are left to users.
const MAX_ENTRIES: usize = MAX_KEYSPACES - MAX_KEYSPACES / 10;

/// The space for blocks on one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// It is 0 if the file system does not report its size.
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// The size of each volume on this disk, by id.
    pub volume_bytes: BTreeMap<u32, u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The number of volumes to add.
    pub added: usize,
    /// The weights below [`MAX_WEIGHT`], by the volume's id.
    pub weights: BTreeMap<u32, u8>,
}

/// Plans for `per_member` open volumes for each member, and for at least `initial` in all. `disks` has the
/// members that have answered. A cluster without volumes gets none. Nor is any added while a replica is away:
/// it would be placed without that zone, and would draw all uploads.
pub fn plan(directory: &Directory, disks: &BTreeMap<u64, Disk>, initial: usize, per_member: usize) -> Plan {
    let volumes = directory.plain_volumes().map(|(_, volume)| volume);
    let (sealed, open): (Vec<_>, Vec<_>) = volumes.partition(|volume| {
        let coded = directory.coded_from(volume.id).filter_map(|id| directory.volume(id));
        [*volume].into_iter().chain(coded).any(|it| is_large(it, disks))
    });
    let count = sealed.len() + open.len();
    let members = disks.keys().filter(|member| !directory.is_drained(**member)).count();
    let wanted = initial.max(members.saturating_mul(per_member));
    let is_due = count > 0 && open.iter().flat_map(|it| &it.replicas).all(|it| disks.contains_key(it));
    let limit = wanted.saturating_mul(MAX_SEALING_FACTOR).min(MAX_VOLUMES);
    let room = limit.saturating_sub(count).min(MAX_ENTRIES.saturating_sub(directory.limited_len()));
    let mut weights = weigh(&open, disks);
    weights.extend(sealed.iter().map(|volume| (volume.id, 0)));
    Plan { added: if is_due { wanted.saturating_sub(open.len()).min(room) } else { 0 }, weights }
}

/// Returns the disks of a volume's replicas whose sizes are known, each with its member.
fn disks_of<'d>(
    volume: &'d DirectoryEntry,
    disks: &'d BTreeMap<u64, Disk>,
) -> impl Iterator<Item = (u64, &'d Disk)> {
    let known = volume.replicas.iter().filter_map(move |member| Some((*member, disks.get(member)?)));
    known.filter(|(_, disk)| disk.total_bytes > 0)
}

fn is_large(volume: &DirectoryEntry, disks: &BTreeMap<u64, Disk>) -> bool {
    let holders = volume.replicas.iter().chain(&volume.leaving);
    let sizes = holders.filter_map(|member| disks.get(member)?.volume_bytes.get(&volume.id));
    let bytes = sizes.copied().max().unwrap_or(0);
    disks_of(volume, disks).any(|(_, disk)| bytes > disk.total_bytes / VOLUMES_PER_DISK)
}

/// Divides each disk's free space among its open volumes. A volume's weight is proportional to the harmonic
/// mean of its shares, which follows the fullest disk without ignoring the others.
fn weigh(open: &[&DirectoryEntry], disks: &BTreeMap<u64, Disk>) -> BTreeMap<u32, u8> {
    let mut counts = BTreeMap::<u64, u128>::new();
    for member in open.iter().flat_map(|volume| &volume.replicas) {
        *counts.entry(*member).or_default() += 1;
    }
    // A cost is the reciprocal of a share, with 64 fractional bits. It is at least 1.
    let mut costs = Vec::new();
    for volume in open {
        let sum: u128 = disks_of(volume, disks)
            .map(|(member, disk)| (counts[&member] << 64) / u128::from(disk.free_bytes.max(1)))
            .sum();
        costs.extend(sum.checked_div(disks_of(volume, disks).count() as u128).map(|cost| (volume.id, cost)));
    }
    let least = costs.iter().map(|(_, cost)| *cost).min().unwrap_or(1);
    let weights =
        costs.into_iter().map(|(id, cost)| (id, (least * u128::from(MAX_WEIGHT)).div_ceil(cost) as u8));
    weights.filter(|(_, weight)| *weight < MAX_WEIGHT).collect()
}

/// Chooses one of these volumes with a probability proportional to its weight. If all are sealed, each is
/// equally likely. `draw` is a random number or a counter.
pub fn choose(volumes: &[(u32, u8)], draw: u64) -> Option<u32> {
    let (_, first) = volumes.first()?;
    if volumes.iter().all(|(_, weight)| weight == first) {
        return Some(volumes[(draw % volumes.len() as u64) as usize].0);
    }
    let total: u128 = volumes.iter().map(|(_, weight)| u128::from(*weight)).sum();
    // Fibonacci hashing spreads consecutive draws evenly.
    let point = (u128::from(draw.wrapping_mul(0x9e37_79b9_7f4a_7c15)) * total) >> 64;
    let mut sum = 0;
    volumes.iter().find_map(|(id, weight)| {
        sum += u128::from(*weight);
        (point < sum).then_some(*id)
    })
}
