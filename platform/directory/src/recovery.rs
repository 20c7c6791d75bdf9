//! The records that the directory keeps about members that are lost for good.
//!
//! A group that has lost its majority is *rebuilt*: one replica makes itself the only voter, and the others
//! join it again. The directory records which replica that is, so that two replicas never both become the
//! only voter.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::{Directory, DirectoryEntry};

/// The log of a group that is rebuilt from one replica after a loss of quorum continues at the next multiple
/// of this number, far above any replica's index.
const INDEX_STEP: u64 = 1 << 40;

/// An instruction (also called an *order*) to rebuild a group from the replica on `member`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebuild {
    pub member: u64,
    /// The index of the log entry that makes the replica the only voter. The log has a gap before this index,
    /// so every other replica needs a snapshot, and thereby drops any entries that the chosen replica lacks.
    /// The index also shows whether the rebuild has been carried out.
    pub index: u64,
}

impl Rebuild {
    /// Returns the instruction to rebuild a group from the replica on `member`, whose log ends at index
    /// `last`.
    pub fn after(member: u64, last: u64) -> Self {
        Rebuild { member, index: (last / INDEX_STEP + 1).saturating_mul(INDEX_STEP) }
    }

    /// Returns true if the entry at `index`, which follows that at `applied`, is the entry of a rebuild.
    pub fn is_gap(applied: u64, index: u64) -> bool {
        index.is_multiple_of(INDEX_STEP) && index > applied.saturating_add(1)
    }

    /// Returns how often a group was rebuilt from a single replica before its log reached this index.
    pub fn count_before(index: u64) -> u64 {
        index / INDEX_STEP
    }
}

/// Lost members, and instructions to rebuild groups. In a command, this describes one recovery; in the
/// directory, it accumulates all recoveries so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The members that are declared lost. Unlike other former members, they may not even vote on their own
    /// removal from a group. Otherwise they could form a quorum, and keep alive the old version of a group
    /// that has been rebuilt without them.
    pub lost: BTreeSet<u64>,
    /// For each group id, the latest instruction to rebuild that group from one of its replicas.
    pub rebuilds: BTreeMap<u32, Rebuild>,
}

impl Recovery {
    pub fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.rebuilds.is_empty()
    }
}

impl Directory {
    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// Sets the lost members and the instructions to rebuild groups, when a stored directory is loaded.
    pub fn set_recovery(&mut self, recovery: Recovery) {
        self.recovery = recovery;
    }

    /// Removes the lost members, and records the *orders* in `recovery`. An order (`Rebuild`) says that a
    /// group is to be rebuilt from the replica on one member, at a given log index.
    ///
    /// An order is ignored if its member has no replica of the group. It is also ignored if the group already
    /// has an order with the same or a higher index, and that order's member still has its replica. So two
    /// concurrent recoveries cannot split a group.
    pub fn recover(&mut self, recovery: &Recovery) {
        recovery.lost.iter().for_each(|member| self.remove_member(*member));
        self.recovery.lost.extend(&recovery.lost);
        let mut rebuilds = BTreeMap::new();
        for entry in self.keyspaces.values_mut() {
            let known = self.recovery.rebuilds.get(&entry.id);
            let is_due = |new: &&Rebuild| {
                entry.is_held_by(new.member)
                    && known.is_none_or(|known| known.index < new.index || !entry.is_held_by(known.member))
            };
            let new = recovery.rebuilds.get(&entry.id).filter(is_due);
            new.inspect(|new| entry.continue_from(new.member));
            rebuilds.extend(new.or(known).map(|rebuild| (entry.id, *rebuild)));
        }
        self.recovery.rebuilds = rebuilds;
    }

    /// Reduces the directory to one member, which continues alone with all volumes and with the groups for
    /// which `has` returns true. The other groups lose all their replicas but stay in the directory, so that
    /// their blocks are not removed as garbage.
    pub fn continue_alone(&mut self, member: u64, has: impl Fn(u32) -> bool) {
        self.nodes.clear();
        self.pins.clear();
        self.outdated.clear();
        self.caches.memory.retain(|other, _| *other == member);
        self.recovery.rebuilds.clear();
        for (name, entry) in &mut self.keyspaces {
            let is_kept = !crate::GroupKind::of(name).has_consensus() || has(entry.id);
            entry.replicas = is_kept.then_some(member).into_iter().collect();
            entry.settle();
        }
        self.assign_positions();
    }
}

impl DirectoryEntry {
    /// Starts a move in which all other replicas get their data from the one on `member`.
    fn continue_from(&mut self, member: u64) {
        self.earlier.clear();
        self.leaving.retain(|id| *id != member);
        self.replicas.retain(|id| *id != member);
        self.joining = self.replicas.clone();
        self.replicas.push(member);
        self.replicas.sort_unstable();
        self.generation += u64::from(self.generation > 0);
    }
}
