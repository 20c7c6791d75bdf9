//! The state that the tasks of a member share. It is lost with the process.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Waker;

use crate::blob::{BlobId, BlockId};
use crate::clocks::Clocks;
use crate::coding::CodingReport;
use crate::host::FreeSpace;
use crate::message::Report;

/// The state that a member's tasks share. See [`Host::with_state`](crate::Host::with_state).
#[derive(Debug, Default)]
pub struct MemberState {
    pub(crate) report: Report,
    /// The number of block reads that have failed on the disk.
    pub(crate) unreadable: u64,
    pub(crate) writes: Writes,
    pub(crate) list_bytes: u64,
    /// The volumes that the scrub has begun to read. The next round of repair compares them in full.
    pub(crate) scrubbed: BTreeSet<u32>,
    pub(crate) stale: Stale,
    /// The volumes whose missing blocks are counted in `report`, each with its generation. `None` while the
    /// count is in progress.
    pub(crate) counted: Option<BTreeMap<u32, u64>>,
    /// Some of the owners that did not answer in the last round of repair.
    pub(crate) silent_owners: Vec<String>,
    /// The volumes that had no missing blocks here after the last round of repair, each with its generation
    /// (move counter) when that round began. An entry is void once the generation has changed, because the
    /// volume may have moved away and back meanwhile.
    pub(crate) complete: BTreeMap<u32, u64>,
    /// The blobs that were written here since the last round of repair began, each with the id of its owner.
    /// They are candidates for garbage, because their uploads may never be committed.
    pub(crate) written: BTreeSet<(u32, BlobId)>,
    /// The blobs that long downloads are still reading, each with the id of its owner. The next round of
    /// garbage collection spares them, and empties this set.
    pub(crate) retained: BTreeSet<(u32, BlobId)>,
    /// The copies and fragments that this member is about to remove, each with the number of tasks that have
    /// marked it. The member does not confirm to others that it has them.
    pub(crate) marked: BTreeMap<BlockId, u8>,
    /// The coded volumes in which this disk has no fragments of another position, each with its generation.
    pub(crate) searched: BTreeMap<u32, u64>,
    /// The report, without its sizes.
    pub(crate) coding: CodingReport,
    /// True if the next pass of the conversion is to take blobs of any age.
    pub(crate) ignores_age: bool,
    /// True if the requested scrub is to compare fragments with their stripes.
    pub(crate) is_scrub_deep: bool,
    /// The number of blocks that are being decoded for a section of them: before a read's last pass, and in
    /// it.
    pub(crate) decodings: [usize; 2],
    /// The current attempts to remove this member from the cluster, as a map from attempt id to deadline.
    /// Until the last deadline, this member does not tell other members that it has any block.
    pub(crate) removals: BTreeMap<u64, u64>,
    /// The members that have announced a full disk, each with the time of its announcement.
    pub(crate) full: BTreeMap<u64, (FreeSpace, u64)>,
    pub(crate) peers: BTreeMap<u64, Peer>,
    /// The [weights](crate::growth::Plan::weights) that the first group's leader has sent last.
    pub(crate) upload_weights: Arc<BTreeMap<u32, u8>>,
    pub(crate) clocks: Clocks,
    pub(crate) repair: Signal,
    pub(crate) scrub: Signal,
    pub(crate) conversion: Signal,
    pub(crate) directory: Signal,
    pub(crate) first_volumes: Signal,
}

/// A flag for which one task can wait. Setting it wakes that task.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    pub is_set: bool,
    pub waker: Option<Waker>,
}

/// Writes of blocks that the disk has not finished.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    pub count: u32,
    /// The time of the latest progress: when a write last ended, or when the first pending write began.
    pub progress_ms: u64,
}

/// What the next round of repair must examine, because blocks may be missing here.
#[derive(Debug, Default)]
pub(crate) struct Stale {
    /// True if all lists must be compared with the disk.
    pub is_everything: bool,
    /// True if all owners must be asked for their changes. Otherwise only `owners` must.
    pub are_all_owners: bool,
    pub owners: BTreeSet<u32>,
    /// The owners and volumes of blocks that could not be read, or that another member has found missing
    /// here.
    pub damaged: BTreeSet<(u32, u32)>,
}

impl Stale {
    /// Returns true if blocks of a volume may have been lost here.
    pub fn doubts(&self, volume: u32) -> bool {
        self.is_everything || self.damaged.iter().any(|(_, damaged)| *damaged == volume)
    }

    pub fn is_empty(&self) -> bool {
        !self.is_everything && !self.are_all_owners && self.owners.is_empty() && self.damaged.is_empty()
    }
}

/// The health of a member, as heartbeats and uploads have shown it. The member may be the local one.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// The time at which the unanswered heartbeat was sent. `None` unless the member is suspected to hang.
    pub silent_since_ms: Option<u64>,
    pub is_slow: bool,
    /// When this member last had a request for the peer, or else when it found the peer connected.
    pub used_ms: Option<u64>,
    /// When the last heartbeat that the peer has answered was sent.
    pub confirmed_ms: u64,
    /// The owners of the blocks that this peer has missed. The peer has not been told yet about the owners in
    /// `hints`. It has been told about those in `hints_sent`, but has not acknowledged them.
    pub hints: BTreeSet<u32>,
    pub hints_sent: BTreeSet<u32>,
    /// The owners for which a hint must be repeated, each with the time at which the repetition is due.
    pub hints_due: BTreeMap<u32, u64>,
}

impl Peer {
    /// Returns true if the peer may lack blocks without knowing it.
    pub fn has_hints(&self) -> bool {
        !(self.hints.is_empty() && self.hints_sent.is_empty() && self.hints_due.is_empty())
    }
}
