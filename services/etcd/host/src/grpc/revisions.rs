//! Keeps a keyspace from using the revisions of another that had its name: see
//! [`revision_after_loss`].

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_api::ApiError;
use quorate_kv::{Command, DirectoryChange, LineageChange, levels, revision_after_loss};
use quorate_node::replica::apply::KindHost;
use quorate_node::replica::ticks::wall_us;
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};
use tonic::Status;

use super::admission::Caller;
use crate::keyspace::KeyspaceReplica;

const SKIP_TIMEOUT: Duration = Duration::from_secs(10);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl Caller<'_> {
    /// Sets the revision at which the next keyspace of this name is founded, if a deleted one had the name. A
    /// load needs revision 1, and raises the revision itself.
    ///
    /// # Errors
    /// Fails if the first group has no majority.
    pub async fn set_first_revision(&self, name: &str, is_for_load: bool) -> Result<(), ApiError> {
        if self.as_node().node.level.get() < levels::LINEAGE {
            return Ok(());
        }
        self.confirm_read().await?;
        if self.as_node().cluster.directory().lineage().last_deleted(name).is_some() {
            let revision = if is_for_load { 1 } else { revision_after_loss(1, wall_us()) };
            let change =
                DirectoryChange::Lineage(LineageChange::NextRevision { name: name.into(), revision });
            self.propose(&Command::Keyspace(change)).await?.outcome?;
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
        let is_due = cluster.node.level.get() >= levels::LINEAGE && directory.has_successor(name, id);
        let Some((_, entry)) = directory.iter().find(|(_, entry)| is_due && entry.id == id) else {
            return Ok(());
        };
        let to = revision_after_loss(1, wall_us());
        let has_skipped = |member: u64| async move {
            let request = PeerRequest::SkipRevisions { to };
            let answer = match member == cluster.member() {
                true => cluster.host::<KeyspaceReplica>(id).map(|replica| replica.answer(request)),
                false => cluster.node.peers.ask(id, NodeId(member), &request, ASK_TIMEOUT).await,
            };
            matches!(answer, Some(PeerResponse::Keyspace { revision, .. }) if revision >= to)
        };
        let deadline = Instant::now() + SKIP_TIMEOUT;
        while Instant::now() < deadline {
            let mut answers = Vec::new();
            for member in entry.replicas.iter().chain(&entry.leaving) {
                answers.push(has_skipped(*member));
            }
            if join_all(answers).await.contains(&true) {
                return Ok(());
            }
            self.pause(CHECK_INTERVAL).await?;
        }
        Err(Status::unavailable("quorate: the keyspace has no majority, so it stays in the trash"))
    }
}
