//! The replica of a shard or of the catalog on a member. It hosts the machine, proposes commands and waits
//! for them, and answers queries from its state.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_commit::{InDoubt, SiteId, answer_for_retired};
use quorate_group::transactions::{Outgoing, TxnMessage};
use quorate_kv::application::Application;
use quorate_node::groups::GroupId;
use quorate_node::replica::apply::{KindHost, SharedMachine};
use quorate_node::replica::checkpoint::Schedule;
use quorate_node::replica::conditions::{Waited, wait_for};
use quorate_node::replica::proposals::{Origin, ProposalError, Proposer};
use quorate_node::replica::waiters::Waiters;
use quorate_node::replica::{MAX_REQUESTS, Replica};
use quorate_node::volumes::unavailable;
use quorate_node::{Cluster, Task, entropy};
use quorate_protocol::NodeId;
use quorate_protocol::codec::{Reader, Writer};
use quorate_storage::Store;
use quorate_streams::group::{GroupAnswer, GroupRequest};
use quorate_streams::limits::{Limit, MAX_PARTITIONS};
use quorate_streams::{
    Answer, Command, Error, Input, Outcome, Output, PartitionId, Proposal, Query, ShardKind, ShardSite,
};
use quorate_wire::{PeerRequest, PeerResponse};
use tokio::sync::Semaphore;

use crate::fetches::Fetches;

/// The maximum size of this member's in-flight (proposed, but not applied) batches for one shard. A single
/// command may exceed it. The limit bounds how long these batches delay other groups in the shared log.
const MAX_PROPOSED_BYTES: usize = 2 << 20;

/// How stale a replica may be when it answers a query that need not be linearizable.
const MAX_LAG: Duration = Duration::from_secs(3);

pub struct ShardReplica {
    replica: Arc<Replica>,
    cluster: Weak<Cluster>,
    state: RwLock<ShardSite<Store>>,
    machine: SharedMachine<Self>,
    proposer: Proposer<Outcome>,
    /// Limits the batches that are proposed but not yet applied to `MAX_PROPOSED_BYTES`; one permit per byte.
    proposed: Semaphore,
    /// The requests that wait for the group coordinator.
    group_requests: Waiters<Result<GroupAnswer, Error>>,
    fetches: Arc<Fetches>,
}

impl ShardReplica {
    pub fn new(cluster: &Arc<Cluster>, replica: &Arc<Replica>, state: ShardSite<Store>) -> Self {
        ShardReplica {
            replica: Arc::clone(replica),
            cluster: Arc::downgrade(cluster),
            machine: SharedMachine::new(ShardKind::new(replica.id), &state),
            state: RwLock::new(state),
            proposer: Proposer::new(replica),
            proposed: Semaphore::new(MAX_PROPOSED_BYTES),
            group_requests: Waiters::new(entropy() | 1, MAX_REQUESTS),
            fetches: Arc::default(),
        }
    }

    pub async fn query(&self, query: &Query, is_linearizable: bool) -> Result<Answer, Error> {
        if is_linearizable || self.replica.lag().is_none_or(|lag| lag > MAX_LAG) {
            self.confirm_read().await?;
        }
        self.query_unless_failed(query)
    }

    pub fn query_unless_failed(&self, query: &Query) -> Result<Answer, Error> {
        let state = self.state.read();
        if self.replica.has_failed() { Err(Error::NotHere) } else { Ok(state.query(query)) }
    }

    pub async fn confirm_read(&self) -> Result<(), Error> {
        let confirmed = self.replica.unless_cut_off(self.replica.confirm_read()).await;
        Ok(confirmed.ok_or(Error::Unavailable)?.map_err(unavailable)?)
    }

    pub fn query_local(&self, query: &Query) -> Answer {
        self.state.read().query(query)
    }

    pub async fn execute(&self, command: Command, time_ms: u64) -> Result<Outcome, Error> {
        if self.replica.is_stopping() || self.replica.is_cut_off() {
            return Err(Error::NotHere);
        }
        self.proposer.check().map_err(unavailable)?;
        let deadline = self.replica.deadline(None);
        let bytes = command.appended_bytes();
        let turn = self.proposed.acquire_many(bytes.min(MAX_PROPOSED_BYTES) as u32);
        let _turn = tokio::time::timeout_at(deadline.at, turn).await.map_err(|_| Error::Overloaded)?;
        // For a command with batches, pass `Some`, which makes `reserve` wait while checkpoints lag behind.
        // The number in it counts against the quota, and is 0 because a shard has no quota.
        let ticket = self.proposer.reserve((bytes > 0).then_some(0), deadline).await.map_err(unavailable)?;
        let entry = encode(ticket.origin(), time_ms, command);
        let proposed = self.replica.unless_cut_off(ticket.propose(entry)).await;
        proposed.ok_or(Error::OutcomeUnknown)?.map_err(|error| match error {
            ProposalError::Refused(error) => unavailable(error).into(),
            ProposalError::Unknown(_) => Error::OutcomeUnknown,
        })
    }

