//! The slots that are left out of the index because a read of their pack's table has failed.
//!
//! Such a failure proves nothing about the blocks. So their pack is neither deleted nor named in a manifest,
//! and [`Blocks::load`](crate::Blocks::load) reads its table again until each slot is resolved.

use std::sync::Arc;

use quorate_wal::Disk;

use super::slots::SlotSet;
use super::{Index, subtract};
use crate::format::{Key, Location, PackName};

#[derive(Default)]
pub(super) struct Unread {
    slots: SlotSet,
    /// Those of `slots` that have been listed. Their bytes still count, since only a slot has their number.
    counted: SlotSet,
}

impl<D: Disk> Index<D> {
    /// Records a slot that has not been listed since the start.
    pub fn add_unread(&mut self, number: u32, slot: u32) {
        self.unread.entry(number).or_default().slots.insert(slot);
    }

    /// Records a slot that has just ceased to be live.
    pub(super) fn add_given_up(&mut self, number: u32, slot: u32) {
        self.add_unread(number, slot);
        self.unread.entry(number).or_default().counted.insert(slot);
    }

    pub fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    pub fn unread_packs(&self) -> Vec<PackName> {
        self.unread.keys().filter_map(|number| self.pack(*number)).collect()
    }

    /// Returns a pack's unread slots in ascending order.
    pub fn unread_slots(&self, number: u32) -> Vec<u32> {
        self.unread.get(&number).map_or_else(Vec::new, |unread| unread.slots.iter().collect())
    }

    /// Records that a slot has been read, and has this block. Returns false if it was not unread.
    pub fn resolve_block(&mut self, key: &Key, location: Location) -> bool {
        let Some(unread) = self.unread.get(&location.pack).filter(|it| it.slots.contains(location.slot))
        else {
            return false;
        };
        if unread.counted.contains(location.slot) {
            subtract(&mut self.bytes_by_prefix, key, location);
            self.change_pack(location.pack, |pack| {
                subtract(&mut Arc::make_mut(&mut pack.content).bytes_by_prefix, key, location)
            });
        }
        self.resolve_slot(location.pack, location.slot);
        true
    }

    /// Records that a slot has been read.
    pub fn resolve_slot(&mut self, number: u32, slot: u32) {
        let Some(unread) = self.unread.get_mut(&number) else { return };
        unread.slots.remove(slot);
        if unread.slots.is_empty() {
            self.unread.remove(&number);
        }
    }
}
