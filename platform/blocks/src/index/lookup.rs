//! Searches the index in memory and its file together.
//!
//! A page is read without the index's lock. So its entries are judged afterwards, under the lock, and the
//! search starts again if a checkpoint has replaced the file meanwhile. An error of the old file means
//! nothing.

use std::sync::{Arc, MutexGuard};

use quorate_page_cache::PageId;
use quorate_wal::Disk;

use super::Index;
use super::file::{IndexFile, Page};
use crate::blocks::{Blocks, lock};
use crate::error::{BlockError, is_exhaustion};
use crate::format::{Key, Location, PackName};

/// The result of a lookup, which stays true while the lock is held.
pub(crate) struct Lookup<'a, D: Disk> {
    pub index: MutexGuard<'a, Index<D>>,
    pub found: Option<(PackName, Location)>,
}

impl<D: Disk> Lookup<'_, D> {
    /// Returns the block's place, unless the block is in doubt.
    pub fn sound(self) -> Option<(PackName, Location)> {
        self.found.filter(|(_, location)| self.index.doubt(*location).is_none())
    }
}

impl<D: Disk> Index<D> {
    fn is_live_in_file(&self, location: Location) -> bool {
        let pack = self.packs.get(&location.pack);
        pack.is_some_and(|pack| pack.is_in_file && pack.content.live.contains(location.slot))
    }

    fn is_current(&self, file: &Arc<IndexFile<D>>) -> bool {
        self.file.as_ref().is_some_and(|current| Arc::ptr_eq(current, file))
    }
}

impl<D: Disk> Blocks<D> {
    pub(crate) fn lookup(&self, key: &Key) -> Result<Lookup<'_, D>, BlockError> {
        let mut index = self.index();
        let mut in_file = None;
        while !index.recent.contains_key(key)
            && let Some(file) = index.file.clone()
            && let Some(page) = file.page_of(key)
        {
            drop(index);
            let next = self.page(&file, page).map(|page| page.entries_from(*key).next());
            index = self.index();
            if index.is_current(&file) {
                let entry = next?.filter(|(found, _)| found == key);
                in_file = entry.map(|(_, location)| location).filter(|it| index.is_live_in_file(*it));
                break;
            }
        }
        let location = index.recent.get(key).copied().or(in_file);
        let found = location.and_then(|location| Some((index.pack(location.pack)?, location)));
        Ok(Lookup { index, found })
    }

    pub(crate) fn find(&self, key: &Key) -> Result<Option<(PackName, Location)>, BlockError> {
        self.lookup(key).map(|lookup| lookup.found)
    }

    /// Returns up to `limit` keys from `from` on, and the error of a page whose keys are left out.
    pub(crate) fn scan(&self, from: Key, limit: usize) -> (Vec<Key>, Option<BlockError>) {
        let mut index = self.index();
        let mut in_file = (Vec::new(), None);
        while let Some(file) = index.file.clone() {
            drop(index);
            in_file = self.scan_file(&file, from, limit);
            index = self.index();
            if index.is_current(&file) {
                break;
            }
        }
        // Memory comes last, because a block that is written again moves there from the file.
        let (mut keys, failure) = in_file;
        keys.extend(index.recent.range(from..).take(limit).map(|(key, _)| *key));
        drop(index);
        keys.sort();
        keys.dedup();
        keys.truncate(limit);
        (keys, failure)
    }

    fn scan_file(&self, file: &IndexFile<D>, from: Key, limit: usize) -> (Vec<Key>, Option<BlockError>) {
        let mut keys = Vec::new();
        let mut failure = None;
        let mut pages = file.page_of(&from).unwrap_or(0)..file.page_count();
        while keys.len() < limit
            && let Some(number) = pages.find(|page| !file.is_emptied(*page))
        {
            let Ok(page) = self.page(file, number).map_err(|error| failure = Some(error)) else { continue };
            let index = self.index();
            let is_live = |(_, location): &(Key, Location)| index.is_live_in_file(*location);
            keys.extend(page.entries_from(from).filter(is_live).take(limit - keys.len()).map(|(key, _)| key));
            if !page.entries().any(|entry| is_live(&entry)) {
                file.set_emptied(number);
            }
        }
        (keys, failure)
    }

    fn page(&self, file: &IndexFile<D>, number: usize) -> Result<Page, BlockError> {
        let store = self.index_store.get().expect("an index file comes from the store");
        let cache = lock(&self.page_cache).clone();
        let page = match cache {
            Some((cache, owner)) => {
                let id = PageId { owner, number: number as u64, version: file.info.id };
                cache.get_or_read(id, || file.read(number).map(|page| page.0)).map(Page)
            }
            None => file.read(number),
        };
        page.map_err(|error| match is_exhaustion(&error) {
            true => store.error(error),
            false => BlockError::Damaged { path: store.disk.path(&file.info.name()) },
        })
    }
}
