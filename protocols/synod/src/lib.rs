//! Single-decree Paxos: several proposers compete, and one value is chosen permanently.
//!
//! Source: Lamport, "Paxos Made Simple" (2001), cited as PMS §n; the algorithm first appeared in "The
//! Part-Time Parliament" (1998), which calls it the Synod protocol. Separate quorums for the two phases:
//! Howard, Malkhi and Spiegelman, "Flexible Paxos" (2016).
//!
//! The three roles are three types, each a value that takes a message and returns one. They are small enough
//! for an exhaustive search of all states of a few nodes (`tests/search.rs`). That search is the purpose of
//! this crate. The search's result matters because `protocols/paxos` runs an instance of this algorithm for
//! each slot of its log, under the same rules.
//!
//! # Durability
//!
//! An acceptor's whole state must be durable, and so must the last round that a proposer has begun. Messages
//! that must not be sent before that state is on disk are wrapped in [`AfterSave`].
//!
//! | role | durable | volatile |
//! |---|---|---|
//! | [`Acceptor`] | all of it: what it has promised, what it has accepted | nothing |
//! | [`Proposer`] | the last round begun | the promises received, the value proposed |
//! | [`Learner`] | nothing | the acceptances received |
//!
//! # Invariants
//!
//! 1. Only a proposed value is chosen, and at most one value is chosen (PMS §2.1).
//! 2. At most one value is proposed under each ballot (PMS's requirement P2 depends on this).
//! 3. Once a value is chosen under a ballot, every greater ballot proposes the same value (P2b).
//! 4. An acceptor's promised ballot never decreases, and it accepts no proposal of a lesser ballot (P1a).
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod acceptor;
mod learner;
mod proposer;
mod quorums;
mod rules;

pub use acceptor::Acceptor;
pub use learner::Learner;
pub use proposer::Proposer;
pub use quorums::Quorums;
pub use rules::{Paper, Rules};

use quorate_protocol::Ballot;

/// A value, and the ballot under which it is proposed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Proposal<V> {
    pub ballot: Ballot,
    pub value: V,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Message<V> {
    /// Phase 1a, from a proposer to the acceptors.
    Prepare(Ballot),
    /// Phase 1b, from an acceptor to the proposer.
    Promise {
        ballot: Ballot,
        /// The proposal accepted under the greatest ballot, if any.
        accepted: Option<Proposal<V>>,
    },
    /// Phase 2a, from a proposer to the acceptors.
    Accept(Proposal<V>),
    /// Phase 2b, from an acceptor to the learners.
    Accepted(Proposal<V>),
    /// A refusal, from an acceptor to a proposer: a greater ballot is promised.
    Refused { promised: Ballot },
}

/// A message that may be sent only when its sender's state is durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[must_use = "save the state, then send what is in here"]
pub struct AfterSave<V>(Message<V>);

impl<V> AfterSave<V> {
    /// Releases the message. Call this only when the state has been saved.
    pub fn saved(self) -> Message<V> {
        self.0
    }
}
