//! The index from keys to the revisions of their records.
//!
//! An index begins [in memory](memory), where it is rebuilt from the records at each start. The host may
//! move it into [pages](paged) of the storage. Both forms give the same answers, so each replica of a group
//! makes that choice alone.

mod entry;
mod memory;
mod page;
mod paged;
mod summary;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::memory::MemoryStorage;
use crate::record::Revision;
use crate::span::{End, Span};
use crate::storage::{PageStore, Storage, StoredPage};
use crate::versions::{Head, Version};
pub use memory::MemoryIndex;
use paged::PagedIndex;

#[derive(Clone, Debug)]
pub enum Index {
    Memory(MemoryIndex),
    Paged(PagedIndex),
}

/// A paged index whose pages are not in the state's storage yet.
#[derive(Debug)]
pub struct UnsavedPages {
    index: PagedIndex,
    pages: MemoryStorage,
}

/// The version that a key had at some revision.
#[derive(Clone, Copy, Debug)]
pub struct Found {
    pub version: Version,
    /// The record without its value, if this is the key's newest version and not a deletion.
    pub head: Option<Head>,
}

/// Receives a key with its version. Returning false ends the scan.
pub type VisitKey<'v> = dyn FnMut(&[u8], Found) -> bool + 'v;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Ascending,
    Descending,
}

/// What one step of a compaction has removed from the index.
#[derive(Debug, Default)]
pub struct Removed {
    pub revisions: Vec<Revision>,
    /// Where the next step begins; `None` at the end of the pass. Only the same form of index can use it.
    pub cursor: Option<Box<[u8]>>,
}

impl Index {
    /// Opens the index in the pages of a storage. Returns `None` if it has no pages.
    pub fn open_paged(storage: &impl Storage) -> Option<Index> {
        PagedIndex::open(storage.pages()?).map(Index::Paged)
    }

    /// Returns this index in the form of pages. Returns `None` if it is paged already, or if the storage
    /// cannot keep pages.
    pub fn to_pages(&self, storage: &impl Storage) -> Option<UnsavedPages> {
        let mut pages = MemoryStorage::new();
        let index = PagedIndex::build(self.in_memory()?, storage.pages()?.page_bytes(), &mut pages);
        Some(UnsavedPages { index, pages })
    }

    /// Stores the pages, and returns the index that they form.
    pub fn from_pages(UnsavedPages { index, pages }: UnsavedPages, storage: &mut impl Storage) -> Index {
        pages.scan_summaries(&mut |page, summary| {
            let stored = StoredPage { version: page.version, summary, content: pages.page(page) };
            pages_mut(storage).put_page(page.id, stored);
        });
        Index::Paged(index)
    }

    pub fn in_memory(&self) -> Option<&MemoryIndex> {
        match self {
            Index::Memory(index) => Some(index),
            Index::Paged(_) => None,
        }
    }

    /// Returns the number of keys, including deleted ones that a compaction has yet to remove.
    pub fn len(&self) -> usize {
        match self {
            Index::Memory(index) => index.len(),
            Index::Paged(index) => index.len(),
        }
    }

    pub fn live_keys(&self) -> u32 {
        match self {
            Index::Memory(index) => index.weight().live,
            Index::Paged(index) => index.live_keys(),
        }
    }

    /// Returns the newest version of `key` at or before main revision `at`. It may be a deletion.
    #[inline]
    pub fn find(&self, storage: &impl Storage, key: &[u8], at: i64) -> Option<Found> {
        match self {
            Index::Memory(index) => index.get(key)?.find(at),
            Index::Paged(index) => index.find(pages(storage), key, at),
        }
    }

    /// Like [`Index::find`], but returns `None` for a deletion.
    #[inline]
    pub fn find_live(&self, storage: &impl Storage, key: &[u8], at: i64) -> Option<Found> {
        self.find(storage, key, at).filter(|found| !found.version.is_tombstone())
    }

    /// Visits the keys of `span` that were live at main revision `at`.
    pub fn scan(
        &self,
        storage: &impl Storage,
        (span, direction): (Span<'_>, Direction),
        at: i64,
        visit: &mut VisitKey<'_>,
    ) {
        match self {
            _ if span.is_empty() => {}
            _ if span.end == End::Single => {
                self.find_live(storage, span.start, at).inspect(|found| _ = visit(span.start, *found));
            }
            Index::Memory(index) => index.scan(span, direction, at, visit),
            Index::Paged(index) => index.scan(pages(storage), span, direction, at, visit),
        }
    }

    /// Returns the number of keys of `span` that were live at main revision `at`.
    pub fn count(&self, storage: &impl Storage, span: Span<'_>, at: i64) -> usize {
        match self {
            _ if span.is_empty() => 0,
            _ if span.end == End::Single => usize::from(self.find_live(storage, span.start, at).is_some()),
            Index::Memory(index) => index.count(span.start, span.before(), at),
            Index::Paged(index) => index.count(pages(storage), span, at),
        }
    }

    /// Adds the newest version of a key. `next` gets the key's record so far, if the key is live, and returns
    /// the new one, or `None` for a deletion. Returns the record so far.
    #[inline]
    pub fn append(
        &mut self,
        storage: &mut impl Storage,
        key: &[u8],
        revision: Revision,
        next: impl Fn(Option<Head>) -> Option<Head>,
    ) -> Option<Head> {
        match self {
            Index::Memory(index) => index.append(key, revision, next),
            Index::Paged(index) => index.append(pages_mut(storage), key, revision, &next),
        }
    }

    /// Removes about `budget` versions that a compaction at `revision` has made unreadable, from `cursor` on.
    /// A pass begins with an empty cursor. Over a paged index it must keep its revision to the end, so that a
    /// key's versions are always removed oldest first.
    pub fn compact(
        &mut self,
        storage: &mut impl Storage,
        cursor: &[u8],
        revision: i64,
        budget: usize,
    ) -> Removed {
        match self {
            Index::Memory(index) => index.compact(cursor, revision, budget),
            Index::Paged(index) => index.compact(pages_mut(storage), cursor, revision, budget),
        }
    }

    /// Checks that the index has the same versions as `rebuilt`, which was made from the records.
    pub fn check(&self, storage: &impl Storage, rebuilt: &MemoryIndex) -> Result<(), &'static str> {
        match self {
            Index::Memory(index) => index.check(rebuilt),
            Index::Paged(index) => index.check(pages(storage), rebuilt),
        }
    }
}

fn pages(storage: &impl Storage) -> &dyn PageStore {
    storage.pages().expect("an index has pages only in a storage that keeps them")
}

fn pages_mut(storage: &mut impl Storage) -> &mut dyn PageStore {
    storage.pages_mut().expect("an index has pages only in a storage that keeps them")
}
