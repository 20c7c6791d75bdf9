//! Pins: the entries whose members an operator has chosen.
//!
//! The directory itself ignores the balancer's moves of a pinned entry, since a move that was planned before
//! the pin can be applied after it. To replace a member of such an entry, the balancer first unpins it.

use alloc::collections::BTreeSet;

use crate::{Directory, Error, Move, Placement};

impl Directory {
    /// Returns the ids of the pinned entries.
    pub fn pins(&self) -> &BTreeSet<u32> {
        &self.pins
    }

    /// Sets the pinned entries, when a stored directory is loaded.
    pub fn set_pins(&mut self, pins: BTreeSet<u32>) {
        self.pins = pins;
    }

    pub fn is_pinned(&self, id: u32) -> bool {
        self.pins.contains(&id)
    }

    pub(crate) fn pin(&mut self, placed: &Placement, voters: &[u64]) -> Result<(), Error> {
        self.pins.remove(&placed.id);
        self.place(core::slice::from_ref(placed), voters)?;
        self.pins.insert(placed.id);
        Ok(())
    }

    pub(crate) fn unpin(&mut self, moves: &[Move]) {
        for entry in self.keyspaces.values().filter(|entry| moves.contains(&entry.last_move())) {
            self.pins.remove(&entry.id);
        }
    }

    pub(crate) fn forget_removed_pins(&mut self) {
        if !self.pins.is_empty() {
            self.pins = self.iter().map(|(_, entry)| entry.id).filter(|id| self.is_pinned(*id)).collect();
        }
    }
}
