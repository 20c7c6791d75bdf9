//! Counts the keys and the memory of each hash slot. Only the first database of a shard has a census.
//!
//! A cache may become a shard while it is full and in use, so its keys are counted a few at a time.

use alloc::vec::Vec;

use crate::hash_slots::{SLOT_COUNT, SlotSet, key_slot};
use crate::hashing::cursor_of;

const BLOCK_SLOTS: usize = 128;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub keys: usize,
    pub bytes: usize,
}

#[derive(Default)]
pub(crate) struct Census {
    /// The keys before this scan cursor are counted.
    pub cursor: u64,
    /// This is empty until the first key is counted.
    by_slot: Vec<Usage>,
    /// The sums of consecutive slots, which make a long range cheap to add up.
    by_block: Vec<Usage>,
}

impl Census {
    /// Returns the slot of a key, if the key is counted.
    #[inline]
    pub fn slot_of(&self, hash: u64, key: &[u8]) -> Option<u16> {
        (cursor_of(hash) < self.cursor).then(|| key_slot(key))
    }

    pub fn replace(&mut self, slot: u16, old: Usage, new: Usage) {
        if self.by_slot.is_empty() {
            self.by_slot = [Usage::default()].repeat(SLOT_COUNT.into());
            self.by_block = [Usage::default()].repeat(self.by_slot.len() / BLOCK_SLOTS);
        }
        let slot = usize::from(slot);
        for usage in [&mut self.by_slot[slot], &mut self.by_block[slot / BLOCK_SLOTS]] {
            usage.keys = usage.keys - old.keys + new.keys;
            usage.bytes = usage.bytes - old.bytes + new.bytes;
        }
    }

    pub fn usage(&self, slots: &SlotSet) -> Usage {
        let mut sum = Usage::default();
        for range in slots.ranges() {
            let mut slot = usize::from(range.start);
            let end = usize::from(range.end).min(self.by_slot.len());
            while slot < end {
                let is_block = slot.is_multiple_of(BLOCK_SLOTS) && slot + BLOCK_SLOTS <= end;
                let usage = if is_block { self.by_block[slot / BLOCK_SLOTS] } else { self.by_slot[slot] };
                sum.keys += usage.keys;
                sum.bytes += usage.bytes;
                slot += if is_block { BLOCK_SLOTS } else { 1 };
            }
        }
        sum
    }

    pub fn occupied(&self) -> SlotSet {
        SlotSet::choose(&mut (0..self.by_slot.len() as u16), &|slot| self.by_slot[usize::from(slot)].keys > 0)
    }

    pub fn memory(&self) -> usize {
        size_of_val(&self.by_slot[..])
    }
}
