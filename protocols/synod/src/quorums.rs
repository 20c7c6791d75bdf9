//! Quorums.
//!
//! A value is chosen once a write quorum has accepted it. Phase 1 is complete once an election quorum has
//! promised to accept no lower ballot. Safety needs only that every write quorum intersects every election
//! quorum ("Flexible Paxos", 2016); majorities are one way to achieve that.

use quorate_protocol::{Membership, NodeId};

pub trait Quorums {
    /// Returns true if `holds` is true for enough nodes to complete phase 1. Such a set of nodes intersects
    /// every write quorum.
    fn has_election_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool;

    /// Returns true if `holds` is true for enough nodes to choose a value.
    fn has_write_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool;
}

/// The voters of a group are its acceptors.
impl Quorums for Membership {
    fn has_election_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        Membership::has_election_quorum(self, holds)
    }

    fn has_write_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        Membership::has_write_quorum(self, holds)
    }
}
