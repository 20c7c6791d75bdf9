//! The durable records, and their encoding.
//!
//! | record | by | what it records, irrevocably |
//! |---|---|---|
//! | [`Prepare`](Record::Prepare), [`Refuse`](Record::Refuse) | participant | its vote: Yes or No |
//! | [`Promise`](Record::Promise), [`Accept`](Record::Accept) | participant, in three-phase commit | its part in the attempts to reach a decision |
//! | [`Resolve`](Record::Resolve) | participant | the decision |
//! | [`Ready`](Record::Ready), [`Decide`](Record::Decide) | coordinator | its intent to commit, then the decision |
//! | [`Local`](Record::Local) | the only participant | vote and decision in one |
//! | [`Forget`](Record::Forget), [`Close`](Record::Close), [`Floor`](Record::Floor) | coordinator or participant | bookkeeping: see each variant |
//!
//! In the literature on presumed abort, the records of an abort and of a No vote need not be durable. Here
//! they are durable, because a site's *driver* (the replica that runs the protocol for the site) can be
//! replaced at any moment, and for a while two replicas may both act as the driver:
//!
//! * *Abort*: a commit that the former driver has proposed may still be on its way into the log, and a client
//!   that asks again must get the same answer. As in the literature, nobody needs to acknowledge an abort.
//! * *No*: a prepare that arrives twice must not be answered No and then Yes.
//! * *Ready*, in three-phase commit, is durable too: from then on the participants can commit without the
//!   coordinator, so a later abort by the coordinator must have no effect.
//!
//! A participant evaluates its part of a transaction when the record is applied, not when it is proposed. So
//! all replicas evaluate it against the same state, which includes the locks taken by a former driver's
//! records.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::ids::{Age, Ballot, SiteId, Timestamp, TxnId};
use crate::work::{PARTICIPANTS, Work};

/// How participants terminate a three-phase commit when the coordinator does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Termination {
    /// Termination by timeouts alone: an uncertain participant aborts, a pre-committed one commits (Skeen
    /// 1981 §5). Correct if no message is ever lost and silence means failure; in a partition, the two sides
    /// decide differently. Not for production.
    Classical,
    /// Termination by a coordinator that is elected among the reachable participants (Skeen 1981 §6;
    /// Bernstein, Hadzilacos and Goodman §7.5). Correct if the only faults are site failures, but not in a
    /// network partition. Not for production.
    Skeen,
    /// Termination by numbered attempts, as in Paxos; each needs a majority of the participants (Keidar and
    /// Dolev 1998, E3PC). Always correct, and never blocks a majority that can communicate.
    Quorum,
}

/// The commit protocol of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Two-phase commit with presumed abort.
    TwoPhase,
    /// Two-phase commit in which a transaction counts as committed as soon as all Yes votes and the
    /// coordinator's [`Record::Ready`] (the *staging record*) are durable. The record of the decision need
    /// not be durable yet.
    Parallel,
    ThreePhase(Termination),
}

