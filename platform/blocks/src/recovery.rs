//! Loads the pack files: rebuilds the index of blocks, and finishes the work that a crash has interrupted.
//! Each pack begins with a table, in which every block has a *slot* that gives its key and location.
//!
//! Space is freed only under these conditions:
//!
//! | what is freed | only if |
//! |---|---|
//! | a copy of a block | another copy has just passed its checksum test, and is durable |
//! | the space between a pack's blocks | every slot was read and decoded, and none refers to that space |
//! | a pack | every slot was read and decoded, and none has a block |
//!
//! Once an operation on a pack has failed, nothing more is written to that pack. A block that a crash may
//! have torn is kept, and marked as in doubt, because it looks the same as a block that was acknowledged and
//! damaged later. The header of its pack is then not marked as closed (fully durable), so that the next start
//! checks the block again.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_wal::{Disk, DiskFile};

use crate::append::Tail;
use crate::blocks::{Blocks, lock};
use crate::error::{BlockError, is_damage};
use crate::format::{ClosedHeader, Key, Location, PREFIX, PackName};
use crate::index::Doubt;
use crate::notice::{Finding, Notice};
use crate::pack::Pack;
use crate::table::Table;

/// Recovery checks this many blocks, and then rewrites and syncs them as one batch. A smaller batch would
/// need more syncs, and a larger one more memory. The limit matters most for a pack without a valid header,
/// in which all blocks must be checked.
const REWRITE_BLOCKS: usize = 64;

/// A copy of a block found in a pack: its key, its location, and the reason to doubt it, if any.
type Found = (Key, Location, Option<Doubt>);

impl<D: Disk> Blocks<D> {
    /// Loads the packs and slots that could not be read so far, and returns how many packs still cannot be
    /// read completely. Fails if the disk cannot be listed, or has packs of another cluster or format;
    /// nothing has changed then.
    pub fn load(&self) -> Result<usize, BlockError> {
        let mut unloaded = lock(&self.unloaded);
        let (mut names, is_retry) = match unloaded.take() {
            Some(names) => (names, true),
            None => (pack_names(&self.disk, self.cluster)?, false),
        };
        let (last_pack, left_out) = (names.last().map_or(0, |name| name.number), unloaded.insert(Vec::new()));
        if !is_retry {
            self.restore_index(&mut names);
        }
        let partly_read = self.index().unread_packs();
        // After a failure the slots stay unread.
        partly_read.into_iter().for_each(|name| _ = self.load_unread(name));
        let mut can_checkpoint = !is_retry;
        let mut can_repair = true;
        // Load the newest pack first: if a block has two copies, the newer one has replaced the older.
        for name in names.into_iter().rev() {
            match self.load_pack(name, &mut can_repair) {
                Ok(blocks) if is_retry => self.note(name, Finding::Loaded { blocks }),
                // A failure is reported when `checkpoint_index` meets it again.
                Ok(_) => {
                    can_checkpoint = can_checkpoint && self.checkpoint_while_loading(name.number).is_ok()
                }
                Err(error) => {
                    left_out.insert(0, name);
                    if !is_retry {
                        self.note(name, Finding::LeftOut { cause: error.to_string() });
                    }
                }
            }
        }
        if !is_retry {
            *lock(&self.tail) = Tail::after(Some(last_pack));
        }
        self.release_replaced();
        self.has_unloaded.store(!left_out.is_empty(), Ordering::Release);
        self.is_loaded.store(true, Ordering::Release);
        Ok(left_out.len() + self.index().unread_packs().len())
    }

    /// Reads a loaded pack's table again, and lists the blocks of its unread slots.
    fn load_unread(&self, name: PackName) -> io::Result<()> {
        let pack = Pack::open_read_only(&self.disk, name)?;
        let mut table = Table::read(&pack)?;
        let _reclaiming = lock(&self.reclaiming);
        let mut read = BTreeSet::from_iter(self.index().unread_slots(name.number));
        table.unread.iter().for_each(|slot| _ = read.remove(slot));
        table.blocks.retain(|(_, location)| read.remove(&location.slot));
        // The slots that are left have no block, or cannot be decoded.
        if !read.is_empty() && table.unknown > table.unread.len() {
            self.index().pin_pack(name.number);
            self.note(name, Finding::Unknown { slots: table.unknown - table.unread.len() });
        }
        let mut blocks = 0;
        for (key, location, doubt) in self.confirm(&pack, &mut table) {
            if self.list(&pack, (key, location, doubt)) {
                blocks += 1;
            } else if table.failure.is_none() && self.has_sound_copy(&key) {
                let mut index = self.index();
                index.resolve_block(&key, location);
                index.discard(name, location);
            }
        }
        read.into_iter().for_each(|slot| self.index().resolve_slot(name.number, slot));
        if blocks > 0 {
            self.note(name, Finding::Loaded { blocks });
        }
        Ok(())
    }

