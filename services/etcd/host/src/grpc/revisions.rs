//! Keeps a keyspace from using the revisions of another that had its name: see [`revision_after_loss`].

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_admin::agreed_time_us;
use quorate_admin::trash::await_default;
use quorate_api::ApiError;
use quorate_kv::{
    BLIND_REVISION_STEP, Command, DirectoryChange, LineageChange, levels, original_name, revision_after_loss,
    revision_by_clock,
};
use quorate_node::replica::apply::KindHost;
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};
use tonic::Status;

use super::admission::Caller;
use crate::keyspace::KeyspaceReplica;

const SKIP_TIMEOUT: Duration = Duration::from_secs(10);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl Caller<'_> {
    /// Sets the revision at which the next keyspace of this name is founded, if another may have had it.
    ///
    /// # Errors
    /// Fails if the first group has no majority. Fails if the name is in use, because the keyspace that has
    /// it might be deleted before the next one is created.
    pub async fn set_first_revision(&self, name: &str, keeps_history: bool) -> Result<(), ApiError> {
        if self.as_node().node.level.get() < levels::LINEAGE {
            return Ok(());
        }
        await_default(&self.as_node().cluster).await?;
        self.confirm_read().await?;
        let directory = self.as_node().cluster.directory();
        if directory.keyspace(name).is_some() {
            return Err(ApiError::KeyspaceExists);
        }
        // A first group that has skipped revisions was restored or recovered, and may lack whole keyspaces.
        if directory.lineage().has_predecessor(name) || self.revision() >= BLIND_REVISION_STEP {
            let revision = if keeps_history { 1 } else { self.revision_after(name).await? };
            let predecessor = directory.lineage().last_deleted(name);
            let change = LineageChange::NextRevision { name: name.into(), revision, predecessor };
            self.propose(&Command::Keyspace(DirectoryChange::Lineage(change))).await?.outcome?;
        }
        Ok(())
    }

    /// Raises the revision of the keyspace `id` in the trash, if another has had its name meanwhile.
    ///
    /// # Errors
    /// Fails if the keyspace has no majority.
    pub async fn skip_revisions_of_successor(&self, name: &str, id: u32) -> Result<(), Status> {
        let cluster = &self.as_node().cluster;
        let directory = cluster.directory();
        if cluster.node.level.get() < levels::LINEAGE || !directory.has_successor(name, id) {
            return Ok(());
        }
        let to = self.revision_after(name).await?;
        let deadline = Instant::now() + SKIP_TIMEOUT;
        while Instant::now() < deadline {
            if self.highest_revision(&[id], PeerRequest::SkipRevisions { to }).await >= to {
                return Ok(());
            }
            self.pause(CHECK_INTERVAL).await?;
        }
        Err(Status::unavailable("quorate: the keyspace has no majority, so it stays in the trash"))
    }

    /// Returns a revision beyond those of all keyspaces that have or had this name. They can be ahead of the
    /// cluster's time, which must be enough only for those that are gone or do not answer.
    async fn revision_after(&self, name: &str) -> Result<i64, ApiError> {
        let directory = self.as_node().cluster.directory();
        let namesakes = directory.iter().filter(|(full_name, _)| original_name(full_name) == name);
        let ids = Vec::from_iter(namesakes.map(|(_, entry)| entry.id));
        let highest = self.highest_revision(&ids, PeerRequest::Keyspace).await;
        let time_us = agreed_time_us(&self.as_node().cluster).await?;
        // A clock that was never set says nothing about the keyspaces that are gone.
        revision_by_clock(0, time_us).ok_or(ApiError::ClockBehind)?;
        Ok(revision_after_loss(highest, time_us))
    }

    /// Sends a request to all replicas of these keyspaces, and returns the highest revision in their answers.
    async fn highest_revision(&self, ids: &[u32], request: PeerRequest) -> i64 {
        let directory = self.as_node().cluster.directory();
        let mut answers = Vec::new();
        for (_, entry) in directory.iter().filter(|(_, entry)| ids.contains(&entry.id)) {
            for member in entry.replicas.iter().chain(&entry.leaving) {
                answers.push(self.ask_revision(entry.id, *member, &request));
            }
        }
        join_all(answers).await.into_iter().flatten().fold(1, i64::max)
    }

    async fn ask_revision(&self, id: u32, member: u64, request: &PeerRequest) -> Option<i64> {
        let cluster = &self.as_node().cluster;
        let answer = match member == cluster.member() {
            true => cluster.host::<KeyspaceReplica>(id)?.answer(request.clone()),
            false => cluster.node.peers.ask(id, NodeId(member), request, ASK_TIMEOUT).await?,
        };
        if let PeerResponse::Keyspace { revision, .. } = answer { Some(revision) } else { None }
    }
}
