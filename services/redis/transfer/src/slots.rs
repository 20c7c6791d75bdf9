//! Sets of hash slots, and the shards of a cache to which they belong.

use quorate_api::proto::quorate as pb;
use quorate_table::{SLOT_COUNT, SlotSet, key_slot};

/// Takes ranges in any order, and leaves out slots that do not exist.
pub fn slot_set(ranges: &[pb::SlotRange]) -> SlotSet {
    let mut is_listed = vec![false; SLOT_COUNT.into()];
    slots_in(ranges).for_each(|slot| is_listed[slot] = true);
    SlotSet::from_fn(&|slot| is_listed[usize::from(slot)])
}

fn slots_in(ranges: &[pb::SlotRange]) -> impl Iterator<Item = usize> {
    ranges.iter().flat_map(|it| it.first as usize..=(it.last as usize).min(usize::from(SLOT_COUNT) - 1))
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
            slots_in(&shard.slots).for_each(|slot| owners[slot] = index);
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