    pub async fn coordinate(
        &self,
        request: GroupRequest,
        owner: Option<Arc<Application>>,
    ) -> Result<GroupAnswer, Error> {
        if !self.replica.leadership.is_leader() || self.proposer.check().is_err() {
            return Err(Error::NotHere);
        }
        // A leader that is cut off can commit nothing. Without this check, it would keep answering the
        // heartbeats of consumers.
        if self.replica.lag().is_none_or(|lag| lag > MAX_LAG) {
            self.confirm_read().await?;
        }
        let waiter = self.group_requests.register(0).ok_or(Error::Overloaded)?;
        let token = waiter.number();
        self.machine.submit(match owner {
            Some(owner) => Input::OwnedGroup { token, request, owner },
            None => Input::Group { token, request },
        });
        match wait_for(self.replica.deadline(None), waiter.wait()).await {
            Waited::Done(answer) => answer,
            Waited::Stopped | Waited::Expired => Err(Error::OutcomeUnknown),
        }
    }

    /// Returns a task that completes once the end offset of any partition differs from its value in `ends`.
    /// The task may also complete spuriously.
    pub fn appended(&self, ends: &[(PartitionId, i64)]) -> Task<'static, ()> {
        // Register first, so that no append falls between the check and the wait.
        let waiting = self.fetches.register(ends.iter().map(|(id, _)| *id).collect());
        let state = self.state.read();
        let is_unchanged =
            ends.iter().all(|(id, end)| state.bounds(*id).is_ok_and(|it| it.end_offset == *end));
        Box::pin(async move {
            if is_unchanged {
                waiting.woken().await;
            }
        })
    }

    pub fn in_doubt(&self) -> Vec<InDoubt> {
        let state = self.state.read();
        self.machine.lock().kind.in_doubt(&state)
    }

    /// Returns the name of each limit of the shard or of the catalog, how much of it is used, and its value.
    pub fn limits(&self, is_catalog: bool) -> Vec<(&'static str, u64, u64)> {
        let state = self.state.read();
        if is_catalog && let Answer::Catalog(catalog) = state.query(&Query::Catalog) {
            let all = catalog.topics().chain(catalog.trashed().map(|(topic, _)| topic));
            let used = all.map(|topic| u64::from(topic.partitions)).sum();
            return vec![("partitions", used, MAX_PARTITIONS.into())];
        }
        let machine = self.machine.lock();
        let limits = Limit::ALL.map(|it| (it.name(), machine.kind.used(&state, it), state.limit(it)));
        // A group can lack room while its shard is far from full, and no client is told. So even one such
        // group counts as exceeding a limit.
        let deferred = machine.kind.deferred_assignments();
        limits.into_iter().chain((deferred > 0).then_some(("deferred.assignments", deferred, 0))).collect()
    }

    fn send_txn(&self, to: GroupId, message: &TxnMessage) {
        if let Some(cluster) = self.cluster.upgrade()
            && !cluster.send_commit(to, Writer::whole(message))
            && let TxnMessage::Message(from, message) = message
            && let Some(answer) = answer_for_retired(SiteId(to.into()), *from, message)
        {
            self.machine.submit(Input::Txn(SiteId(to.into()), answer));
        }
    }

    /// Fails the requests that wait for the group coordinator.
    pub fn stop(&self) {
        self.group_requests.close();
    }
}

fn encode(origin: Origin, time_ms: u64, command: Command) -> Bytes {
    Writer::whole(&Proposal { origin: origin.member, request: origin.request, time_ms, command })
}

impl KindHost for ShardReplica {
    type Kind = ShardKind<Store>;
    type Outcome = Outcome;

    /// A trade-off. The batches of a busy partition are offloaded within moments, so with rarer checkpoints
    /// fewer of them are written to the state file. The batches of a slow partition are written there anyway,
    /// so delaying their checkpoint only costs memory.
    const CHECKPOINTS: Schedule =
        Schedule { max_pending_bytes: 8 << 20, max_age: Duration::from_secs(2), follows_compactions: false };

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<ShardSite<Store>> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn proposer(&self) -> &Proposer<Outcome> {
        &self.proposer
    }

    fn origin_of(entry: &Bytes) -> Option<Origin> {
        let Proposal { origin, request, .. } = Reader::whole(entry.clone()).ok()?;
        Some(Origin { member: origin, request })
    }

    fn encode_noop(&self, origin: Origin) -> Bytes {
        encode(origin, 0, Command::Append(Vec::new()))
    }

    fn carry_out(&self, outputs: Vec<Output>) {
        let mut outcomes = Vec::new();
        let mut answers = Vec::new();
        for output in outputs {
            match output {
                Output::Applied { origin, request, outcome } => {
                    outcomes.push((Origin { member: origin, request }, outcome));
                }
                Output::Appended(partitions) => self.fetches.wake(&partitions),
                Output::Group { token, answer } => answers.push((token, answer)),
                Output::Txn(Outgoing::Message(to, message)) => self.send_txn(to, &message),
                // A shard coordinates no transaction with keys, so no client waits here for an outcome.
                Output::Txn(Outgoing::Outcome(..)) => {}
            }
        }
        self.proposer.complete(outcomes);
        self.group_requests.complete(answers);
    }

    fn undecided_groups(&self) -> Vec<GroupId> {
        self.state.read().undecided_groups()
    }

    fn answer(&self, request: PeerRequest) -> PeerResponse {
        let PeerRequest::Commit { message, to_leader } = request else { return PeerResponse::Unsupported };
        let replica = &self.replica;
        if let Some(leader) = replica.leadership.leader().filter(|it| to_leader && *it != replica.member()) {
            let forwarded = PeerRequest::Commit { message, to_leader: false };
            replica.node.peers.notify(replica.id, NodeId(leader), &forwarded);
        } else if let Ok(TxnMessage::Message(from, message)) = Reader::whole(message) {
            self.machine.submit(Input::Txn(from, message));
        }
        PeerResponse::InSync { ready: true }
    }
}
