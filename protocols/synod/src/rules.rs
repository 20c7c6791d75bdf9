//! The rules on which safety depends, one method each, so that a test can break a rule and prove that the
//! exhaustive search notices.

use quorate_protocol::Ballot;

/// The safety rules of single-decree Paxos. The default methods follow the paper; overriding a method plants
/// a bug.
pub trait Rules {
    /// "If an acceptor receives a prepare request with number n greater than that of any prepare request to
    /// which it has already responded, then it responds to the request with a promise" ("Paxos Made Simple",
    /// §2.2, phase 1b).
    fn may_promise(promised: Ballot, asked: Ballot) -> bool {
        asked > promised
    }

    /// "If an acceptor receives an accept request for a proposal numbered n, it accepts the proposal unless
    /// it has already responded to a prepare request having a number greater than n" ("Paxos Made Simple",
    /// §2.2, phase 2b).
    fn may_accept(promised: Ballot, proposed: Ballot) -> bool {
        proposed >= promised
    }

    /// Returns true if the reported proposal `other` takes precedence over `known`. A proposer proposes "the
    /// value of the highest-numbered proposal among the responses, or any value if the responses reported no
    /// proposals" ("Paxos Made Simple", §2.2, phase 2a).
    fn outranks<V: Ord>(other: (Ballot, &V), known: (Ballot, &V)) -> bool {
        other.0 > known.0
    }

    /// Returns whether a proposer must adopt a value that is reported in the promises, instead of proposing
    /// its own value.
    fn is_bound_by_reports() -> bool {
        true
    }
}

/// The rules of single-decree Paxos as published, with no planted bug.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Paper;

impl Rules for Paper {}
