//! Bounds the memory that the caches of [`BlobChanges`] take in all buckets together.
//!
//! The pool owns the caches, and evicts the least recently used. A replica has only a weak reference. If its
//! cache is gone, it reads the changes from the bucket's history again.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quorate_files::bucket::BlobChanges;

const MAX_BYTES: usize = 16 << 20;

/// A cache counts as at least this large, which bounds the number of caches.
const MIN_CACHE_BYTES: usize = 16 << 10;

/// The caches of this process with their sizes, the most recently used last.
static POOL: Mutex<VecDeque<(Arc<Cache>, usize)>> = Mutex::new(VecDeque::new());

type Cache = Mutex<BlobChanges>;

#[derive(Default)]
pub struct ChangeCache(Mutex<Weak<Cache>>);

impl ChangeCache {
    pub fn with<T>(&self, query: impl FnOnce(&mut BlobChanges) -> T) -> T {
        let mut own = self.0.lock();
        let cache = own.upgrade().unwrap_or_default();
        *own = Arc::downgrade(&cache);
        let answer = query(&mut cache.lock());
        let bytes = cache.lock().memory_bytes().max(MIN_CACHE_BYTES);

        let mut pool = POOL.lock();
        pool.retain(|(other, _)| !Arc::ptr_eq(other, &cache));
        pool.push_back((cache, bytes));
        let mut total_bytes: usize = pool.iter().map(|(_, bytes)| bytes).sum();
        while total_bytes > MAX_BYTES
            && let Some((_, bytes)) = pool.pop_front()
        {
            total_bytes -= bytes;
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_cache_is_evicted() {
        let caches = Vec::from_iter((0..MAX_BYTES / MIN_CACHE_BYTES).map(|_| ChangeCache::default()));
        caches.iter().chain([&caches[0], &ChangeCache::default()]).for_each(|cache| cache.with(|_| ()));
        assert_eq!([0, 1, 2].map(|at: usize| caches[at].0.lock().strong_count()), [1, 0, 1]);
    }
}
