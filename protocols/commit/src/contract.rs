//! A site's interface: its configuration, the events that it takes, and the effects that it emits.
//!
//! Each replica of a site holds a [`Site`](crate::Site), whose state changes only in
//! [`Site::step`](crate::Site::step). Only the group's leader *drives*: it sends messages and proposes
//! records. A site that consists of one process drives whenever it runs.
//!
//! # What is durable
//!
//! Durable state changes by [`Record`]s only. The *driver* (the replica that drives) requests a record with
//! [`Effect::Propose`]. The host appends the record to the group's log, or to the process's own log on disk,
//! and then passes it back with [`Event::Applied`]: on every replica, in the order of the log, and again
//! after a restart. Applying a record is deterministic and always possible: a record that comes too late
//! changes nothing. So two replicas that both drive do no harm. A message that reports a change of state is
//! emitted only after the change's record has been applied, so the host may send the message at once.
//!
//! The driver's other state (timers, votes, transactions waiting for locks) is volatile. A host sends
//! [`Event::Drive`] once a leader has applied everything its predecessors committed. Sending it earlier is
//! safe, but the driver would then not know all the transactions that it must take over.
//!
//! # Time
//!
//! The host defines the length of a tick. Each tick carries a reading of the host's hybrid logical clock. The
//! clock may jump in either direction without harm, because a site always assigns a timestamp greater than
//! those it has assigned before.
//!
//! # Messages
//!
//! Messages may be lost, delayed, duplicated and reordered. A site also sends messages to itself, which the
//! host delivers like others.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::ids::{Age, ReadId, SiteId, Timestamp, TxnId};
use crate::message::{Body, Message};
use crate::record::{Decision, Protocol, Reason, Record};
use crate::work::Work;

/// The configuration of a site, the same at all its replicas. The host defines the length of a tick.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    pub own: SiteId,
    /// Ticks a coordinator waits for votes before it aborts. In three-phase commit, also the ticks that it
    /// waits for acknowledgements of the pre-commit.
    pub vote_ticks: u64,
    /// Ticks until an unanswered message is sent again, or a record that the log refused is proposed again.
    /// After repeated failures the wait grows to four times this value.
    pub retry_ticks: u64,
    /// Ticks that a participant waits after voting Yes before it asks for the decision.
    pub doubt_ticks: u64,
    /// Ticks between two proposals to advance the *closed timestamp*, at or before which no further
    /// transaction can commit. If this setting is 0, the timestamp advances only when a read waits for it.
    pub close_ticks: u64,
    /// How far the closed timestamp stays behind the clock, in the clock's units. No further transaction can
    /// commit at or before that timestamp.
    pub close_lag: u64,
    /// The maximum number of ticks that a read waits for its timestamp to be closed, so that no further
    /// transaction can commit at or before it. After that time the read is refused.
    pub read_ticks: u64,
    /// The maximum number of transactions that this site coordinates at a time.
    pub max_coordinating: usize,
    /// The maximum number of transactions waiting for locks. It also bounds the records that wait to be
    /// applied: the site counts as overloaded at `4 * max_waiting + max_coordinating` such records.
    pub max_waiting: usize,
    /// The maximum number of log records that are proposed but not yet applied. Further records wait. Must be
    /// at least 1.
    pub max_proposed: usize,
    /// The maximum number of waiting reads.
    pub max_reads: usize,
}

impl Config {
    /// Returns the default settings for ticks of 10 ms and a clock in microseconds.
    pub fn new(own: SiteId) -> Self {
        Config {
            own,
            vote_ticks: 200,
            retry_ticks: 20,
            doubt_ticks: 50,
            close_ticks: 20,
            close_lag: 0,
            read_ticks: 200,
            max_coordinating: 4_096,
            max_waiting: 4_096,
            max_proposed: 256,
            max_reads: 4_096,
        }
    }
}

