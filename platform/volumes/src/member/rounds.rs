//! The state that a member keeps from one [round of repair](super::repair) to the next.
//!
//! As of an owner's `position`, two invariants hold:
//! 1. Each committed blob of this member's volumes is whole on this disk, or is in `wanted`, or its volume
//!    is in `uncompared`, or it has [another form](super::forms).
//! 2. Each blob on this disk is committed, or is in `candidates` or among the recent writes, or its volume
//!    is in `unswept`.
//!
//! Both maps have only blobs that this member stores or must store. So they take less memory than the index
//! of these blobs' blocks.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use quorate_directory::Rebuild;

use crate::blob::BlobId;
use crate::changes::Position;

/// The state that repair keeps for an owner.
#[derive(Default)]
pub(super) struct Known {
    /// How far the owner's changes have been followed. It is always `None` below cluster level 7.
    pub position: Option<Position>,
    /// A pair of the owner's change counter and the epoch in which that count was first seen. `None` if the
    /// counter is unknown, as it always is below cluster level 6.
    pub changes: Option<(u64, u32)>,
    pub epoch: u32,
    /// The owner's last recovery, according to the directory.
    pub rebuild: Option<Rebuild>,
    /// True if no blob but the candidates can become garbage while the change counter stays the same.
    pub is_settled: bool,
    /// The volumes in which the owner's whole list must be checked for missing blocks.
    pub uncompared: BTreeSet<u32>,
    /// The volumes in which all the owner's blocks on this disk must be checked for garbage.
    pub unswept: BTreeSet<u32>,
    /// The committed blobs that are not whole here, each with its number of blocks.
    pub wanted: BTreeMap<BlobId, u32>,
    /// The blobs on this disk that may be garbage, each with the epoch since which it is known as unlisted.
    pub candidates: BTreeMap<BlobId, Option<u32>>,
    /// The epoch in which the owner was last asked about all candidates.
    pub swept_epoch: Option<u32>,
    pub silent_since_ms: Option<u64>,
}

#[derive(Default)]
pub(super) struct Rounds {
    pub owners: BTreeMap<u32, Known>,
    /// This member's volumes, with their generations, when the last round of repair began.
    pub volumes: BTreeMap<u32, u64>,
    /// The same volumes, and those of which this member still had blocks.
    pub held: BTreeSet<u32>,
    /// The number of blocks that were still missing after the last round of repair.
    pub fetch_failed: u64,
    pub next_survey_ms: u64,
    /// When a round that is still running must follow the owners' changes again.
    pub keep_up_ms: u64,
    /// The failure last logged for each step of a round of repair, so that a persistent failure is logged
    /// only once.
    pub failures: BTreeMap<&'static str, String>,
}

impl Known {
    pub fn has_work(&self) -> bool {
        self.silent_since_ms.is_some()
            || !(self.uncompared.is_empty() && self.unswept.is_empty() && self.wanted.is_empty())
    }

    /// Returns true if a periodic round need not ask the owner, which would wake a quiescent group. That is
    /// so if the owner has no garbage on this disk, and this member's replica of it shows no change.
    pub fn is_idle(&self, local_changes: Option<u64>) -> bool {
        self.is_settled
            && self.candidates.is_empty()
            && self.changes.is_some_and(|(changes, _)| local_changes == Some(changes))
    }

    /// Schedules a full comparison of these volumes.
    pub fn compare(&mut self, volumes: &BTreeSet<u32>) {
        self.uncompared.extend(volumes);
        self.unswept.extend(volumes);
    }
}

impl Rounds {
    pub fn of(&mut self, owner: u32) -> &mut Known {
        self.owners.entry(owner).or_default()
    }
}
