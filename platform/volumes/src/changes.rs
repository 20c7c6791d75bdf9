//! The recent changes of an owner's list of blobs, which repair follows instead of comparing whole lists.
//!
//! A change only tells a member where to look. It never allows the removal of a block: that takes
//! [`Owner::unlisted`](crate::Owner::unlisted).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::blob::BlobId;

/// A page ends with the first revision that brings it to this many changes.
const PAGE_CHANGES: usize = 4096;

/// A point in an owner's history. It has the same meaning at all replicas of the owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// How often a recovery has rebuilt the owner. A rebuilt owner may have lost revisions, and uses their
    /// numbers again.
    pub rebuilds: u64,
    pub revision: u64,
    pub epoch: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobChange {
    pub blob: BlobId,
    /// The number of blocks of a blob that was committed; 0 if the blob was deleted.
    pub blocks: u32,
}

/// Asks an owner for the changes in some volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesSince {
    pub position: Option<Position>,
    /// The volumes, in ascending order.
    pub volumes: Vec<u32>,
}

/// The answer to [`ChangesSince`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangePage {
    /// The changes, oldest first. `None` stands for a *gap*: the owner cannot tell what has changed since
    /// the given position, so the caller must compare the whole list.
    pub changes: Option<Vec<BlobChange>>,
    /// The position for the next request.
    pub next: Position,
    /// The owner's present revision. There are more pages if `next` is before it.
    pub newest: u64,
    /// The owner's present [count of changes](crate::Owner::changes).
    pub count: u64,
}

/// The latest changes that a replica has in memory, at most `CAPACITY` of them.
#[derive(Clone, Debug, Default)]
pub struct ChangeLog<const CAPACITY: usize> {
    /// The log has all changes after this revision.
    start: u64,
    entries: VecDeque<(u64, BlobChange)>,
}

impl<const CAPACITY: usize> ChangeLog<CAPACITY> {
    /// Appends a change. Revisions must not decrease.
    pub fn push(&mut self, revision: u64, blob: BlobId, blocks: u32) {
        if self.entries.len() >= CAPACITY
            && let Some((oldest, _)) = self.entries.pop_front()
        {
            self.start = self.start.max(oldest);
        }
        self.entries.push_back((revision, BlobChange { blob, blocks }));
    }

    /// Drops the changes up to and including `revision`.
    pub fn forget(&mut self, revision: u64) {
        self.start = self.start.max(revision);
        self.entries.drain(..self.first_after(revision));
        self.entries.shrink_to(2 * self.entries.len());
    }

    pub fn memory_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<(u64, BlobChange)>()
    }

    fn first_after(&self, revision: u64) -> usize {
        self.entries.partition_point(|(at, _)| *at <= revision)
    }

    /// Returns a page of the changes that are asked for. The log must have all changes up to `end`.
    pub fn page(&self, asked: &ChangesSince, end: Position, count: u64) -> ChangePage {
        let mut page = ChangePage { changes: None, next: end, newest: end.revision, count };
        let is_covered =
            |it: &Position| it.rebuilds == end.rebuilds && (self.start..=end.revision).contains(&it.revision);
        let Some(since) = asked.position.filter(is_covered) else { return page };
        let changes = page.changes.insert(Vec::new());
        let mut last = since.revision;
        for &(revision, change) in self.entries.range(self.first_after(since.revision)..) {
            if changes.len() >= PAGE_CHANGES && revision > last {
                page.next.revision = last;
                break;
            }
            last = revision;
            changes.extend(asked.volumes.binary_search(&change.blob.volume).is_ok().then_some(change));
        }
        page
    }
}

layout!(struct Position { rebuilds, revision, epoch });
layout!(struct BlobChange { blob, blocks });
layout!(struct ChangesSince { position, volumes });
layout!(struct ChangePage { changes, next, newest, count });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_end_between_revisions_and_whatever_is_not_covered_is_a_gap() {
        let mut log = ChangeLog::<5999>::default();
        (0..6000).for_each(|nonce| log.push(1 + nonce / 3, BlobId { volume: 1, epoch: 0, nonce }, 1));
        let ask = |rebuilds, revision, volume| {
            let position = Some(Position { rebuilds, revision, epoch: 0 });
            let end = Position { rebuilds: 1, revision: 2000, epoch: 0 };
            let page = log.page(&ChangesSince { position, volumes: [volume].into() }, end, 0);
            (page.changes.map(|changes| changes.len()), page.next.revision, page.next.revision < page.newest)
        };
        assert_eq!(ask(1, 1, 1), (Some(4098), 1367, true));
        assert_eq!(ask(1, 1367, 1), (Some(1899), 2000, false));
        assert_eq!(ask(1, 1, 2), (Some(0), 2000, false));
        assert_eq!([ask(1, 0, 1), ask(0, 1, 1), ask(1, 2001, 1)], [(None, 2000, false); 3]);
    }
}
