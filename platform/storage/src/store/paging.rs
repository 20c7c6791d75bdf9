//! The store as the place for the pages of an index. A page is looked for among the unsaved changes, then in
//! the cache, and then in the file.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv::{PageStore, PageVersion, StoredPage};
use quorate_page_cache::{PageCache, PageId};

use super::Store;
use crate::database;
use crate::error::StorageError;
use crate::pages::{PAGE_BYTES, PageTables};

impl Store {
    /// Keeps the pages that are read from the file in this cache. Without one, each use reads a page again.
    pub fn set_page_cache(&mut self, cache: &Arc<PageCache>) {
        self.page_cache = Some((Arc::clone(cache), cache.new_owner()));
    }

    /// Returns the part of [`Store::pending_bytes`] that is pages of the index.
    pub fn pending_page_bytes(&self) -> u64 {
        self.pending.all_bytes() - self.pending.bytes
    }

    fn saved_pages(&self) -> Option<&PageTables> {
        self.saved.reading()?.pages.as_ref()
    }

    fn read_page(&self, page: PageVersion) -> Result<Bytes, StorageError> {
        let read = || {
            self.saved_pages()
                .ok_or_else(|| StorageError::page(self.path(), page.id))?
                .content(self.path(), page)
        };
        database::guarded(self.path(), read)
    }
}

impl PageStore for Store {
    fn page_bytes(&self) -> usize {
        PAGE_BYTES
    }

    fn page(&self, page: PageVersion) -> Bytes {
        match (self.layers().find_map(|layer| layer.pages.get(&page.id)), &self.page_cache) {
            (Some(Some(unsaved)), _) if unsaved.version == page.version => unsaved.content.clone(),
            (Some(_), _) => self.file.or_fatal(Err(StorageError::page(self.path(), page.id))),
            (None, Some((cache, owner))) => {
                let id = PageId { owner: *owner, number: page.id, version: page.version };
                self.file.or_fatal(cache.get_or_read(id, || self.read_page(page)))
            }
            (None, None) => self.file.or_fatal(self.read_page(page)),
        }
    }

    fn put_page(&mut self, id: u64, page: StoredPage) {
        self.pending.set_page(id, Some(page));
    }

    fn remove_page(&mut self, id: u64) {
        self.pending.set_page(id, None);
    }

    fn scan_summaries(&self, visit: &mut dyn FnMut(PageVersion, Bytes)) {
        let unsaved = BTreeMap::from_iter(self.layers().rev().flat_map(|layer| &layer.pages));
        if let Some(saved) = self.saved_pages() {
            self.file.or_fatal(saved.all_summaries(self.path(), |page, summary| {
                if !unsaved.contains_key(&page.id) {
                    visit(page, Bytes::copy_from_slice(summary));
                }
                Ok(())
            }));
        }
        for (id, page) in unsaved.into_iter().filter_map(|(id, page)| Some((*id, page.as_ref()?))) {
            visit(PageVersion { id, version: page.version }, page.summary.clone());
        }
    }
}
