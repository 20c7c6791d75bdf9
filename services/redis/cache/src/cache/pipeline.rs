//! The entries of a leader's epoch, from their creation until the journal has taken them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::Writer;
use quorate_table::Table;

use crate::entry::{Content, Entry};

/// Entries are proposed again after this long without progress. The journal skips duplicates.
const RESEND_MS: u64 = 2_000;

#[derive(Debug)]
struct Pending {
    number: u64,
    encoded: Bytes,
    /// The table's position after the batch that this entry completes.
    position: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Pipeline {
    epoch: u64,
    next_number: u64,
    proposed: VecDeque<Pending>,
    proposed_bytes: usize,
    queued: VecDeque<Pending>,
    /// The size of `proposed` and `queued` together.
    bytes: usize,
    progress_ms: u64,
}

impl Pipeline {
    pub fn new(epoch: u64) -> Self {
        Pipeline { epoch, ..Pipeline::default() }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub fn push(&mut self, content: Content, position: Option<u64>) {
        let number = self.next_number;
        let encoded = Writer::whole(&Entry::Numbered { epoch: self.epoch, number, content });
        self.next_number += 1;
        self.bytes += encoded.len();
        self.queued.push_back(Pending { number, encoded, position });
    }

    /// Takes the mutations that `table` has logged, and queues them as one batch, cut into pieces of at most
    /// `entry_bytes`.
    pub fn seal(&mut self, table: &mut Table, entry_bytes: usize) {
        if table.log_len() == 0 {
            return;
        }
        let mut batch = Bytes::from(table.take_log());
        while batch.len() > entry_bytes {
            self.push(Content::Piece(batch.split_to(entry_bytes)), None);
        }
        self.push(Content::LastPiece(batch), Some(table.position()));
    }

    /// Returns the entries to propose now.
    pub fn take_due(&mut self, window_bytes: usize, now_ms: u64) -> Vec<Bytes> {
        let mut due = Vec::new();
        if self.resend_ms().is_none_or(|resend_ms| now_ms >= resend_ms) {
            self.progress_ms = now_ms;
            due.extend(self.proposed.iter().map(|pending| pending.encoded.clone()));
        }
        while self.proposed_bytes < window_bytes
            && let Some(pending) = self.queued.pop_front()
        {
            self.proposed_bytes += pending.encoded.len();
            due.push(pending.encoded.clone());
            self.proposed.push_back(pending);
        }
        due
    }

    pub fn resend_ms(&self) -> Option<u64> {
        (!self.proposed.is_empty()).then_some(self.progress_ms + RESEND_MS)
    }

    pub fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Records that the journal has taken an entry. Returns the position that is committed by it, if any.
    pub fn on_appended(&mut self, epoch: u64, number: u64, now_ms: u64) -> Option<u64> {
        let pending = self.proposed.pop_front_if(|first| epoch == self.epoch && first.number == number)?;
        self.proposed_bytes -= pending.encoded.len();
        self.bytes -= pending.encoded.len();
        self.progress_ms = now_ms;
        pending.position
    }
}
