//! A bucket as the host of its machine: it proposes commands and waits for them, and answers queries from its
//! state.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_api::ApiError;
use quorate_files::bucket::{self, Applied, Buckets};
use quorate_files::{Answer, Command, Error, Info, MAX_COMMAND_BYTES, Outcome, Proposal, Query};
use quorate_kv::State;
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::{DropReason, NodeId};
use quorate_storage::Store;

use crate::node::groups::GroupId;
use crate::replica::apply::{Host, SharedMachine};
use crate::replica::conditions::{Waited, wait_for};
use crate::replica::waiters::Waiters;
use crate::replica::{MAX_REQUESTS, Replica};

/// The bucket replicas on this member, by group id.
pub type BucketReplicas = RwLock<HashMap<GroupId, Arc<BucketReplica>>>;

pub struct BucketReplica {
    replica: Arc<Replica>,
    state: RwLock<State<Store>>,
    machine: SharedMachine<Self>,
    proposals: Waiters<Result<Outcome, Error>>,
}

/// Converts the error of a request that has certainly changed nothing.
pub fn unavailable(error: ApiError) -> Error {
    if error == ApiError::TooManyRequests { Error::Overloaded } else { Error::Unavailable }
}

impl BucketReplica {
    /// Creates the replica. `first_request` is random, so that it differs between incarnations of a member.
    pub fn new(replica: &Arc<Replica>, state: State<Store>, first_request: u64) -> Self {
        BucketReplica {
            replica: Arc::clone(replica),
            machine: SharedMachine::new(Buckets::default(), &state),
            state: RwLock::new(state),
            proposals: Waiters::new(first_request, MAX_REQUESTS),
        }
    }

    pub async fn query(&self, query: &Query) -> Result<Answer, Error> {
        self.replica.confirm_read().await.map_err(unavailable)?;
        bucket::query(&self.state.read(), query)
    }

    /// See [`Host::local_info`](quorate_files::Host::local_info).
    pub fn local_info(&self) -> Option<Info> {
        match bucket::query(&self.state.read(), &Query::Info) {
            Ok(Answer::Info(info)) => Some(info),
            _ => None,
        }
    }

    pub fn local_changes(&self) -> Option<u64> {
        match bucket::query(&self.state.read(), &Query::Changes) {
            Ok(Answer::Changes { changes, .. }) => Some(changes),
            _ => None,
        }
    }

    pub async fn execute(&self, command: Command, time_ms: u64) -> Result<Outcome, Error> {
        let (replica, deadline) = (&self.replica, self.replica.deadline(None));
        if replica.is_stopping() {
            return Err(Error::NotHere);
        }
        if replica.is_overloaded() {
            return Err(Error::Overloaded);
        }
        if command.is_growth() {
            replica.wait_until(deadline, || !replica.unsaved.is_behind()).await.map_err(unavailable)?;
        }
        let waiter =
            self.proposals.register(replica.leadership.leader().unwrap_or(0)).ok_or(Error::Overloaded)?;
        let origin = replica.member();
        let entry = Writer::whole(&Proposal { origin, request: waiter.number(), time_ms, command });
        if entry.len() > MAX_COMMAND_BYTES {
            return Err(Error::TooLarge);
        }
        replica.orderer().propose(vec![entry]);
        match wait_for(deadline, waiter.wait()).await {
            Waited::Done(outcome) => outcome,
            Waited::Stopped | Waited::Expired => Err(Error::OutcomeUnknown),
        }
    }
}

impl Host for BucketReplica {
    type Kind = Buckets<Store>;

    /// A bucket's state file holds the bytes of small objects, so it is shrunk when a compaction leaves it
    /// nearly empty.
    const SHRINKS_FILE: bool = true;

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<State<Store>> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn carry_out(&self, outputs: Vec<Applied>) {
        let own = outputs.into_iter().filter(|applied| applied.origin == self.replica.member());
        self.proposals.complete(own.map(|applied| (applied.request, applied.outcome)));
    }

    fn on_dropped(&self, proposals: &[Bytes], reason: DropReason) {
        let error = match reason {
            DropReason::NoLeader => Error::Unavailable,
            DropReason::Overloaded => Error::Overloaded,
        };
        let dropped = proposals.iter().flat_map(|entry| Reader::whole::<Proposal>(entry.clone()));
        let own = dropped.filter(|proposal| proposal.origin == self.replica.member());
        self.proposals.complete(own.map(|proposal| (proposal.request, Err(error))));
    }

    fn on_new_leader(self: &Arc<Self>, leader: NodeId) {
        let barrier =
            |bucket: Arc<Self>| async move { _ = bucket.execute(Command::Change(Vec::new()), 0).await };
        self.replica.fail_lost_proposals(
            self,
            |bucket| &bucket.proposals,
            (leader, Error::OutcomeUnknown),
            barrier,
        );
    }

    fn on_stop(&self) {
        self.proposals.close();
    }
}
