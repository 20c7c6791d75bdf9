//! The commands that load a snapshot into a key-value store that has never been written to.
//!
//! A load consists of several [`Load::Records`] commands, with the oldest records first, followed by one
//! [`Load::Finish`]. Until the load is finished, the store appears empty. A checksum over all records ensures
//! that two concurrent loads cannot be mixed.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::auth::Auth;
use crate::record::{LeaseId, Record, Revision};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Load {
    Records {
        /// The revision of the last record that was loaded before `records`. `Revision::default()` starts a
        /// new load, and discards the records of an unfinished one.
        after: Revision,
        /// The records, in ascending order of revision.
        records: Vec<(Revision, Record)>,
    },
    Finish(Loaded),
}

/// The content of a snapshot that is being loaded, besides its key-value records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The [`Checksum`](crate::Checksum) of all records.
    pub checksum: u32,
    pub revision: i64,
    /// The revision of the last compaction; -1 if there was none.
    pub compact_revision: i64,
    /// The revision of the last compaction that had finished when the snapshot was taken; -1 if there was
    /// none. The records that this compaction removed are not in the snapshot.
    pub finished_compaction: i64,
    /// The leases with their granted time to live in seconds, ascending by id.
    pub leases: Vec<(LeaseId, i64)>,
    pub auth: Arc<Auth>,
}
