//! What the planner knows of the members, and what follows from that for a single directory entry.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use quorate_kv::{Directory, DirectoryEntry, GroupKind, Members};

use crate::GroupId;
use crate::cluster::space::Space;

/// Why a move cannot finish at present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// This member must take or confirm data, and is down.
    Down(u64),
    /// This member must take or confirm data, and its disk is full or has failed.
    Full(u64),
    /// Too few of the members with the data are up.
    NoSource,
    /// The move cannot begin, because every member that could take the replica is full.
    NoRoom,
}

/// The replicas that have stopped replicating because their members are low on space.
#[derive(Debug, Default)]
pub struct Withdrawals {
    /// The members that have withdrawn a replica of any group.
    from_groups: BTreeSet<u64>,
    /// The members that take no blocks, which may have a disk of their own.
    from_volumes: BTreeSet<u64>,
    /// The replicas that have been withdrawn for so long that they are replaced.
    pub lasting: BTreeSet<(u64, GroupId)>,
}

impl Withdrawals {
    /// Takes the withdrawn replicas by member and id. None of them is lasting yet.
    pub fn new(directory: &Directory, replicas: impl Iterator<Item = (u64, GroupId)>) -> Self {
        let volumes = Vec::from_iter(directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume.id));
        let mut withdrawals = Withdrawals::default();
        for (member, id) in replicas {
            match volumes.contains(&id) {
                true => withdrawals.from_volumes.insert(member),
                false => withdrawals.from_groups.insert(member),
            };
        }
        withdrawals
    }
}

#[derive(Clone, Copy)]
pub struct Situation<'a> {
    pub members: &'a Members,
    pub directory: &'a Directory,
    pub is_up: &'a dyn Fn(u64) -> bool,
    /// Returns true if a member has been down for so long that its replicas are replaced.
    pub is_dead: &'a dyn Fn(u64) -> bool,
    /// Without a measurement, all disks have room.
    pub space: Option<&'a Space>,
    pub withdrawals: &'a Withdrawals,
}

