//! The index in pages of the storage, for states with too many keys for the memory.
//!
//! This is a B+tree whose leaves are [pages](super::page), and whose inner nodes stay in memory. They form
//! the *directory*, which has each page's [bound and summary](super::summary). That takes a few bytes for
//! each key. A lookup reads one page, and a change rewrites one. Opening the index reads only the summaries.
//!
//! A key is absent only if the one page that would hold it lacks it. The directory names that page and its
//! current version, and the storage returns exactly that or stops. So damage never hides a key.
//!
//! Invariants, see [`PagedIndex::check`]:
//! 1. The first page has the empty bound, and only this page may be empty.
//! 2. Each entry is in the last page whose bound is not above the entry's own.
//! 3. The directory has the summaries of exactly the stored pages.

use alloc::borrow::ToOwned;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::entry::Entry;
use super::page::{Page, PageBuilder};
use super::summary::{Listing, Summary, bound, just_after, separator};
use super::{Direction, Found, MemoryIndex, Removed, VisitKey};
use crate::record::Revision;
use crate::span::Span;
use crate::storage::{PageStore, PageVersion, StoredPage};
use crate::tree::{CountedTree, Only};
use crate::versions::{Head, LATEST};

/// A compaction counts the rewriting of a page as the removal of this many versions.
const PAGE_COST: usize = 16;

/// The memory of a page in the directory besides its bound, with the overhead of the tree and the allocator.
const LISTING_BYTES: usize = 110;

#[derive(Clone, Debug)]
pub struct PagedIndex {
    directory: CountedTree<Listing>,
    keys: usize,
    next_id: u64,
}

/// A page with its lower bound.
struct Located {
    bound: Vec<u8>,
    listing: Listing,
}

/// Returns what was decoded from a page. The storage has verified the page, so a malformed one is as fatal as
/// a lost record.
fn intact<T>(decoded: Result<T, Malformed>) -> T {
    decoded.unwrap_or_else(|error| panic!("the storage holds a page that no index has written: {error}"))
}

fn decode(content: &[u8]) -> Page<'_> {
    intact(Page::decode(content))
}

/// Returns a bound above the versions of `key` up to main revision `at`. No version has this sub-revision, so
/// no page has this bound.
fn bound_after(key: &[u8], at: i64) -> Vec<u8> {
    bound(key, Revision { main: at, sub: i64::MAX })
}

impl PagedIndex {
    fn new() -> Self {
        PagedIndex { directory: CountedTree::new(), keys: 0, next_id: 0 }
    }

    /// Reads the directory. Returns `None` if there are no pages.
    pub fn open(store: &dyn PageStore) -> Option<Self> {
        let mut index = PagedIndex::new();
        store.scan_summaries(&mut |page, summary| {
            let (bound, summary): (Bytes, Summary) = intact(Reader::whole(summary));
            index.list(&bound, Listing { page, summary });
            index.next_id = index.next_id.max(page.id + 1);
        });
        (index.page_count() > 0).then_some(index)
    }

    /// Writes the versions of an index in memory to an empty store. The pages get some room to grow.
    pub fn build(source: &MemoryIndex, page_bytes: usize, store: &mut dyn PageStore) -> Self {
        let (mut index, mut builder) = (PagedIndex::new(), PageBuilder::default());
        let (mut bound, mut previous) = (Vec::new(), Vec::new());
        source.ascend(&[], Only::Any, &mut |key, versions| {
            for entry in Entry::all(key, versions) {
                if builder.len() > 0 && builder.bytes() + key.len() > page_bytes / 8 * 7 {
                    let full = core::mem::take(&mut builder).finish();
                    index.add_page(store, &bound, full);
                    bound = separator(&previous, &entry);
                }
                builder.push(&entry);
                key.clone_into(&mut previous);
            }
            true
        });
        index.add_page(store, &bound, builder.finish());
        index
    }

    fn page_count(&self) -> usize {
        self.directory.len()
    }

