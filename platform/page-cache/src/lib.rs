//! The cache for the pages of indexes, which all buckets and folders of blocks of a member share.
//!
//! It approximates LRU with two generations. A page that is used enters the young one. When that has half of
//! the limit, the old generation is dropped, and the young one takes its place.
#![forbid(unsafe_code)]

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The memory of a cached page besides its content.
const ENTRY_BYTES: usize = 160;

#[derive(Debug)]
pub struct PageCache {
    limit_bytes: usize,
    last_owner: AtomicU64,
    /// The young generation, and the old one.
    generations: Mutex<[Generation; 2]>,
}

/// Tells the pages of one opened store from those of all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Owner(u64);

/// Identifies the content of a page. A page's new version replaces the old one in the cache.
#[derive(Clone, Copy, Debug)]
pub struct PageId {
    pub owner: Owner,
    pub number: u64,
    pub version: u64,
}

#[derive(Debug, Default)]
struct Generation {
    pages: HashMap<(Owner, u64), CachedPage>,
    bytes: usize,
}

#[derive(Debug)]
struct CachedPage {
    version: u64,
    content: Bytes,
}

impl Generation {
    fn get(&self, page: PageId) -> Option<Bytes> {
        let cached =
            self.pages.get(&(page.owner, page.number)).filter(|cached| cached.version == page.version);
        cached.map(|cached| cached.content.clone())
    }
}

impl PageCache {
    pub fn new(limit_bytes: usize) -> PageCache {
        PageCache { limit_bytes, last_owner: 0.into(), generations: Mutex::default() }
    }

    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    pub fn used_bytes(&self) -> usize {
        self.lock().iter().map(|generation| generation.bytes).sum()
    }

    fn lock(&self) -> MutexGuard<'_, [Generation; 2]> {
        self.generations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn new_owner(&self) -> Owner {
        Owner(self.last_owner.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns a page from the cache, or else from `read`, which runs without a lock.
    pub fn get_or_read<E>(&self, page: PageId, read: impl FnOnce() -> Result<Bytes, E>) -> Result<Bytes, E> {
        let generations = self.lock();
        if let Some(content) = generations[0].get(page) {
            return Ok(content);
        }
        let old = generations[1].get(page);
        drop(generations);
        let content = old.map_or_else(read, Ok)?;
        // The dropped generation is freed here, after the lock is released.
        drop(self.insert(page, content.clone()));
        Ok(content)
    }

    fn insert(&self, page: PageId, content: Bytes) -> Option<Generation> {
        let bytes = Some(content.len() + ENTRY_BYTES).filter(|bytes| *bytes <= self.limit_bytes / 2)?;
        let [young, old] = &mut *self.lock();
        let is_full = young.bytes + bytes > self.limit_bytes / 2;
        let dropped = is_full.then(|| std::mem::replace(old, std::mem::take(young)));
        let replaced =
            young.pages.insert((page.owner, page.number), CachedPage { version: page.version, content });
        young.bytes = young.bytes + bytes - replaced.map_or(0, |page| page.content.len() + ENTRY_BYTES);
        dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_cached(cache: &PageCache, owner: Owner, id: u64, version: u64) -> bool {
        let mut is_cached = true;
        let Ok(_) = cache.get_or_read(PageId { owner, number: id, version }, || {
            is_cached = false;
            Ok::<_, std::convert::Infallible>(vec![0; 1000].into())
        });
        is_cached
    }

    #[test]
    fn a_page_in_use_stays_while_others_pass_through() {
        let cache = PageCache::new(20_000);
        let owner = cache.new_owner();
        assert!(!is_cached(&cache, owner, 0, 1));
        for id in 1..100 {
            assert_eq!([id, 0].map(|id| is_cached(&cache, owner, id, 1)), [false, true]);
            assert!(cache.used_bytes() <= cache.limit_bytes());
        }
        assert!(!is_cached(&cache, owner, 1, 1));
    }

    #[test]
    fn another_version_or_store_is_another_page() {
        let cache = PageCache::new(20_000);
        let one = cache.new_owner();
        let other = cache.new_owner();
        let asked = [(one, 1), (one, 2), (other, 2), (one, 2)];
        assert_eq!(
            asked.map(|(owner, version)| is_cached(&cache, owner, 7, version)),
            [false, false, false, true]
        );
        assert_eq!(cache.used_bytes(), 2 * (1000 + ENTRY_BYTES));
    }
}