    /// Loads a pack file, and returns its number of blocks. If it fails, nothing has changed. A failed repair
    /// of the index clears `can_repair`, since each attempt reads the whole index.
    fn load_pack(&self, name: PackName, can_repair: &mut bool) -> io::Result<usize> {
        let pack = Pack::open_read_only(&self.disk, name)?;
        let mut table = Table::read(&pack)?;
        // Blocks are listed only where the index can tell whether it has another copy.
        if let Some(damage) = table.blocks.iter().find_map(|(key, _)| self.find(key).err()) {
            let repaired = if *can_repair { self.repair_index(false) } else { Err(damage) };
            *can_repair = repaired.is_ok();
            repaired.map_err(io::Error::other)?;
        }
        // A block can be removed as soon as it is in the index. The lock keeps such a removal from changing
        // the pack before loading has finished.
        let _reclaiming = lock(&self.reclaiming);
        let found = self.confirm(&pack, &mut table);
        let doubts = found.iter().filter(|(_, _, doubt)| doubt.is_some()).count();
        self.index().add_pack(name);
        let (mut used, mut freed) = (Vec::new(), Vec::new());
        for (key, location, doubt) in found {
            if self.list(&pack, (key, location, doubt)) {
                used.push(location.extent());
            } else if table.failure.is_none() && self.has_sound_copy(&key) {
                freed.push(location);
            } else {
                table.unknown += 1;
                table.unread.extend(table.failure.is_some().then_some(location.slot));
            }
        }
        self.record_unknown(name, &table);
        if doubts > 0 {
            self.note(name, Finding::InDoubt { blocks: doubts });
        }
        // Until `finish` has succeeded, the table has more than the index, and no manifest may call it exact.
        self.index().on_release_begun(name.number);
        if table.is_closed {
            self.index().close_pack(name.number, ClosedHeader { end: table.durable, stamp: table.stamp });
        }
        let (blocks, failure) = (used.len(), table.failure.take());
        match failure.map_or_else(|| self.finish(name, &table, used, &freed, doubts == 0), Err) {
            Ok(()) => self.index().on_released(name.number, 1),
            Err(error) => self.note(name, Finding::Failed { cause: error.to_string() }),
        }
        Ok(blocks)
    }

    /// Keeps a pack from being deleted because of slots that cannot be read or decoded.
    fn record_unknown(&self, name: PackName, table: &Table) {
        if let slots @ 1.. = table.unknown.saturating_sub(table.unread.len()) {
            self.index().pin_pack(name.number);
            self.note(name, Finding::Unknown { slots });
        }
        if let slots @ 1.. = table.unread.len() {
            table.unread.iter().for_each(|slot| self.index().add_unread(name.number, *slot));
            self.note(name, Finding::Unread { slots });
        }
    }

    /// Checks the blocks that are not known to be durable, and rewrites and syncs the intact ones. Returns
    /// all blocks of the pack.
    fn confirm(&self, pack: &Pack<D>, table: &mut Table) -> Vec<Found> {
        let is_recent = |location: &Location| location.slot >= table.durable;
        let mut sound: Vec<(Location, Bytes)> = Vec::new();
        let (mut found, mut failure) = (Vec::new(), table.failure.take());
        let rewrite = |sound: &mut Vec<(Location, Bytes)>| {
            let pack = Pack::open(&self.disk, pack.name)?;
            sound.drain(..).try_for_each(|(location, data)| pack.rewrite(location, data))?;
            pack.file.sync()
        };
        for &(key, location) in &table.blocks {
            let mut doubt = is_recent(&location).then_some(Doubt::Unsynced);
            if doubt.is_some() && failure.is_none() {
                match pack.read(&key, location, 0, location.length) {
                    Ok(data) => {
                        sound.push((location, data));
                        doubt = None;
                    }
                    Err(error) if is_damage(&error) => {}
                    Err(error) => failure = Some(error),
                }
            }
            let doubt = doubt.or(location.exceeds(table.file_bytes).then_some(Doubt::Unread));
            if sound.len() >= REWRITE_BLOCKS && failure.is_none() {
                failure = rewrite(&mut sound).err();
            }
            found.push((key, location, doubt));
        }
        if !table.is_closed && failure.is_none() {
            failure = rewrite(&mut sound).err();
        }
        if failure.is_some() {
            let recent = found.iter_mut().filter(|(_, location, _)| is_recent(location));
            recent.for_each(|(_, _, doubt)| *doubt = Some(Doubt::Unsynced));
        }
        table.failure = failure;
        found
    }

