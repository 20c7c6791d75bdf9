//! Atomic commitment: checks the properties AC1 to AC5, and further properties about locks, revisions and the
//! outcomes reported to clients.
//!
//! Source: Bernstein, Hadzilacos and Goodman, "Concurrency Control and Recovery in Database Systems" (1987),
//! §7.3, for AC1 to AC5; `docs/learn/commit.md` for the others.
//!
//! | property | file | fed with |
//! |---|---|---|
//! | AC1: all decisions on a transaction are the same | [`agreement`] | decisions of sites |
//! | AC2: a decision is not reversed | [`stability`] | decisions of sites |
//! | AC3: commit only if all voted yes | [`validity`] | participants, votes, decisions |
//! | AC4: if all voted yes and nothing failed, the decision is commit | [`non_triviality`] | participants, votes, failures, decisions |
//! | AC5: once all failures are repaired, all sites decide | [`termination`] | participants, decisions, failures, repairs |
//! | NoOrphanLock | [`orphan_lock`] | locks and unresolved records of a site |
//! | OneRevision | [`one_revision`] | applied transactions |
//! | ToldIsDurable | [`told_is_durable`] | durable decisions, outcomes reported to clients |
//!
//! A site votes and decides as a unit. It is a process with a disk, or a group of replicas; the restart of a
//! single replica does not count as a failure of the site. Sites are identified by numbers, transactions by
//! [`Txn`]. Callers report when a transaction can be forgotten, to bound memory in long runs.

pub mod agreement;
pub mod non_triviality;
pub mod one_revision;
pub mod orphan_lock;
pub mod stability;
pub mod termination;
pub mod told_is_durable;
pub mod validity;

use alloc::collections::{BTreeMap, BTreeSet};
use core::fmt;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Txn {
    /// The coarse time at which the transaction started, or 0 if the transaction ids of the checked system
    /// contain no time.
    pub epoch: u64,
    /// The site that coordinates the transaction.
    pub coordinator: u64,
    pub number: u64,
}

impl fmt::Display for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.coordinator, self.number)?;
        if self.epoch > 0 { write!(f, "e{}", self.epoch) } else { Ok(()) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Decision {
    Commit,
    Abort,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commit => "commit",
            Self::Abort => "abort",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Vote {
    /// The participant is able to commit.
    Yes,
    No,
}

/// The participants of a transaction, and which of them have voted yes.
#[derive(Clone, Debug, Default)]
struct Poll {
    participants: BTreeSet<u64>,
    yes: BTreeSet<u64>,
}

impl Poll {
    /// Returns true if the participants are known and all have voted yes.
    fn unanimous(&self) -> bool {
        !self.participants.is_empty() && self.participants.is_subset(&self.yes)
    }
}

type Polls = BTreeMap<Txn, Poll>;
