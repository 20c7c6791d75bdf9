//! Exports the keys of some hash slots while they change: copies of the keys, mixed with their later edits.
//!
//! A key is *uncopied* if it is ahead of the scan's cursor, or listed as pending. Its edits are not exported,
//! since its copy will contain them. The receiver has every other key with its right value. Renaming an
//! uncopied key makes the target pending.
//!
//! A large value is copied in pieces from a snapshot, and its edits are held back until the last piece.
//! Edits of other keys pass it, unless a rename ties them to that value.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::hashing::{CURSOR_END, Seed};
use crate::record::Record;
use crate::{BatchWriter, Edit, Entry, SlotSet, Table, Type};

/// The most segments of the table, of a few hundred keys each, that are searched for one piece.
const STEP_SEGMENTS: usize = 48;

/// A bug for the simulator to find.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportBug {
    RenameIgnored,
    EditNotHeld,
}

/// Edits in small batches, so that the receiver can apply a few at a time.
#[derive(Default)]
struct Queue {
    batches: VecDeque<BatchWriter>,
    bytes: usize,
}

impl Queue {
    fn push(&mut self, key: &[u8], edit: Edit<'_>, batch_bytes: usize) {
        // Each batch repeats the key, which may be long.
        let has_room = |last: &mut BatchWriter| last.len() < batch_bytes + 2 * key.len();
        let mut batch = self.batches.pop_back_if(has_room).unwrap_or_default();
        self.bytes -= batch.len();
        batch.push_edit(0, key, edit);
        self.bytes += batch.len();
        self.batches.push_back(batch);
    }

    fn truncate(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some(mut last) = self.batches.pop_back()
        {
            self.bytes -= last.len();
            if self.bytes < bytes {
                last.truncate(bytes - self.bytes);
                self.bytes = bytes;
                self.batches.push_back(last);
            }
        }
    }
}

#[derive(Default)]
pub(super) struct Export {
    slots: SlotSet,
    piece_bytes: usize,
    cursor: u64,
    pending: BTreeSet<Vec<u8>>,
    pending_bytes: usize,
    /// The large value that is being copied, and the number of its edits that are queued already.
    snapshot: Option<(Record, usize)>,
    ready: Queue,
    held: Queue,
    holds_all: bool,
    /// A batch that is too large for a piece, and how much of it has been taken.
    oversized: Option<(Vec<u8>, usize)>,
    bug: Option<ExportBug>,
}

/// A part of an export.
#[derive(Debug, Default)]
pub struct Exported {
    pub bytes: Vec<u8>,
    /// The bytes end within a batch, which the next part continues.
    pub is_partial: bool,
    /// With this part, the receiver has all keys as they are now.
    pub is_complete: bool,
}

impl Export {
    pub fn mark(&self) -> [usize; 2] {
        [self.ready.bytes, self.held.bytes]
    }

    /// Keys that have become pending since the mark stay so, which only costs another copy.
    pub fn roll_back(&mut self, [ready, held]: [usize; 2]) {
        self.ready.truncate(ready);
        self.held.truncate(held);
    }

    fn is_copied(&self, key: &[u8], seed: Seed) -> bool {
        self.slots.has_key(key) && seed.cursor(key) < self.cursor && !self.pending.contains(key)
    }

    fn is_in_snapshot(&self, key: &[u8]) -> bool {
        self.snapshot.as_ref().is_some_and(|(record, _)| record.key() == key)
    }

    fn add_pending(&mut self, key: Vec<u8>) {
        self.pending_bytes += size_of::<Vec<u8>>() + key.len();
        self.pending.insert(key);
    }

    pub fn on_edit(&mut self, key: &[u8], edit: Edit<'_>, seed: Seed) {
        let is_copied = self.is_copied(key, seed);
        let (Edit::Rename { key: target, .. } | Edit::Duplicate { key: target, .. }) = edit else {
            if is_copied {
                self.forward(key, edit);
            }
            return;
        };
        match (is_copied, self.is_copied(target, seed)) {
            (true, true) => {
                self.holds_all |= self.is_in_snapshot(key) || self.is_in_snapshot(target);
                self.forward(key, edit);
            }
            (true, false) if matches!(edit, Edit::Rename { .. }) => self.forward(key, Edit::Delete),
            (false, true) if self.bug != Some(ExportBug::RenameIgnored) => self.add_pending(target.into()),
            _ => {}
        }
    }

    fn forward(&mut self, key: &[u8], edit: Edit<'_>) {
        let is_held =
            (self.holds_all || self.is_in_snapshot(key)) && self.bug != Some(ExportBug::EditNotHeld);
        let queue = if is_held { &mut self.held } else { &mut self.ready };
        queue.push(key, edit, self.piece_bytes / 4);
    }

