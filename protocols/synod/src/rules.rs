//! The rules on which safety depends, one method each, so that a test can break one and prove that the search
//! notices.

use quorate_protocol::Ballot;

/// The provided methods are the paper's rules; overriding one makes a known-bad variant.
pub trait Rules {
    /// "If an acceptor receives a prepare request with number n greater than that of any prepare request to
    /// which it has already responded, then it responds to the request with a promise" (PMS §2.2, phase 1b).
    fn may_promise(promised: Ballot, asked: Ballot) -> bool {
        asked > promised
    }

    /// "If an acceptor receives an accept request for a proposal numbered n, it accepts the proposal unless
    /// it has already responded to a prepare request having a number greater than n" (PMS §2.2, phase 2b).
    fn may_accept(promised: Ballot, proposed: Ballot) -> bool {
        proposed >= promised
    }

    /// A proposer proposes "the value of the highest-numbered proposal among the responses, or any value if
    /// the responses reported no proposals" (PMS §2.2, phase 2a). Returns true if `other` replaces `known`.
    fn outranks<V: Ord>(other: (Ballot, &V), known: (Ballot, &V)) -> bool {
        other.0 > known.0
    }

    /// Returns whether a proposer must propose a value that the promises report, if any, instead of its own.
    fn is_bound_by_reports() -> bool {
        true
    }
}

/// The rules as published.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Paper;

impl Rules for Paper {}
