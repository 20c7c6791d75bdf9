//! The volatile state of a site: the reads that are waiting to be served, and whatever the site's leader
//! keeps in addition to the durable state. All of it can be lost at any moment.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::ids::{Age, Ballot, ReadId, Seniority, SiteId, Timestamp, TxnId};
use crate::locks::Locks;
use crate::proposals::Proposals;
use crate::record::{Decision, Protocol, Record};
use crate::work::Work;

/// The volatile state of the *driver*: the replica that leads the site, and so sends its messages. See
/// [`Event::Drive`](crate::Event::Drive).
#[derive(Clone, Debug, Default)]
pub(crate) struct Volatile {
    pub(crate) proposals: Proposals,
    pub(crate) coordinating: BTreeMap<TxnId, Coordination>,
    pub(crate) notifying: BTreeMap<TxnId, Notification>,
    /// Log records, not yet proposed, whose transactions wait for locks, the oldest transaction first.
    pub(crate) waiting: BTreeMap<Seniority, Record>,
    /// The locks that the transactions in `waiting` need.
    pub(crate) wanted: Locks,
    /// The locks reserved for records that are proposed but not applied yet.
    pub(crate) intents: Locks,
    pub(crate) doubts: BTreeMap<TxnId, Doubt>,
    /// True if locks have changed since the transactions that wait for locks were last checked.
    pub(crate) locks_changed: bool,
}

impl Volatile {
    /// Returns true if a proposal or a transaction is unfinished, so that a message or a record may need a
    /// retry.
    pub(crate) fn is_active(&self) -> bool {
        self.proposals.len() > 0
            || !self.coordinating.is_empty()
            || !self.notifying.is_empty()
            || !self.doubts.is_empty()
    }
}

/// A Yes vote: its prepare timestamp, whether the transaction's comparisons hold at that participant, and the
/// results of reads.
pub(crate) type Yes = (Timestamp, bool, Bytes);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Preparing,
    /// The coordinator has proposed the record of its decision. In three-phase commit, it has instead
    /// proposed the `Ready` record, which says that it has all votes.
    Deciding,
    /// Three-phase commit: the `Ready` record is applied, and the coordinator waits for acknowledgements of
    /// the pre-commit.
    PreCommitting,
    /// Parallel commit: the coordinator queries participants whose votes are missing.
    Asking,
}

/// The coordinator's in-memory state for a transaction that it has not decided yet.
#[derive(Clone, Debug)]
pub(crate) struct Coordination {
    pub(crate) age: Age,
    pub(crate) protocol: Protocol,
    /// Each site's part of the transaction. If the transaction was taken over from an earlier leader, each
    /// `Work` is empty.
    pub(crate) works: BTreeMap<SiteId, Work>,
    pub(crate) ts: Timestamp,
    pub(crate) votes: BTreeMap<SiteId, Yes>,
    pub(crate) acks: BTreeSet<SiteId>,
    pub(crate) stage: Stage,
    /// True if a client waits for the outcome at this replica.
    pub(crate) client: bool,
    /// True if the client has been told the outcome. With the parallel commit protocol, that happens before
    /// the record of the decision is durable.
    pub(crate) told: bool,
    pub(crate) at: u64,
    pub(crate) tries: u64,
    pub(crate) deadline: u64,
}

impl Coordination {
    /// Returns true if this site is the only participant, so that no messages are needed.
    pub(crate) fn is_local(&self, own: SiteId) -> bool {
        self.works.len() == 1 && self.works.contains_key(&own)
    }
}

/// A committed transaction with participants that have not acknowledged it.
#[derive(Clone, Debug)]
pub(crate) struct Notification {
    pub(crate) left: BTreeSet<SiteId>,
    pub(crate) results: Vec<(SiteId, Bytes)>,
    pub(crate) client: bool,
    pub(crate) at: u64,
    pub(crate) tries: u64,
}

/// A transaction in doubt: prepared, and not decided.
#[derive(Clone, Debug)]
pub(crate) struct Doubt {
    /// The tick at which this site next asks for the decision, or tries to reach one itself.
    pub(crate) at: u64,
    /// How often this site has asked for the decision, or has tried to reach one itself.
    pub(crate) asked: u64,
    /// True if this replica has led the site ever since the transaction was prepared. This shows that the
    /// site has not failed meanwhile.
    pub(crate) steady: bool,
    pub(crate) attempt: Option<Attempt>,
}

/// A participant's answer to `Query`: the latest ballot and decision that the participant accepted, and
/// whether it may have been down since it voted.
pub(crate) type Told = (Option<(Ballot, Decision)>, bool);

/// An attempt, led by this site, to reach a decision on a transaction that is in doubt.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) ballot: Ballot,
    pub(crate) told: BTreeMap<SiteId, Told>,
    /// The decision that this attempt is trying to get accepted; `None` until it has picked one.
    pub(crate) goal: Option<Decision>,
    pub(crate) acks: BTreeSet<SiteId>,
}

/// Reads that wait until their timestamp is *closed*, which means that no further transaction can commit at
/// or before it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    pub(crate) waiting: BTreeMap<(Timestamp, ReadId), (Bytes, u64)>,
    pub(crate) close_at: u64,
}
