//! The consensus core's view of what a state records of itself.

use quorate_kv::Meta;
use quorate_protocol::{Ballot, Index, LogId, Membership, NodeId};

/// The membership that a state contains; empty if none was recorded.
pub fn membership(meta: &Meta) -> Membership {
    match meta.membership.is_empty() {
        true => Membership::default(),
        // What one replica cannot decode, none can; the core has ended by then.
        false => Membership::from_bytes(meta.membership.clone()).unwrap_or_default(),
    }
}

/// The last entry that a state contains.
pub fn applied_id(meta: &Meta) -> LogId {
    let (round, node) = meta.applied_ballot;
    LogId { ballot: Ballot { round, node: NodeId(node) }, index: Index(meta.applied_index) }
}

/// An entry's index and ballot, as the store takes them.
pub fn position(id: LogId) -> (u64, (u64, u64)) {
    (id.index.0, (id.ballot.round, id.ballot.node.0))
}
