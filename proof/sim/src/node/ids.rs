//! Numbers that the files of a node share.

use quorate_kv::{MemoryStorage, Storage};
use quorate_protocol::{Ballot, Index, LogId, NodeId};
use quorate_wal::GroupId;

/// The only group of a node.
pub const GROUP: GroupId = 0;

pub fn node_id(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

pub fn place_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

/// The last entry that a state has applied.
pub fn applied_id(storage: &MemoryStorage) -> LogId {
    let meta = storage.meta();
    let (round, node) = meta.applied_ballot;
    LogId { ballot: Ballot { round, node: NodeId(node) }, index: Index(meta.applied_index) }
}
