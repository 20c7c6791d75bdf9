//! Moves entries from memory into a new index file, and saves the manifest.
//!
//! A checkpoint merges the old file with the blocks of the packs that have been closed since. Reads, writes
//! and removals go on meanwhile. If it fails, the entries stay in memory, and nothing else is affected.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use quorate_wal::{Disk, DiskFile};

use super::file::{self, Entry, FileInfo, FileWriter, IndexFile, MAX_PAGE_ENTRIES};
use super::manifest::{Manifest, SavedPack, TEMPORARY_FILE};
use super::slots::SlotSet;
use super::{Index, PackEntry};
use crate::blocks::{Blocks, lock};
use crate::error::BlockError;
use crate::format::{ClosedHeader, Stamp};
use crate::pack::Pack;

/// A checkpoint is due when the entries in memory reach this part of those in the file. So memory has at most
/// 2 bytes for each block, and a new block costs 1.3 KB of writes.
const GROWTH_DIVISOR: u64 = 32;

/// The same while all packs are being loaded, where the time matters more.
const LOADING_DIVISOR: u64 = 4;

/// This many removed entries in the file count like one entry in memory.
const REMOVED_PER_CHANGE: u64 = 4;

/// The number of entries that are visited while the index's lock is held.
const BATCH_ENTRIES: usize = 1024;

/// The settings of an index on the disk. Existing files are read regardless of them.
#[derive(Clone, Copy, Debug)]
pub struct IndexOptions {
    /// Fewer blocks than this do not cause a checkpoint.
    pub min_blocks: u64,
    /// The number of entries in a page, from 1 to 102.
    pub page_entries: u32,
}

impl Default for IndexOptions {
    fn default() -> Self {
        IndexOptions { min_blocks: 4096, page_entries: MAX_PAGE_ENTRIES }
    }
}

/// Returns true if the index's disk may take this many more bytes.
type HasRoom = Box<dyn Fn(u64) -> bool + Send + Sync>;

/// The folder of the index's files.
pub(crate) struct IndexStore<D: Disk> {
    pub(super) disk: D,
    options: IndexOptions,
    has_room: HasRoom,
    /// Held while files are written.
    pub(super) files: Mutex<Files>,
    warnings: Mutex<Vec<String>>,
}

pub(super) struct Files {
    last_id: u64,
    /// The index file that the last saved manifest names.
    pub saved: Option<FileInfo>,
}

impl<D: Disk> IndexStore<D> {
    pub fn new(disk: D, options: IndexOptions, nonce: u64, has_room: HasRoom) -> Self {
        let options = IndexOptions {
            min_blocks: options.min_blocks.max(1),
            page_entries: options.page_entries.clamp(1, MAX_PAGE_ENTRIES),
        };
        // Ids count up from here. Callers' nonces may be consecutive, and their stores must not share stamps.
        let last_id = nonce.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let files = Mutex::new(Files { last_id, saved: None });
        IndexStore { disk, options, has_room, files, warnings: Mutex::default() }
    }

    pub(super) fn warn(&self, finding: fmt::Arguments<'_>) {
        lock(&self.warnings).push(format!("the index of blocks in {}: {finding}", self.disk.path("")));
    }

    pub fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.warnings))
    }

    pub(super) fn error(&self, error: io::Error) -> BlockError {
        BlockError::Io { path: self.disk.path(""), error: error.into() }
    }
}

impl PackEntry {
    /// Returns the slots that the next checkpoint moves into the file, or `None` if it skips the pack.
    fn slots_for_file(&self) -> Option<&SlotSet> {
        match self.is_in_file {
            true => Some(&self.late).filter(|late| !late.is_empty()),
            false => self.header.map(|_| &self.content.live),
        }
    }
}