impl Protocol {
    /// Returns true for three-phase commit, in which participants may terminate a transaction without the
    /// coordinator.
    pub(crate) fn has_three(self) -> bool {
        matches!(self, Protocol::ThreePhase(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Decision {
    Commit {
        ts: Timestamp,
        /// True if all comparisons held, so that the first branch (etcd's `success`) is applied, not the
        /// second.
        first: bool,
    },
    Abort,
}

/// Why a transaction is aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// The transaction lost a lock conflict with an older transaction (wait-die). Retry with a new id and the
    /// same age.
    Conflict,
    /// Too many transactions are waiting at a participant. Retry later.
    Overloaded,
    /// The transaction's epoch is below a participant's floor, the oldest epoch that the participant accepts.
    Stale,
    /// Not all participants voted in time.
    Timeout,
    /// A site was asked about the transaction before it had decided or voted, and so recorded an abort.
    Fenced,
    Decided,
    /// A participant's store is [read-only](crate::Resource::is_read_only).
    ReadOnly,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A participant votes Yes, provided that the work conflicts with no lock when the record is applied. The
    /// work is then evaluated, and the transaction holds its locks.
    Prepare {
        txn: TxnId,
        age: Age,
        protocol: Protocol,
        participants: Vec<SiteId>,
        /// The work to be done at this site.
        work: Work,
        ts: Timestamp,
    },
    /// A participant votes No, possibly before it is asked to prepare.
    Refuse { txn: TxnId, reason: Reason },
    /// Three-phase commit: a participant joins the termination attempt `ballot`, and will not join an earlier
    /// attempt.
    Promise { txn: TxnId, ballot: Ballot },
    /// Three-phase commit: in the termination attempt `ballot`, a participant pre-commits or pre-aborts, as
    /// `decision` says.
    Accept { txn: TxnId, ballot: Ballot, decision: Decision },
    /// A participant learns the decision.
    Resolve {
        txn: TxnId,
        decision: Decision,
        /// True if the decision came from the coordinator. Otherwise the coordinator may not know the
        /// decision yet. In three-phase commit, the participant must then remember a commit until the
        /// coordinator knows of it.
        known: bool,
    },
    /// The coordinator gives up its right to abort on its own. In three-phase commit, it records this when it
    /// has all votes. In parallel commit, this is the *staging record*: the coordinator has requested the
    /// votes, and will abort only if a participant reports that it can no longer vote Yes.
    Ready {
        txn: TxnId,
        protocol: Protocol,
        /// The decision that the coordinator intends to make. It is not final yet.
        decision: Decision,
        participants: Vec<SiteId>,
        answers: Vec<(SiteId, Bytes)>,
    },
    Decide {
        txn: TxnId,
        decision: Decision,
        /// The reason for an abort.
        reason: Reason,
        /// True if the coordinator learned the decision from a participant. After a `Ready` record, an abort
        /// takes effect only if this is true.
        learnt: bool,
        /// The participants that must be told the decision.
        participants: Vec<SiteId>,
        /// The results of the transaction's reads. They are kept in case the client repeats its request.
        answers: Vec<(SiteId, Bytes)>,
    },
    /// Allows the site to forget a committed transaction once the transaction's epoch is below the floor, the
    /// oldest epoch that the site accepts. A coordinator records this when all participants know of the
    /// commit. A participant records it when the coordinator knows of the commit.
    Forget { txn: TxnId },
    /// A transaction that involves only this site. It is decided and executed when this record is applied,
    /// unless it conflicts with a lock.
    Local { txn: TxnId, age: Age, work: Work, ts: Timestamp },
    /// No further transaction commits at or before this timestamp.
    Close { ts: Timestamp },
    /// Raises the site's floor, the oldest epoch that it accepts, to `epoch`. Transactions of earlier epochs
    /// are then refused, and are forgotten once they are finished.
    Floor { epoch: u64 },
}

/// What a record is about: its kind and its transaction. Only one record per subject is proposed at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject(u8, TxnId);

impl Subject {
    pub(crate) fn decision(txn: TxnId) -> Subject {
        Subject(7, txn)
    }
}

impl Record {
    pub(crate) fn subject(&self) -> Subject {
        match self {
            Record::Prepare { txn, .. } => Subject(1, *txn),
            Record::Refuse { txn, .. } => Subject(2, *txn),
            Record::Promise { txn, .. } => Subject(3, *txn),
            Record::Accept { txn, .. } => Subject(4, *txn),
            Record::Resolve { txn, .. } => Subject(5, *txn),
            Record::Ready { txn, .. } => Subject(6, *txn),
            Record::Decide { txn, .. } => Subject::decision(*txn),
            Record::Forget { txn } => Subject(8, *txn),
            Record::Local { txn, .. } => Subject(9, *txn),
            Record::Close { .. } => Subject(10, TxnId::default()),
            Record::Floor { .. } => Subject(11, TxnId::default()),
        }
    }

    /// Returns true if the record is not urgent: it starts a transaction, or is `Close` or `Floor`. All other
    /// records are proposed first, because they end a transaction or let other sites end it.
    pub(crate) fn begins(&self) -> bool {
        matches!(
            self,
            Record::Prepare { .. } | Record::Local { .. } | Record::Close { .. } | Record::Floor { .. }
        )
    }

    /// Returns the transaction, if the record belongs to one.
    pub fn txn(&self) -> Option<TxnId> {
        match self {
            Record::Close { .. } | Record::Floor { .. } => None,
            record => Some(record.subject().1),
        }
    }
}

// Each variant's tag here is also the number that `Record::subject` uses for that variant.
layout!(enum Record "commit record" {
    1 => Prepare { txn, age, protocol, participants <- decode_sites, work, ts },
    2 => Refuse { txn, reason },
    3 => Promise { txn, ballot },
    4 => Accept { txn, ballot, decision },
    5 => Resolve { txn, decision, known },
    6 => Ready { txn, protocol, decision, participants <- decode_sites, answers <- decode_answers },
    7 => Decide { txn, decision, reason, learnt, participants <- decode_sites, answers <- decode_answers },
    8 => Forget { txn },
    9 => Local { txn, age, work, ts },
    10 => Close { ts },
    11 => Floor { epoch },
});

layout!(enum Decision "decision" { 0 => Abort, 1 => Commit { ts, first } });
layout!(enum Reason "reason" {
    0 => Conflict, 1 => Overloaded, 2 => Stale, 3 => Timeout, 4 => Fenced, 5 => Decided, 6 => ReadOnly,
});

/// Decodes a list of sites. Fails if it is longer than the maximum number of participants of a transaction.
pub(crate) fn decode_sites(input: &mut Reader) -> Result<Vec<SiteId>, Malformed> {
    let sites: Vec<SiteId> = input.list()?;
    if sites.len() > PARTICIPANTS { Err(Malformed("too many participants")) } else { Ok(sites) }
}

/// Decodes the results of a transaction's reads, by site, with the same limit as `decode_sites`.
pub(crate) fn decode_answers(input: &mut Reader) -> Result<Vec<(SiteId, Bytes)>, Malformed> {
    let answers: Vec<(SiteId, Bytes)> = input.list()?;
    if answers.len() > PARTICIPANTS { Err(Malformed("too many answers")) } else { Ok(answers) }
}

impl Encode for Protocol {
    fn encode(&self, out: &mut Writer) {
        out.u8(match self {
            Protocol::TwoPhase => 0,
            Protocol::ThreePhase(Termination::Classical) => 1,
            Protocol::ThreePhase(Termination::Skeen) => 2,
            Protocol::ThreePhase(Termination::Quorum) => 3,
            Protocol::Parallel => 4,
        });
    }
}

impl Decode for Protocol {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            0 => Protocol::TwoPhase,
            1 => Protocol::ThreePhase(Termination::Classical),
            2 => Protocol::ThreePhase(Termination::Skeen),
            3 => Protocol::ThreePhase(Termination::Quorum),
            4 => Protocol::Parallel,
            _ => return Err(Malformed("commit protocol")),
        })
    }
}
