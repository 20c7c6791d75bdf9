//! Finds members whose data differ, by a [census](quorate_node::replica::census) of their hashes.
//!
//! | flag | who compares, and when | what follows |
//! |---|---|---|
//! | `--corrupt-check-time` | each member soon after its start, and the leader at the interval that the flag gives | the alarm `CORRUPT` is raised for each member that differs |
//! | `--experimental-initial-corrupt-check` | each member, before it serves clients | the member stops if its data differ |
//!
//! The majority's hash counts as correct. If no hash has a majority, the corrupt member cannot be identified.
//! As in etcd, the periodic check then raises the alarm for the member id 0, which stands for all members,
//! and the initial check stops the member that runs it.
//!
//! Source: etcd 3.5, `server/etcdserver/corrupt.go`.

use std::sync::Arc;

use quorate_api::ApiError;
use quorate_keyspace::READ_ONLY_LEVEL;
use quorate_kv::{Alarm, AlarmChange, AlarmKind, Command, Meta};
use quorate_node::replica::Replica;
use quorate_node::replica::census::{Census, compare_regularly};
use quorate_node::replica::conditions::Deadline;
use quorate_node::workers::report_failure;

use super::KeyspaceReplica;

/// Marks a replica as diverged while the alarm `CORRUPT` names its member, or all. A sole replica is not
/// marked, because no other one could serve instead.
pub fn follow_alarm(replica: &Replica, meta: &Meta) {
    let alarms = [replica.member(), 0].map(|member| Alarm { kind: AlarmKind::Corrupt, member });
    let is_raised = |alarm| meta.maintenance.as_ref().is_some_and(|it| it.alarms.contains_key(alarm));
    let is_named = alarms.iter().any(is_raised);
    replica.set_diverged(is_named && quorate_group::membership(meta).nodes().len() > 1);
}

impl KeyspaceReplica {
    /// Checks this member's data before it serves clients.
    ///
    /// # Errors
    /// Fails if the members' data differ and no majority agrees with this member.
    pub async fn check_initially(self: &Arc<Self>) -> Result<(), String> {
        let is_confirmed = |census: &Census| census.majority().contains(&self.replica.member());
        let Some(census) = self.replica.take_census(is_confirmed).await.filter(|census| !census.agree())
        else {
            return Ok(());
        };
        if is_confirmed(&census) {
            tracing::warn!(
                "the data of these members differ from those of the majority: {:x?}",
                census.suspects()
            );
            return Ok(());
        }
        Err("its data differ from those of other members (--experimental-initial-corrupt-check): if theirs are right, move its data \
             directory away, and start it with --replace-lost-disk"
            .to_owned())
    }

    /// Records [`READ_ONLY_LEVEL`] in a named keyspace's log, if the cluster has reached it. Call this before
    /// raising the alarm `CORRUPT`: the cluster's level rises only in the log of the default keyspace.
    pub(crate) async fn record_read_only_level(&self, deadline: Deadline) -> Result<(), ApiError> {
        let has_level = |group: &KeyspaceReplica| group.state.read().meta().level >= READ_ONLY_LEVEL;
        let Some(default) = self.default_keyspace() else { return Ok(()) };
        if !has_level(default) {
            // The caller may have learned the level from a member that is ahead of this one.
            default.confirm_read_by(deadline).await?;
        }
        if has_level(default) && !has_level(self) {
            let principal = self.authenticator.own_principal();
            self.replicate(&principal, &Command::Level(READ_ONLY_LEVEL), 0, deadline).await?.outcome?;
        }
        Ok(())
    }

    /// Returns true if no replica that may differ would serve without the alarm `CORRUPT` for `member`.
    pub async fn can_clear_corrupt(&self, member: u64) -> bool {
        let alarms = self.maintenance().alarms;
        let is_named = |member| alarms.contains_key(&Alarm { kind: AlarmKind::Corrupt, member });
        let mut freed = self.replica.view.replicas();
        freed.retain(|node| if member == 0 { !is_named(node.0) } else { node.0 == member });
        let is_confirmed = |census: &Census| freed.iter().all(|node| census.majority().contains(&node.0));
        !is_named(member)
            || freed.is_empty()
            || self.replica.take_census(is_confirmed).await.is_some_and(|census| is_confirmed(&census))
    }

    async fn check_replicas(self: &Arc<Self>) {
        let Some(census) = self.replica.take_census(|_| false).await else { return };
        for member in census.suspects() {
            let alarm = Alarm { kind: AlarmKind::Corrupt, member };
            if self.maintenance().alarms.contains_key(&alarm) {
                continue;
            }
            tracing::error!(
                group = self.replica.name(),
                "the data of member {} differ from those of others: {census:x?}",
                self.cluster.members().name_of(member)
            );
            let raise = Command::Alarm(AlarmChange { alarm, raise: true, automatic: false });
            // The alarm is needed even if only admission enforces it.
            let _ = self.record_read_only_level(self.replica.deadline(None)).await;
            if let Err(error) = self.propose_as_node(&raise).await {
                report_failure(format_args!("the alarm CORRUPT cannot be raised now: {}", error.text()));
            }
        }
    }
}

/// Compares the replicas of all keyspaces regularly, for as long as the member runs.
pub async fn run(default: Arc<KeyspaceReplica>) {
    let keyspaces = || [vec![Arc::clone(&default)], default.shared.keyspaces.all()].concat();
    let is_leader = |keyspace: &Arc<KeyspaceReplica>| keyspace.replica.leadership.is_leader();
    let compare = |keyspace: Arc<KeyspaceReplica>| async move { keyspace.check_replicas().await };
    compare_regularly(&default.replica, keyspaces, is_leader, compare).await;
}
