//! Carries out the [recovery](quorate_group::cluster::recovery) after members have been lost permanently.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_group::cluster::recovery::{Obstacle, Plan};
use quorate_group::cluster::report::Progress;
use quorate_kv::{Command, DirectoryChange, Recovery, levels};
use quorate_protocol::NodeId;
use quorate_wire::PeerResponse;
use tokio::time::timeout;

use super::{Cluster, NotApplied};
use crate::node::identity::Identity;

/// How long `plan_recovery` waits for a majority of the first group. It is shorter than the clients' timeout,
/// so that they learn why the request has failed.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, thiserror::Error)]
pub enum NotRecovered {
    #[error("recovery needs all members at release 0.4 or a later one: see `quorate upgrade`")]
    Level,
    #[error(
        "this member reaches no majority of the default keyspace, and cannot tell whether the others serve \
         without it: ask one of them. Only if they are lost for good, see \"A lost majority\" in the manual"
    )]
    NoMajority,
    #[error("member {0} runs, so it is not lost: stop it first, or use `quorate member remove`")]
    Running(String),
    #[error("member {0} does not answer: start it, or name it too if it is lost")]
    Silent(String),
    #[error(
        "member {0} does not run its replica of a group without a majority: see its log. If that replica is \
         destroyed, delete the group, or stop the member and name it too"
    )]
    Idle(String),
    #[error("{0}: it is safe to repeat the command")]
    Interrupted(#[from] NotApplied),
    #[error(transparent)]
    Refused(#[from] quorate_kv::Error),
}

impl Cluster {
    /// Plans the recovery from the loss of these members. Changes nothing.
    ///
    /// # Errors
    /// Fails if the cluster's level is too low, if the first group has no majority, if a supposedly lost
    /// member is still running, or if it is not certain which replicas are left.
    pub async fn plan_recovery(self: &Arc<Self>, lost: &[u64]) -> Result<Plan, NotRecovered> {
        if self.node.level.get() < levels::RECOVERY {
            return Err(NotRecovered::Level);
        }
        let confirmed = timeout(CONFIRM_TIMEOUT, self.first.confirm_read()).await;
        confirmed.ok().and_then(Result::ok).ok_or(NotRecovered::NoMajority)?;
        let survey = &self.survey(Duration::ZERO).await.survey;
        let name = |member| survey.members.name_of(member);
        let plan = survey.plan_recovery(lost).map_err(|obstacle| match obstacle {
            Obstacle::Running(member) => NotRecovered::Running(name(member)),
            Obstacle::Silent(member) => NotRecovered::Silent(name(member)),
            Obstacle::Idle(member) => NotRecovered::Idle(name(member)),
        })?;
        // Check that no lost member is running. The survey does not ask former members, and may have missed a
        // member that is just starting.
        let peers = &self.node.peers;
        let is_running = |id: &&u64| peers.is_connected(NodeId(**id)) && !peers.is_silent(NodeId(**id));
        plan.lost.iter().find(is_running).map_or(Ok(()), |id| Err(NotRecovered::Running(name(*id))))?;
        Ok(plan)
    }

    /// Declares members lost, and requests a rebuild of each group that has no majority without them. A
    /// rebuilt group continues from one surviving replica. Returns the plan that it has followed.
    ///
    /// The replicas to rebuild from are chosen only after the lost members have been fenced off. Otherwise a
    /// lost member could return meanwhile, and commit entries together with a replica that was not chosen.
    /// The rebuild would lose those entries.
    ///
    /// # Errors
    /// Fails if no plan can be made, or if the first group does not commit the plan.
    pub async fn recover(self: &Arc<Self>, lost: &[u64]) -> Result<Plan, NotRecovered> {
        let mut plan = self.plan_recovery(lost).await?;
        let names = Vec::from_iter(plan.lost.iter().map(|id| self.members().name_of(*id)));
        if !plan.lost.is_subset(&self.directory().recovery().lost) {
            self.commit(Recovery { lost: plan.lost.clone(), rebuilds: BTreeMap::new() }).await?;
            tracing::warn!(members = names.join(","), "these members are declared lost");
        }
        let last = self.plan_recovery(&[]).await?;
        if !last.recovery().is_empty() {
            self.commit(last.recovery()).await?;
        }
        // Take the affected volumes from the first plan. When the second plan was made, the lost members had
        // already left the directory, so that plan does not show which volumes they held.
        plan.affected.retain(|group| !group.kind.has_consensus());
        plan.affected.splice(..0, last.affected.into_iter().filter(|group| group.kind.has_consensus()));
        Ok(plan)
    }

    async fn commit(&self, recovery: Recovery) -> Result<(), NotRecovered> {
        self.propose(&Command::Keyspace(DirectoryChange::Recover(recovery))).await?.outcome?;
        Ok(())
    }

    /// Answers a peer's [`Progress`](quorate_wire::PeerRequest::Progress) request, which asks where this
    /// member's log of the first group ends.
    pub(super) fn progress_here(&self) -> PeerResponse {
        let Progress { chosen, round, last } = self.first.report().unwrap_or_default().progress();
        let has_leader = self.first.leadership.leader().is_some();
        let Identity { cluster, member } = self.node.identity;
        PeerResponse::Progress { cluster, member, chosen, round, last, has_leader }
    }
}
