//! Sets of hash slots, and the shards of a cache to which they belong.

use quorate_api::proto::quorate as pb;
use quorate_table::{SLOT_COUNT, key_slot};

pub(crate) const BITMAP_BYTES: usize = SLOT_COUNT as usize / 8;

/// A set of slots as a bitmap, which is also its form in a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slots(pub(crate) Box<[u8; BITMAP_BYTES]>);

impl Slots {
    pub fn none() -> Slots {
        Slots(Box::new([0; BITMAP_BYTES]))
    }

    pub fn all() -> Slots {
        Slots(Box::new([u8::MAX; BITMAP_BYTES]))
    }

    /// Leaves out slots that do not exist.
    pub fn of(ranges: &[pb::SlotRange]) -> Slots {
        let mut slots = Slots::none();
        for slot in ranges.iter().flat_map(|it| it.first..=it.last.min(u32::from(SLOT_COUNT) - 1)) {
            slots.0[slot as usize / 8] |= 1 << (slot % 8);
        }
        slots
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|byte| *byte == 0)
    }

    pub fn has_key(&self, key: &[u8]) -> bool {
        self.contains(key_slot(key))
    }

    pub fn intersection(&self, other: &Slots) -> Slots {
        Slots(Box::new(std::array::from_fn(|at| self.0[at] & other.0[at])))
    }

    /// Removes `other`. Returns false unless all its slots were in the set.
    pub fn remove(&mut self, other: &Slots) -> bool {
        let is_subset = self.intersection(other) == *other;
        self.0.iter_mut().zip(other.0.iter()).for_each(|(byte, removed)| *byte &= !removed);
        is_subset
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u16> {
        (0..SLOT_COUNT).filter(|slot| self.contains(*slot))
    }

    fn contains(&self, slot: u16) -> bool {
        self.0[usize::from(slot) / 8] & (1 << (slot % 8)) != 0
    }
}

/// The groups of a cache. A plain cache has one.
pub struct Layout {
    pub groups: Vec<u32>,
    /// For each slot, an index into `groups`. Empty for a plain cache.
    owners: Vec<usize>,
}

impl Layout {
    pub fn of(cache: &pb::Cache) -> Layout {
        if cache.shards.is_empty() {
            return Layout { groups: vec![cache.id], owners: Vec::new() };
        }
        let mut owners = vec![0; SLOT_COUNT.into()];
        for (index, shard) in cache.shards.iter().enumerate() {
            Slots::of(&shard.slots).iter().for_each(|slot| owners[usize::from(slot)] = index);
        }
        Layout { groups: cache.shards.iter().map(|shard| shard.id).collect(), owners }
    }

    pub fn is_sharded(&self) -> bool {
        !self.owners.is_empty()
    }

    pub(crate) fn index_of(&self, key: &[u8]) -> usize {
        if self.is_sharded() { self.owners[usize::from(key_slot(key))] } else { 0 }
    }
}
