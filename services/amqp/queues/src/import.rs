//! The steps that restore a backup into a virtual host, and their outcomes.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

/// A change of the store, as a backup has it. No value deletes the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedRecord {
    pub(crate) key: Bytes,
    pub(crate) value: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImportStep {
    /// `origin` identifies the backup. What an unfinished restore has written is discarded.
    Begin {
        origin: Bytes,
    },
    /// Pages are numbered from 0 within their attempt.
    Page {
        attempt: u64,
        number: u64,
        records: Vec<SavedRecord>,
    },
    Finish {
        attempt: u64,
        pages: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportOutcome {
    /// The step is done, and the restore goes on as this attempt.
    Accepted { attempt: u64 },
    /// This backup has been restored, and no client has connected since.
    Finished,
    /// The virtual host has queues, exchanges, bindings or defaults that may differ from this backup.
    NotEmpty,
    /// A later attempt has begun, or a page is missing.
    Superseded,
    /// The records are not those of a virtual host, or are of a higher level.
    Damaged,
}

layout!(struct SavedRecord { key, value });
layout!(enum ImportStep "virtual host: step of a restore" {
    0 => Begin { origin },
    1 => Page { attempt, number, records },
    2 => Finish { attempt, pages },
});
layout!(enum ImportOutcome "virtual host: outcome of a restore" {
    0 => Accepted { attempt }, 1 => Finished, 2 => NotEmpty, 3 => Superseded, 4 => Damaged,
});
