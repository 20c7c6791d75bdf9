//! The results of commands and reads.

use alloc::vec::Vec;

use crate::auth::Secret;
use crate::members::Member;
use crate::record::{Event, KeyValue, LeaseId};

/// The answer to a [`Range`](crate::Range).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeOutcome {
    pub kvs: Vec<KeyValue>,
    /// True if the limit cut off some records.
    pub more: bool,
    /// The number of live keys in the range, before filters and limit.
    pub count: i64,
}

/// The result of an operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpOutcome {
    /// The store's revision after this operation. If the transaction has changed nothing so far, this is the
    /// revision from before the transaction; otherwise it is the new one. Unused for nested transactions.
    pub revision: i64,
    pub outcome: OpResult,
}

/// The result in an [`OpOutcome`], with one variant for each kind of operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    Range(RangeOutcome),
    /// The previous record, if requested and present.
    Put(Option<KeyValue>),
    DeleteRange {
        deleted: i64,
        /// The deleted records, if requested.
        prev_kvs: Vec<KeyValue>,
    },
    Txn(TxnOutcome),
}

/// The answer to a [`Txn`](crate::Txn).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnOutcome {
    pub succeeded: bool,
    /// One result per operation of the branch taken.
    pub responses: Vec<OpOutcome>,
}

/// The answer to a [`Command`](crate::Command).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The previous record, if requested and present.
    Put(Option<KeyValue>),
    DeleteRange {
        deleted: i64,
        /// The deleted records, if requested.
        prev_kvs: Vec<KeyValue>,
    },
    Txn(TxnOutcome),
    Compact,
    LeaseGrant {
        id: LeaseId,
        ttl: i64,
    },
    LeaseRevoke,
    Publish,
    /// All members after the change.
    Members(Vec<Member>),
    Auth,
    /// A user has logged in, and has been issued `token`.
    Authenticated {
        token: Secret,
    },
    Alarm {
        /// True if the alarm was active before.
        was_active: bool,
    },
    Downgrade,
    Events,
    Keyspace,
    Level,
    Load,
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The store's revision afterwards, for the response header.
    pub revision: i64,
    /// The result. An error leaves the state unchanged.
    pub outcome: Result<Outcome, crate::Error>,
    /// The changes that the command made to keys, in order. They all have the same main revision.
    pub events: Vec<Event>,
}