    /// Returns the memory of the directory.
    pub fn memory_bytes(&self) -> usize {
        self.page_count() * LISTING_BYTES + self.directory.key_bytes().0
    }

    pub fn len(&self) -> usize {
        self.keys
    }

    pub fn live_keys(&self) -> u32 {
        self.directory.weight().live
    }

    /// Returns the last page whose bound is less than `before`, or the last of all for `None`.
    fn last_before(&self, before: Option<&[u8]>) -> Option<Located> {
        let mut found = None;
        self.directory.descend(before, Only::Any, &mut |bound, listing| {
            found = Some(Located { bound: bound.to_vec(), listing: *listing });
            false
        });
        found
    }

    /// Returns the page that has the newest version of `key` at or before main revision `at`, if there is
    /// such a version.
    fn locate(&self, key: &[u8], at: i64) -> Located {
        self.last_before(Some(&bound_after(key, at))).expect("the first page has the empty bound")
    }

    pub fn find(&self, store: &dyn PageStore, key: &[u8], at: i64) -> Option<Found> {
        // Unlike `locate`, this does not copy the page's bound.
        let mut page = None;
        self.directory.descend(Some(&bound_after(key, at)), Only::Any, &mut |_, listing| {
            page = Some(listing.page);
            false
        });
        let content = store.page(page.expect("the first page has the empty bound"));
        intact(decode(&content).find(key, at)).1.map(|entry| entry.found())
    }

    /// Returns the first and the last page that can have keys of `span` that were live at `at`.
    fn edges(&self, span: Span<'_>, at: i64) -> [Located; 2] {
        let before = span.before().map(|key| bound(key, Revision::default()));
        [self.locate(span.start, at), self.last_before(before.as_deref()).expect("there is a first page")]
    }

    pub fn scan(
        &self,
        store: &dyn PageStore,
        span: Span<'_>,
        direction: Direction,
        at: i64,
        visit: &mut VisitKey<'_>,
    ) {
        let [first, last] = self.edges(span, at);
        let end = just_after(&last.bound);
        let bounds = first.bound.as_slice()..end.as_slice();
        let mut visit_page = |bound: &[u8], listing: &Listing| {
            bounds.contains(&bound) && scan_page(store, listing, (span, direction), at, visit)
        };
        match direction {
            Direction::Ascending => {
                self.directory.ascend(bounds.start, Only::MaybeLiveAt(at), &mut visit_page)
            }
            Direction::Descending => {
                self.directory.descend(Some(bounds.end), Only::MaybeLiveAt(at), &mut visit_page);
            }
        }
    }

    /// Reads the pages at the two ends of the range, and those that have changed after `at`.
    pub fn count(&self, store: &dyn PageStore, span: Span<'_>, at: i64) -> usize {
        let count_in = |listing: &Listing| {
            let mut count = 0;
            scan_page(store, listing, (span, Direction::Ascending), at, &mut |_, _| {
                count += 1;
                true
            });
            count
        };
        let [first, last] = self.edges(span, at);
        if first.bound == last.bound {
            return count_in(&first.listing);
        }
        let count_inner =
            |listing: &Listing| listing.summary.live_at(at).unwrap_or_else(|| count_in(listing));
        let between = self.directory.count_by(&just_after(&first.bound), Some(&last.bound), at, &count_inner);
        count_in(&first.listing) + between + count_in(&last.listing)
    }

    /// See [`Index::append`](super::Index::append).
    pub fn append(
        &mut self,
        store: &mut dyn PageStore,
        key: &[u8],
        revision: Revision,
        next: &dyn Fn(Option<Head>) -> Option<Head>,
    ) -> Option<Head> {
        let mut located = self.locate(key, LATEST);
        let content = store.page(located.listing.page);
        let page = decode(&content);
        let (end, newest) = intact(page.find(key, LATEST));
        let before = newest.and_then(|entry| entry.head);
        let added = Entry::newest(key, revision, next(before));
        let mut builder = PageBuilder::for_insertion(&page, key);
        intact(builder.copy(&page, 0..end - usize::from(newest.is_some())));
        if let Some(newest) = newest {
            builder.push(&newest.replaced(revision.main));
            located.listing.summary.replace(&newest, revision.main);
        }
        builder.push(&added);
        located.listing.summary.add(&added);
        intact(builder.copy(&page, end..page.len()));
        match builder.bytes() > store.page_bytes() && builder.len() > 1 {
            true => self.split(store, located, &builder.finish(), end),
            false => self.write(store, located, builder.finish()),
        }
        before
    }

