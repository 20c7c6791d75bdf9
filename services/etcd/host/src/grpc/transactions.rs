//! The gRPC service for transactions across keyspaces. The exchange of messages between the keyspaces is in
//! [`keyspace::transactions`](crate::keyspace::transactions).

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_api::proto::{etcdserverpb, quorate as pb};
use quorate_commit::{Age, OPERATIONS, PARTICIPANTS, Protocol, Reason, SiteId, Termination, Work};
use quorate_keyspace::encode_work;
use quorate_keyspace::transactions::TxnResult;
use quorate_kv::{Command, DEFAULT_KEYSPACE, Op, Put, Range, Txn, validate_txn};
use tokio::time::Instant;
use tonic::{Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::routes::Route;
use crate::keyspace::transactions::response_of;
use quorate_node::groups::GroupId;
use quorate_node::replica::ticks::wall_us;

/// The delay before the first retry after a conflict. It grows with each attempt.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
const MAX_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The part of a transaction in one keyspace.
struct Part {
    name: String,
    site: SiteId,
    /// True if this member leads the keyspace.
    is_led: bool,
    work: Work,
}

/// Returns true if the operation cannot fail. Only such operations are allowed, because every keyspace must
/// be able to execute its part once the transaction is decided.
fn is_allowed(op: &Op) -> bool {
    match op {
        Op::Put(Put { lease, ignore_value, ignore_lease, .. }) => {
            *lease == 0 && !ignore_value && !ignore_lease
        }
        Op::Range(Range { revision, .. }) => *revision <= 0,
        Op::DeleteRange(_) => true,
        Op::Txn(_) | Op::Empty => false,
    }
}

fn protocol(number: i32) -> Protocol {
    match pb::CommitProtocol::try_from(number) {
        Ok(pb::CommitProtocol::TwoPhase) => Protocol::TwoPhase,
        Ok(pb::CommitProtocol::ThreePhase) => Protocol::ThreePhase(Termination::Quorum),
        _ => Protocol::Parallel,
    }
}

impl Caller<'_> {
    /// Returns the id of the named keyspace, and whether this member leads it. Fails if its quota has no room
    /// for `command`.
    async fn group_for(&self, name: &str, command: &Command) -> Result<(GroupId, bool), ApiError> {
        let check = |group: &KeyspaceReplica| {
            group.capacity.check(command, group.proposer.bytes())?;
            Ok((group.replica.id, group.replica.leadership.is_leader()))
        };
        match name {
            "" | DEFAULT_KEYSPACE => check(self.as_node()),
            name => match self.keyspaces().route(name).ok_or(ApiError::KeyspaceNotFound)? {
                Route::Here(group) => check(&group),
                Route::RemoteKeyspace(remote) => match self.ask_remote(remote.id, &remote.members).await {
                    Some(found) if found.is_full => Err(ApiError::NoSpace),
                    Some(_) => Ok((remote.id, false)),
                    None => Err(ApiError::KeyspaceUnreachable),
                },
            },
        }
    }

    async fn part(&self, message: pb::TransactionPart) -> Result<Part, Status> {
        let pb::TransactionPart { keyspace: name, compare, success, failure } = message;
        let request = etcdserverpb::TxnRequest { compare, success, failure };
        let txn = Txn::try_from(request).map_err(ApiError::from)?;
        validate_txn(&txn, self.config().max_txn_ops).map_err(ApiError::from)?;
        if !txn.success.iter().chain(&txn.failure).all(is_allowed) {
            return Err(Status::invalid_argument(
                "quorate: a transaction across keyspaces has no leases, no ignored fields, no old revisions and no nested transactions",
            ));
        }
        let (id, is_led) = self.group_for(&name, &Command::Txn(Box::new(txn.clone()))).await?;
        let work = encode_work(txn).ok_or(ApiError::TooManyOps)?;
        Ok(Part { name, site: SiteId(id.into()), is_led, work })
    }

    async fn parts(&self, messages: Vec<pb::TransactionPart>) -> Result<Vec<Part>, Status> {
        let mut parts = Vec::new();
        for message in messages {
            parts.push(self.part(message).await?);
        }
        let sites: BTreeSet<SiteId> = parts.iter().map(|part| part.site).collect();
        if sites.len() != parts.len() || parts.is_empty() {
            return Err(Status::invalid_argument("quorate: a transaction has one part for each keyspace"));
        }
        let operations: usize = parts.iter().map(|part| part.work.operations()).sum();
        if operations > OPERATIONS || parts.len() > PARTICIPANTS {
            return Err(ApiError::TooManyOps.into());
        }
        Ok(parts)
    }

    /// Runs a transaction, and retries after each abort until the deadline. Returns whether all comparisons
    /// held, and each keyspace's result. Conflicts are decided in favour of the older transaction. Every
    /// retry keeps the start time of the first attempt, so the transaction eventually wins.
    async fn commit(
        &self,
        parts: &[Part],
        protocol: Protocol,
        is_outcome_enough: bool,
    ) -> Result<(bool, Vec<(SiteId, Bytes)>), Status> {
        let works: Vec<_> = parts.iter().map(|part| (part.site, part.work.clone())).collect();
        let (age, deadline) = (Age(wall_us()), self.deadline().at);
        // As the coordinator, prefer a keyspace that this member leads. That saves two messages.
        let coordinator = parts.iter().find(|part| part.is_led).unwrap_or(&parts[0]).site;
        let mut interval = RETRY_INTERVAL;
        loop {
            let (works, cluster) = (works.clone(), self.as_node());
            match cluster.transact(coordinator, age, protocol, works, is_outcome_enough, deadline).await {
                Some(TxnResult::Committed { first, results }) => return Ok((first, results)),
                None => return Err(ApiError::Timeout.into()),
                Some(TxnResult::Aborted(_)) if self.as_node().replica.is_stopping() => {
                    return Err(ApiError::Stopped.into());
                }
                Some(TxnResult::Aborted(reason)) if Instant::now() + interval >= deadline => {
                    return Err(aborted(reason));
                }
                Some(TxnResult::Aborted(_)) => tokio::time::sleep(interval).await,
            }
            interval = (2 * interval).min(MAX_RETRY_INTERVAL);
        }
    }

    fn name_of(&self, site: SiteId) -> String {
        let state = self.state();
        let mut known = state.meta().directory.iter().flat_map(|directory| directory.iter());
        let found = known.find(|(_, keyspace)| u64::from(keyspace.id) == site.0);
        found.map_or(DEFAULT_KEYSPACE, |(name, _)| name).to_owned()
    }

    fn in_doubt(&self, group: &KeyspaceReplica) -> Vec<pb::TransactionInDoubt> {
        let state = group.state.read();
        let doubts = group.machine.lock().kind.in_doubt(&state);
        drop(state);
        let describe = |doubt: quorate_commit::InDoubt| pb::TransactionInDoubt {
            id: doubt.txn.to_string(),
            keyspace: self.name_of(SiteId(group.replica.id.into())),
            keyspaces: doubt.participants.iter().map(|site| self.name_of(*site)).collect(),
            protocol: match doubt.protocol {
                Protocol::Parallel => pb::CommitProtocol::Parallel,
                Protocol::TwoPhase => pb::CommitProtocol::TwoPhase,
                Protocol::ThreePhase(_) => pb::CommitProtocol::ThreePhase,
            }
            .into(),
            asked: doubt.asked,
        };
        doubts.into_iter().map(describe).collect()
    }
}

