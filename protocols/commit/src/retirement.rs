//! Lets a site leave for good, without blocking or aborting a transaction that it has voted for.
//!
//! The host raises the site's *floor*, the oldest epoch that it accepts, to [`FINAL_FLOOR`]. The site then
//! refuses all new transactions, finishes those that it has begun, and forgets each when no other site needs
//! it. In the end it has no state. Its answers no longer depend on anything, so the site can be removed, and
//! any host can give them in its place: [`answer_for_retired`].

use bytes::Bytes;

use crate::ids::SiteId;
use crate::message::{Body, Message, Vote};
use crate::record::{Decision, Reason};
use crate::state::State;

/// The value of [`Event::Floor`](crate::Event::Floor) that begins a site's retirement. The host repeats the
/// event until the retirement is complete.
pub const FINAL_FLOOR: u64 = u64::MAX;

/// How far a site has retired. It never goes back to an earlier stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Retirement {
    NotBegun,
    /// The site refuses new transactions, but has not finished all earlier ones.
    Draining,
    Complete,
}

impl<S> State<S> {
    pub fn retirement(&self) -> Retirement {
        let State { prepared, finished, ready, verdicts, .. } = self;
        match prepared.len() + finished.len() + ready.len() + verdicts.len() {
            _ if self.floor != FINAL_FLOOR => Retirement::NotBegun,
            0 => Retirement::Complete,
            _ => Retirement::Draining,
        }
    }

    /// Returns the coordinators and participants of the transactions that are undecided here, with
    /// repetitions.
    pub fn undecided_sites(&self) -> impl Iterator<Item = SiteId> {
        let prepared = self.prepared.iter().map(|(txn, it)| (txn, &it.participants));
        let ready = self.ready.iter().map(|(txn, it)| (txn, &it.participants));
        prepared.chain(ready).flat_map(|(txn, sites)| sites.iter().copied().chain([txn.coordinator]))
    }
}

/// Answers a message in the place of the site `retired`, whose retirement is complete.
///
/// For a site that was lost instead, this is a *heuristic abort*. It frees the other sites' locks, but can
/// abort a transaction that was acknowledged, or that some participant has committed.
pub fn answer_for_retired(retired: SiteId, from: SiteId, Message { txn, body }: &Message) -> Option<Message> {
    let body = match body {
        Body::Enquiry if retired == txn.coordinator => Body::Decision(Decision::Abort),
        _ if from != txn.coordinator => return None,
        Body::Prepare { .. } => Body::Vote(Vote::No(Reason::Stale)),
        Body::Query { ballot } if ballot.round == 0 => Body::Vote(Vote::No(Reason::Stale)),
        Body::PreCommit { .. } => Body::Decision(Decision::Abort),
        Body::Decision(Decision::Commit { .. }) => Body::Ack { result: Bytes::new() },
        _ => return None,
    };
    Some(Message { txn: *txn, body })
}
