//! Converts Range, Put, DeleteRange and Txn to operations on a group, and their outcomes to responses.
//!
//! Nothing here waits. The gRPC service ([`kv`](super::kv)) awaits one call at a time, whereas an edge thread
//! (a thread that serves HTTP/2 connections) handles many calls as one batch. Both use this module, and take
//! the same steps:
//!
//! | step | read | write |
//! |---|---|---|
//! | [`KvRequest::operation`] | convert, validate | convert, validate |
//! | the group | confirm that the state is current, unless the read is serializable | replicate, apply |
//! | answer | [`Read::answer`] | [`written`] |

use quorate_api::ApiError;
use quorate_api::convert::{Answering, response};
use quorate_api::proto::etcdserverpb as pb;
use quorate_keyspace::LockWait;
use quorate_kv::{
    Applied, Auth, Command, DeleteRange, Meter, Op, Outcome, Principal, Put, Range, State, Txn,
    txn_is_read_only, unmetered, validate, validate_range, validate_txn,
};
use quorate_storage::Store;
use tonic::Status;

use super::admission::UnaryRequest;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::StateMachine;

/// A read or write of the key-value store that has passed validation.
#[derive(Debug)]
pub enum Operation {
    Read(Read),
    Write(Command),
}

/// A read-only operation, which is served without a log entry.
#[derive(Debug)]
pub enum Read {
    Range(Range),
    Txn(Box<Txn>),
}

#[derive(Debug)]
pub enum KvResponse {
    Range(pb::RangeResponse),
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
}

/// A request for an [`Operation`].
pub trait KvRequest: UnaryRequest {
    /// Validates the request, and converts it to an operation.
    ///
    /// # Errors
    /// Fails if the request is invalid.
    fn operation(self, group: &KeyspaceReplica) -> Result<Operation, ApiError>;
}

impl KvRequest for pb::RangeRequest {
    fn operation(self, _: &KeyspaceReplica) -> Result<Operation, ApiError> {
        let range = Range::try_from(self)?;
        validate_range(&range)?;
        Ok(Operation::Read(Read::Range(range)))
    }
}

impl KvRequest for pb::PutRequest {
    fn operation(self, group: &KeyspaceReplica) -> Result<Operation, ApiError> {
        write(Command::Put(Put::from(self)), group)
    }
}

impl KvRequest for pb::DeleteRangeRequest {
    fn operation(self, group: &KeyspaceReplica) -> Result<Operation, ApiError> {
        write(Command::DeleteRange(DeleteRange::from(self)), group)
    }
}

impl KvRequest for pb::TxnRequest {
    fn operation(self, group: &KeyspaceReplica) -> Result<Operation, ApiError> {
        let txn = Box::new(Txn::try_from(self)?);
        group.shared.metrics.txns.inc();
        if !txn_is_read_only(&txn) {
            return write(Command::Txn(txn), group);
        }
        validate_txn(&txn, group.node.config.max_txn_ops)?;
        Ok(Operation::Read(Read::Txn(txn)))
    }
}

fn write(command: Command, group: &KeyspaceReplica) -> Result<Operation, ApiError> {
    validate(&command, group.node.config.max_txn_ops)?;
    Ok(Operation::Write(command))
}

impl Read {
    /// Returns true if the read may be answered from any member's state, however stale.
    ///
    /// Only a range can ask for that. So a transaction needs one in each branch that can run, or its
    /// comparisons could give a stale answer that nobody has asked for.
    pub fn is_serializable(&self) -> bool {
        let serializable = |op: &Op| matches!(op, Op::Range(Range { serializable: true, .. }));
        match self {
            Read::Range(range) => range.serializable,
            Read::Txn(txn) => {
                !txn.success.is_empty()
                    && (txn.compare.is_empty() || !txn.failure.is_empty())
                    && txn.success.iter().chain(&txn.failure).all(serializable)
            }
        }
    }

    /// Returns true while the read has to wait for a transaction across keyspaces.
    pub fn is_blocked(&self, wait: &mut LockWait, state: &StateMachine) -> bool {
        match self {
            Read::Range(range) => wait.is_range_blocked(state, range),
            Read::Txn(txn) => wait.is_txn_blocked(state, txn),
        }
    }

    /// Reads the state, which must be current unless the read is serializable.
    ///
    /// # Errors
    /// Fails if the principal lacks permission for the read, or if the requested revision cannot be read.
    pub fn answer(
        &self,
        principal: &Principal,
        group: &KeyspaceReplica,
        state: &State<Store>,
    ) -> Result<KvResponse, ApiError> {
        unmetered(|meter| self.answer_within(principal, group, state, meter).transpose())
    }

    /// Like [`answer`](Self::answer), but returns `None` if `meter` refuses the memory.
    ///
    /// # Errors
    /// Fails if `answer` fails.
    pub fn answer_within(
        &self,
        principal: &Principal,
        group: &KeyspaceReplica,
        state: &State<Store>,
        meter: &mut dyn Meter,
    ) -> Result<Option<KvResponse>, ApiError> {
        if group.replica.has_failed() {
            return Err(ApiError::Stopped);
        }
        let check = |auth: &Auth, principal: &Principal| match self {
            Read::Range(range) => auth.access(principal)?.read(&range.range),
            Read::Txn(txn) => auth.access(principal)?.txn(txn),
        };
        group.check_if_closed(principal, check)?;
        check(state.auth(), principal)?;
        let header = group.answering().header(state.revision());
        Ok(match self {
            Read::Range(range) => state.range_within(range, meter)?.map(|outcome| {
                group.shared.metrics.ranges.inc();
                KvResponse::Range(response::range(header, outcome))
            }),
            Read::Txn(txn) => {
                state.txn_read_within(txn, meter)?.map(|it| KvResponse::Txn(response::txn(header, it)))
            }
        })
    }
}

/// Returns the answer to a write that was applied.
///
/// # Errors
/// Fails if the state machine has refused the write.
pub fn written(answering: Answering, applied: Applied) -> Result<KvResponse, Status> {
    let header = answering.header(applied.revision);
    match applied.outcome.map_err(ApiError::from)? {
        Outcome::Put(previous) => Ok(KvResponse::Put(response::put(header, previous))),
        Outcome::DeleteRange { deleted, prev_kvs } => {
            Ok(KvResponse::DeleteRange(response::delete_range(header, deleted, prev_kvs)))
        }
        Outcome::Txn(outcome) => Ok(KvResponse::Txn(response::txn(header, outcome))),
        _ => Err(mismatched()),
    }
}

/// Returns the error for an outcome of the wrong kind. That cannot happen: each command has its own kind of
/// outcome.
pub fn mismatched() -> Status {
    Status::internal("the state machine answered another request")
}
