//! The model of the members: their disks, and how they copy and remove replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_group::cluster::report::{DiskSpace, Usage};
use quorate_group::cluster::space::{Measured, Room, Space};
use quorate_kv::{Directory, DirectoryChange, DirectoryEntry, GroupKind, Move};

use super::PlacementWorld;
use crate::plant::Plant;

/// The size of a complete replica. Only those of volumes take space.
pub const REPLICA_BYTES: u64 = 100;

const RESERVE_BYTES: u64 = REPLICA_BYTES;

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Host {
    pub is_up: bool,
    pub capacity_bytes: u64,
    /// True while other files take all free space.
    pub is_filled: bool,
    /// The balancer may avoid such a member for longer than the faults last.
    pub was_filled: bool,
}

impl Host {
    pub const LARGE: Host =
        Host { is_up: true, capacity_bytes: 1 << 40, is_filled: false, was_filled: false };
}

/// The true state of one entry's replicas.
#[derive(Debug)]
pub struct Copies {
    pub kind: GroupKind,
    /// The members of the last finished move. The entry depends on their replicas.
    pub voters: Vec<u64>,
    /// How much of the data each member has.
    pub bytes: BTreeMap<u64, u64>,
    /// The generation of the last finished move.
    pub reported: u64,
}

impl PlacementWorld {
    pub(super) fn used_bytes(&self) -> BTreeMap<u64, u64> {
        let mut used = BTreeMap::from_iter(self.hosts.keys().map(|member| (*member, 0)));
        let volumes = self.copies.values().filter(|copies| copies.kind == GroupKind::Volume);
        volumes
            .flat_map(|volume| &volume.bytes)
            .for_each(|(id, bytes)| *used.entry(*id).or_default() += bytes);
        used
    }

    pub(super) fn measure(&self, members: &[u64]) -> Space {
        let mut block_bytes = self.used_bytes();
        block_bytes.retain(|member, _| members.contains(member));
        let measured = |(member, used): (&u64, &u64)| {
            let host = self.hosts[member];
            let free_bytes = if host.is_filled { 0 } else { host.capacity_bytes.saturating_sub(*used) };
            let disk = DiskSpace { used_bytes: host.capacity_bytes - free_bytes, free_bytes };
            let volumes = self.copies.iter().filter(|(_, copies)| copies.kind == GroupKind::Volume);
            let bytes = volumes.filter_map(|(id, copies)| Some((*id, *copies.bytes.get(member)?))).collect();
            (
                *member,
                Measured { data_disk: disk, files_disk: disk, usage: Usage { bytes, ..Usage::default() } },
            )
        };
        let usage = BTreeMap::from_iter(block_bytes.iter().map(measured));
        let rooms = BTreeMap::from_iter(
            usage.iter().map(|(id, it)| (*id, Room::new(it.files_disk.free_bytes, RESERVE_BYTES))),
        );
        let mut directory = self.directory();
        if self.base.env.plant == Some(Plant::SpaceCountedTwice) {
            let all = directory.iter().map(|(_, it)| Move { id: it.id, generation: it.generation }).collect();
            Arc::make_mut(&mut directory).change(&DirectoryChange::SettleMoves(all), &[]).expect("a report");
        }
        Space {
            directory,
            for_groups: rooms.clone(),
            for_volumes: rooms,
            block_bytes,
            usage,
            ..Space::default()
        }
    }

    /// Returns true if a member's replicas of this kind take no new data.
    pub(super) fn has_withdrawn(&self, member: u64, kind: GroupKind) -> bool {
        let host = self.hosts[&member];
        host.is_up && host.is_filled && !matches!(kind, GroupKind::Keyspace | GroupKind::Bucket)
    }

    pub(super) fn reported_withdrawals(&self) -> Vec<(u64, u32)> {
        let mut withdrawn = Vec::new();
        for (name, entry) in self.directory().iter() {
            let kind = GroupKind::of(name);
            if kind.has_consensus() || self.base.env.plant != Some(Plant::FullMemberKeepsVolumes) {
                let members = entry.replicas.iter().chain(&entry.leaving);
                withdrawn
                    .extend(members.filter(|id| self.has_withdrawn(**id, kind)).map(|id| (*id, entry.id)));
            }
        }
        withdrawn
    }

