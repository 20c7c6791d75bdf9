//! Moves topics into and out of the trash. The catalog's leader finishes the moves that are interrupted.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::application::Resource;
use quorate_kv::{Deletion, levels};

use super::Streams;
use super::routing::Shard;
use crate::catalog::{Catalog, Fence, TrashChange};
use crate::command::Command;
use crate::error::Error;
use crate::limits::TRASH_LEVEL;
use crate::query::{Answer, Query};
use crate::topic::{CATALOG, TopicId};

impl Streams {
    /// Moves topics to the trash, and waits until their names are free. Topics that are already deleted are
    /// skipped. It also finishes earlier calls that were interrupted, even if `topics` is empty.
    ///
    /// # Errors
    /// Returns [`Error::TopicExists`] if a topic has been restored since `seen`; that topic stays. Also fails
    /// if the catalog or a shard does not answer. The topics may be in the trash all the same.
    pub async fn trash_topics(
        &self,
        seen: &Catalog,
        topics: &[TopicId],
        deletion: Deletion,
    ) -> Result<(), Error> {
        let results = self.begin_trashing(seen, topics, |_| deletion).await;
        self.finish_current().await?;
        results.into_iter().filter(|result| *result != Err(Error::NoSuchTopic)).collect()
    }

    /// Takes a topic out of the trash. If another topic has its name, that one goes to the trash with
    /// `replaced`. A repeated call succeeds until the topic is deleted again.
    ///
    /// # Errors
    /// Returns [`Error::NoSuchTopic`] unless the topic was deleted at `deleted_ms` and still exists, and
    /// [`Error::TopicExists`] if its name is taken and `replaced` is `None`. After any other error, the
    /// restore may have begun, and then ends as soon as all shards answer.
    pub async fn restore_topic(
        &self,
        topic: TopicId,
        deleted_ms: u64,
        replaced: Option<Deletion>,
    ) -> Result<(), Error> {
        self.change_trashed(TrashChange::Restore { topic, deleted_ms, replaced }).await?;
        self.finish_current().await
    }

    /// Deletes a topic in the trash for good. A shard that does not answer removes its records later.
    ///
    /// # Errors
    /// Returns [`Error::NoSuchTopic`] unless the topic is in the trash by the deletion at `deleted_ms`, and
    /// no restore has begun. Also fails if the catalog does not answer.
    pub async fn purge_topic(&self, topic: TopicId, deleted_ms: u64) -> Result<(), Error> {
        self.change_trashed(TrashChange::Purge { topic, deleted_ms }).await?;
        _ = self.finish_current().await;
        Ok(())
    }

    /// Begins to move topics to the trash for a client, and returns the result for each.
    pub(super) async fn trash_for(
        &self,
        topics: &[TopicId],
        retention_ms: u64,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let seen = self.catalog().await?;
        let deleted_ms = self.volumes.stamp_ms().await?;
        let expires_ms = deleted_ms.saturating_add(retention_ms);
        let deletion = Deletion { deleted_ms, expires_ms, application: 0 };
        let applications = self.host.applications();
        let has_owners = self.volumes.host().level() >= levels::OWNERS;
        let deletion_of = |id| match seen.by_id(id).filter(|_| has_owners) {
            Some(topic) => deletion.with_owner(applications.owner_id(Resource::Topic, &topic.name)),
            None => deletion,
        };
        let results = self.begin_trashing(&seen, topics, deletion_of).await;
        // A topic that has been restored since `seen` was absent at some moment of this call.
        let as_absent = |error| if error == Error::TopicExists { Error::NoSuchTopic } else { error };
        Ok(results.into_iter().map(|result| result.map_err(as_absent)).collect())
    }

    async fn begin_trashing(
        &self,
        seen: &Catalog,
        topics: &[TopicId],
        deletion_of: impl Fn(TopicId) -> Deletion,
    ) -> Vec<Result<(), Error>> {
        let delete = |&topic: &TopicId| TrashChange::Delete {
            topic,
            version: seen.fence(topic).version,
            deletion: deletion_of(topic),
        };
        self.change_trash(topics.iter().map(delete).collect()).await
    }

    async fn change_trashed(&self, change: TrashChange) -> Result<(), Error> {
        if !self.has_shards() && self.catalog().await?.moves.is_empty() {
            return Err(Error::NoSuchTopic);
        }
        self.change_trash([change].into()).await.into_iter().collect()
    }

    async fn change_trash(&self, changes: Vec<TrashChange>) -> Vec<Result<(), Error>> {
        if self.volumes.host().level() < TRASH_LEVEL {
            return alloc::vec![Err(Error::NotAllUpgraded); changes.len()];
        }
        self.execute_in_chunks(changes, Command::Trash).await
    }

    /// Sends the fences of the moves that `catalog` has begun to all shards, and then settles these moves.
    pub(super) async fn finish_moves(&self, catalog: &Catalog) -> Result<(), Error> {
        let fences = catalog.unsettled();
        if fences.is_empty() {
            return Ok(());
        }
        let settle = |&Fence { topic, version, .. }: &Fence| TrashChange::Settle { topic, version };
        let changes = fences.iter().map(settle).collect();
        self.execute_in_all_shards(catalog, &Command::Fence(fences)).await?;
        self.change_trash(changes).await.into_iter().collect()
    }
}

impl Shard {
    /// Returns the version of each fence in the local replica. Returns `None` if there is no such replica, or
    /// if this is the catalog.
    pub(super) fn fence_versions(&self) -> Option<BTreeMap<TopicId, u64>> {
        if self.streams.volumes.host().level() < TRASH_LEVEL
            || self.streams.named(CATALOG).ok()?.id == self.id
        {
            return None;
        }
        match self.streams.host.query_local(self.id, &Query::Fences) {
            Ok(Answer::Fences(fences)) => Some(fences.iter().map(|it| (it.topic, it.version)).collect()),
            _ => None,
        }
    }

    /// Makes the shard's fences follow the catalog after a recovery has lost the last writes of either.
    /// `catalog` must have been read linearizably, and after `versions`.
    pub(super) async fn reconcile_fences(
        &self,
        versions: &BTreeMap<TopicId, u64>,
        catalog: &Catalog,
    ) -> Result<(), Error> {
        let lost = versions
            .iter()
            .filter(|(id, version)| catalog.kept(**id).is_ok() && catalog.fence(**id).version < **version)
            .map(|(&topic, &version)| TrashChange::Supersede { topic, version })
            .collect();
        let missing: Vec<Fence> = (catalog.moves.keys().map(|id| catalog.fence(*id)))
            .filter(|it| catalog.kept(it.topic).is_ok() && versions.get(&it.topic) < Some(&it.version))
            .collect();
        if !missing.is_empty() {
            self.execute(Command::Fence(missing)).await?;
        }
        self.streams.change_trash(lost).await.into_iter().collect()
    }
}