    /// Writes the content of an overfull page as two pages. `added` is the position of its new entry. If that
    /// is the last one, the first page stays full, so that ascending keys pack densely.
    fn split(&mut self, store: &mut dyn PageStore, located: Located, content: &[u8], added: usize) {
        let page = decode(content);
        let cut = if added + 1 == page.len() { added } else { page.middle() };
        let [left, right] = [0..cut, cut..page.len()].map(|range| {
            let mut builder = PageBuilder::default();
            intact(builder.copy(&page, range));
            builder.finish()
        });
        self.rewrite(store, located, left);
        self.add_page(store, &separator(intact(page.entry(cut - 1)).key, &intact(page.entry(cut))), right);
    }

    /// See [`Index::compact`](super::Index::compact). The cursor is the bound of a page.
    pub fn compact(
        &mut self,
        store: &mut dyn PageStore,
        cursor: &[u8],
        revision: i64,
        budget: usize,
    ) -> Removed {
        let (mut removed, mut cost) = (Removed { cursor: Some(cursor.into()), ..Removed::default() }, 0);
        while let Some(cursor) = removed.cursor.take_if(|_| cost + removed.revisions.len() < budget) {
            self.directory.ascend(&cursor, Only::Stale, &mut |bound, _| {
                removed.cursor = Some(just_after(bound).into());
                false
            });
            let Some(located) = removed.cursor.as_deref().and_then(|next| self.last_before(Some(next)))
            else {
                break;
            };
            cost += 1;
            if located.listing.summary.garbage_at <= revision {
                self.compact_page(store, located, revision, &mut removed.revisions);
                cost += PAGE_COST;
            }
        }
        removed
    }

    /// Removes the garbage of one page. If little is left, that joins the previous page.
    fn compact_page(
        &mut self,
        store: &mut dyn PageStore,
        located: Located,
        revision: i64,
        removed: &mut Vec<Revision>,
    ) {
        let mut builder = PageBuilder::default();
        for entry in decode(&store.page(located.listing.page)).entries().map(intact) {
            match entry.garbage_at() <= revision {
                true => removed.push(entry.version.revision()),
                false => builder.push(&entry),
            }
        }
        let is_small = builder.bytes() <= store.page_bytes() / 3;
        let (is_empty, rest) = (builder.len() == 0, builder.finish());
        let Some(previous) = self.last_before(Some(&located.bound)).filter(|_| is_small) else {
            return self.rewrite(store, located, rest);
        };
        if !is_empty {
            let content = store.page(previous.listing.page);
            if content.len() + rest.len() > store.page_bytes() / 8 * 7 {
                return self.rewrite(store, located, rest);
            }
            let mut builder = PageBuilder::default();
            for page in [decode(&content), decode(&rest)] {
                intact(builder.copy(&page, 0..page.len()));
            }
            self.rewrite(store, previous, builder.finish());
        }
        self.directory.remove(&located.bound);
        self.keys -= located.listing.summary.keys as usize;
        store.remove_page(located.listing.page.id);
    }

    fn add_page(&mut self, store: &mut dyn PageStore, bound: &[u8], content: Bytes) {
        let listing = Listing { page: PageVersion { id: self.next_id, version: 1 }, ..Listing::default() };
        self.next_id += 1;
        self.rewrite(store, Located { bound: bound.to_vec(), listing }, content);
    }