    fn copy(&mut self, key: &[u8], record: Option<&Record>) {
        let mut push = |edit: Edit<'_>| self.ready.push(key, edit, self.piece_bytes / 4);
        let Some(record) = record else { return push(Edit::Delete) };
        let Entry { value, expires_ms, .. } = record.entry();
        match (record.is_packed(), value.kind()) {
            (true, Type::String) => return push(Edit::Put { value: record.payload(), expires_ms }),
            (true, _) => value.edits(&mut push),
            (false, kind) => push(Edit::Create(kind)),
        }
        if expires_ms.is_some() {
            push(Edit::Expire(expires_ms));
        }
        self.snapshot = (!record.is_packed()).then(|| (record.clone(), 0));
    }

    /// Queues more of the snapshot, and returns the snapshot once all of it is queued.
    fn copy_snapshot(&mut self) -> Option<Record> {
        let (record, copied) = self.snapshot.as_mut()?;
        let Entry { key, value, .. } = record.entry();
        let is_finished = value.fill(*copied, &mut |edit| {
            self.ready.push(key, edit, self.piece_bytes / 4);
            *copied += 1;
            self.ready.bytes < self.piece_bytes + 2 * key.len()
        });
        let (record, _) = self.snapshot.take_if(|_| is_finished)?;
        self.holds_all = false;
        self.ready.bytes += core::mem::take(&mut self.held.bytes);
        self.ready.batches.append(&mut self.held.batches);
        Some(record)
    }

    fn take(&mut self) -> Exported {
        let mut bytes = Vec::new();
        while self.oversized.is_none()
            && bytes.len() < self.piece_bytes
            && let Some(mut batch) = self.ready.batches.pop_front()
        {
            self.ready.bytes -= batch.len();
            match batch.len() > self.piece_bytes {
                true => self.oversized = Some((batch.take(), 0)),
                false => bytes.extend(batch.take()),
            }
        }
        let mut is_partial = false;
        // Such a batch is mostly one element, which is cheap to apply, so its pieces can be larger.
        if let Some((batch, taken)) = self.oversized.take_if(|_| bytes.is_empty()) {
            let end = batch.len().min(taken + 4 * self.piece_bytes);
            bytes.extend_from_slice(&batch[taken..end]);
            is_partial = end < batch.len();
            self.oversized = is_partial.then_some((batch, end));
        }
        let is_drained = self.oversized.is_none() && self.ready.bytes == 0;
        let has_copied_all = self.cursor == CURSOR_END && self.pending.is_empty() && self.snapshot.is_none();
        Exported { bytes, is_partial, is_complete: has_copied_all && is_drained }
    }
}

impl Table {
    /// Begins to export some slots of the first database, in pieces of about `piece_bytes`. A flush ends the
    /// export, even if it is rolled back. No savepoint may be in use during this and the next two methods.
    pub fn begin_export(&mut self, slots: SlotSet, piece_bytes: usize) {
        self.end_export();
        let piece_bytes = piece_bytes.max(1);
        self.export =
            Some(Box::new(Export { slots, piece_bytes, bug: self.export_bug, ..Export::default() }));
    }

    pub fn end_export(&mut self) {
        if let Some((record, _)) = self.export.take().and_then(|export| export.snapshot) {
            self.discard_record(0, 0, record);
        }
    }

    /// Returns the next part of the export, or `None` if there is none in progress.
    pub fn take_exported(&mut self) -> Option<Exported> {
        let mut export = self.export.take()?;
        let mut segments = 0;
        while export.oversized.is_none() && export.ready.bytes < export.piece_bytes {
            if export.snapshot.is_some() {
                export.copy_snapshot().into_iter().for_each(|record| self.discard_record(0, 0, record));
            } else if let Some(key) = export.pending.pop_first() {
                export.pending_bytes -= size_of::<Vec<u8>>() + key.len();
                export.copy(&key, self.db(0).slots.get(self.seed.hash(&key), &key));
            } else if export.cursor < CURSOR_END && segments < STEP_SEGMENTS {
                segments += 1;
                for key in self.next_keys_in(&export.slots, &mut export.cursor) {
                    export.add_pending(key);
                }
                if export.cursor == 0 {
                    export.cursor = CURSOR_END;
                }
            } else {
                break;
            }
        }
        Some(self.export.insert(export).take())
    }

    /// Returns the size of what waits to be exported, without the value that is being copied.
    pub fn export_backlog(&self) -> Option<usize> {
        self.export.as_ref().map(|export| export.ready.bytes + export.held.bytes + export.pending_bytes)
    }

    #[doc(hidden)]
    pub fn plant_export_bug(&mut self, bug: ExportBug) {
        self.export_bug = Some(bug);
    }
}