impl<D: Disk> Index<D> {
    fn file_entries(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.info.entries)
    }

    fn is_checkpoint_due(&self, options: IndexOptions, divisor: u64) -> bool {
        let in_file = self.packs.values().filter(|pack| pack.is_in_file);
        let kept = in_file.map(|pack| pack.content.live.len() - pack.late.len()).sum();
        let added: u64 = self.packs.values().filter_map(PackEntry::slots_for_file).map(SlotSet::len).sum();
        let changes = added + self.file_entries().saturating_sub(kept) / REMOVED_PER_CHANGE;
        changes >= options.min_blocks.max(self.file_entries() / divisor)
            || self.file.as_ref().is_some_and(|file| file.has_rebuilt_pages())
    }

    /// Returns the manifest that is about to be saved. A pack is left out if the file may lack some of its
    /// blocks, so that the next start loads it from its table.
    fn take_manifest(&mut self) -> Option<Manifest> {
        let file = self.file.as_ref()?.info;
        let mut packs = BTreeMap::new();
        for (number, pack) in self.packs.iter_mut().filter(|(_, pack)| pack.is_in_file && !pack.is_pinned) {
            if !pack.late.is_empty() || self.unread.contains_key(number) {
                continue;
            }
            let Some(stamp) = pack.header.and_then(|header| header.stamp) else { continue };
            pack.is_stamp_unsaved = false;
            packs.insert(
                *number,
                SavedPack { stamp, is_exact: pack.unreleased == 0, content: pack.content.clone() },
            );
        }
        self.is_manifest_outdated = false;
        Some(Manifest { file, packs })
    }
}

impl<D: Disk> Blocks<D> {
    /// Writes a new index file if enough has changed. Call it every few seconds, but only once no earlier
    /// release can open the packs again: that would remove blocks without changing the packs' stamps.
    pub fn checkpoint_index(&self) -> Result<(), BlockError> {
        let Some(store) = self.index_store.get().filter(|_| self.is_loaded()) else { return Ok(()) };
        self.checkpoint_if_due(store, GROWTH_DIVISOR).map_err(|error| store.error(error))
    }

    /// Saves the manifest if blocks have been removed, so that the next start need not read the tables of
    /// their packs. Does nothing during a checkpoint.
    pub fn save_index_manifest(&self) -> Result<(), BlockError> {
        let Some(store) = self.index_store.get().filter(|_| self.is_loaded()) else { return Ok(()) };
        let Ok(mut files) = store.files.try_lock() else { return Ok(()) };
        if !self.index().is_manifest_outdated {
            return Ok(());
        }
        self.save_manifest(store, &mut files).map_err(|error| store.error(error))
    }

    /// Bounds the memory while a lost index is being rebuilt. `loaded` is the pack that was loaded last. If
    /// that has a stamp, checkpoints have been allowed before.
    pub(crate) fn checkpoint_while_loading(&self, loaded: u32) -> io::Result<()> {
        let Some(store) = self.index_store.get() else { return Ok(()) };
        let index = self.index();
        let has_stamp = index.packs.get(&loaded).and_then(|pack| pack.header?.stamp).is_some();
        // This spares most calls a pass over all packs.
        let is_large = index.entries_in_memory() >= index.file_entries() / LOADING_DIVISOR;
        drop(index);
        if has_stamp && is_large { self.checkpoint_if_due(store, LOADING_DIVISOR) } else { Ok(()) }
    }

    fn checkpoint_if_due(&self, store: &IndexStore<D>, divisor: u64) -> io::Result<()> {
        let mut files = lock(&store.files);
        if !self.index().is_checkpoint_due(store.options, divisor) {
            return Ok(());
        }
        self.remove_unused_files(store, &files)?;
        // A stamp's id is never 0.
        files.last_id = files.last_id.wrapping_add(1).max(1);
        let merged = self.merge(store, files.last_id);
        let (file, added) = merged.inspect_err(|_| _ = self.remove_unused_files(store, &files))?;
        let mut index = self.index();
        let old = index.file.replace(Arc::new(file));
        for (number, slots) in &added {
            index.change_pack(*number, |pack| {
                pack.is_in_file = true;
                pack.late = pack.late.without(slots);
            });
        }
        drop(index);
        drop(old);
        for (key, location) in self.recent_entries(&added) {
            let mut index = self.index();
            if index.recent.get(&key) == Some(&location) {
                index.recent.remove(&key);
            }
        }
        // A pack that cannot be stamped stays out of the manifest, and the next start reads its table.
        added.keys().for_each(|number| _ = self.stamp(*number, files.last_id));
        self.save_manifest(store, &mut files)
    }

