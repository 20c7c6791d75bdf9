//! Reads history, for watchers that start in the past or lag behind.

use alloc::vec::Vec;

use super::State;
use crate::Error;
use crate::command::KeyRange;
use crate::index::Direction;
use crate::record::{Event, Record, Revision};
use crate::span::Span;
use crate::storage::Storage;
use crate::tree::Only;

/// The maximum number of keys in a range whose past changes are looked up key by key in the index. For a
/// wider range, the stored records are scanned instead.
const NARROW: usize = 64;

/// The changes within a range of revisions, as [`State::history`] returns them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The changes, in order.
    pub events: Vec<Event>,
    /// The first revision that was not read, at which the next call should continue.
    pub next: i64,
}

/// A callback that receives the records of a scan. If it returns false, the scan still delivers the remaining
/// records of the same main revision, and then ends.
pub type Reader<'r> = dyn FnMut(Revision, Record) -> bool + 'r;

/// The bounds of a scan of history.
#[derive(Clone, Copy, Debug)]
pub struct RevisionRange {
    /// The first revision to read. It must not be below the compact revision.
    pub from: i64,
    /// The last revision to read. It must not be above the store's newest revision.
    pub to: i64,
    /// The maximum number of revisions to read, counting only those in which the scan finds a change. It must
    /// be at least 1.
    pub max_revisions: usize,
}

impl<S: Storage> State<S> {
    /// Returns the changes to the keys of `range` in the revisions from `from` to `to`, inclusive, in order.
    ///
    /// A revision's changes are never split between two calls. At least one and at most `max_revisions`
    /// revisions with changes are read. The result's `next` is the revision at which to continue. Once
    /// everything has been read, it is `to + 1`, or one after the newest revision if that is less.
    ///
    /// # Errors
    /// Returns [`Error::Compacted`] if `from` is below the last compaction.
    pub fn history(
        &self,
        range: &KeyRange,
        from: i64,
        to: i64,
        max_revisions: usize,
    ) -> Result<History, Error> {
        let from = from.max(1);
        if from < self.meta.compact_revision {
            return Err(Error::Compacted);
        }
        let stretch =
            RevisionRange { from, to: to.min(self.meta.revision), max_revisions: max_revisions.max(1) };
        let span = Span::from(range);
        let mut events = Vec::new();
        let mut read = |revision, record: Record| {
            if span.contains(record.key()) {
                events.push(Event { revision, record });
            }
            true
        };
        let next = match self.walk_narrow(span, stretch, &mut read) {
            Some(next) => next,
            None => self.walk(stretch, &mut read),
        };
        Ok(History { events, next })
    }

    /// Passes every change in the revisions of `stretch` to `read`, in order, except compacted ones. Returns
    /// the first unread revision.
    pub(crate) fn walk(&self, stretch: RevisionRange, read: &mut Reader<'_>) -> i64 {
        let mut steps = Steps::new(stretch);
        self.storage.scan(Revision { main: stretch.from, sub: 0 }, &mut |revision, record| {
            if !steps.enter(revision.main) {
                return false;
            }
            if self.survives(revision, record.key()) && !read(revision, record) {
                steps.stop();
            }
            true
        });
        steps.next()
    }

    /// Like [`State::walk`], but reads only the changes of a range with few keys, through the index. Returns
    /// `None` if the range has many keys, if `stretch` is so short that scanning it is cheaper, or if the
    /// index is paged.
    pub(crate) fn walk_narrow(
        &self,
        span: Span<'_>,
        stretch: RevisionRange,
        read: &mut Reader<'_>,
    ) -> Option<i64> {
        let mut steps = Steps::new(stretch);
        for revision in self.places(span, stretch)? {
            if !steps.enter(revision.main) {
                break;
            }
            let record = self.storage.get(revision);
            let record = record.unwrap_or_else(|| panic!("the storage holds nothing at {revision:?}"));
            if self.survives(revision, record.key()) && !read(revision, record) {
                steps.stop();
            }
        }
        Some(steps.next())
    }

    /// Returns the revisions at which the keys of `span` changed, in ascending order, or `None` if `span` has
    /// too many keys. Each key contributes at most `max_revisions + 1` main revisions. The extra revision
    /// shows where the next scan continues.
    fn places(&self, span: Span<'_>, stretch: RevisionRange) -> Option<Vec<Revision>> {
        let mut places = Vec::new();
        let mut keys = 0;
        let few = NARROW.min(usize::try_from(stretch.to - stretch.from).unwrap_or(0) + 1);
        self.index.in_memory()?.each(span, Only::Any, Direction::Ascending, &mut |_, versions| {
            keys += 1;
            if keys > few {
                return false;
            }
            let mut steps = Steps::new(RevisionRange { max_revisions: stretch.max_revisions + 1, ..stretch });
            let revisions = versions.since(stretch.from).map(|version| version.revision());
            places.extend(revisions.take_while(|revision| steps.enter(revision.main)));
            true
        });
        places.sort_unstable();
        (keys <= few).then_some(places)
    }
}

/// Counts the revisions that a scan has read, and decides where the scan stops.
struct Steps {
    stretch: RevisionRange,
    seen: usize,
    last: i64,
    stopped: bool,
    next: Option<i64>,
}

impl Steps {
    fn new(stretch: RevisionRange) -> Self {
        Steps { stretch, seen: 0, last: 0, stopped: false, next: None }
    }

    /// Returns true if the scan should still read a change at main revision `main`, and if so counts that
    /// revision towards `max_revisions`.
    fn enter(&mut self, main: i64) -> bool {
        if main > self.stretch.to {
            return false;
        }
        if main != self.last {
            if self.stopped || self.seen >= self.stretch.max_revisions {
                self.next = Some(main);
                return false;
            }
            (self.seen, self.last) = (self.seen + 1, main);
        }
        true
    }

    fn stop(&mut self) {
        self.stopped = true;
    }

    fn next(&self) -> i64 {
        self.next.unwrap_or(self.stretch.to + 1).max(self.stretch.from)
    }
}
