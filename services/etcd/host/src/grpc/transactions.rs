//! Runs transactions across keyspaces on behalf of the gRPC service `Transactions`. Other kinds of groups can
//! take part too, so that service is defined outside this crate. The exchange of messages between the groups
//! is in [`keyspace::transactions`](crate::keyspace::transactions).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_api::proto::{etcdserverpb, quorate as pb};
use quorate_commit::{Age, InDoubt, OPERATIONS, PARTICIPANTS, Protocol, Reason, SiteId, Termination, Work};
use quorate_keyspace::encode_work;
use quorate_keyspace::transactions::TxnResult;
use quorate_kv::application::Resource;
use quorate_kv::{Command, DEFAULT_KEYSPACE, Op, Put, Range, Txn, validate_txn};
use tokio::time::Instant;
use tonic::Status;

use super::admission::Caller;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::routes::Route;
use crate::keyspace::transactions::response_of;
use quorate_node::groups::{FIRST_GROUP, GroupId};
use quorate_node::replica::ticks::wall_us;

/// The delay before the first retry of a transaction after a conflict. It grows with each attempt.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
const MAX_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// One keyspace's part of a transaction across keyspaces.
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
        if self.authenticator().auth().applications().is_full(Resource::Keyspace, name)
            && quorate_keyspace::growth(command) > 0
        {
            return Err(ApiError::ApplicationFull);
        }
        let check = |group: &KeyspaceReplica| {
            group.check_room(command)?;
            Ok((group.replica.id, group.replica.leadership.is_leader()))
        };
        match name {
            "" | DEFAULT_KEYSPACE => check(self.as_node()),
            name => match self.keyspaces().route(name).ok_or(ApiError::KeyspaceNotFound)? {
                Route::Here(group) => check(&group),
                Route::RemoteKeyspace(remote) => match self.ask_remote(remote.id, &remote.members).await {
                    Some(found) if found.is_full && quorate_keyspace::growth(command) > 0 => {
                        Err(ApiError::NoSpace)
                    }
                    Some(_) => Ok((remote.id, false)),
                    None => Err(ApiError::KeyspaceUnreachable),
                },
            },
        }
    }

    /// Checks that the caller could send `txn` to the keyspace by itself. The cluster's `root` may name every
    /// keyspace, also one with users of its own.
    async fn check_part(&self, name: &str, txn: &Txn) -> Result<(), ApiError> {
        let auth = self.authenticator().auth();
        let principal = self.principal()?;
        if self.admission().is_cleared && auth.check_root(principal).is_ok() {
            return Ok(());
        }
        if matches!(name, "" | DEFAULT_KEYSPACE) {
            auth.check_known(principal)?;
            return Ok(auth.access(principal)?.txn(txn)?);
        }
        if self.as_node().is_cluster_closed() {
            auth.access(&auth.in_keyspace(principal.clone(), name)?)?.txn(txn)?;
        }
        let route = self.keyspaces().route(name).ok_or(ApiError::KeyspaceNotFound)?;
        if let Route::Here(keyspace) = &route
            && !keyspace.write_limit.allows(&Command::Txn(Box::default()), keyspace.node.started.elapsed())
        {
            return Err(ApiError::TooManyRequests);
        }
        if !auth.is_enabled() {
            return self.check_login(route.id()).await;
        }
        let has_users = self.as_node().has_own_users(&route).await.ok_or(ApiError::KeyspaceUnreachable)?;
        if has_users { Err(ApiError::PermissionDenied) } else { Ok(()) }
    }

    async fn part(&self, message: pb::TransactionPart) -> Result<Part, Status> {
        let pb::TransactionPart { keyspace: name, compare, success, failure, .. } = message;
        if !(message.success_records.is_empty() && message.failure_records.is_empty()) {
            return Err(Status::invalid_argument("quorate: records belong into a part named `topic/NAME`"));
        }
        let request = etcdserverpb::TxnRequest { compare, success, failure };
        let txn = Txn::try_from(request).map_err(ApiError::from)?;
        validate_txn(&txn, self.config().max_txn_ops).map_err(ApiError::from)?;
        if !txn.success.iter().chain(&txn.failure).all(is_allowed) {
            return Err(Status::invalid_argument(
                "quorate: a transaction across keyspaces has no leases, no ignored fields, no old revisions and no nested transactions",
            ));
        }
        self.check_part(&name, &txn).await?;
        let (id, is_led) = self.group_for(&name, &Command::Txn(Box::new(txn.clone()))).await?;
        let work = encode_work(txn).ok_or(ApiError::TooManyOps)?;
        Ok(Part { name, site: SiteId(id.into()), is_led, work })
    }

    async fn parts(
        &self,
        messages: Vec<pb::TransactionPart>,
        others: &[(SiteId, Work)],
    ) -> Result<Vec<Part>, Status> {
        let mut parts = Vec::new();
        for message in messages {
            parts.push(self.part(message).await?);
        }
        let sites: BTreeSet<SiteId> = parts.iter().map(|part| part.site).collect();
        if sites.len() != parts.len() || parts.len() + others.len() == 0 {
            return Err(Status::invalid_argument("quorate: a transaction has one part for each keyspace"));
        }
        let works = parts.iter().map(|part| &part.work).chain(others.iter().map(|(_, work)| work));
        if works.map(Work::operations).sum::<usize>() > OPERATIONS
            || parts.len() + others.len() > PARTICIPANTS
        {
            return Err(ApiError::TooManyOps.into());
        }
        Ok(parts)
    }

    /// Runs one transaction. `request` has the parts for keyspaces, and `others` has the parts for other
    /// kinds of groups. Returns the response with the keyspaces' results, and the encoded results of the
    /// other groups, as far as they are known. The caller must have passed
    /// [`check_cluster`](Self::check_cluster).
    ///
    /// # Errors
    /// Fails without changing anything if a part is invalid or exceeds its keyspace's quota, or if every
    /// attempt is aborted. May also time out, in which case the transaction may have been committed.
    pub async fn commit_parts(
        &self,
        request: pb::TransactionCommitRequest,
        others: Vec<(SiteId, Work)>,
    ) -> Result<(pb::TransactionCommitResponse, Vec<Bytes>), Status> {
        let pb::TransactionCommitRequest { parts, protocol, outcome_only } = request;
        let parts = self.parts(parts, &others).await?;
        let (succeeded, results) =
            self.commit(&parts, others, self::protocol(protocol), outcome_only).await?;
        let mut results = BTreeMap::from_iter(results);
        let result = |part: Part| pb::TransactionResult {
            keyspace: part.name,
            response: results.remove(&part.site).and_then(|bytes| response_of(&bytes)),
            positions: Vec::new(),
        };
        let response =
            pb::TransactionCommitResponse { succeeded, results: parts.into_iter().map(result).collect() };
        Ok((response, results.into_values().collect()))
    }

    /// Runs a transaction, and retries after each abort until the deadline. Returns whether all comparisons
    /// held, and each group's result. Conflicts are decided in favour of the older transaction. Every
    /// retry keeps the start time of the first attempt, so the transaction eventually wins.
    async fn commit(
        &self,
        parts: &[Part],
        others: Vec<(SiteId, Work)>,
        protocol: Protocol,
        is_outcome_enough: bool,
    ) -> Result<(bool, Vec<(SiteId, Bytes)>), Status> {
        let works: Vec<_> = parts.iter().map(|part| (part.site, part.work.clone())).chain(others).collect();
        let (age, deadline) = (Age(wall_us()), self.deadline().at);
        // Choose the coordinator. Prefer a keyspace that this member leads, which saves two messages. If no
        // keyspace takes part, the default keyspace coordinates.
        let preferred = parts.iter().find(|part| part.is_led).or(parts.first());
        let coordinator = preferred.map_or(SiteId(FIRST_GROUP.into()), |part| part.site);
        let mut interval = RETRY_INTERVAL;
        loop {
            let (works, cluster) = (works.clone(), self.as_node());
            match cluster.transact(coordinator, age, protocol, works, is_outcome_enough, deadline).await {
                Some(TxnResult::Committed { first, results }) => return Ok((first, results)),
                None => return Err(ApiError::Timeout.into()),
                Some(TxnResult::Aborted(_)) if self.as_node().replica.is_stopping() => {
                    return Err(ApiError::Stopped.into());
                }
                Some(TxnResult::Aborted(Reason::ReadOnly)) => return Err(ApiError::Corrupt.into()),
                Some(TxnResult::Retired | TxnResult::Aborted(Reason::Stale)) => {
                    return Err(aborted(Reason::Stale));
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
        if site.0 == u64::from(FIRST_GROUP) {
            return DEFAULT_KEYSPACE.to_owned();
        }
        let state = self.state();
        let mut known = state.meta().directory.iter().flat_map(|directory| directory.iter());
        let found = known.find(|(_, keyspace)| u64::from(keyspace.id) == site.0);
        found.map_or_else(|| format!("(deleted group {})", site.0), |(name, _)| name.to_owned())
    }

    /// Lists the in-doubt (prepared but undecided) transactions of this member's keyspaces. The list also
    /// includes `doubts`, the in-doubt transactions of other kinds of groups. The caller must have passed
    /// [`check_cluster`](Self::check_cluster).
    pub fn in_doubt(&self, mut doubts: Vec<(GroupId, InDoubt)>) -> Vec<pb::TransactionInDoubt> {
        for group in self.keyspaces().all().iter().chain([self.as_node()]) {
            let state = group.state.read();
            let found = group.machine.lock().kind.in_doubt(&state);
            doubts.extend(found.into_iter().map(|doubt| (group.replica.id, doubt)));
        }
        let describe = |(group, doubt): (GroupId, InDoubt)| pb::TransactionInDoubt {
            id: doubt.txn.to_string(),
            keyspace: self.name_of(SiteId(group.into())),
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
        Reason::Stale => "a keyspace is being deleted, or the members' clocks differ by a minute",
        _ => "a keyspace or a shard did not vote in time",
    };
    Status::aborted(format!("quorate: the transaction was not carried out: {why}"))
}
