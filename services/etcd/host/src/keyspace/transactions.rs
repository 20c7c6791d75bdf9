//! Delivers the messages of [transactions across keyspaces](quorate_keyspace::transactions). A client's
//! request for a transaction is resent to the coordinator until the outcome arrives.
//!
//! A result travels between members as the protobuf message that the client will get, so that a member of any
//! release can pass it on. The replicated state stores results in another encoding.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_api::convert::response;
use quorate_api::proto::etcdserverpb as pb;
use quorate_commit::{Age, Body, Message, Protocol, Retirement, SiteId, TxnId, Work, answer_for_retired};
use quorate_keyspace::transactions::{Begin, Outgoing, TxnMessage, TxnResult, epoch, group_of};
use quorate_keyspace::{Input, decode_result};
use quorate_kv::levels;
use quorate_protocol::NodeId;
use quorate_protocol::codec::Writer;
use quorate_wire::{PeerRequest, PeerResponse};
use tokio::time::{Instant, timeout_at};

use super::KeyspaceReplica;
use quorate_node::groups::FIRST_GROUP;
use quorate_node::replica::ticks::wall_us;

/// The delay before an unanswered request to a transaction's coordinator is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_millis(200);

/// From this cluster level on, a keyspace [retires](Retirement) before it is deleted: it refuses new
/// transactions across keyspaces, and finishes those in progress.
pub const RETIREMENT_LEVEL: u32 = levels::KEYSPACE_RETIREMENT;

impl KeyspaceReplica {
    /// Answers [`PeerRequest::Retire`]: tells the keyspace to refuse new transactions across keyspaces, and
    /// reports whether the earlier ones have finished.
    pub fn retire_here(&self) -> PeerResponse {
        self.machine.submit(Input::Retire);
        match self.state.read().retirement() {
            Retirement::NotBegun => PeerResponse::NotLeader,
            stage => PeerResponse::Retiring { is_complete: stage == Retirement::Complete },
        }
    }

    /// Sends a transaction to the keyspace that coordinates it, and awaits the outcome. Returns `None` if the
    /// outcome cannot be learned by the deadline. `Retired` means that the coordinator has been or is being
    /// deleted, and that the transaction has not run. `self` must be the replica of the default keyspace.
    pub async fn transact(
        &self,
        coordinator: SiteId,
        age: Age,
        protocol: Protocol,
        works: Vec<(SiteId, Work)>,
        is_outcome_enough: bool,
        deadline: Instant,
    ) -> Option<TxnResult> {
        let now_us = timeout_at(deadline, self.majority_time_us()).await.ok()?.unwrap_or_else(wall_us);
        let Some(waiter) = self.transactions.register(0) else {
            return Some(TxnResult::Aborted(quorate_commit::Reason::Overloaded));
        };
        let txn = TxnId { epoch: epoch(now_us), coordinator, number: waiter.number() };
        let begin =
            Begin { txn, age, protocol, works, client: NodeId(self.replica.member()), is_outcome_enough };
        let mut outcome = std::pin::pin!(waiter.wait());
        let mut is_repeated = false;
        loop {
            self.send_txn(Outgoing::Message(group_of(coordinator), TxnMessage::Begin(begin.clone())));
            let repeat_at = Instant::now() + REPEAT_INTERVAL;
            match timeout_at(repeat_at.min(deadline), &mut outcome).await {
                Ok(Some(TxnResult::Retired)) if is_repeated => return None,
                Ok(result) => return result,
                Err(_) if repeat_at >= deadline => return None,
                Err(_) => is_repeated = true,
            }
        }
    }

    /// Returns the time of a new transaction, if the clocks of a majority are known. A group refuses all that
    /// is a minute older than both its latest transaction and its leader's clock. While the clocks disagree
    /// and none breaks the tie, this member uses its own, but all leaders go by the slower one.
    /// So a wrong clock does not stop the transactions of other members.
    async fn majority_time_us(&self) -> Option<u64> {
        let volumes = self.cluster.volumes()?.volumes;
        volumes.stamp_ms().await.ok()?;
        let time = volumes.time()?;
        Some(wall_us().min(time.stamp_us).max(time.reached_us))
    }

