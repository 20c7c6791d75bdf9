//! Asks the folders' indexes which blocks the member has.

use quorate_blocks::{BlockError, Key};

use super::Folders;
use crate::folder::Folder;

impl Folders {
    /// Returns true if the block is durable and not in doubt.
    pub fn contains(&self, key: Key) -> bool {
        self.try_contains(key).unwrap_or(false)
    }

    /// Like [`contains`](Self::contains).
    ///
    /// # Errors
    /// Fails if only a damaged page of an index could tell.
    pub fn try_contains(&self, key: Key) -> Result<bool, BlockError> {
        let mut result = Ok(false);
        for folder in self.counted().filter(|folder| !folder.is_gone()) {
            match folder.blocks.try_contains(key) {
                Ok(true) => return Ok(true),
                other => result = result.and(other),
            }
        }
        result
    }

    /// Returns up to `limit` keys, starting at `from`, in ascending order.
    pub fn keys(&self, from: Key, limit: usize) -> Vec<Key> {
        first_keys(self.counted().map(|folder| folder.blocks.keys(from, limit)).collect(), limit)
    }

    /// Like [`keys`](Self::keys), which leaves out the keys of a damaged page of an index.
    ///
    /// # Errors
    /// Fails at such a page.
    pub fn try_keys(&self, from: Key, limit: usize) -> Result<Vec<Key>, BlockError> {
        let lists = self.counted().map(|folder| folder.blocks.try_keys(from, limit));
        Ok(first_keys(lists.collect::<Result<_, _>>()?, limit))
    }

    /// Returns true while a damaged page hides blocks. A failed folder still serves reads, so it matters
    /// here, unless its disk hangs and the page cannot be rebuilt.
    pub fn is_index_damaged(&self) -> bool {
        let responsive = self.all().filter(|folder| !folder.watchdog.is_stalled());
        responsive.chain(self.counted()).any(Folder::is_index_damaged)
    }

    /// Returns true if [`verify_slots`](Self::verify_slots) may have to read the folder with this number.
    pub fn needs_verification(&self, number: usize, keys: &[Key]) -> bool {
        let folder = self.folder(number);
        folder.blocks.has_unverified_tables()
            && self.counted().any(|counted| counted.path == folder.path)
            && keys.iter().any(|key| folder.blocks.try_contains(*key).unwrap_or(true))
    }

    /// Makes [`contains`](Self::contains) rest on a folder's packs for these blocks, and not only on its
    /// saved index.
    ///
    /// # Errors
    /// Fails if the index cannot be read, or the process lacks descriptors.
    pub fn verify_slots(&self, number: usize, keys: &[Key]) -> Result<(), BlockError> {
        let folder = self.folder(number);
        keys.iter().try_for_each(|key| folder.watchdog.watch(|| folder.blocks.verify_slot(*key)))
    }
}

fn first_keys(lists: Vec<Vec<Key>>, limit: usize) -> Vec<Key> {
    let mut keys = lists.concat();
    keys.sort();
    keys.dedup();
    keys.truncate(limit);
    keys
}