    /// Adds a copy of a block to the index. If the index already has a copy, the new copy replaces it only if
    /// the new copy is intact and durable and the old copy is not. Returns true if the new copy was added.
    fn list(&self, pack: &Pack<D>, (key, location, doubt): Found) -> bool {
        let Ok(mut lookup) = self.lookup(&key) else { return false };
        if lookup.found.is_none() {
            lookup.index.insert(key, location, None);
            doubt.inspect(|doubt| _ = lookup.index.add_doubt(location, *doubt));
            return true;
        }
        drop(lookup);
        let is_better =
            doubt.is_none() && !self.has_sound_copy(&key) && pack.read(&key, location, 0, u32::MAX).is_ok();
        let Some(Ok(mut lookup)) = is_better.then(|| self.lookup(&key)) else { return false };
        lookup.index.insert(key, location, lookup.found);
        drop(lookup.index);
        lookup.found.inspect(|(name, _)| self.note(*name, Finding::Freed { blocks: 1 }));
        true
    }

    /// Returns true if the copy of this block that the index lists is durable and passes its check now.
    fn has_sound_copy(&self, key: &Key) -> bool {
        let Ok(Some((name, location))) = self.lookup(key).map(|lookup| lookup.sound()) else { return false };
        Pack::open_read_only(&self.disk, name).and_then(|pack| pack.read(key, location, 0, u32::MAX)).is_ok()
    }

    /// Frees the space in a pack file that is known to be unused. Then marks the pack as closed, if all its
    /// slots could be decoded and `is_confirmed` is true. `is_confirmed` means that all its blocks are intact
    /// and durable.
    fn finish(
        &self,
        name: PackName,
        table: &Table,
        used: Vec<Range<u64>>,
        freed: &[Location],
        is_confirmed: bool,
    ) -> io::Result<()> {
        if !freed.is_empty() {
            self.note(name, Finding::Freed { blocks: freed.len() });
        }
        if self.index().remove_pack_if_empty(name.number) {
            return Pack::delete(&self.disk, name).map(|()| self.note(name, Finding::Deleted));
        }
        let mut slots: Vec<u32> = freed.iter().map(|location| location.slot).collect();
        let mut extents: Vec<Range<u64>> = freed.iter().map(Location::extent).collect();
        if table.unknown == 0 {
            slots.extend(&table.dead);
            extents = gaps(used, name.data_offset().into()..table.file_bytes);
        }
        let is_closing = !table.is_closed && is_confirmed && table.unknown == 0;
        if slots.is_empty() && !is_closing {
            return Ok(());
        }
        let pack = Pack::open(&self.disk, name)?;
        self.advance_stamp(&pack)?;
        pack.reclaim(&slots, extents, || pack.file.sync())?;
        if is_closing {
            let header = ClosedHeader { end: table.end, stamp: None };
            pack.write_slot(0, header.into())?;
            self.index().close_pack(name.number, header);
        }
        Ok(())
    }

    pub(crate) fn note(&self, name: PackName, finding: Finding) {
        lock(&self.notices).push(Notice { path: self.disk.path(&name.file()), finding });
    }
}

/// Returns the names of the packs in ascending order. Other files are ignored.
fn pack_names<D: Disk>(disk: &D, expected: u64) -> Result<Vec<PackName>, BlockError> {
    let files = disk.list().map_err(|error| BlockError::from_io(disk.path(""), error))?;
    let parse = |file: &String| match PackName::parse(file) {
        Some(name) if name.cluster == expected => Ok(name),
        Some(name) => Err(BlockError::Foreign { path: disk.path(file), found: name.cluster, expected }),
        None => Err(BlockError::Format { path: disk.path(file) }),
    };
    files.iter().filter(|file| file.starts_with(PREFIX)).map(parse).collect()
}

/// Returns the parts of the range `all` that no range in `used` covers.
fn gaps(mut used: Vec<Range<u64>>, all: Range<u64>) -> Vec<Range<u64>> {
    used.sort_unstable_by_key(|extent| extent.start);
    let (mut gaps, mut from) = (Vec::new(), all.start);
    for extent in used {
        gaps.push(from..extent.start);
        from = from.max(extent.end);
    }
    gaps.push(from..all.end);
    gaps.retain(|gap| !gap.is_empty());
    gaps
}
