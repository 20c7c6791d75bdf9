//! Tells members which blobs the bucket has committed or deleted since a position.
//!
//! The changes are read from the store's history. So they need no records of their own, survive restarts,
//! and reach back to the last compaction. The history also has the records of all objects, and every member
//! asks for the same revisions. So a replica caches what it has found.

use quorate_kv::{KeyRange, Rebuild, Record, State, Storage};
use quorate_volumes::{ChangeLog, ChangePage, ChangesSince, Position};

use super::change::View;
use super::keys;
use crate::error::Error;

/// The number of revisions that one query reads from the history. The replica applies nothing meanwhile.
const PAGE_REVISIONS: usize = 1024;

/// The capacity of the cache. A change takes 32 bytes.
const MAX_CHANGES: usize = 1 << 16;

/// A replica's cache of the latest changes of its blobs.
#[derive(Debug, Default)]
pub struct BlobChanges {
    log: ChangeLog<MAX_CHANGES>,
    /// The point up to which the history has been read.
    end: Position,
}

impl BlobChanges {
    /// Answers [`Query::BlobChanges`](crate::Query::BlobChanges).
    ///
    /// # Errors
    /// Fails if the bucket is closed, or if its settings are damaged.
    pub fn page<S: Storage>(&mut self, state: &State<S>, asked: &ChangesSince) -> Result<ChangePage, Error> {
        let now = position_at(state, state.revision())?;
        let oldest = position_at(state, state.compact_revision().max(1))?;
        let count = View::new(state, 0).change_count(now.epoch)?;
        self.log.forget(oldest.revision);
        let Some(since) = asked.position.and_then(|since| resume(since, oldest, now)) else {
            return Ok(ChangePage { changes: None, next: now, newest: now.revision, count });
        };
        let asked = ChangesSince { position: Some(since), volumes: asked.volumes.clone() };
        if self.end.rebuilds != now.rebuilds || !(since.revision..=now.revision).contains(&self.end.revision)
        {
            *self = Self::starting_at(since);
        }
        let mut page = self.read(state, &asked, count)?;
        if page.changes.is_none() {
            page = Self::starting_at(since).read(state, &asked, count)?;
        }
        page.next = position_at(state, page.next.revision.cast_signed())?;
        page.newest = now.revision;
        Ok(page)
    }

    pub fn memory_bytes(&self) -> usize {
        self.log.memory_bytes()
    }

    fn starting_at(end: Position) -> Self {
        let mut log = ChangeLog::default();
        log.forget(end.revision);
        BlobChanges { log, end }
    }

    /// Reads some more of the history, and answers from the cache.
    fn read<S: Storage>(
        &mut self,
        state: &State<S>,
        asked: &ChangesSince,
        count: u64,
    ) -> Result<ChangePage, Error> {
        let from = self.end.revision.cast_signed() + 1;
        if from <= state.revision() {
            let blobs = KeyRange { key: [keys::BLOB].to_vec().into(), end: [keys::BLOB + 1].to_vec().into() };
            let history =
                state.history(&blobs, from, i64::MAX, PAGE_REVISIONS).map_err(|_| Error::Unavailable)?;
            for event in history.events {
                if let Some((blob, blocks)) = keys::blob_in(event.record.key()) {
                    let blocks = if matches!(event.record, Record::Put(_)) { blocks } else { 0 };
                    self.log.push(event.revision.main.unsigned_abs(), blob, blocks);
                }
            }
            self.end.revision = (history.next - 1).unsigned_abs();
        }
        Ok(self.log.page(asked, self.end, count))
    }
}

fn position_at<S: Storage>(state: &State<S>, revision: i64) -> Result<Position, Error> {
    Ok(Position {
        rebuilds: Rebuild::count_before(state.meta().applied_index),
        revision: revision.unsigned_abs(),
        epoch: View::new(state, revision).settings()?.epoch,
    })
}

/// Returns the position from which the history has all changes after `since`, or `None` if there is a gap.
///
/// Members do not ask an idle bucket, so its sweeps compact the history beyond their positions. A sweep adds
/// one revision and one epoch. If both have risen equally, nothing else has happened.
fn resume(since: Position, oldest: Position, now: Position) -> Option<Position> {
    if since.rebuilds != now.rebuilds || since.revision > now.revision {
        None
    } else if since.revision >= oldest.revision {
        Some(since)
    } else {
        let sweeps = oldest.epoch.saturating_sub(since.epoch);
        (oldest.revision - since.revision == u64::from(sweeps)).then_some(oldest)
    }
}
