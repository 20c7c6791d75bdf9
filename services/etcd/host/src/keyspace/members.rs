//! Changes the table of members, which is replicated like any other data. A request is answered once the
//! resulting membership is in force, except that a request to add a member is answered as soon as the change
//! has begun.

use std::time::{Duration, Instant};

use quorate_api::ApiError;
use quorate_kv::{Command, Member, MemberChange};
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};

use super::{KeyspaceReplica, api_error};

/// How long a member must have been connected to count as healthy. etcd requires five seconds, and refuses
/// changes of the members until then. Quorate delays such a change instead, so this time must be shorter than
/// etcdctl's timeout of five seconds.
const HEALTHY_AFTER: Duration = Duration::from_secs(4);

impl KeyspaceReplica {
    /// Changes the cluster's members, and waits until the change is in force. For an addition, it waits only
    /// until the change has begun. Returns all members.
    ///
    /// # Errors
    /// Fails if the replicated table of members refuses the change, if the change was not carried out, or if
    /// its outcome is unknown.
    pub async fn change_members(&self, change: MemberChange) -> Result<Vec<Member>, ApiError> {
        let added = matches!(change, MemberChange::Add { .. });
        let command = Command::Member(change);
        quorate_kv::validate(&command, self.node.config.max_txn_ops)?;
        let outcome = self.propose_as_node(&command).await?.outcome?;
        self.cluster.wait_reconciled(added).await.map_err(api_error)?;
        match outcome {
            quorate_kv::Outcome::Members(members) => Ok(members),
            _ => Ok(self.replica.view.table().iter().cloned().collect()),
        }
    }

    /// Waits until recently connected voting members of the cluster count as healthy, so that a client that
    /// changes members soon after a start need not retry. Does not wait for disconnected voters.
    pub async fn wait_for_new_connections(&self) {
        let newest = self
            .replica
            .view
            .table()
            .quorum_voters()
            .filter_map(|voter| self.node.peers.connected_since(NodeId(voter)))
            .max();
        if let Some(since) = newest.filter(|_| self.node.config.strict_reconfig_check) {
            let _ = tokio::time::timeout_at((since + HEALTHY_AFTER).into(), self.replica.shutdown.draining())
                .await;
        }
    }

    /// Returns the number of the cluster's voting members that have been connected for a while, this member
    /// included.
    fn healthy_voters(&self) -> usize {
        let peers = &self.node.peers;
        let since = |id: u64| peers.connected_since(NodeId(id)).filter(|_| peers.is_responsive(NodeId(id)));
        let is_healthy = |&id: &u64| {
            id == self.replica.member()
                || since(id).is_some_and(|since: Instant| since.elapsed() >= HEALTHY_AFTER)
        };
        self.replica.view.table().quorum_voters().filter(is_healthy).count()
    }

    /// Makes etcd's two checks before a member is added. First, enough voting members of the cluster must
    /// have *started*, that is, have published their client URLs. Second, all voters must be *healthy*, that
    /// is, have been connected for a while. The members table repeats the first check when the change is
    /// applied. It is made here too, so that the client gets the same error as from etcd if both checks fail.
    ///
    /// # Errors
    /// Fails if a voter is not healthy, or if too few voters have started.
    pub fn check_add(&self, is_learner: bool) -> Result<(), ApiError> {
        if !self.node.config.strict_reconfig_check {
            return Ok(());
        }
        let table = self.replica.view.table();
        if !is_learner {
            let voters: Vec<&Member> = table.iter().filter(|member| table.is_voter(member.id)).collect();
            let started = voters.iter().filter(|member| member.is_started()).count();
            if (voters.len(), started) != (1, 1) && started <= voters.len().div_ceil(2) {
                return Err(ApiError::NotEnoughStarted);
            }
        }
        match self.healthy_voters() == table.quorum_voters().count() {
            true => Ok(()),
            false => Err(ApiError::UnhealthyCluster),
        }
    }

    /// Checks, as etcd does before a member is removed, that enough voting members of the cluster remain. A
    /// quorum of the remaining voters must have *started*, that is, have published their client URLs. Unless
    /// the member to be removed is down, enough voters must also be *healthy*, that is, have been connected
    /// for a while.
    ///
    /// # Errors
    /// Fails if too few voters have started, or if too few are healthy.
    pub fn check_remove(&self, id: u64) -> Result<(), ApiError> {
        let table = self.replica.view.table();
        let learner = table.get(id).is_some_and(|member| member.is_learner);
        if !self.node.config.strict_reconfig_check || learner || table.is_observer(id) {
            return Ok(());
        }
        let remaining: Vec<&Member> =
            table.iter().filter(|member| table.is_voter(member.id) && member.id != id).collect();
        if remaining.iter().filter(|member| member.is_started()).count() < remaining.len() / 2 + 1 {
            return Err(ApiError::NotEnoughStarted);
        }
        let is_down = id != self.replica.member() && !self.node.peers.detector().is_alive(NodeId(id));
        let voters = table.quorum_voters().count();
        match is_down || self.healthy_voters() > 1 + (voters - 1) / 2 {
            true => Ok(()),
            false => Err(ApiError::UnhealthyCluster),
        }
    }

    /// Asks the leader whether a member has caught up.
    ///
    /// # Errors
    /// Fails if the member has not caught up, if there is no such member, or if no leader answers.
    pub async fn check_in_sync(&self, id: u64) -> Result<(), ApiError> {
        let (ask, deadline) = (PeerRequest::InSync { id }, self.replica.deadline(None));
        match self
            .replica
            .ask_leader(&ask, || self.cluster.in_sync_here(id), deadline)
            .await
            .map_err(api_error)?
        {
            PeerResponse::InSync { ready: true } => Ok(()),
            PeerResponse::InSync { ready: false } => Err(ApiError::LearnerNotReady),
            _ => Err(ApiError::MemberNotFound),
        }
    }
}
