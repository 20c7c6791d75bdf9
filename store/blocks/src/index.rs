//! The blocks that are held, in memory: 40 bytes for each in a B-tree, about 60 with its slack.

use std::collections::BTreeMap;

use crate::format::{Key, Location, PackName};

/// What is held. `bytes` is the blocks' total length, without padding and tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub blocks: u64,
    pub bytes: u64,
}

#[derive(Default)]
pub(crate) struct Index {
    blocks: BTreeMap<Key, Location>,
    /// Every pack on the disk, with the number of its blocks.
    packs: BTreeMap<u32, (PackName, u32)>,
    bytes: u64,
}

impl Index {
    pub fn get(&self, key: &Key) -> Option<(PackName, Location)> {
        let location = *self.blocks.get(key)?;
        Some((self.pack(location.pack)?, location))
    }

    pub fn keys(&self, from: Key, limit: usize) -> Vec<Key> {
        self.blocks.range(from..).take(limit).map(|(key, _)| *key).collect()
    }

    pub fn usage(&self) -> Usage {
        Usage { blocks: self.blocks.len() as u64, bytes: self.bytes }
    }

    /// The key must not be held.
    pub fn insert(&mut self, key: Key, location: Location) {
        self.blocks.insert(key, location);
        self.bytes += u64::from(location.length);
        self.packs.entry(location.pack).and_modify(|(_, blocks)| *blocks += 1);
    }

    pub fn remove(&mut self, key: &Key) -> Option<Location> {
        let location = self.blocks.remove(key)?;
        self.bytes -= u64::from(location.length);
        self.packs.entry(location.pack).and_modify(|(_, blocks)| *blocks -= 1);
        Some(location)
    }

    /// Returns false, and removes nothing, if the key is no longer at this location.
    pub fn remove_at(&mut self, key: &Key, location: Location) -> bool {
        self.blocks.get(key) == Some(&location) && self.remove(key).is_some()
    }

    pub fn pack(&self, number: u32) -> Option<PackName> {
        self.packs.get(&number).map(|(name, _)| *name)
    }

    pub fn add_pack(&mut self, name: PackName) {
        self.packs.insert(name.number, (name, 0));
    }

    /// Forgets a pack if it has no blocks. Returns true to the one caller that must then delete it.
    pub fn remove_pack_if_empty(&mut self, number: u32) -> bool {
        matches!(self.packs.get(&number), Some((_, 0))) && self.packs.remove(&number).is_some()
    }
}
