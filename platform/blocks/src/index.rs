//! The index, which leads from a block's key to its location. A block that it has is called *listed*.
//!
//! New blocks are in a B-tree in memory, at about 60 bytes each. With [`IndexOptions`], a *checkpoint* moves
//! the blocks of closed packs into an immutable file of sorted pages. A removal does not change that file. It
//! clears the block's bit in its pack's set of live slots, and the next checkpoint drops the entry.
//!
//! | module | does |
//! |---|---|
//! | this one | the part in memory; it does no I/O |
//! | `file` | the format of the index file |
//! | `manifest` | names the index file, and has the live slots of its packs |
//! | `lookup` | searches memory and file together |
//! | `checkpoint` | writes a new file and manifest |
//! | `restore` | takes over the manifest at a start, for the packs that it still describes |
//! | `repair` | rebuilds damaged pages |
//! | `unread` | remembers the slots that could not be read |
//!
//! The packs are the truth, and both files can be deleted while the store is closed. A general storage
//! engine would need a second sync for each write, or a log. An LSM tree would write less than the single
//! file does, but would read several pages for a lookup, and the index is tiny beside the blocks.
//!
//! Invariants:
//! 1. A key has at most one live location.
//! 2. The slot of a removed block never becomes live again while the store is open.
//! 3. A pack's stamp changes durably before its table differs from any manifest that has the old stamp.

mod checkpoint;
mod file;
mod lookup;
mod manifest;
mod repair;
mod restore;
mod slots;
mod unread;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_wal::Disk;

use crate::format::{ClosedHeader, Key, Location, PackName};
pub use checkpoint::IndexOptions;
pub(crate) use checkpoint::IndexStore;
use file::IndexFile;
use slots::SlotSet;
use unread::Unread;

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

/// The listed blocks of a pack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PackContent {
    live: SlotSet,
    /// The bytes of the blocks by the first four bytes of their keys. No value is 0.
    bytes_by_prefix: BTreeMap<u32, u64>,
}

impl PackContent {
    fn add(&mut self, key: &Key, location: Location) {
        self.live.insert(location.slot);
        *self.bytes_by_prefix.entry(prefix_of(key)).or_default() += u64::from(location.length);
    }
}

#[derive(Default)]
struct PackEntry {
    name: PackName,
    /// Shared with a manifest that is being saved.
    content: Arc<PackContent>,
    /// `None` until the pack is closed and all its blocks are listed.
    header: Option<ClosedHeader>,
    /// True if the pack file must never be deleted, because it may hold blocks that could not be loaded into
    /// the index.
    is_pinned: bool,
    /// The pack's file was found to be gone.
    has_vanished: bool,
    /// Without this, entries of the index file with the pack's number are outdated, and are ignored.
    is_in_file: bool,
    /// The live slots that were unread at first. Their entries are in memory until the next checkpoint.
    late: SlotSet,
    /// The content in the manifest, until it has been compared with the pack's table.
    unverified: Option<Arc<PackContent>>,
    /// True if no manifest can have the pack's current stamp.
    is_stamp_unsaved: bool,
    /// The number of blocks that have left the index, but perhaps not the pack's table.
    unreleased: usize,
}

pub(crate) struct Index<D: Disk> {
    /// The blocks of the packs that are not in `file`. Just after a checkpoint, a block can be in both.
    recent: BTreeMap<Key, Location>,
    file: Option<Arc<IndexFile<D>>>,
    /// By the numbers of pack and slot.
    doubts: BTreeMap<(u32, u32), Doubt>,
    /// Every pack that is loaded.
    packs: BTreeMap<u32, PackEntry>,
    /// By the number of the pack. No value is empty.
    unread: BTreeMap<u32, Unread>,
    /// The old copies of blocks that have since been rewritten durably, and the copies whose writes were
    /// refused. They stay in this list until a writer frees their space.
    replaced: Vec<(PackName, Location)>,
    blocks: u64,
    /// The sum over all packs.
    bytes_by_prefix: BTreeMap<u32, u64>,
    has_pinned_pack: bool,
    is_manifest_outdated: bool,
}

fn prefix_of(key: &Key) -> u32 {
    u32::from_be_bytes([key[0], key[1], key[2], key[3]])
}

fn subtract(bytes_by_prefix: &mut BTreeMap<u32, u64>, key: &Key, location: Location) {
    let bytes = bytes_by_prefix.entry(prefix_of(key)).or_default();
    *bytes = bytes.saturating_sub(location.length.into());
    if *bytes == 0 {
        bytes_by_prefix.remove(&prefix_of(key));
    }
}

impl<D: Disk> Index<D> {
    pub fn new() -> Self {
        Index {
            recent: BTreeMap::new(),
            file: None,
            doubts: BTreeMap::new(),
            packs: BTreeMap::new(),
            unread: BTreeMap::new(),
            replaced: Vec::new(),
            blocks: 0,
            bytes_by_prefix: BTreeMap::new(),
            has_pinned_pack: false,
            is_manifest_outdated: false,
        }
    }

    pub fn usage(&self) -> Usage {
        Usage { blocks: self.blocks, bytes: self.bytes_by_prefix.values().sum() }
    }

    pub fn bytes_by_prefix(&self) -> BTreeMap<u32, u64> {
        self.bytes_by_prefix.clone()
    }

    pub fn entries_in_memory(&self) -> u64 {
        self.recent.len() as u64
    }

    /// Returns true if the block that a lookup has found at `location` is still listed there.
    pub fn is_live(&self, location: Location) -> bool {
        self.packs.get(&location.pack).is_some_and(|pack| pack.content.live.contains(location.slot))
    }

