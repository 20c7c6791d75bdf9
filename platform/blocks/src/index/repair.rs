//! Rebuilds damaged pages of the index file.
//!
//! The lost entries are those of the live slots that no intact page has. So only the tables of their packs
//! are read, which are at most 102 for a page. If such a slot is damaged, too, its block is left out and its
//! pack is pinned, as at a start. If it cannot be read, it is left out as [unread](super::unread).

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_wal::Disk;

use super::IndexStore;
use super::file::{Entry, IndexFile, Page};
use super::slots::SlotSet;
use crate::blocks::Blocks;
use crate::error::{BlockError, is_exhaustion};
use crate::notice::Finding;
use crate::table::Table;

impl<D: Disk> Blocks<D> {
    /// Returns true from a failed read of a page until [`repair_index`](Self::repair_index) has rebuilt it.
    pub fn is_index_damaged(&self) -> bool {
        self.index().needs_repair()
    }

    /// Rebuilds all damaged pages of the index, if a read of one has failed. Returns their number. Until
    /// then, the blocks of such a page can be neither read, written nor removed. This writes nothing.
    ///
    /// Fails if a table cannot be read. With `may_give_up`, it leaves out the blocks that it has not found,
    /// until [`load`](Self::load) can read them.
    pub fn repair_index(&self, may_give_up: bool) -> Result<usize, BlockError> {
        let index = self.index();
        let damaged = index.file.clone().filter(|file| file.needs_repair());
        let Some((file, store)) = damaged.zip(self.index_store.get()) else { return Ok(0) };
        let live = index.slots_in_file();
        drop(index);
        let pages = self.rebuild_pages(store, &file, live, may_give_up)?;
        store.warn(format_args!("{pages} of its pages were damaged, and have been rebuilt from the packs"));
        Ok(pages)
    }

    fn rebuild_pages(
        &self,
        store: &IndexStore<D>,
        file: &IndexFile<D>,
        mut unseen: BTreeMap<u32, SlotSet>,
        may_give_up: bool,
    ) -> Result<usize, BlockError> {
        let mut damaged: BTreeMap<usize, Vec<Entry>> = BTreeMap::new();
        for number in 0..file.page_count() {
            match file.read(number) {
                Ok(page) => page.entries().for_each(|(_, location)| {
                    unseen.entry(location.pack).and_modify(|slots| slots.remove(location.slot));
                }),
                Err(error) if is_exhaustion(&error) => return Err(store.error(error)),
                Err(_) => _ = damaged.insert(number, Vec::new()),
            }
        }
        for (pack, slots) in unseen.into_iter().filter(|(_, slots)| !slots.is_empty()) {
            for entry in self.read_entries(pack, slots, may_give_up)? {
                if let Some(entries) = file.page_of(&entry.0).and_then(|page| damaged.get_mut(&page)) {
                    entries.push(entry);
                }
            }
        }
        let count = damaged.len();
        for (number, mut entries) in damaged {
            entries.sort_unstable_by_key(|(key, _)| *key);
            file.set_rebuilt(number, Page::of(&entries));
        }
        Ok(count)
    }

    /// Reads the entries of these slots from a pack's table. A slot that cannot be read ceases to be live:
    /// its block may be written again, and a later repair must not find the key twice.
    fn read_entries(
        &self,
        number: u32,
        mut slots: SlotSet,
        may_give_up: bool,
    ) -> Result<Vec<Entry>, BlockError> {
        let Some(name) = self.index().pack(number) else { return Ok(Vec::new()) };
        let Table { blocks: mut entries, failure, .. } = self.read_table(name);
        entries.retain(|(_, location)| slots.contains(location.slot));
        entries.iter().for_each(|(_, location)| slots.remove(location.slot));
        let mut index = self.index();
        let pack = index.packs.get(&number);
        let is_in_file =
            |slot: &u32| pack.is_some_and(|it| it.content.live.contains(*slot) && !it.late.contains(*slot));
        let lost = Vec::from_iter(slots.iter().filter(is_in_file));
        if lost.is_empty() {
            return Ok(entries);
        }
        let is_unread = failure.is_some();
        if let Some(error) = failure.filter(|error| !may_give_up || is_exhaustion(error)) {
            return Err(self.error(name, error));
        }
        for slot in &lost {
            index.change_pack(number, |pack| Arc::make_mut(&mut pack.content).live.remove(*slot));
            index.doubts.remove(&(number, *slot));
            index.blocks -= 1;
        }
        let finding = if is_unread {
            lost.iter().for_each(|slot| index.add_given_up(number, *slot));
            Finding::Unread { slots: lost.len() }
        } else {
            index.pin_pack(number);
            Finding::Unknown { slots: lost.len() }
        };
        drop(index);
        self.note(name, finding);
        Ok(entries)
    }
}
