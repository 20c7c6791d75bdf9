//! Retirement: removes a site permanently, without blocking or aborting a transaction on which it voted Yes.
//!
//! The host raises the site's *floor*, the oldest epoch that the site accepts, to [`FINAL_FLOOR`]. The site
//! then refuses all new transactions and finishes the running ones. It forgets each transaction once no other
//! site needs the outcome. In the end the site has no state, so its reply to a message depends only on that
//! message. The site can then be removed, and any host can reply on its behalf with [`answer_for_retired`].

use bytes::Bytes;

use crate::ids::SiteId;
use crate::message::{Body, Message, Vote};
use crate::record::{Decision, Reason};
use crate::state::State;

/// The value of [`Event::Floor`](crate::Event::Floor) that begins a site's retirement. The host repeats the
/// event until the retirement is complete.
pub const FINAL_FLOOR: u64 = u64::MAX;

/// How far a site's retirement (its permanent removal) has progressed. It never returns to an earlier stage.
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

    /// Returns the coordinators and participants of the transactions that are undecided here. The result may
    /// contain duplicates.
    pub fn undecided_sites(&self) -> impl Iterator<Item = SiteId> {
        let prepared = self.prepared.iter().map(|(txn, it)| (txn, &it.participants));
        let ready = self.ready.iter().map(|(txn, it)| (txn, &it.participants));
        prepared.chain(ready).flat_map(|(txn, sites)| sites.iter().copied().chain([txn.coordinator]))
    }
}

/// Returns the reply, if any, to send on behalf of the site `retired`, whose retirement is complete.
///
/// If the site was lost before it could retire, replying for it amounts to a *heuristic abort*. The reply
/// frees the other sites' locks. But it can abort a transaction that was acknowledged to the client, or that
/// some participant has committed.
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
