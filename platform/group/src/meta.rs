//! Converts between a state's metadata and the types of the consensus core.

use quorate_kv::Meta;
use quorate_protocol::{Ballot, Index, LogId, Membership, NodeId};

/// Decodes the group's membership from its store's metadata. It is empty if none was recorded.
pub fn membership(meta: &Meta) -> Membership {
    match meta.membership.is_empty() {
        true => Membership::default(),
        // Falling back to the default is harmless: on every replica, the consensus core itself stops when it
        // meets a membership that it cannot decode.
        false => Membership::from_bytes(meta.membership.clone()).unwrap_or_default(),
    }
}

/// Returns the id of the last log entry that was applied to a state.
pub fn applied_id(meta: &Meta) -> LogId {
    let (round, node) = meta.applied_ballot;
    LogId { ballot: Ballot { round, node: NodeId(node) }, index: Index(meta.applied_index) }
}

/// Converts a log entry's id into the plain integers that the store uses: `(index, (round, node))`.
pub fn position(id: LogId) -> (u64, (u64, u64)) {
    (id.index.0, (id.ballot.round, id.ballot.node.0))
}
