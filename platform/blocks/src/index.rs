//! The in-memory index of the stored blocks: 40 bytes per block in a B-tree, about 60 with the tree's
//! overhead. A block that is in this index is called *listed*.

use std::collections::BTreeMap;

use crate::format::{Key, Location, PackName};

/// The number and size of the blocks in the index, including blocks that are marked as unreliable. `bytes` is
/// the blocks' total length, without padding and without the slot tables of the pack files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub blocks: u64,
    pub bytes: u64,
}

/// The reason why a block in the index is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// A read of the block has failed, with an I/O error or a wrong checksum.
    Unread,
    /// The block was among the last blocks written before a restart. It could not be checked and synced after
    /// the restart, so it may exist only in the page cache.
    Unsynced,
}

struct PackEntry {
    name: PackName,
    blocks: u32,
    /// True if the pack file must never be deleted, because it may hold blocks that could not be loaded into
    /// the index.
    is_pinned: bool,
    /// The pack's file was found to be gone.
    has_vanished: bool,
}

#[derive(Default)]
pub(crate) struct Index {
    blocks: BTreeMap<Key, Location>,
    doubts: BTreeMap<Key, Doubt>,
    /// Every pack that is loaded.
    packs: BTreeMap<u32, PackEntry>,
    /// The old copies of blocks that have since been rewritten durably. These copies stay in this list until
    /// a writer frees their space.
    replaced: Vec<(PackName, Location)>,
    bytes: u64,
    /// The bytes of the blocks by the first four bytes of their keys. No value is 0.
    bytes_by_prefix: BTreeMap<u32, u64>,
}

fn prefix_of(key: &Key) -> u32 {
    u32::from_be_bytes([key[0], key[1], key[2], key[3]])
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

    pub fn bytes_by_prefix(&self) -> BTreeMap<u32, u64> {
        self.bytes_by_prefix.clone()
    }

    pub fn is_sound(&self, key: &Key) -> bool {
        self.blocks.contains_key(key) && !self.doubts.contains_key(key)
    }

    pub fn is_at(&self, key: &Key, location: Location) -> bool {
        self.blocks.get(key) == Some(&location)
    }

    pub fn doubt(&self, key: &Key) -> Option<Doubt> {
        self.doubts.get(key).copied()
    }

    pub fn doubts(&self) -> u64 {
        self.doubts.len() as u64
    }

    /// Marks a block as unreliable, for the reason `doubt`. Returns false, and changes nothing, if the block
    /// with this key is no longer stored at `location`.
    pub fn add_doubt(&mut self, key: Key, location: Location, doubt: Doubt) -> bool {
        let is_there = self.is_at(&key, location);
        if is_there {
            self.doubts.entry(key).and_modify(|known| *known = doubt.max(*known)).or_insert(doubt);
        }
        is_there
    }

    pub fn clear_doubt(&mut self, key: &Key, location: Location) {
        if self.is_at(key, location) {
            self.doubts.remove(key);
        }
    }

    /// Adds a block to the index. If there is an earlier copy with the same key, that copy is queued to be
    /// freed. So when the caller replaces a copy, the new copy must be intact and durable.
    pub fn insert(&mut self, key: Key, location: Location) {
        self.replaced.extend(self.get(&key));
        self.remove(&key);
        self.blocks.insert(key, location);
        self.bytes += u64::from(location.length);
        *self.bytes_by_prefix.entry(prefix_of(&key)).or_default() += u64::from(location.length);
        self.packs.entry(location.pack).and_modify(|pack| pack.blocks += 1);
    }

    pub fn take_replaced(&mut self) -> Vec<(PackName, Location)> {
        std::mem::take(&mut self.replaced)
    }

    pub fn remove(&mut self, key: &Key) -> Option<Location> {
        let location = self.blocks.remove(key)?;
        self.doubts.remove(key);
        self.bytes -= u64::from(location.length);
        let bytes = self.bytes_by_prefix.entry(prefix_of(key)).or_default();
        *bytes -= u64::from(location.length);
        if *bytes == 0 {
            self.bytes_by_prefix.remove(&prefix_of(key));
        }
        self.packs.entry(location.pack).and_modify(|pack| pack.blocks -= 1);
        Some(location)
    }

    pub fn pack(&self, number: u32) -> Option<PackName> {
        self.packs.get(&number).map(|pack| pack.name)
    }

    pub fn add_pack(&mut self, name: PackName) {
        self.packs.insert(name.number, PackEntry { name, blocks: 0, is_pinned: false, has_vanished: false });
    }

    pub fn packs(&self) -> Vec<PackName> {
        self.packs.values().map(|pack| pack.name).collect()
    }

    /// Records whether a pack's file is missing. If the file has just gone missing, marks all blocks of the
    /// pack as unreliable and returns how many there are. Otherwise returns 0.
    pub fn set_vanished(&mut self, number: u32, has_vanished: bool) -> usize {
        let Some(pack) = self.packs.get_mut(&number) else { return 0 };
        if std::mem::replace(&mut pack.has_vanished, has_vanished) || !has_vanished {
            return 0;
        }
        let lost = self.blocks.iter().filter(|(_, location)| location.pack == number);
        lost.map(|(key, _)| _ = self.doubts.entry(*key).or_insert(Doubt::Unread)).count()
    }

    pub fn pin_pack(&mut self, number: u32) {
        self.packs.entry(number).and_modify(|pack| pack.is_pinned = true);
    }

    pub fn has_pinned_pack(&self) -> bool {
        self.packs.values().any(|pack| pack.is_pinned)
    }

    /// Removes a pack from the index if it is known to have no blocks. Returns true if this call removed it;
    /// the caller must then delete the file.
    pub fn remove_pack_if_empty(&mut self, number: u32) -> bool {
        matches!(self.packs.get(&number), Some(PackEntry { blocks: 0, is_pinned: false, .. }))
            && self.packs.remove(&number).is_some()
    }
}