    /// Writes a new index file. Also returns the slots that it has and the current file has not.
    fn merge(&self, store: &IndexStore<D>, id: u64) -> io::Result<(IndexFile<D>, BTreeMap<u32, SlotSet>)> {
        let index = self.index();
        let old = index.file.clone();
        let kept = index.slots_in_file();
        let added = BTreeMap::from_iter(
            index.packs.iter().filter_map(|(number, pack)| Some((*number, pack.slots_for_file()?.clone()))),
        );
        let page_entries = store.options.page_entries;
        let largest = FileInfo { id, entries: index.blocks, page_entries, bounds_checksum: 0 };
        drop(index);
        if !(store.has_room)(largest.file_bytes()) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut writer = FileWriter::create(&store.disk, id, page_entries)?;
        let mut recent = self.recent_entries(&added).peekable();
        for page in old.iter().flat_map(|old| (0..old.page_count()).map(|page| old.read(page))) {
            for entry in page?.entries().filter(|entry| is_among(entry, &kept)) {
                while let Some(earlier) = recent.next_if(|(key, _)| *key < entry.0) {
                    writer.push(earlier)?;
                }
                writer.push(entry)?;
            }
        }
        recent.try_for_each(|entry| writer.push(entry))?;
        drop(recent);
        Ok((writer.finish()?, added))
    }

    /// Returns the entries in memory that belong to these slots, in ascending order.
    fn recent_entries(&self, slots: &BTreeMap<u32, SlotSet>) -> impl Iterator<Item = Entry> {
        let mut start = Bound::Unbounded;
        let batches = std::iter::from_fn(move || {
            let index = self.index();
            let entries = index.recent.range((start, Bound::Unbounded)).take(BATCH_ENTRIES);
            let batch = Vec::from_iter(entries.map(|(key, location)| (*key, *location)));
            start = Bound::Excluded(batch.last()?.0);
            Some(batch)
        });
        batches.flatten().filter(|entry| is_among(entry, slots))
    }

    pub(super) fn save_manifest(&self, store: &IndexStore<D>, files: &mut Files) -> io::Result<()> {
        let Some(manifest) = self.index().take_manifest() else { return Ok(()) };
        let written = self
            .remove_unused_files(store, files)
            .and_then(|()| manifest.write(&store.disk, &store.has_room));
        written.inspect_err(|_| self.index().is_manifest_outdated = true)?;
        files.saved = Some(manifest.file);
        self.remove_unused_files(store, files)
    }

    fn remove_unused_files(&self, store: &IndexStore<D>, files: &Files) -> io::Result<()> {
        let current = self.index().file.as_ref().map(|file| file.info);
        let used = Vec::from_iter(current.iter().chain(&files.saved).map(FileInfo::name));
        let mut unused = store.disk.list()?;
        unused.retain(|name| {
            name == TEMPORARY_FILE || (name.starts_with(file::PREFIX) && !used.contains(name))
        });
        unused.iter().try_for_each(|name| store.disk.remove(name))
    }

    /// Gives a closed pack its first stamp. That needs no sync: a start reads the table of a pack that lacks
    /// the manifest's stamp.
    fn stamp(&self, number: u32, id: u64) -> io::Result<()> {
        let _reclaiming = lock(&self.reclaiming);
        let known = self.index().packs.get(&number).map(|pack| (pack.name, pack.header));
        let Some((name, Some(ClosedHeader { end, stamp: None }))) = known else { return Ok(()) };
        let header = ClosedHeader { end, stamp: Some(Stamp { id, version: 0 }) };
        Pack::open(&self.disk, name)?.write_slot(0, header.into())?;
        self.index().close_pack(number, header);
        Ok(())
    }

    /// Advances a pack's stamp durably, if a manifest may have it. Call this before a slot of a closed pack
    /// is changed, with the lock `reclaiming` held.
    pub(crate) fn advance_stamp(&self, pack: &Pack<D>) -> io::Result<()> {
        let number = pack.name.number;
        let saved =
            self.index().packs.get(&number).filter(|it| !it.is_stamp_unsaved).and_then(|it| it.header);
        let Some(ClosedHeader { end, stamp: Some(stamp) }) = saved else { return Ok(()) };
        let header = ClosedHeader { end, stamp: Some(stamp.next()) };
        pack.write_slot(0, header.into())?;
        pack.file.sync()?;
        self.index().change_pack(number, |pack| {
            pack.header = Some(header);
            pack.is_stamp_unsaved = true;
        });
        Ok(())
    }
}

fn is_among((_, location): &Entry, slots: &BTreeMap<u32, SlotSet>) -> bool {
    slots.get(&location.pack).is_some_and(|slots| slots.contains(location.slot))
}
