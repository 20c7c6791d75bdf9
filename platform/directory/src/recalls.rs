//! Recalls: moves that begin before the last one has settled.
//!
//! The former target of a recalled move is `leaving`, like the source, but it may be empty. It cannot simply
//! be dropped: it may have acknowledged blocks, or have become a voter. So from cluster level 7 on, an entry
//! keeps its [earlier placements](DirectoryEntry::earlier) until a move settles.

use alloc::vec::Vec;

use crate::{Directory, DirectoryEntry, Move};

impl DirectoryEntry {
    /// Returns the members that had all data when the moves in progress began. Below level 7, this includes
    /// the former targets.
    pub fn sources(&self) -> impl Iterator<Item = u64> {
        self.replicas.iter().chain(&self.leaving).copied().filter(|member| self.is_source(*member))
    }

    /// Returns true if `member` is one of the [`sources`](Self::sources).
    pub fn is_source(&self, member: u64) -> bool {
        match self.earlier.first() {
            Some(sources) => sources.contains(&member),
            None => self.is_held_by(member) && !self.joining.contains(&member),
        }
    }

    /// Returns each set of members of which a majority may have acknowledged a block: the sources, the
    /// placements that were recalled, and the present one.
    pub fn placements(&self) -> Vec<Vec<u64>> {
        let recalled = self.earlier.iter().skip(1).filter(|members| !members.is_empty()).cloned();
        [self.sources().collect()].into_iter().chain(recalled).chain([self.replicas.clone()]).collect()
    }

    /// Records the move in progress, before another replaces it.
    pub(crate) fn recall(&mut self) {
        if self.earlier.is_empty() {
            self.earlier = [self.sources().collect()].into();
        }
        if !self.earlier.contains(&self.replicas) {
            self.earlier.push(self.replicas.clone());
        }
    }
}

impl Directory {
    /// Returns the [earlier placements](DirectoryEntry::earlier) of every entry, in the order of their names.
    pub fn earlier_mut(&mut self) -> impl Iterator<Item = &mut Vec<Vec<u64>>> {
        self.keyspaces.values_mut().map(|entry| &mut entry.earlier)
    }

    pub(crate) fn set_sources(&mut self, during: Move, voters: &[u64]) {
        let entry = self.keyspaces.values_mut().find(|entry| entry.last_move() == during);
        if let Some(entry) = entry.filter(|entry| !entry.earlier.is_empty()) {
            entry.earlier = [voters.iter().copied().filter(|id| entry.is_held_by(*id)).collect()].into();
        }
    }
}