impl Situation<'_> {
    pub fn is_full(&self, kind: GroupKind, member: u64) -> bool {
        self.would_withdraw(kind, member) || self.space.is_some_and(|space| space.is_full(kind, member))
    }

    /// Returns true if a member would withdraw a new replica, too. A measurement need not show that: topics
    /// need more than the reserve, and the log may have a disk of its own.
    pub fn would_withdraw(&self, kind: GroupKind, member: u64) -> bool {
        let Withdrawals { from_groups, from_volumes, .. } = &self.withdrawals;
        let withdrawing = if kind.has_consensus() { from_groups } else { from_volumes };
        kind.withdraws_when_low_on_space() && withdrawing.contains(&member)
    }

    /// Returns true if the entry's replica has recently not fit on `member`.
    pub fn is_misfit(&self, entry: &DirectoryEntry, member: u64) -> bool {
        self.space.is_some_and(|space| space.misfits.contains(&(member, entry.id)))
    }

    pub fn is_lastingly_withdrawn(&self, entry: &DirectoryEntry, member: u64) -> bool {
        self.withdrawals.lasting.contains(&(member, entry.id))
    }

    /// Returns true if a member takes no part because of its disk, but would if the group needed its vote.
    pub fn is_standby(&self, entry: &DirectoryEntry, member: u64) -> bool {
        self.withdrawals.from_groups.contains(&member)
            && !self.directory.is_drained(member)
            && !entry.joining.contains(&member)
    }

    /// Returns why a member cannot take data now.
    pub fn obstacle_at(&self, kind: GroupKind, member: u64) -> Option<Obstacle> {
        match (self.is_up)(member) {
            true => self.is_full(kind, member).then_some(Obstacle::Full(member)),
            false => Some(Obstacle::Down(member)),
        }
    }

    /// Returns why the move of an unsettled entry cannot finish.
    pub fn obstacle(&self, kind: GroupKind, entry: &DirectoryEntry) -> Option<Obstacle> {
        // A member that leaves a volume waits until every replica has confirmed its blocks.
        let is_handed_over =
            !kind.has_consensus() && entry.leaving.iter().any(|member| (self.is_up)(*member));
        let needed = if is_handed_over { &entry.replicas } else { &entry.joining };
        let voters = entry.sources().count().min(entry.replicas.len());
        // The blocks of a full member can still be read.
        let has_source = match kind.has_consensus() {
            true => self.live_copies(entry) > voters / 2,
            false => entry.sources().filter(|id| (self.is_up)(*id)).count() >= self.needed_sources(entry),
        };
        let at_member = needed.iter().find_map(|member| self.obstacle_at(kind, *member));
        // Only the owners' lists show that a volume can do without the blocks of a member that is down.
        let absent = entry.leaving.iter().find(|member| !kind.has_consensus() && !(self.is_up)(**member));
        let awaited = || absent.filter(|_| self.has_owner_without_quorum()).map(|id| Obstacle::Down(*id));
        at_member.or((!has_source).then_some(Obstacle::NoSource)).or_else(awaited)
    }

    fn has_owner_without_quorum(&self) -> bool {
        let kinds = GroupKind::ALL.into_iter().filter(|kind| kind.owns_blobs());
        let mut owners = kinds.flat_map(|kind| self.directory.of_kind(kind));
        owners.any(|(_, it)| it.sources().filter(|id| (self.is_up)(*id)).count() <= it.sources().count() / 2)
    }

    /// Returns the number of replicas that together have all data: 1, except in a coded volume.
    pub fn needed_sources(&self, entry: &DirectoryEntry) -> usize {
        self.directory.coded_volume(entry.id).map_or(1, |coded| coded.code.data().into())
    }

    pub fn live_copies(&self, entry: &DirectoryEntry) -> usize {
        entry.sources().filter(|id| (self.is_up)(*id) && !self.is_lastingly_withdrawn(entry, *id)).count()
    }

    /// Returns true if the entry is moving to `member`, and that move should be recalled.
    pub fn is_failed_target(&self, kind: GroupKind, entry: &DirectoryEntry, member: u64) -> bool {
        entry.joining.contains(&member)
            && ((self.is_dead)(member) || self.directory.is_drained(member) || self.is_full(kind, member))
    }

    /// Returns true if the planner may choose members for an entry that should have `wanted` replicas.
    ///
    /// A move in progress is planned again only if one of its members has failed or is missing. It needs a
    /// generation, or a late report could settle the new move. And one of its members must be up, or no
    /// other target could finish either. A joining one suffices: it may have the only live copy.
    pub fn can_plan(&self, kind: GroupKind, entry: &DirectoryEntry, wanted: usize) -> bool {
        if entry.is_settled() {
            return !kind.has_consensus() || !entry.replicas.is_empty();
        }
        let has_failed = |member: &u64| {
            (self.is_dead)(*member)
                || self.is_lastingly_withdrawn(entry, *member)
                || self.is_failed_target(kind, entry, *member)
        };
        let is_due = entry.replicas.len() < wanted || entry.replicas.iter().any(has_failed);
        let mut members = entry.replicas.iter().chain(&entry.leaving);
        is_due && entry.generation > 0 && members.any(|member| (self.is_up)(*member))
    }

    /// Returns true if the replica on `member` may move although it need not. The other replicas must be
    /// well, or the move could stall.
    pub fn can_improve(&self, kind: GroupKind, entry: &DirectoryEntry, member: u64) -> bool {
        let is_well = |other: &u64| *other == member || self.obstacle_at(kind, *other).is_none();
        entry.is_settled()
            && !self.directory.is_pinned(entry.id)
            && entry.replicas.iter().all(is_well)
            && (self.is_up)(member)
    }

    /// Ranks a replica: a complete one is worth more than one that is joining, and then one that is up.
    pub fn value(&self, entry: &DirectoryEntry, member: u64) -> u8 {
        let is_up = (self.is_up)(member) && !self.is_lastingly_withdrawn(entry, member);
        2 * u8::from(!entry.joining.contains(&member)) + u8::from(is_up)
    }
}
