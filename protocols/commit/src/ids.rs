//! Ids of sites and transactions, ages, timestamps and ballots, and their encoding.

use core::fmt;

use quorate_protocol::layout;

/// The id of a site, which coordinates transactions and takes part in them. A site is a replicated group, or
/// a single process that recovers from its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SiteId(pub u64);

/// The permanent id of a transaction: a client that repeats a request under the same id gets the same
/// decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TxnId {
    /// The period of time in which the transaction started. Each site has a *floor*: the oldest epoch that it
    /// accepts. Once the floor passes this epoch, the site may forget the decision, and refuses new
    /// transactions of this epoch.
    pub epoch: u64,
    pub coordinator: SiteId,
    /// A number that is unique at the coordinator within the epoch.
    pub number: u64,
}

/// The age of a transaction, for wait-die. A smaller value means an older transaction. A client that retries
/// after a conflict takes a new [`TxnId`] and keeps the age, so that its transaction eventually becomes the
/// oldest (Rosenkrantz, Stearns and Lewis, §3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Age(pub u64);

/// A transaction's priority in lock conflicts: its age, with its id to break ties. A smaller value is older.
pub type Seniority = (Age, TxnId);

/// A timestamp of a hybrid logical clock. The host reads the clock; the core only compares timestamps and
/// increments them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

impl Timestamp {
    pub fn next(self) -> Timestamp {
        Timestamp(self.0.saturating_add(1))
    }

    /// Returns the previous timestamp; 0 stays 0.
    pub fn prev(self) -> Timestamp {
        Timestamp(self.0.saturating_sub(1))
    }
}

/// Identifies a request to read the state as of a timestamp. The caller chooses the id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// Identifies an attempt to decide a three-phase transaction, like a Paxos ballot (Keidar and Dolev's "last
/// elected" counter). The smallest ballot is the coordinator's; participants use greater ones when the
/// coordinator does not answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// The number of the attempt. Only the coordinator uses round 0.
    pub round: u64,
    pub site: SiteId,
}

impl fmt::Display for SiteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl Ballot {
    /// Returns a greater ballot that belongs to `site`.
    pub(crate) fn next(self, site: SiteId) -> Ballot {
        Ballot { round: self.round.saturating_add(1), site }
    }
}

/// Formats the id as `coordinator.number`, followed by the epoch unless it is 0.
impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.coordinator, self.number)?;
        if self.epoch > 0 { write!(f, "e{}", self.epoch) } else { Ok(()) }
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.round, self.site)
    }
}

layout!(struct SiteId { 0 });
layout!(struct Age { 0 });
layout!(struct Timestamp { 0 });
layout!(struct ReadId { 0 });
layout!(struct TxnId { epoch, coordinator, number });
layout!(struct Ballot { round, site });
