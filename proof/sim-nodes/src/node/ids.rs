//! Identifiers that the modules of a node share.

use quorate_group::GroupId;
use quorate_protocol::NodeId;

/// The group number that marks a frame as a message between sites of atomic commit.
pub const SITES: GroupId = GroupId::MAX;

/// The group number in frames that carry a `PeerRequest`. The id of the addressed group is in the body.
pub const NOTICES: GroupId = GroupId::MAX - 1;

/// The group number that marks a frame as a call between the object stores of two members.
pub const FILES: GroupId = GroupId::MAX - 2;

pub fn node_id(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

pub fn place_of(node: NodeId) -> usize {
    node.0 as usize - 1
}
