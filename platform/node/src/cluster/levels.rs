//! Raises the cluster's [level](quorate_protocol::level), once all members support the next level.
//!
//! The leader asks all members, learners included. A member that does not answer might run an old release, so
//! it blocks the raise. The raise is also blocked while the cluster is marked for a downgrade. An operator
//! sets that mark with `quorate upgrade hold`, to keep the option of returning to the previous release.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_kv::{Command, levels};
use quorate_protocol::{Levels, NodeId, level};
use quorate_wire::{PeerRequest, PeerResponse};
use tokio::time::Instant;

use super::Cluster;
use crate::node::groups::FIRST_GROUP;
use crate::node::workers::report_failure;

/// How often a leader asks the members for their levels.
const INTERVAL: Duration = Duration::from_millis(250);

/// How long `wait_for_level` waits. A new cluster may need this long to learn which levels its members
/// support, and to raise its level.
const FOUNDING_TIME: Duration = Duration::from_secs(3);

impl Cluster {
    /// Returns the levels that this member supports. Tests lower the maximum to simulate an earlier release.
    pub fn levels(&self) -> Levels {
        Levels { max: self.node.config.max_level, ..Levels::OWN }
    }

    /// Waits briefly until the cluster's level allows `command`. The wait helps in a newly founded cluster,
    /// which raises its level within moments. Returns false if the level is still too low.
    pub async fn wait_for_level(&self, command: &Command) -> bool {
        let begun = Instant::now();
        while self.node.level.get() < command.level() {
            if begun.elapsed() >= FOUNDING_TIME || self.first.is_stopping() {
                return false;
            }
            tokio::time::sleep(INTERVAL / 10).await;
        }
        true
    }

    /// Waits until the cluster has its identity, with which it turns the trash on. Returns at once if a hold,
    /// an earlier release or an absent member keeps it below that level. Returns false if it takes too long.
    pub async fn wait_for_identity(&self) -> bool {
        let has_identity = || self.directory().lineage().cluster != 0;
        let is_ready = |answer: &Option<Levels>| answer.is_some_and(|it| it.max >= levels::LINEAGE);
        if self.node.level.get() < levels::LINEAGE
            && (self.is_level_held() || !self.ask_all_levels().await.iter().all(is_ready))
        {
            return true;
        }
        let begun = Instant::now();
        while !has_identity() && begun.elapsed() < FOUNDING_TIME && !self.first.is_stopping() {
            tokio::time::sleep(INTERVAL / 10).await;
        }
        has_identity()
    }

    /// Returns the levels that each member supports, or `None` for one that does not answer.
    pub async fn ask_all_levels(&self) -> Vec<Option<Levels>> {
        let mut answers = Vec::new();
        for member in self.first.view.table().iter() {
            answers.push(self.ask_levels(member.id));
        }
        join_all(answers).await
    }

    fn is_level_held(&self) -> bool {
        self.read_meta(|meta| meta.maintenance.as_ref().is_some_and(|it| it.downgrade.is_some()))
            != Some(false)
    }

    /// Asks a member which levels it supports. Returns `None` if it does not answer.
    pub(super) async fn ask_levels(&self, member: u64) -> Option<Levels> {
        if member == self.member() {
            return Some(self.levels());
        }
        let timeout = self.node.answer_timeout();
        match self.node.peers.ask(FIRST_GROUP, NodeId(member), &PeerRequest::Levels, timeout).await? {
            PeerResponse::Levels(levels) => Some(levels),
            _ => Some(Levels::UNSAID),
        }
    }

    /// Tries to raise the level by one. Returns true if it has risen.
    async fn raise_level(&self) -> bool {
        if self.is_level_held() {
            return false;
        }
        let members = self.ask_all_levels().await;
        let Some(next) = level::next(self.node.level.get(), members) else { return false };
        let raised = self.propose(&Command::Level(next)).await;
        if raised.is_ok() && next == self.levels().max {
            self.node.events.note("level raised", &next.to_string());
        }
        raised
            .map_err(|error| {
                report_failure(format_args!("the cluster's level cannot be raised now: {error}"))
            })
            .is_ok()
    }
}

/// Whenever this member leads, raises the cluster's level step by step, up to the highest level that this
/// release supports.
pub async fn run(cluster: Arc<Cluster>) {
    while cluster.node.level.get() < cluster.levels().max {
        let has_risen = cluster.first.leadership.is_leader() && cluster.raise_level().await;
        // After a raise, sleep only briefly: the next raise can follow as soon as the log has recorded
        // the new level.
        tokio::time::sleep(if has_risen { INTERVAL / 10 } else { INTERVAL }).await;
    }
}
