//! Backup and restore. A backup has the records of one checkpoint, in the order in which they were written.
//!
//! A restore writes them to an empty virtual host, page by page, and loads them at its end. It then closes
//! the saved connections, so their unacknowledged deliveries become ready again. Until then no feed is open.
//!
//! A backup has its virtual host's level, and a lower level refuses it: that would drop its waiting dead
//! letters, and release 0.5 cannot decode all its records. That release refuses the level's key, too.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_feed::FeedId;
use quorate_kv::{self as kv, DeleteRange, KeyRange, Principal, Record, Storage};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;

use super::execution::STANDARD_EXCHANGES;
use super::{Content, Replies, VirtualHost, keys};
use crate::QUEUE_SAFEGUARDS;
use crate::command::Entry;
use crate::import::{ImportOutcome, ImportStep, SavedRecord};

/// The latest restore into a virtual host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Import {
    origin: Bytes,
    /// The index of the entry that has begun it.
    attempt: u64,
    pages: u64,
    pub is_finished: bool,
    /// The last id that was in use when it finished. Every later client takes a higher one.
    pub last_id: u64,
}

layout!(struct Import { origin, attempt, pages, is_finished, last_id });

/// Chooses the records of a checkpoint that a backup has.
#[derive(Debug, Default)]
pub struct Export {
    is_restoring: bool,
}

impl Export {
    /// Must get all records, in the order of their revisions.
    pub fn save(&mut self, record: Record) -> Option<SavedRecord> {
        let (key, value) = match record {
            Record::Put(record) => (record.key, Some(record.value)),
            Record::Tombstone { key } => (key, None),
        };
        if key[..] == [keys::IMPORT] {
            let import = value.clone().and_then(|value| Reader::whole::<Import>(value).ok());
            self.is_restoring = import.is_some_and(|import| !import.is_finished);
        }
        is_saved(&key).then_some(SavedRecord { key, value })
    }

    /// Returns true if the records are only a part of a virtual host, because its restore has not finished.
    pub fn is_partial(&self) -> bool {
        self.is_restoring
    }
}

/// Feeds belong to the members of one cluster, and their generations must never go back.
fn is_saved(key: &[u8]) -> bool {
    key.first().is_some_and(|kind| ![keys::FEED, keys::IMPORT].contains(kind))
}

/// Returns the level that a record states. It is checked, and not restored.
fn level_in(record: &SavedRecord) -> Option<u32> {
    let decode = || record.value.clone().and_then(|value| Reader::whole(value).ok()).unwrap_or(u32::MAX);
    record.key.starts_with(&[keys::LEVEL]).then(|| decode().max(QUEUE_SAFEGUARDS))
}

impl ImportStep {
    /// Returns the level that the virtual host must have to accept this step.
    pub fn needed_level(&self) -> u32 {
        let ImportStep::Page { records, .. } = self else { return 0 };
        records.iter().filter_map(level_in).max().unwrap_or(0)
    }
}

impl<S: Storage> VirtualHost<S> {
    /// Returns true while a restore is unfinished. The entries of feeds then change nothing.
    pub fn is_restoring(&self) -> bool {
        self.content.import.as_ref().is_some_and(|import| !import.is_finished)
    }

    pub(crate) fn import(&mut self, index: u64, step: ImportStep, replies: Replies) -> ImportOutcome {
        let running = self.content.import.clone().filter(|import| !import.is_finished);
        let at = |attempt, pages| running.filter(|import| (import.attempt, import.pages) == (attempt, pages));
        let has_level = step.needed_level() <= self.content.level;
        match step {
            ImportStep::Begin { origin } => self.begin_import(index, &origin, replies),
            ImportStep::Page { attempt, number, records } => {
                let Some(import) = at(attempt, number) else { return ImportOutcome::Superseded };
                if !has_level || !records.iter().all(|record| is_saved(&record.key)) {
                    return ImportOutcome::Damaged;
                }
                let restored = records.into_iter().filter(|record| level_in(record).is_none());
                let latest = BTreeMap::from_iter(restored.map(|it| (it.key.to_vec(), it.value)));
                self.store.write_batch(latest, false);
                self.set_import(Import { pages: number + 1, ..import });
                ImportOutcome::Accepted { attempt }
            }
            ImportStep::Finish { attempt, pages } => match at(attempt, pages) {
                Some(import) => self.finish_import(import, replies),
                None => ImportOutcome::Superseded,
            },
        }
    }

    fn begin_import(&mut self, index: u64, origin: &[u8], mut replies: Replies) -> ImportOutcome {
        let Content { import, counters, topology, feeds, .. } = &self.content;
        if topology.record_count() > STANDARD_EXCHANGES.len() {
            let is_restored = import
                .as_ref()
                .is_some_and(|import| import.origin == origin && import.last_id == counters.last_id);
            return if is_restored { ImportOutcome::Finished } else { ImportOutcome::NotEmpty };
        }
        for feed in Vec::from_iter(feeds.open()) {
            self.end_feed(feed, &mut replies);
        }
        for (from, to) in [(keys::COUNTERS, keys::FEED), (keys::FEED + 1, keys::IMPORT)] {
            let range = KeyRange { key: Vec::from([from]).into(), end: Vec::from([to]).into() };
            let deletion = kv::Command::DeleteRange(DeleteRange { range, prev_kv: false });
            self.store.execute_by(&Principal::Node, index, &deletion);
        }
        let feeds = core::mem::take(&mut self.content.feeds);
        self.content = Content { level: self.content.level, feeds, ..Content::default() };
        let origin = Bytes::copy_from_slice(origin);
        self.set_import(Import { origin, attempt: index, pages: 0, is_finished: false, last_id: 0 });
        ImportOutcome::Accepted { attempt: index }
    }

    fn finish_import(&mut self, import: Import, mut replies: Replies) -> ImportOutcome {
        let Ok(content) = Content::load_all(&self.store) else { return ImportOutcome::Damaged };
        self.content = content;
        self.content.import = None;
        if self.has_safeguards() {
            // The backup may be of a lower level.
            self.apply(Entry::Level(self.content.level), replies.reborrow());
        }
        for member in self.content.clients.members() {
            // Opening a feed closes the connections that the member had before.
            let feed = self.content.feeds.next_id(member);
            self.apply(Entry::Feed(quorate_feed::Entry::Open { feed, nonce: 0 }), replies.reborrow());
            self.end_feed(feed, &mut replies);
        }
        self.set_import(Import { is_finished: true, last_id: self.content.counters.last_id, ..import });
        ImportOutcome::Finished
    }

    fn end_feed(&mut self, feed: FeedId, replies: &mut Replies) {
        self.apply(Entry::Feed(quorate_feed::Entry::End { feed }), replies.reborrow());
    }

    fn set_import(&mut self, import: Import) {
        self.store.write_batch([(Vec::from([keys::IMPORT]), Some(Writer::whole(&import)))], true);
        self.content.import = Some(import);
    }
}
