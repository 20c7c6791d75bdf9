//! A snapshot's content as commands, for a store that has never been written.
//!
//! A load is a sequence of [`Load::Records`], from the oldest record on, and a [`Load::Finish`]. Until then nothing of it can be
//! seen: the store is empty for everybody. Records with a checksum over all of them make sure that two loads at the same time
//! cannot become a mixture.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::auth::Auth;
use crate::record::{LeaseId, Record, Revision};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Load {
    Records {
        /// The last record before these. The default begins anew, and discards what an unfinished load has brought.
        after: Revision,
        /// Ascending.
        records: Vec<(Revision, Record)>,
    },
    Finish(Loaded),
}

/// A store's content besides its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The [`Checksum`](crate::Checksum) of all records.
    pub checksum: u32,
    pub revision: i64,
    /// -1 for none; likewise below.
    pub compact_revision: i64,
    /// The last compaction whose superseded records are not among the loaded ones.
    pub finished_compaction: i64,
    /// With the granted seconds; ascending by id.
    pub leases: Vec<(LeaseId, i64)>,
    pub auth: Arc<Auth>,
}
