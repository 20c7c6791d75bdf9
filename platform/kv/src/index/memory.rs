//! The index in memory: a tree that has an entry for each key, with all its versions.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{Direction, Removed, VisitKey};
use crate::record::Revision;
use crate::span::{End, Span};
use crate::tree::{CountedTree, Only, Visit, Weigh};
use crate::versions::{Head, Versions};

pub type MemoryIndex = CountedTree<Versions>;

impl MemoryIndex {
    /// Returns the number of keys in `from..before` that were live at main revision `at`.
    pub fn count(&self, from: &[u8], before: Option<&[u8]>, at: i64) -> usize {
        self.count_by(from, before, at, &|versions| usize::from(versions.was_live(at)))
    }

    /// Visits the entries of a range, in order, until `visit` returns false.
    pub fn each(&self, span: Span<'_>, only: Only, direction: Direction, visit: &mut Visit<'_, Versions>) {
        let mut within = |key: &[u8], versions: &Versions| span.contains(key) && visit(key, versions);
        match (span.end, direction) {
            _ if span.is_empty() => {}
            (End::Single, _) => {
                let found = self.get(span.start).filter(|versions| only.admits(versions.weight()));
                found.inspect(|versions| _ = within(span.start, versions));
            }
            (_, Direction::Ascending) => self.ascend(span.start, only, &mut within),
            (_, Direction::Descending) => self.descend(span.before(), only, &mut within),
        }
    }

    pub(super) fn scan(&self, span: Span<'_>, direction: Direction, at: i64, visit: &mut VisitKey<'_>) {
        self.each(span, Only::MaybeLiveAt(at), direction, &mut |key, versions| {
            versions.find(at).is_none_or(|found| found.version.is_tombstone() || visit(key, found))
        });
    }

    /// See [`Index::append`](super::Index::append).
    #[inline]
    pub(super) fn append(
        &mut self,
        key: &[u8],
        revision: Revision,
        next: impl FnOnce(Option<Head>) -> Option<Head>,
    ) -> Option<Head> {
        self.upsert(key, |versions| {
            let before = versions.head();
            match next(before) {
                Some(head) => versions.put(revision, head.create, head.version, head.lease),
                None => versions.delete(revision),
            }
            before
        })
    }

    /// Removes up to `budget` versions, and visits at most as many keys. The cursor is a key.
    pub(super) fn compact(&mut self, cursor: &[u8], revision: i64, budget: usize) -> Removed {
        let mut removed = Removed::default();
        // The affected keys, each with how many of its oldest versions to remove.
        let mut keys: Vec<(Box<[u8]>, usize)> = Vec::new();
        let mut looked = 0;
        self.ascend(cursor, Only::Stale, &mut |key, versions| {
            let left = budget.saturating_sub(removed.revisions.len());
            if left == 0 || looked == budget {
                removed.cursor = Some(key.into());
                return false;
            }
            looked += 1;
            let revisions = versions.garbage(revision, left);
            if !revisions.is_empty() {
                keys.push((key.into(), revisions.len()));
                removed.revisions.extend(&revisions);
            }
            // If the budget ran out at this key, the key may have more garbage, so the next step begins here.
            let is_full = revisions.len() == left;
            if is_full {
                removed.cursor = Some(key.into());
            }
            !is_full
        });
        for (key, count) in keys {
            if self.change(&key, |versions| versions.forget(count)) == Some(true) {
                self.remove(&key);
            }
        }
        removed
    }

    /// See [`Index::check`](super::Index::check).
    pub fn check(&self, rebuilt: &MemoryIndex) -> Result<(), &'static str> {
        let counts = |tree: &MemoryIndex| (tree.len(), tree.weight().live, tree.weight().stale);
        let mut is_equal = counts(self) == counts(rebuilt);
        self.ascend(&[], Only::Any, &mut |key, versions| {
            is_equal &= rebuilt.get(key).is_some_and(|other| versions.is_same(other));
            is_equal
        });
        if is_equal { Ok(()) } else { Err("the index is not that of the stored records") }
    }
}