    pub fn doubt(&self, location: Location) -> Option<Doubt> {
        self.doubts.get(&(location.pack, location.slot)).copied()
    }

    pub fn doubts(&self) -> u64 {
        self.doubts.len() as u64
    }

    /// Marks a block as unreliable, for the reason `doubt`. Returns false, and changes nothing, if the block
    /// is no longer stored at `location`.
    pub fn add_doubt(&mut self, location: Location, doubt: Doubt) -> bool {
        let is_live = self.is_live(location);
        if is_live {
            let known = self.doubts.entry((location.pack, location.slot)).or_insert(doubt);
            *known = doubt.max(*known);
        }
        is_live
    }

    pub fn clear_doubt(&mut self, location: Location) {
        self.doubts.remove(&(location.pack, location.slot));
    }

    /// Adds a block to the index. `earlier` must be what a lookup of the key has found under the same lock.
    /// That copy is queued to be freed, so the new copy must then be intact and durable.
    pub fn insert(&mut self, key: Key, location: Location, earlier: Option<(PackName, Location)>) {
        if let Some((name, earlier)) = earlier {
            self.remove(&key, earlier);
            self.replaced.push((name, earlier));
        }
        if self.resolve_block(&key, location) {
            self.change_pack(location.pack, |pack| pack.late.insert(location.slot));
        }
        self.recent.insert(key, location);
        self.blocks += 1;
        *self.bytes_by_prefix.entry(prefix_of(&key)).or_default() += u64::from(location.length);
        self.change_pack(location.pack, |pack| Arc::make_mut(&mut pack.content).add(&key, location));
    }

    /// Queues a copy to be freed that was neither listed nor acknowledged.
    pub fn discard(&mut self, name: PackName, location: Location) {
        self.replaced.push((name, location));
        self.on_release_begun(name.number);
    }

    /// Records that a pack's table has something that the index has not. `on_released` ends that.
    pub fn on_release_begun(&mut self, number: u32) {
        self.change_pack(number, |pack| pack.unreleased += 1);
    }

    pub fn take_replaced(&mut self) -> Vec<(PackName, Location)> {
        std::mem::take(&mut self.replaced)
    }

    /// Removes a block that a lookup has found under the same lock.
    pub fn remove(&mut self, key: &Key, location: Location) {
        self.recent.remove(key);
        self.clear_doubt(location);
        self.blocks -= 1;
        subtract(&mut self.bytes_by_prefix, key, location);
        self.change_pack(location.pack, |pack| {
            let content = Arc::make_mut(&mut pack.content);
            content.live.remove(location.slot);
            subtract(&mut content.bytes_by_prefix, key, location);
            pack.late.remove(location.slot);
            pack.unreleased += 1;
        });
    }

    /// Records that this many removed or discarded blocks have left their pack's table.
    pub fn on_released(&mut self, number: u32, blocks: usize) {
        if let Some(pack) = self.packs.get_mut(&number) {
            pack.unreleased -= blocks;
            self.is_manifest_outdated |= pack.is_in_file;
        }
    }

    fn change_pack(&mut self, number: u32, change: impl FnOnce(&mut PackEntry)) {
        self.packs.entry(number).and_modify(change);
    }

    pub fn pack(&self, number: u32) -> Option<PackName> {
        self.packs.get(&number).map(|pack| pack.name)
    }

    pub fn add_pack(&mut self, name: PackName) {
        self.packs.insert(name.number, PackEntry { name, ..PackEntry::default() });
    }

    /// Records that a pack gets no further blocks.
    pub fn close_pack(&mut self, number: u32, header: ClosedHeader) {
        self.change_pack(number, |pack| pack.header = Some(header));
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
        self.doubt_all_but(number, &SlotSet::default())
    }

    /// Marks the blocks of a pack as unreliable, except those in `sound`. Returns how many it has marked.
    fn doubt_all_but(&mut self, number: u32, sound: &SlotSet) -> usize {
        let Some(pack) = self.packs.get(&number) else { return 0 };
        let lost = pack.content.live.iter().filter(|slot| !sound.contains(*slot));
        lost.map(|slot| _ = self.doubts.entry((number, slot)).or_insert(Doubt::Unread)).count()
    }

    pub fn pin_pack(&mut self, number: u32) {
        self.has_pinned_pack |= self.packs.contains_key(&number);
        self.change_pack(number, |pack| pack.is_pinned = true);
    }

    /// Returns true if the loaded packs may have blocks that a lookup does not find.
    pub fn is_incomplete(&self) -> bool {
        self.has_pinned_pack || self.has_unread() || self.needs_repair()
    }

    pub fn needs_repair(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.needs_repair())
    }

    /// Removes a pack from the index if it is known to have no blocks. Returns true if this call removed it;
    /// the caller must then delete the file.
    pub fn remove_pack_if_empty(&mut self, number: u32) -> bool {
        self.packs.get(&number).is_some_and(|pack| pack.content.live.is_empty() && !pack.is_pinned)
            && !self.unread.contains_key(&number)
            && self.packs.remove(&number).is_some()
    }

    /// Returns the live slots whose entries are in the index file, by the numbers of their packs.
    fn slots_in_file(&self) -> BTreeMap<u32, SlotSet> {
        let in_file = self.packs.iter().filter(|(_, pack)| pack.is_in_file);
        in_file.map(|(number, pack)| (*number, pack.content.live.without(&pack.late))).collect()
    }
}
