//! Items that wait in one line for each owner, and the order in which the owners are served.
//!
//! An owner joins at the end, and goes there again after its turn. So newcomers cannot keep it waiting.

use alloc::collections::BTreeSet;

use super::records::{MultiMap, Records, Writes};

#[derive(Debug, PartialEq, Eq)]
pub struct Turns<O, I> {
    lines: MultiMap<O, I>,
    /// Only owners that have items have a turn.
    turns: Records<O, u64>,
    order: BTreeSet<(u64, O)>,
}

impl<O, I> Default for Turns<O, I> {
    fn default() -> Self {
        Turns { lines: MultiMap::default(), turns: Records::default(), order: BTreeSet::new() }
    }
}

impl<O: Copy + Ord + Into<u64>, I: Copy + Ord + Into<u64>> Turns<O, I> {
    /// Returns the owner whose turn it is.
    pub fn next(&self) -> Option<O> {
        self.order.first().map(|(_, owner)| *owner)
    }

    pub fn has(&self, owner: O) -> bool {
        self.turns.get(owner).is_some()
    }

    /// The id of a new owner's item serves as its turn.
    pub fn push(&mut self, owner: O, item: I) {
        self.lines.insert(owner, item);
        if !self.has(owner) {
            self.join(owner, item.into());
        }
    }

    pub fn first(&self, owner: O) -> Option<I> {
        self.lines.first(owner)
    }

    pub fn pop(&mut self, owner: O) -> Option<I> {
        let item = self.first(owner)?;
        self.lines.remove(owner, item);
        if self.lines.count(owner) == 0 {
            self.leave(owner);
        }
        Some(item)
    }

    /// Moves an owner to the end, if it has items left. `turn` must be a new id.
    pub fn end_turn(&mut self, owner: O, turn: u64) {
        if self.has(owner) {
            self.leave(owner);
            self.join(owner, turn);
        }
    }

    /// Sets a stored turn. Returns false if the owner has no items.
    pub fn load(&mut self, owner: O, turn: u64) -> bool {
        self.end_turn(owner, turn);
        self.has(owner)
    }

    pub fn mark_stored(&mut self) {
        self.turns.mark_stored();
    }

    /// The items are not written: their own records name their owners.
    pub fn flush(&mut self, kind: u8, writes: &mut Writes) {
        self.turns.flush(kind, writes);
    }

    fn join(&mut self, owner: O, turn: u64) {
        self.turns.insert(owner, turn);
        self.order.insert((turn, owner));
    }

    fn leave(&mut self, owner: O) {
        self.order.remove(&(self.turns.remove(owner), owner));
    }
}