fn aborted(reason: Reason) -> Status {
    let why = match reason {
        Reason::Conflict => "it conflicts with others",
        _ => "a keyspace did not vote in time",
    };
    Status::aborted(format!("quorate: the transaction was not carried out: {why}"))
}

#[async_trait]
impl pb::transactions_server::Transactions for Service {
    async fn transaction_commit(
        &self,
        request: Request<pb::TransactionCommitRequest>,
    ) -> Result<Response<pb::TransactionCommitResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        let pb::TransactionCommitRequest { parts, protocol, outcome_only } = request;
        caller.check_cluster()?;
        let parts = caller.parts(parts).await?;
        let (succeeded, results) = caller.commit(&parts, self::protocol(protocol), outcome_only).await?;
        let result = |part: &Part| {
            let found = results.iter().find(|(site, _)| *site == part.site);
            let response = found.and_then(|(_, bytes)| response_of(bytes));
            pb::TransactionResult { keyspace: part.name.clone(), response }
        };
        let results = parts.iter().map(result).collect();
        Ok(Response::new(pb::TransactionCommitResponse { succeeded, results }))
    }

    async fn transaction_list(
        &self,
        request: Request<pb::TransactionListRequest>,
    ) -> Result<Response<pb::TransactionListResponse>, Status> {
        let (caller, pb::TransactionListRequest {}) = self.admit(request)?;
        caller.check_cluster()?;
        let mut transactions = caller.in_doubt(caller.as_node());
        for group in caller.keyspaces().all() {
            transactions.extend(caller.in_doubt(&group));
        }
        Ok(Response::new(pb::TransactionListResponse { transactions }))
    }
}
