//! Identifiers of nodes, ballots, log entries, writes and reads.

use core::fmt;
use core::ops::{Add, Sub};

/// Identifies a node. It is never 0: on disk and on the wire 0 means "no node".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

/// An index in the log, from 1; 0 is before the first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Index(pub u64);

/// The sequence number of a write that a core has requested from its host. Writes are numbered from 1,
/// without gaps. Completion is reported by this number and never by (index, ballot): an index may be written
/// twice under one ballot (the ABA problem of overwritten entries), but each write has its own number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Seq(pub u64);

/// Identifies a read. The caller chooses it; it must be unique until the replica restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// Identifies a leadership: Raft's (term, leader), Paxos' ballot, Zab's (epoch, leader).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// The term, round or epoch.
    pub round: u64,
    pub node: NodeId,
}

/// Identifies an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The ballot under which the entry was proposed.
    pub ballot: Ballot,
    pub index: Index,
}

impl LogId {
    /// Returns a key that orders the last entries of logs by how up to date the logs are (Raft §5.4.1).
    pub fn recency(self) -> (u64, Index) {
        (self.ballot.round, self.index)
    }

    /// Returns true if this id is plausible as the last entry of a snapshot sent by a leader of `round`.
    pub fn can_end_snapshot(self, round: u64) -> bool {
        // No real log reaches half of `u64::MAX`, so a greater index must be bogus.
        self.ballot.round <= round && self.index.0 < u64::MAX / 2
    }
}

impl Index {
    pub fn next(self) -> Index {
        Index(self.0 + 1)
    }

    /// Returns the previous index; 0 stays 0.
    pub fn prev(self) -> Index {
        Index(self.0.saturating_sub(1))
    }
}

impl Add<u64> for Index {
    type Output = Index;
    fn add(self, n: u64) -> Index {
        Index(self.0 + n)
    }
}

impl Sub for Index {
    type Output = u64;
    fn sub(self, other: Index) -> u64 {
        self.0 - other.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.round, self.node)
    }
}

/// Formats the id as `index:round@node`.
impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.index, self.ballot)
    }
}
