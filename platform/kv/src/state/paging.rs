//! Moves the index from memory into the pages of the storage. No answer of the state changes.
//!
//! There are two steps, so that a host can let readers go on during the long one.

use super::State;
use super::compact::Compaction;
use crate::index::{Index, UnsavedPages};
use crate::storage::Storage;

/// A state's index in the form of pages.
#[derive(Debug)]
pub struct PreparedIndex {
    pages: UnsavedPages,
    /// The state's revision and size when the pages were made. A write or a compaction changes them.
    revision: i64,
    bytes: u64,
}

impl<S: Storage> State<S> {
    /// Returns true if the index is in the pages of the storage, and not in memory.
    pub fn is_index_paged(&self) -> bool {
        self.index.in_memory().is_none()
    }

    /// Encodes the index as pages. Returns `None` if it is paged already, if the state was never written to,
    /// or if the storage cannot keep pages.
    pub fn prepare_paging(&self) -> Option<PreparedIndex> {
        let pages = self.index.to_pages(&self.storage).filter(|_| self.meta.has_revisions())?;
        Some(PreparedIndex { pages, revision: self.meta.revision, bytes: self.storage.size().in_use })
    }

    /// Stores the prepared pages, and uses them from now on. Returns the former index, which takes a while to
    /// drop.
    ///
    /// # Panics
    /// Panics if the state has changed since the pages were prepared.
    pub fn finish_paging(&mut self, prepared: PreparedIndex) -> impl Sized + use<S> {
        let is_current =
            (prepared.revision, prepared.bytes) == (self.meta.revision, self.storage.size().in_use);
        assert!(is_current && !self.is_index_paged(), "the pages are outdated");
        self.compaction = Compaction::pending(&self.meta);
        core::mem::replace(&mut self.index, Index::from_pages(prepared.pages, &mut self.storage))
    }

    /// Does both steps. Returns true if the index has moved.
    pub fn page_index(&mut self) -> bool {
        self.prepare_paging().map(|prepared| self.finish_paging(prepared)).is_some()
    }
}
