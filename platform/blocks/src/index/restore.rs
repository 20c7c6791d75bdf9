//! Takes over the saved index at a start, and compares it with the packs' tables afterwards.
//!
//! | a pack's stamp, beside that in the manifest | what the start reads |
//! |---|---|
//! | is equal | only the header |
//! | has the same id, so blocks were removed | the table; the remaining blocks stay in the index file |
//! | has another id, or is missing | the table; the blocks are [loaded](crate::recovery) into memory |
//!
//! A pack whose table shows anything but completed removals is loaded, too. So the manifest can be of any
//! age, or belong to other packs.

use std::io;
use std::sync::Arc;

use quorate_wal::{Disk, DiskFile};

use super::file::IndexFile;
use super::manifest::{Manifest, SavedPack};
use super::{Doubt, IndexStore, PackContent, PackEntry};
use crate::blocks::{Blocks, lock};
use crate::error::{BlockError, is_exhaustion};
use crate::format::{ClosedHeader, Key, Location, PackName, Slot};
use crate::notice::Finding;
use crate::pack::Pack;
use crate::table::Table;

impl PackContent {
    /// Leaves out the blocks that a truncation of the file has cut off.
    fn of(table: &Table) -> Self {
        let mut content = PackContent::default();
        let whole = table.blocks.iter().filter(|(_, location)| !location.exceeds(table.file_bytes));
        whole.for_each(|(key, location)| content.add(key, *location));
        content
    }
}

impl<D: Disk> Blocks<D> {
    /// Lists the blocks of the packs that the saved index describes, and removes these packs from `names`.
    /// The index must be empty.
    pub(crate) fn restore_index(&self, names: &mut Vec<PackName>) {
        let Some(store) = self.index_store.get() else { return };
        let is_outdated = self.restore_from(store, names).unwrap_or_else(|error| {
            store.warn(format_args!("{error}; it is rebuilt from the packs"));
            false
        });
        // A pack whose header is unreadable now will change without its stamp, and one that comes from a
        // backup will reach the saved stamp again. So the old manifest must go at once, also if there is no
        // room for a new one.
        if is_outdated
            && self.save_manifest(store, &mut lock(&store.files)).is_err()
            && let Err(error) = Manifest::remove(&store.disk)
        {
            store.warn(format_args!("its outdated manifest cannot be removed: {error}"));
        }
    }

    /// Returns true if the manifest describes a pack that has changed since.
    fn restore_from(&self, store: &IndexStore<D>, names: &mut Vec<PackName>) -> io::Result<bool> {
        let Some(mut manifest) = Manifest::read(&store.disk)? else { return Ok(false) };
        let file = IndexFile::open(&store.disk, manifest.file)?;
        lock(&store.files).saved = Some(manifest.file);
        let saved_packs = manifest.packs.len();
        let restore = |name: &PackName| self.restore_pack(*name, manifest.packs.remove(&name.number)?);
        let restored = Vec::from_iter(names.iter().filter_map(restore));
        let is_outdated = restored.iter().filter(|pack| pack.unverified.is_some()).count() < saved_packs;
        let mut index = self.index();
        index.file = Some(Arc::new(file));
        for pack in restored {
            index.blocks += pack.content.live.len();
            for (prefix, bytes) in &pack.content.bytes_by_prefix {
                *index.bytes_by_prefix.entry(*prefix).or_default() += bytes;
            }
            index.packs.insert(pack.name.number, pack);
        }
        names.retain(|name| index.pack(name.number) != Some(*name));
        Ok(is_outdated)
    }

    /// Returns `None` if the pack must be loaded.
    fn restore_pack(&self, name: PackName, saved: SavedPack) -> Option<PackEntry> {
        let pack = Pack::open_read_only(&self.disk, name).ok()?;
        let Slot::Header { durable: end, closed: true, stamp } = pack.read_slot(0).ok()?? else {
            return None;
        };
        let is_unchanged = stamp.filter(|stamp| stamp.id == saved.stamp.id)? == saved.stamp && saved.is_exact;
        let unverified = is_unchanged.then(|| Arc::clone(&saved.content));
        let content =
            if is_unchanged { saved.content } else { remaining_content(&pack, &saved.content)?.into() };
        (!content.live.is_empty()).then(|| PackEntry {
            name,
            content,
            header: Some(ClosedHeader { end, stamp }),
            is_in_file: true,
            unverified,
            ..PackEntry::default()
        })
    }

