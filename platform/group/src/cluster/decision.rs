//! What the balancer has decided for one group or volume, and why.

use alloc::vec::Vec;

use quorate_kv::{DirectoryEntry, GroupKind, Placement};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Repair,
    Recall,
    Drain,
    /// The number of replicas has been lowered.
    Settings,
    Zones,
    Count,
    Bytes,
    Load,
}

impl Reason {
    /// Returns the reason as a clause, for events.
    pub fn text(self) -> &'static str {
        match self {
            Reason::Repair => "a replica is missing, unreachable or on a full disk",
            Reason::Recall => "a move cannot finish",
            Reason::Drain => "a member is drained",
            Reason::Settings => "a member no longer needs its replica",
            Reason::Zones => "the spread over the zones can be improved",
            Reason::Count => "a member has more than its share",
            Reason::Bytes => "a disk is fuller than another",
            Reason::Load => "a member is busier than the others",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub kind: GroupKind,
    pub placement: Placement,
    pub reason: Reason,
    pub leaving: Vec<u64>,
    pub joining: Vec<u64>,
    /// The old and the new leader, if the balancer has chosen one.
    pub leadership: Option<(u64, u64)>,
    /// What the move counts against the rate of each member that leaves or joins.
    pub bytes: u64,
}

impl Decision {
    pub(super) fn new(kind: GroupKind, entry: &DirectoryEntry, placement: Placement, reason: Reason) -> Self {
        let without =
            |all: &[u64], these: &[u64]| Vec::from_iter(all.iter().copied().filter(|id| !these.contains(id)));
        let leaving = without(&entry.replicas, &placement.replicas);
        let joining = without(&placement.replicas, &entry.replicas);
        Decision { kind, placement, reason, leaving, joining, leadership: None, bytes: 0 }
    }
}
