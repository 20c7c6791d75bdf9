//! Deletes a keyspace without breaking the transactions across groups in which it takes part.
//!
//! The keyspace first [retires](quorate_commit::Retirement): it refuses new transactions and finishes those
//! in progress. A keyspace without a leader cannot retire. Such a keyspace is deleted only if a survey shows
//! that no transaction can be waiting for it, or if the deletion is forced.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_admin::trash;
use quorate_api::ApiError;
use quorate_commit::Retirement;
use quorate_kv::{Command, DirectoryChange, DirectoryEntry};
use quorate_protocol::{Levels, NodeId};
use quorate_wire::{PeerRequest, PeerResponse};
use tonic::Status;

use super::admission::Caller;
use super::guards::Guard;
use crate::keyspace::KeyspaceReplica;
use crate::keyspace::transactions::RETIREMENT_LEVEL;

/// How long a deletion waits for the keyspace to finish its transactions. This is long enough for a leader
/// election, but shorter than a client's usual timeout.
const RETIREMENT_TIMEOUT: Duration = Duration::from_secs(3);

const ASK_TIMEOUT: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

const STILL_DRAINING: &str = "the keyspace has unfinished transactions with other keyspaces or topics, and \
    takes no new ones from now on: repeat the deletion once `quorate status` shows that all are served";

const NO_TRASH_YET: &str = "the deletion would be final, because the trash is not on until every member has \
    started once: start or remove those that `quorate member list` shows as unstarted";

impl Caller<'_> {
    pub(super) async fn delete_keyspace(&self, name: String, is_forced: bool) -> Result<(), Status> {
        self.check_cluster()?;
        self.confirm_read().await?;
        let cluster = &self.as_node().cluster;
        let id = cluster.directory().keyspace(&name).ok_or(ApiError::KeyspaceNotFound)?.id;
        self.check_login(id).await?;
        let Some(change) = trash::move_of(cluster, id).await? else {
            if !is_forced {
                self.check_founded()?;
            }
            return self.remove_keyspace(name, is_forced).await;
        };
        self.propose(&Command::Keyspace(change)).await?.outcome.map_err(ApiError::from)?;
        Ok(())
    }

    /// Fails while a founder that has never started keeps the cluster at its first level, which has no trash.
    fn check_founded(&self) -> Result<(), Status> {
        let cluster = &self.as_node().cluster;
        let is_founding = cluster.node.level.get() == Levels::OWN.min
            && cluster.members().iter().any(|member| member.name.is_empty());
        if is_founding { Err(Guard::Deletion.refusal(NO_TRASH_YET)) } else { Ok(()) }
    }

    /// Deletes a keyspace for good. `name` is its name in the directory.
    pub async fn remove_keyspace(&self, name: String, is_forced: bool) -> Result<(), Status> {
        let directory = self.as_node().cluster.directory();
        let mut change = DirectoryChange::Delete { name: name.clone() };
        if let Some(keyspace) = directory.get(&name)
            && self.as_node().node.level.get() >= RETIREMENT_LEVEL
        {
            // Delete by id, not by name: another keyspace may take the name while `retire` waits.
            change = DirectoryChange::Remove { id: keyspace.id };
            match self.retire(keyspace).await? {
                Retirement::NotBegun => {
                    self.guard(Guard::Deletion, is_forced, |survey| survey.against_deletion(&name)).await?
                }
                Retirement::Draining if !is_forced => return Err(Guard::Deletion.refusal(STILL_DRAINING)),
                Retirement::Draining | Retirement::Complete => {}
            }
        }
        let applied = self.propose(&Command::Keyspace(change)).await?;
        applied.outcome.map(drop).map_err(|error| ApiError::from(error).into())
    }

    /// Asks the keyspace's replicas to retire, that is, to refuse new transactions and finish those in
    /// progress. Polls until that is complete or `RETIREMENT_TIMEOUT` has passed. Returns the most advanced
    /// stage that any replica has reported.
    async fn retire(&self, keyspace: &DirectoryEntry) -> Result<Retirement, ApiError> {
        let deadline = Instant::now() + RETIREMENT_TIMEOUT;
        let mut stage = Retirement::NotBegun;
        let holders = || keyspace.replicas.iter().chain(&keyspace.leaving);
        while stage != Retirement::Complete && Instant::now() < deadline && holders().next().is_some() {
            let answers = join_all(holders().map(|member| self.ask_to_retire(keyspace, *member))).await;
            stage = answers.into_iter().fold(stage, Retirement::max);
            self.pause(CHECK_INTERVAL).await?;
        }
        Ok(stage)
    }

    async fn ask_to_retire(&self, keyspace: &DirectoryEntry, member: u64) -> Retirement {
        let cluster = &self.as_node().cluster;
        let answer = match member == cluster.member() {
            true => cluster.host::<KeyspaceReplica>(keyspace.id).map(|replica| replica.retire_here()),
            false => {
                cluster.node.peers.ask(keyspace.id, NodeId(member), &PeerRequest::Retire, ASK_TIMEOUT).await
            }
        };
        match answer {
            Some(PeerResponse::Retiring { is_complete: true }) => Retirement::Complete,
            Some(PeerResponse::Retiring { is_complete: false }) => Retirement::Draining,
            _ => Retirement::NotBegun,
        }
    }
}