    /// Returns true until [`verify_next_table`](Self::verify_next_table) has read all tables.
    pub fn has_unverified_tables(&self) -> bool {
        self.index().packs.values().any(|pack| pack.unverified.is_some())
    }

    /// Reads the table of a pack that the start has skipped, if one is left. Puts the blocks whose slots are
    /// damaged [in doubt](crate#nothing-is-freed-on-a-guess), and returns their number.
    ///
    /// Fails if a read fails, and the next call then tries the same table. With `may_give_up`, the slots that
    /// cannot be read count as damaged.
    pub fn verify_next_table(&self, may_give_up: bool) -> Result<usize, BlockError> {
        let next = self.index().packs.values().find_map(|pack| Some((pack.name, pack.unverified.clone()?)));
        let Some((name, saved)) = next else { return Ok(0) };
        let mut table = self.read_table(name);
        if let Some(error) = table.failure.take_if(|error| !may_give_up || is_exhaustion(error)) {
            return Err(self.error(name, error));
        }
        let found = PackContent::of(&table).live;
        // A copy of a pack from before a removal can have the saved stamp. The next start loads its table.
        let unlisted = found.iter().filter(|slot| !saved.live.contains(*slot)).count();
        let mut index = self.index();
        index.change_pack(name.number, |pack| pack.unverified = None);
        if unlisted > 0 {
            index.pin_pack(name.number);
            index.is_manifest_outdated = true;
        }
        // A block leaves the index before its slot changes, so a concurrent removal is not taken for damage.
        let doubts = index.doubt_all_but(name.number, &found);
        drop(index);
        if doubts + unlisted > 0 {
            self.note(name, Finding::Unknown { slots: doubts + unlisted });
        }
        Ok(doubts)
    }

    /// Returns what can be read of a pack's table. An error is in [`Table::failure`].
    pub(super) fn read_table(&self, name: PackName) -> Table {
        let table = Pack::open_read_only(&self.disk, name).and_then(|pack| Table::read(&pack));
        table.unwrap_or_else(|error| Table { failure: Some(error), ..Table::default() })
    }

    /// Reads a block's slot, unless its pack's table has been read since the start. If the slot does not
    /// describe the block, the block is [in doubt](crate#nothing-is-freed-on-a-guess) afterwards. Call this
    /// before [`contains`](Self::contains) if another copy may be removed because of the answer.
    pub fn verify_slot(&self, key: Key) -> Result<(), BlockError> {
        let Some((name, location)) = self.find(&key)? else { return Ok(()) };
        if self.index().packs.get(&name.number).is_none_or(|pack| pack.unverified.is_none()) {
            return Ok(());
        }
        let read = |pack: Pack<D>| Ok((pack.read_slot(location.slot)?, pack.file.size()?));
        match Pack::open_read_only(&self.disk, name).and_then(read) {
            Ok((Some(Slot::Block { key: stored, .. }), size)) if stored == key && !location.exceeds(size) => {
            }
            Err(error) if is_exhaustion(&error) => return Err(self.error(name, error)),
            _ => _ = self.index().add_doubt(location, Doubt::Unread),
        }
        Ok(())
    }
}

/// Reads a pack's table. Returns its blocks, if they differ from `saved` only by completed removals.
fn remaining_content<D: Disk>(pack: &Pack<D>, saved: &PackContent) -> Option<PackContent> {
    let table = Table::read(pack).ok()?;
    let is_clean = table.is_closed && table.failure.is_none() && table.unknown == 0 && table.dead.is_empty();
    let is_saved = |it: &Location| saved.live.contains(it.slot) && !it.exceeds(table.file_bytes);
    let is_subset = table.blocks.iter().all(|(_, location)| is_saved(location));
    (is_clean && is_subset).then(|| PackContent::of(&table))
}