    /// Like [`PagedIndex::write`], but computes the summary from the content.
    fn rewrite(&mut self, store: &mut dyn PageStore, mut located: Located, content: Bytes) {
        located.listing.summary = intact(Summary::of(&decode(&content)));
        self.write(store, located, content);
    }

    /// Stores the next version of a page.
    fn write(&mut self, store: &mut dyn PageStore, Located { bound, mut listing }: Located, content: Bytes) {
        let bound = Bytes::from(bound);
        let summary = Writer::whole(&(&bound, listing.summary));
        listing.page.version = next_version(listing.page.version, &summary, content.len());
        self.list(&bound, listing);
        store.put_page(listing.page.id, StoredPage { version: listing.page.version, summary, content });
    }

    fn list(&mut self, bound: &[u8], listing: Listing) {
        let before = self.directory.upsert(bound, |listed| core::mem::replace(listed, listing));
        self.keys = self.keys + listing.summary.keys as usize - before.summary.keys as usize;
    }

    /// See [`Index::check`](super::Index::check). This also checks the invariants.
    pub fn check(&self, store: &dyn PageStore, rebuilt: &MemoryIndex) -> Result<(), &'static str> {
        let (mut pages, mut is_sound) = (Vec::new(), true);
        let stored = PagedIndex::open(store).ok_or("the storage has no pages")?;
        self.directory.ascend(&[], Only::Any, &mut |bound, listing| {
            let content = store.page(listing.page);
            let page = decode(&content);
            let is_listed = |other: &Listing| (other.page, other.summary) == (listing.page, listing.summary);
            let is_here = |entry: Entry<'_>| {
                let next = just_after(&super::summary::bound(entry.key, entry.version.revision()));
                self.last_before(Some(&next)).is_some_and(|located| located.bound == bound)
            };
            is_sound &= bound.is_empty() == pages.is_empty() && (bound.is_empty() || page.len() > 0);
            is_sound &= page.entries().map(intact).all(is_here);
            is_sound &= Summary::of(&page) == Ok(listing.summary)
                && stored.directory.get(bound).is_some_and(is_listed);
            pages.push(content);
            is_sound
        });
        if !is_sound || stored.page_count() != self.page_count() {
            return Err("the directory is not that of the stored pages");
        }
        let pages = Vec::from_iter(pages.iter().map(|content| decode(content)));
        let mut entries = pages.iter().flat_map(Page::entries).map(intact);
        let mut is_equal = (self.len(), self.live_keys()) == (rebuilt.len(), rebuilt.weight().live);
        rebuilt.ascend(&[], Only::Any, &mut |key, versions| {
            is_equal &= Entry::all(key, versions).all(|expected| entries.next() == Some(expected));
            is_equal
        });
        match is_equal && entries.next().is_none() {
            true => Ok(()),
            false => Err("the index is not that of the stored records"),
        }
    }
}

/// Returns the version of a page after a change, as an FNV-1a hash. A counter would not do: after a restart,
/// the same id and count can come with another content, and a lost write could leave the earlier one.
fn next_version(version: u64, summary: &[u8], content_bytes: usize) -> u64 {
    let bytes = summary.iter().copied().chain((content_bytes as u64).to_le_bytes());
    bytes.fold(version, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Visits the keys of `span` in one page that were live at `at`. Returns false once `visit` does.
fn scan_page(
    store: &dyn PageStore,
    listing: &Listing,
    (span, direction): (Span<'_>, Direction),
    at: i64,
    visit: &mut VisitKey<'_>,
) -> bool {
    if listing.summary.live_at(at) == Some(0) {
        return true;
    }
    let content = store.page(listing.page);
    let page = decode(&content);
    let position = |key: &[u8]| intact(page.partition_point(|(other, _)| other < key));
    let range = position(span.start)..span.before().map_or(page.len(), position);
    let mut entries = range.map(|at| intact(page.entry(at)));
    let show = |entry: Entry<'_>| !entry.is_live_at(at) || visit(entry.key, entry.found());
    match direction {
        Direction::Ascending => entries.all(show),
        Direction::Descending => entries.rev().all(show),
    }
}
