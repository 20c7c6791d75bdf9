//! Changes of the members table, which is replicated like any data. A request is answered once its membership
//! is in force.
//!
//! A member that returns after it lost its disk is promoted to a voter as soon as it has caught up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::ApiError;
use quorate_kv::{Command, Member, MemberChange};
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};

use super::Group;
use crate::config::{Url, same_urls};
use crate::node::identity::{member_id, unix_seconds};

/// How often the leader checks whether returning members have caught up.
const PROMOTION_INTERVAL: Duration = Duration::from_millis(250);

/// How long a member must have been connected to count as healthy. etcd requires five seconds and refuses
/// changes until then. Here the change waits instead, so the time must be below etcdctl's timeout of five
/// seconds.
const HEALTHY_AFTER: Duration = Duration::from_secs(4);

impl Group {
    /// Waits until the membership in force is the one that the table lists.
    ///
    /// The core may need a member that is being `added`, as with the second of two, and that member is
    /// started only after the answer: then it is enough that the change has begun.
    ///
    /// # Errors
    /// The change takes longer than the request timeout.
    async fn wait_reconciled(&self, added: bool) -> Result<(), ApiError> {
        let mut changed = self.view.changed.subscribe();
        let is_done = || {
            let view = &self.view;
            view.is_reconciled() || (added && view.is_reconciling()) || view.is_removed()
        };
        let wait = changed.wait_for(|()| is_done());
        match tokio::time::timeout(self.node.request_timeout(), wait).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ApiError::Stopped),
            Err(_) => Err(self.timeout_error()),
        }
    }

    /// Changes the members, and waits until the change is in force. Returns all members.
    ///
    /// # Errors
    /// The table refuses the change, or it was not carried out (or may not have been).
    pub async fn change_members(&self, change: MemberChange) -> Result<Vec<Member>, ApiError> {
        let added = matches!(change, MemberChange::Add { .. });
        let command = Command::Member(change);
        quorate_kv::validate(&command, self.node.config.max_txn_ops)?;
        let outcome = self.propose_as_node(&command).await?.outcome?;
        self.wait_reconciled(added).await?;
        match outcome {
            quorate_kv::Outcome::Members(members) => Ok(members),
            _ => Ok(self.view.table().iter().cloned().collect()),
        }
    }

    /// Waits until recently connected voters count as healthy, so that a client that changes members soon
    /// after a start need not retry. Does not wait for disconnected voters.
    pub async fn wait_for_new_connections(&self) {
        let newest = self
            .view
            .table()
            .voters()
            .filter_map(|voter| self.node.peers.connected_since(NodeId(voter)))
            .max();
        if let Some(since) = newest.filter(|_| self.node.config.strict_reconfig_check) {
            let _ = tokio::time::timeout_at((since + HEALTHY_AFTER).into(), self.shutdown.draining()).await;
        }
    }

    /// Returns the number of voters that have been connected for a while, this member included.
    fn healthy_voters(&self) -> usize {
        let since = |id: u64| self.node.peers.connected_since(NodeId(id));
        let is_healthy = |&id: &u64| {
            id == self.member() || since(id).is_some_and(|since: Instant| since.elapsed() >= HEALTHY_AFTER)
        };
        self.view.table().voters().filter(is_healthy).count()
    }

    /// Checks, as etcd does before a member is added, that all voters are healthy. (The table itself checks
    /// whether enough have started; that is repeated here only to refuse in etcd's order.)
    ///
    /// # Errors
    /// A voter is not healthy, or too few have started.
    pub fn check_add(&self, is_learner: bool) -> Result<(), ApiError> {
        if !self.node.config.strict_reconfig_check {
            return Ok(());
        }
        let table = self.view.table();
        if !is_learner {
            let voters: Vec<&Member> = table.iter().filter(|member| !member.is_learner).collect();
            let started = voters.iter().filter(|member| member.is_started()).count();
            if (voters.len(), started) != (1, 1) && started <= voters.len().div_ceil(2) {
                return Err(ApiError::NotEnoughStarted);
            }
        }
        match self.healthy_voters() == table.voters().count() {
            true => Ok(()),
            false => Err(ApiError::UnhealthyCluster),
        }
    }

    /// Checks, as etcd does before a member is removed, that the remaining voters are a healthy quorum,
    /// unless the removed member is down.
    ///
    /// # Errors
    /// The remaining voters are not a healthy quorum.
    pub fn check_remove(&self, id: u64) -> Result<(), ApiError> {
        let table = self.view.table();
        let learner = table.get(id).is_some_and(|member| member.is_learner);
        if !self.node.config.strict_reconfig_check || learner {
            return Ok(());
        }
        let remaining: Vec<&Member> =
            table.iter().filter(|member| !member.is_learner && member.id != id).collect();
        if remaining.iter().filter(|member| member.is_started()).count() < remaining.len() / 2 + 1 {
            return Err(ApiError::NotEnoughStarted);
        }
        let is_down = id != self.member() && !self.node.peers.is_connected(NodeId(id));
        let voters = table.voters().count();
        match is_down || self.healthy_voters() > 1 + (voters - 1) / 2 {
            true => Ok(()),
            false => Err(ApiError::UnhealthyCluster),
        }
    }

    /// Asks the leader whether a member has caught up.
    ///
    /// # Errors
    /// The member has not caught up, there is no such member, or no leader answers.
    pub async fn check_in_sync(&self, id: u64) -> Result<(), ApiError> {
        let (ask, deadline) = (PeerRequest::InSync { id }, self.deadline(None));
        match self.ask_leader(&ask, |group| group.in_sync_here(id), deadline).await? {
            PeerResponse::InSync { ready: true } => Ok(()),
            PeerResponse::InSync { ready: false } => Err(ApiError::LearnerNotReady),
            _ => Err(ApiError::MemberNotFound),
        }
    }

    /// Returns the leader's answer to [`PeerRequest::InSync`].
    pub fn in_sync_here(&self, id: u64) -> PeerResponse {
        if !self.leadership.is_leader() {
            return PeerResponse::NotLeader;
        }
        match self.view.is_in_sync(id, self.member()) {
            Some(ready) => PeerResponse::InSync { ready },
            None => PeerResponse::NotFound,
        }
    }

    /// Gives a member that lost its disk a new identity.
    pub async fn replace_lost(&self, old: u64, peer_urls: &[String]) -> PeerResponse {
        match self.try_replace_lost(old, peer_urls).await {
            Ok(id) => PeerResponse::Replaced { cluster: self.node.identity.cluster, id },
            Err(why) => PeerResponse::Refused { why },
        }
    }

    async fn try_replace_lost(&self, old: u64, peer_urls: &[String]) -> Result<u64, String> {
        let no_quorum = |error: ApiError| {
            format!(
                "{}: a majority of the voters must be up for this; bring members back first",
                error.text()
            )
        };
        self.confirm_read().await.map_err(no_quorum)?;
        let table = self.view.table();
        let has_urls = |member: &&Member| same_urls(&member.peer_urls, peer_urls);
        let lost = table.get(old).filter(has_urls).or_else(|| table.iter().find(has_urls));
        let lost = lost.ok_or("no member has these peer URLs: add one with `member add`")?.id;
        if lost == self.member() || self.node.peers.is_connected(NodeId(lost)) {
            return Err(format!("member {lost:x} is up and connected: stop it first"));
        }
        let urls: Vec<Url> = peer_urls.iter().filter_map(|url| url.parse::<Url>().ok()).collect();
        let is_taken = |id: u64| table.get(id).is_some() || table.is_removed(id);
        let new = (unix_seconds()..).map(|time| member_id(&urls, "", Some(time))).find(|&id| !is_taken(id));
        let new = new.expect("few ids are taken");
        let applied = self.propose_as_node(&Command::Member(MemberChange::Replace { old: lost, new })).await;
        let outcome = applied.map_err(no_quorum)?.outcome;
        outcome.map_err(|error| ApiError::from(error).text().to_owned())?;
        tracing::warn!("member {lost:x} lost its disk and comes back as {new:x}");
        Ok(new)
    }

    /// Promotes members that returned after they lost their disk and have caught up.
    async fn promote_returning(&self) {
        let table = self.view.table();
        for member in table.iter().filter(|member| member.is_learner && member.is_returning) {
            let id = member.id;
            let ready = self.in_sync_here(id) == PeerResponse::InSync { ready: true };
            if ready && self.node.peers.is_connected(NodeId(id)) {
                match self.change_members(MemberChange::Promote { id, strict: false }).await {
                    Ok(_) => tracing::info!("member {id:x}, which came back after a lost disk, votes again"),
                    Err(error) => tracing::warn!("member {id:x} is not promoted yet: {}", error.text()),
                }
            }
        }
    }
}

/// Promotes returning members for as long as the member runs.
pub async fn run_promotions(group: Arc<Group>) {
    let mut interval = tokio::time::interval(PROMOTION_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        if group.leadership.is_leader() {
            group.promote_returning().await;
        }
    }
}
