//! The store as the place for the pages of an index. A page is looked for among the unsaved changes, then in
//! the cache, and then in the file.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv::{PageStore, PageVersion, StoredPage};

use super::Store;
use crate::database;
use crate::error::StorageError;
use crate::page_cache::PageCache;
use crate::pages::{PAGE_BYTES, PageTables};

impl Store {
    /// Keeps the pages that are read from the file in this cache. Without one, each use reads a page again.
    pub fn set_page_cache(&mut self, cache: &Arc<PageCache>) {
        self.page_cache = Some((Arc::clone(cache), cache.new_owner()));
    }

    fn saved_pages(&self) -> Option<&PageTables> {
        self.saved.reading()?.pages.as_ref()
    }

    fn read_page(&self, page: PageVersion) -> Bytes {
        let read = || {
            self.saved_pages()
                .ok_or_else(|| StorageError::page(self.path(), page.id))?
                .content(self.path(), page)
        };
        self.file.or_fatal(database::guarded(self.path(), read))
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
            (None, Some((cache, owner))) => cache.get_or_read(*owner, page, || self.read_page(page)),
            (None, None) => self.read_page(page),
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