    /// Returns the directory as the planted bug shows it to the balancer.
    pub(super) fn directory_for_balancer(&self) -> Arc<Directory> {
        let mut directory = self.directory();
        match self.base.env.plant {
            Some(Plant::MoveNeverRecalled) => {
                Arc::make_mut(&mut directory).generations_mut().for_each(|it| *it = 0)
            }
            Some(Plant::ZonesHidden) => {
                for member in self.hosts.keys().copied() {
                    let change = DirectoryChange::Zone { member, zone: String::new() };
                    Arc::make_mut(&mut directory).change(&change, &[]).expect("a zone");
                }
            }
            Some(Plant::FormerTargetIsSource) => {
                Arc::make_mut(&mut directory).earlier_mut().for_each(Vec::clear)
            }
            _ => {}
        }
        directory
    }

    pub(super) fn plant_in_recalls(&mut self, change: &DirectoryChange) {
        let DirectoryChange::Place(placed) = change else { return };
        let directory = self.directory();
        let entries = directory.iter().map(|(_, entry)| entry);
        for entry in entries.filter(|entry| !entry.is_settled() && placed.iter().any(|it| it.id == entry.id))
        {
            match self.base.env.plant {
                Some(Plant::RecallDropsSource) => self.remove_copies(entry, |id| entry.leaving.contains(&id)),
                Some(Plant::LateReportSettlesRecall) => {
                    self.reports.iter_mut().filter(|it| it.id == entry.id).for_each(|it| it.generation += 1);
                }
                _ => {}
            }
        }
    }

    pub(super) fn deliver_reports(&mut self) {
        let arrived = Vec::from_iter(self.reports.extract_if(.., |_| self.random.percent(70)));
        if !arrived.is_empty() {
            self.change(DirectoryChange::SettleMoves(arrived));
        }
    }

    /// Returns true if new replicas can get the data: from any copy of a volume, or from a group's majority.
    pub(super) fn has_source(&self, copies: &Copies) -> bool {
        let needed = if copies.kind.has_consensus() { copies.voters.len() / 2 + 1 } else { 1 };
        copies.voters.iter().filter(|member| self.is_up(**member)).count() >= needed
    }

    pub(super) fn copy_and_remove(&mut self) {
        for (_, entry) in self.directory().iter() {
            if self.has_source(&self.copies[&entry.id]) {
                self.copy(entry);
            }
            self.remove_copies(entry, |member| !entry.is_held_by(member));
        }
        for (member, used) in self.used_bytes() {
            let capacity = self.hosts[&member].capacity_bytes;
            if used > capacity {
                let detail = format!("member {member} is sent {used} bytes, but its disk holds {capacity}");
                self.base.env.checks.fail("SpaceKept", detail);
            }
        }
    }

    fn copy(&mut self, entry: &DirectoryEntry) {
        let copies = self.copies.get_mut(&entry.id).expect("every entry is modelled");
        let can_write = |member: &u64| self.hosts[member].is_up && !self.hosts[member].is_filled;
        for member in entry.joining.iter().copied().filter(can_write) {
            let bytes = copies.bytes.entry(member).or_default();
            if *bytes < REPLICA_BYTES {
                *bytes = REPLICA_BYTES.min(*bytes + self.random.between(20, 70));
                self.changed_at = self.now;
            }
        }
        // A group waits only for its learners. A voter that a recall has brought back needs no room.
        let is_voter = |member: &u64| copies.kind.has_consensus() && copies.voters.contains(member);
        let is_complete = |member: &u64| {
            (is_voter(member) && self.hosts[member].is_up)
                || (can_write(member) && copies.bytes[member] == REPLICA_BYTES)
        };
        if copies.reported < entry.generation
            && !entry.replicas.is_empty()
            && entry.joining.iter().all(is_complete)
        {
            copies.voters.clone_from(&entry.replicas);
            copies.reported = entry.generation;
            self.reports.push(Move { id: entry.id, generation: entry.generation });
        }
    }

    fn remove_copies(&mut self, entry: &DirectoryEntry, is_removed: impl Fn(u64) -> bool) {
        let copies = self.copies.get_mut(&entry.id).expect("every entry is modelled");
        for (member, _) in
            copies.bytes.extract_if(.., |member, _| is_removed(*member) && self.hosts[member].is_up)
        {
            self.base.env.stats.moves += 1;
            if copies.voters.contains(&member) {
                let detail =
                    format!("member {member}, one of {:?}, removes its replica of {entry:?}", copies.voters);
                self.base.env.checks.fail("CopyKept", detail);
            }
        }
    }
}