#[derive(Clone, Debug)]
pub enum Event {
    /// A tick has passed; `now` is the clock's reading.
    Tick { now: Timestamp },
    /// A message has arrived.
    Receive {
        /// The sender, as the transport identifies it.
        from: SiteId,
        message: Message,
    },
    /// This replica becomes the site's *driver* (`true`), or stops being the driver (`false`). The driver is
    /// the replica that acts for the site. If this replica is the driver already, `true` discards its
    /// volatile state, as if it had just taken over.
    Drive(bool),
    /// A client starts a transaction, or repeats the request.
    Begin {
        /// The transaction's id, which names this site as coordinator.
        txn: TxnId,
        /// The transaction's age, for deadlock prevention by wait-die. A retry after a conflict keeps the age
        /// of the first try.
        age: Age,
        protocol: Protocol,
        /// The work of each participant. If this site is the only one, the transaction needs just one record
        /// and no messages.
        works: Vec<(SiteId, Work)>,
    },
    /// Read as of a timestamp. Any replica can serve the read, not only the driver (the replica that acts for
    /// the site).
    Read {
        read: ReadId,
        at: Timestamp,
        /// The request for the site's resource (the store that carries out the work). The site does not
        /// interpret it.
        payload: Bytes,
    },
    /// This record of the commit protocol is durable, and next in the log.
    Applied(Record),
    /// This replica proposed the record, but the log has refused it, for example because of overload.
    Lost(Record),
    /// Raise the floor, which is the oldest epoch that the site accepts. Transactions of earlier epochs (see
    /// `TxnId::epoch`) are refused from then on, and may be forgotten.
    Floor(u64),
}

/// Why a request was refused. Nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This replica is not the site's driver (the replica that acts for the site). Send the request to the
    /// group's leader.
    NotDriving,
    /// Another site coordinates the transaction.
    NotCoordinator,
    /// The transaction's epoch is older than the oldest epoch that the site still accepts (the *floor*). The
    /// site may have forgotten the transaction's outcome.
    Stale,
    /// The transaction has no participants, too many participants or operations, or names a participant
    /// twice.
    Malformed,
    /// Too many requests are in progress. Retry later.
    Overloaded,
    /// The read timed out: transactions could still commit at or before its timestamp.
    NotClosed,
}

/// The outcome of a transaction, for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Committed {
        ts: Timestamp,
        /// True if all comparisons held, so that the first branch (etcd's `success`) was taken.
        first: bool,
        /// The results of reads, by site.
        answers: Vec<(SiteId, Bytes)>,
    },
    Aborted(Reason),
    Refused(Refusal),
    /// This replica is no longer the site's driver (the replica that acts for the site), and does not know
    /// the outcome. Repeat the request, under the same id, at the new driver.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Make this record durable, then pass it to every replica. If the log refuses it, report
    /// [`Event::Lost`]: the site will propose it again. A record may also be lost without notice when the
    /// leadership changes.
    Propose(Record),
    /// Send a message; it may be lost.
    Send {
        /// The receiver, which may be this site.
        to: SiteId,
        message: Message,
    },
    /// The outcome of a transaction, for the client that started it here.
    Outcome {
        txn: TxnId,
        outcome: Outcome,
    },
    /// All participants have applied the commit of a transaction that was started here.
    Settled {
        txn: TxnId,
        /// The result of the commit at each participant, as returned by that participant's resource (the
        /// store that carries out the work).
        results: Vec<(SiteId, Bytes)>,
    },
    /// This site has applied a decision as a participant. Every replica reports this, so that its host can
    /// notify watchers.
    Resolved {
        txn: TxnId,
        decision: Decision,
        /// The result from the site's resource (the store that carries out the work), if the transaction is
        /// committed.
        result: Bytes,
    },
    ReadDone {
        read: ReadId,
        answer: Bytes,
    },
    ReadRefused {
        read: ReadId,
        why: Refusal,
    },
}

pub type Effects = Vec<Effect>;

/// A transaction that this site has prepared, but whose decision it does not know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InDoubt {
    pub txn: TxnId,
    pub protocol: Protocol,
    pub participants: Vec<SiteId>,
    pub ts: Timestamp,
    /// The decision that this site has pre-committed or pre-aborted, in three-phase commit.
    pub accepted: Option<Decision>,
    /// How often this site has asked for the decision, or has tried to decide without the coordinator. Always
    /// 0 on a replica that is not the driver (the replica that acts for the site).
    pub asked: u64,
}

/// Returns the wait in ticks before the next try, after `tries` failures. The wait starts at `ticks` and
/// doubles with each failure, up to four times `ticks`.
pub(crate) fn backoff(ticks: u64, tries: u64) -> u64 {
    ticks.max(1) << tries.min(2)
}

pub(crate) fn send(effects: &mut Effects, to: SiteId, txn: TxnId, body: Body) {
    effects.push(Effect::Send { to, message: Message { txn, body } });
}
