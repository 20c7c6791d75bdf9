//! The rewrite: copies of all keys, mixed into the log, after which the earlier log is not needed.
//!
//! A loading table has each key either with its right value or not at all. The leader knows which keys such a
//! table may lack: those ahead of their database's cursor, and those flagged `UNCOPIED`. The cursor flags a
//! segment at a time. Renaming such a key flags the target, which is revisited after the scan. By then only
//! flagged keys can be missing. Renames then move flags without adding any, so they cannot keep the rewrite
//! from ending.
//!
//! A large value is copied in pieces from a snapshot. It counts as copied from the first piece on, since the
//! loader holds all later mutations back until it has the last one.

use alloc::vec::Vec;

use crate::database::Database;
use crate::hashing::{CURSOR_END, cursor_of};
use crate::record::{Record, UNCOPIED};
use crate::{BatchWriter, Db, Edit, Entry, Mutation, Table, Type};

/// How far the rewrite has come in one database. The lists hold the hashes of the keys flagged `UNCOPIED`,
/// some of which may no longer exist.
pub(crate) struct Progress {
    cursor: u64,
    scanned: Vec<u64>,
    renamed: Vec<u64>,
}

impl Progress {
    pub const DONE: Progress = Progress { cursor: CURSOR_END, scanned: Vec::new(), renamed: Vec::new() };

    /// Returns true if the rewrite may not have copied `record` yet, so that a table loaded from it may lack
    /// the key.
    pub(super) fn lacks(&self, hash: u64, record: &Record) -> bool {
        // Flags that an abandoned rewrite has left behind mean nothing.
        cursor_of(hash) >= self.cursor
            || record.has(UNCOPIED) && (self.is_scanning() || !self.renamed.is_empty())
    }

    pub(super) fn revisit(&mut self, hash: u64) {
        if cursor_of(hash) < self.cursor {
            self.renamed.push(hash);
        }
    }

    fn is_scanning(&self) -> bool {
        self.cursor < CURSOR_END || !self.scanned.is_empty()
    }
}

impl Database {
    fn next_scanned(&mut self) -> Option<u64> {
        let Progress { cursor, scanned, .. } = &mut self.rewrite;
        let seed = self.slots.seed;
        while scanned.is_empty() {
            let Some(segment) = self.slots.segment_mut(*cursor) else {
                *cursor = CURSOR_END;
                break;
            };
            segment.prefetch();
            for record in &mut segment.records {
                let hash = seed.hash(record.key());
                if cursor_of(hash) >= *cursor {
                    record.set(UNCOPIED, true);
                    scanned.push(hash);
                }
            }
            *cursor = segment.end();
        }
        scanned.pop()
    }
}

pub(super) struct Snapshot {
    db: Db,
    hash: u64,
    record: Record,
    /// How many of the edits that rebuild the value have been logged so far.
    copied: usize,
}

impl Table {
    /// Begins a rewrite, anew if one is under way. The log must be empty: loading starts with the next batch.
    pub fn begin_rewrite(&mut self) {
        self.abandon_rewrite();
        for db in self.logged() {
            self.db_mut(db).rewrite.cursor = 0;
        }
        self.log.push(Mutation::BeginRewrite);
    }

    /// Logs copies of about this many bytes, and returns whether the rewrite is complete. It divides neither
    /// a packed value nor an element of a collection.
    pub fn rewrite(&mut self, bytes: usize) -> bool {
        let end = self.log.len().saturating_add(bytes.max(1));
        let mut complete = false;
        while !complete && self.log.len() < end {
            let room = end - self.log.len();
            let mut copies = BatchWriter::default();
            complete = self.snapshot.is_none() && self.copy_keys(&mut copies, room);
            // A value's last piece must end its `Copies` mutation: the loader has to replay the mutations
            // that it has held back before it applies any further copy.
            let had_snapshot = self.snapshot.is_some();
            self.copy_piece(&mut copies, room);
            if had_snapshot || !copies.is_empty() {
                self.log
                    .push(Mutation::Copies { batch: &copies.take(), unfinished: self.snapshot.is_some() });
            }
        }
        if complete {
            self.abandon_rewrite();
        }
        complete
    }

    /// Copies keys until `copies` has `room` bytes, or a large value is reached. Returns true if no key is
    /// left.
    fn copy_keys(&mut self, copies: &mut BatchWriter, room: usize) -> bool {
        while copies.len() < room && self.snapshot.is_none() {
            let Some((db, hash)) = self.next_uncopied() else { return true };
            let Some(record) = self.db_mut(db).slots.find(hash, &|record| record.has(UNCOPIED)) else {
                continue;
            };
            record.set(UNCOPIED, false);
            let Entry { key, value, expires_ms } = record.entry();
            if record.is_packed() && value.kind() == Type::String {
                copies.push_edit(db, key, Edit::Put { value: record.payload(), expires_ms });
                continue;
            }
            if record.is_packed() {
                value.edits(&mut |edit| copies.push_edit(db, key, edit));
            } else {
                copies.push_edit(db, key, Edit::Create(value.kind()));
            }
            if expires_ms.is_some() {
                copies.push_edit(db, key, Edit::Expire(expires_ms));
            }
            self.snapshot =
                (!record.is_packed()).then(|| Snapshot { db, hash, record: record.clone(), copied: 0 });
        }
        false
    }

    fn next_uncopied(&mut self) -> Option<(Db, u64)> {
        let scanned = self.logged().find_map(|db| Some((db, self.db_mut(db).next_scanned()?)));
        scanned.or_else(|| self.logged().find_map(|db| Some((db, self.db_mut(db).rewrite.renamed.pop()?))))
    }

    fn copy_piece(&mut self, copies: &mut BatchWriter, room: usize) {
        let Some(Snapshot { db, record, copied, .. }) = &mut self.snapshot else { return };
        let Entry { key, value, .. } = record.entry();
        let finished = value.fill(*copied, &mut |edit| {
            copies.push_edit(*db, key, edit);
            *copied += 1;
            copies.len() < room
        });
        if finished {
            self.drop_snapshot();
        }
    }

    fn drop_snapshot(&mut self) {
        if let Some(Snapshot { db, hash, record, .. }) = self.snapshot.take() {
            self.discard_record(db, hash, record);
        }
    }

    pub(super) fn abandon_rewrite(&mut self) {
        self.drop_snapshot();
        self.databases.iter_mut().for_each(|database| database.rewrite = Progress::DONE);
    }

    /// Plants a bug for the simulator to find: the rewrite does not revisit the targets of renames.
    #[doc(hidden)]
    pub fn plant_uncopied_renames(&mut self) {
        self.planted_uncopied_renames = true;
    }
}
