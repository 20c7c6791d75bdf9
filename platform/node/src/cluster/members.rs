//! Membership changes that the cluster makes without an operator.
//!
//! A member that has lost its disk gets a new identity, as a learner. It is promoted to a voter as soon as it
//! has caught up.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::{Url, same_urls};
use quorate_group::cluster::guards::names;
use quorate_kv::{Command, Member, MemberChange, levels};
use quorate_protocol::NodeId;
use quorate_wire::PeerResponse;

use super::Cluster;
use crate::node::identity::{member_id, unix_seconds};
use crate::node::workers::report_failure;
use crate::replica::RequestError;

/// How often the leader checks whether members that rejoined after losing their disk have caught up.
const PROMOTION_INTERVAL: Duration = Duration::from_millis(250);

impl Cluster {
    /// Waits until the membership in the consensus core matches the members table.
    ///
    /// If `added` is true, a member was added, and it is enough that the change has begun. Completing the
    /// change may need the new member's vote, as when a cluster grows from one to two. But the operator
    /// starts that member only after this request has been answered.
    ///
    /// # Errors
    /// Fails if the change takes longer than the request timeout.
    pub async fn wait_reconciled(&self, added: bool) -> Result<(), RequestError> {
        let mut changed = self.first.view.changed.subscribe();
        let is_done = || {
            let view = &self.first.view;
            view.is_reconciled() || (added && view.is_reconciling()) || view.is_removed()
        };
        let wait = changed.wait_for(|()| is_done());
        match tokio::time::timeout(self.node.request_timeout(), wait).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(RequestError::Stopped),
            Err(_) => Err(self.first.timeout_error()),
        }
    }

    /// Answers [`InSync`](quorate_wire::PeerRequest::InSync). A member that does not lead the first group
    /// answers `NotLeader`.
    pub fn in_sync_here(&self, id: u64) -> PeerResponse {
        if !self.first.leadership.is_leader() {
            return PeerResponse::NotLeader;
        }
        match self.first.view.is_in_sync(id, self.member()) {
            Some(ready) => PeerResponse::InSync { ready },
            None => PeerResponse::NotFound,
        }
    }

    /// Gives a member that lost its disk a new identity.
    pub async fn replace_lost(self: &Arc<Self>, old: u64, peer_urls: &[String]) -> PeerResponse {
        match self.try_replace_lost(old, peer_urls).await {
            Ok(id) => PeerResponse::Replaced { cluster: self.node.identity.cluster, id },
            Err(why) => PeerResponse::Refused { why },
        }
    }

    async fn try_replace_lost(self: &Arc<Self>, old: u64, peer_urls: &[String]) -> Result<u64, String> {
        self.first.confirm_read().await.map_err(no_quorum)?;
        let table = self.first.view.table();
        let has_urls = |member: &&Member| same_urls(&member.peer_urls, peer_urls);
        let lost = table.get(old).filter(has_urls).or_else(|| table.iter().find(has_urls));
        let lost = lost.ok_or("no member has these peer URLs: add one with `member add`")?.id;
        if lost == self.member() || self.node.peers.is_connected(NodeId(lost)) {
            return Err(format!("member {} is up and connected: stop it first", table.name_of(lost)));
        }
        self.guard_replacement(lost).await?;
        let urls: Vec<Url> = peer_urls.iter().filter_map(|url| url.parse::<Url>().ok()).collect();
        let is_taken = |id: u64| table.get(id).is_some() || table.is_removed(id);
        let new = (unix_seconds()..).map(|time| member_id(&urls, "", Some(time))).find(|&id| !is_taken(id));
        let new = new.expect("few ids are taken");
        let applied = self.propose(&Command::Member(MemberChange::Replace { old: lost, new })).await;
        let outcome = applied.map_err(no_quorum)?.outcome;
        outcome.map_err(|error| error.to_string())?;
        tracing::warn!("member {} lost its disk and comes back as {new:x}", table.name_of(lost));
        self.node
            .events
            .note("member replaced", &format!("{}, which has lost its disk", table.name_of(lost)));
        Ok(new)
    }

    /// Refuses to replace the member `lost` if some groups have no majority without that member. Such groups
    /// could not add the new member.
    async fn guard_replacement(self: &Arc<Self>, lost: u64) -> Result<(), String> {
        let has_remedy = self.node.level.get() >= levels::RECOVERY;
        if !has_remedy || !self.node.config.strict_reconfig_check || self.directory().is_empty() {
            return Ok(());
        }
        let survey = &self.survey(Duration::ZERO).await.survey;
        match &survey.against_replacement(lost)[..] {
            [] => Ok(()),
            groups => Err(format!(
                "without member {} there is no majority for {}: start the members that are down, or, if \
                 their data are lost, see `quorate recover`",
                survey.members.name_of(lost),
                names(groups.iter().map(|group| (group.kind, &*group.name)))
            )),
        }
    }

    async fn promote(&self, id: u64) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.propose(&Command::Member(MemberChange::Promote { id, strict: false })).await?.outcome?;
        Ok(self.wait_reconciled(false).await?)
    }

    /// Promotes to voters the members that rejoined after losing their disk, if they have caught up.
    async fn promote_returning(&self) {
        let table = self.first.view.table();
        for member in table.iter().filter(|member| member.is_learner && member.is_returning) {
            let id = member.id;
            let name = table.name_of(id);
            let ready = self.in_sync_here(id) == PeerResponse::InSync { ready: true };
            if ready && self.node.peers.is_responsive(NodeId(id)) {
                match self.promote(id).await {
                    Ok(()) => {
                        let role = if self.members().is_observer(id) { "is an observer" } else { "votes" };
                        self.node.events.note("member promoted", &format!("{name} ({id:x}) {role}"));
                    }
                    Err(error) => report_failure(format_args!("member {name} is not promoted yet: {error}")),
                }
            }
        }
    }
}

/// Promotes members that rejoined after losing their disk, whenever this member leads. Never returns.
pub async fn run_promotions(cluster: Arc<Cluster>) {
    let mut changes = cluster.first.view.changed.subscribe();
    loop {
        while !cluster.first.view.table().iter().any(|member| member.is_learner) {
            // Waiting fails only if the channel's sender is dropped, and `cluster` holds that sender.
            _ = changes.changed().await;
        }
        tokio::time::sleep(PROMOTION_INTERVAL).await;
        if cluster.first.leadership.is_leader() {
            cluster.promote_returning().await;
        }
    }
}

fn no_quorum(error: impl Display) -> String {
    format!("{error}: a majority of the voters must be up for this; bring members back first")
}