    /// Delivers an outgoing message of a transaction across keyspaces. A message to a group without a leader
    /// is lost.
    pub(super) fn send_txn(&self, outgoing: Outgoing) {
        let default = self.default_keyspace().map_or(self, |default| default);
        match outgoing {
            // Send the outcome through the first group: the client's member always has a replica of that
            // group, but may have none of the coordinating keyspace.
            Outgoing::Outcome(member, txn, result) => {
                default.send_to(member, TxnMessage::Outcome(txn, result))
            }
            Outgoing::Message(FIRST_GROUP, message) => default.receive_txn(message, true),
            Outgoing::Message(to, message) => {
                if let Some(remote) = self.shared.keyspaces.remote(to) {
                    self.cluster.relay_commit(to, remote.members.clone(), encode(message));
                } else if let Some(group) = self.cluster.host::<KeyspaceReplica>(to) {
                    group.receive_txn(message, true);
                } else if !self.cluster.send_commit(to, encode(message.clone()))
                    && self.node.level.get() >= RETIREMENT_LEVEL
                {
                    self.answer_for(SiteId(to.into()), message);
                }
            }
        }
    }

    /// Handles a message from this replica to a deleted group. Builds the answer on that group's behalf, and
    /// delivers the answer to this replica.
    fn answer_for(&self, deleted: SiteId, message: TxnMessage) {
        let answer = match message {
            TxnMessage::Message(from, message) => {
                answer_for_retired(deleted, from, &message).map(|it| TxnMessage::Message(deleted, it))
            }
            TxnMessage::Begin(begin) => Some(TxnMessage::Outcome(begin.txn, TxnResult::Retired)),
            TxnMessage::Outcome(..) => None,
        };
        if let Some(answer) = answer {
            self.receive_txn(answer, false);
        }
    }

    /// Handles a message about a transaction. If `to_leader` is set and a leader is known, forwards the
    /// message to the leader. An outcome is never forwarded, because it is always meant for this member.
    pub(super) fn receive_txn(&self, message: TxnMessage, to_leader: bool) {
        match (message, self.replica.leadership.leader()) {
            (TxnMessage::Outcome(txn, result), _) => self.transactions.complete([(txn.number, result)]),
            (message, Some(leader)) if to_leader => self.send_to(NodeId(leader), message),
            (message, _) => self.machine.submit(Input::Txn(message)),
        }
    }

    fn send_to(&self, member: NodeId, message: TxnMessage) {
        match member.0 == self.replica.member() {
            true => self.receive_txn(message, false),
            false => {
                let request = PeerRequest::Commit { message: encode(message), to_leader: false };
                self.node.peers.notify(self.replica.id, member, &request);
            }
        }
    }
}

/// Encodes a transaction's message for another member. Results from keyspaces are converted to protobuf;
/// results from other kinds of groups are left unchanged.
fn encode(mut message: TxnMessage) -> Bytes {
    let convert = |result: &mut Bytes| {
        if let Some(response) = of_state(result) {
            *result = response.encode_to_vec().into();
        }
    };
    match &mut message {
        TxnMessage::Message(_, Message { body: Body::Ack { result }, .. }) => convert(result),
        TxnMessage::Outcome(_, TxnResult::Committed { results, .. }) => {
            results.iter_mut().for_each(|(_, result)| convert(result))
        }
        _ => {}
    }
    Writer::whole(&message)
}

/// Decodes a keyspace's result of a transaction for the client. The result is in the state's encoding if it
/// comes from a local replica, and in protobuf if it comes from another member.
pub fn response_of(result: &Bytes) -> Option<pb::TxnResponse> {
    of_state(result).or_else(|| pb::TxnResponse::decode(result.clone()).ok())
}

/// Converts a keyspace's result of a transaction from the state's encoding to a response. The response must
/// be the same on all members, so its header has only the revision.
fn of_state(result: &Bytes) -> Option<pb::TxnResponse> {
    let (revision, outcome) = decode_result(result)?;
    Some(response::txn(pb::ResponseHeader { revision, ..Default::default() }, outcome))
}
