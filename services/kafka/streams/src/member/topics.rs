//! Reads and changes the catalog.

use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_kv::application::Resource;
use quorate_volumes::tasks::within;

use super::{Streams, join_all};
use crate::catalog::{Address, Catalog, CatalogChange, NewTopic, PartitionQuota};
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::limits::TRASH_LEVEL;
use crate::query::{Answer, Query};
use crate::topic::{CATALOG, TopicId};

/// The maximum number of catalog changes in one command.
const MAX_CHANGES: usize = 1_000;

/// How long a member waits for a linearizable read before it uses its copy of the catalog or the directory.
const CONFIRM_TIMEOUT_MS: u64 = 1_000;

impl Streams {
    /// Returns the catalog as this member's replica has it, without waiting. It may be stale, so a topic that
    /// it lacks may exist all the same.
    pub fn known_catalog(&self) -> Option<Arc<Catalog>> {
        match self.host.query_local(self.named(CATALOG).ok()?.id, &Query::Catalog) {
            Ok(Answer::Catalog(catalog)) => Some(catalog),
            _ => None,
        }
    }

    /// Reads the catalog linearizably. It is empty in a cluster that has no shards.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if no majority of the cluster's voting members answers.
    pub async fn catalog(&self) -> Result<Arc<Catalog>, Error> {
        if !self.has_shards() {
            self.volumes.host().confirm_directory().await?;
        }
        match self.named(CATALOG) {
            Ok(group) => ask!(group, Query::Catalog, Answer::Catalog(catalog) => catalog),
            Err(_) => Ok(Arc::default()),
        }
    }

    /// Returns the catalog, and true if it was read linearizably. If that read fails or takes long, returns
    /// this member's [local copy](Self::known_catalog). So the other shards stay usable while the catalog's
    /// group has no majority.
    ///
    /// # Errors
    /// Fails if the linearizable read fails and this member has no replica of the catalog.
    pub async fn recent_catalog(&self) -> Result<(Arc<Catalog>, bool), Error> {
        if self.known_catalog().is_none() {
            return Ok((self.catalog().await?, true));
        }
        match within(self.catalog(), self.sleep(CONFIRM_TIMEOUT_MS)).await {
            Some(Ok(catalog)) => Ok((catalog, true)),
            _ => Ok((self.known_catalog().ok_or(Error::Unavailable)?, false)),
        }
    }

    /// Applies changes to the catalog, and returns the result of each. A topic is created or grown only
    /// within its owner's quota of partitions.
    pub async fn change_catalog(&self, changes: Vec<CatalogChange>) -> Vec<Result<(), Error>> {
        match self.quotas(&changes).await {
            Ok(quotas) if quotas.iter().any(Option::is_some) => {
                let changes = changes.into_iter().zip(quotas).collect();
                self.execute_in_chunks(changes, Command::CatalogWithQuotas).await
            }
            Ok(_) => self.execute_in_chunks(changes, Command::Catalog).await,
            Err(error) => alloc::vec![Err(error); changes.len()],
        }
    }

    /// Returns the quota that limits each change. The list is empty if no application has a quota.
    async fn quotas(&self, changes: &[CatalogChange]) -> Result<Vec<Option<PartitionQuota>>, Error> {
        let applications = self.host.applications();
        if self.volumes.host().level() < TRASH_LEVEL || applications.live().all(|it| it.quota.partitions == 0)
        {
            return Ok(Vec::new());
        }
        let has_growth = changes.iter().any(|change| matches!(change, CatalogChange::Grow { .. }));
        let catalog = if has_growth { self.catalog().await? } else { Arc::default() };
        let quota = |change: &CatalogChange| {
            let name = match change {
                CatalogChange::Create { topic, .. } | CatalogChange::Follow { topic, .. } => &topic.name,
                CatalogChange::Grow { topic, .. } => &catalog.entry(*topic)?.topic.name,
                _ => return None,
            };
            let owner = applications.owner(Resource::Topic, name).filter(|it| it.quota.partitions > 0)?;
            Some(PartitionQuota { owner: owner.name.clone(), partitions: owner.quota.partitions })
        };
        Ok(changes.iter().map(quota).collect())
    }

    /// Sends changes to the catalog in commands of bounded size, and returns the result of each.
    pub(super) async fn execute_in_chunks<T: Clone>(
        &self,
        changes: Vec<T>,
        command: fn(Vec<T>) -> Command,
    ) -> Vec<Result<(), Error>> {
        let mut results = Vec::new();
        let mut failure = None;
        for chunk in changes.chunks(MAX_CHANGES) {
            let applied = match failure {
                Some(_) => Err(Error::Unavailable),
                None => async { self.named(CATALOG)?.execute_each(command(chunk.into())).await }.await,
            };
            failure = applied.as_ref().err().copied();
            let errors = applied.unwrap_or_default();
            let error_at = |at| errors.get(at).copied().unwrap_or(failure.or(Some(Error::Internal)));
            results.extend((0..chunk.len()).map(|at| error_at(at).map_or(Ok(()), Err)));
        }
        results
    }

    /// Creates topics, and the shards if there are none. Returns the result for each topic. Names and
    /// settings must have been checked.
    pub async fn create_topics(&self, topics: Vec<NewTopic>) -> Vec<Result<(), Error>> {
        match self.prepare_for_topics().await {
            Ok(()) => {
                let create = |topic| CatalogChange::Create { topic, salt: self.salt() };
                self.change_catalog(topics.into_iter().map(create).collect()).await
            }
            Err(error) => topics.iter().map(|_| Err(error)).collect(),
        }
    }

    /// Returns the random part of a new topic's UUID, its [`Topic::salt`](crate::Topic::salt).
    pub(super) fn salt(&self) -> u64 {
        self.volumes.host().nonce().wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    /// Deletes topics, and returns the result for each. If a shard does not answer, a topic is gone all the
    /// same, but its name stays taken until a background task has reached that shard. Topics go to the trash
    /// if the cluster has one.
    pub async fn delete_topics(&self, topics: &[TopicId]) -> Vec<Result<(), Error>> {
        let host = self.volumes.host();
        // A stale directory may not know that the trash is on. So a final deletion waits for a current one.
        if host.level() < TRASH_LEVEL || host.directory().administration().trash_retention_ms != 0 {
            _ = within(host.confirm_directory(), self.sleep(CONFIRM_TIMEOUT_MS)).await;
        } else if host.confirm_directory().await.is_err() {
            return alloc::vec![Err(Error::Unavailable); topics.len()];
        }
        let retention_ms = host.directory().administration().trash_retention_ms;
        let results = if retention_ms == 0 {
            self.change_catalog(topics.iter().copied().map(CatalogChange::Delete).collect()).await
        } else {
            let begun = self.trash_for(topics, retention_ms).await;
            begun.unwrap_or_else(|error| alloc::vec![Err(error); topics.len()])
        };
        if results.iter().any(Result::is_ok) {
            _ = self.finish_current().await;
        }
        results
    }

    /// Finishes all deletions and restores from the trash that have begun so far.
    pub(super) async fn finish_current(&self) -> Result<(), Error> {
        let catalog = self.catalog().await?;
        self.finish_pending(&catalog).await
    }

    /// Finishes what `catalog` has begun. Final deletions come first, because a restore may need their names.
    pub(super) async fn finish_pending(&self, catalog: &Catalog) -> Result<(), Error> {
        let deleted = self.finish_deletions(catalog).await;
        deleted.and(self.finish_moves(catalog).await)
    }

    pub(super) async fn execute_in_all_shards(
        &self,
        catalog: &Catalog,
        command: &Command,
    ) -> Result<(), Error> {
        let execute = |number| async move { self.shard(number)?.execute(command.clone()).await.map(drop) };
        join_all(0..catalog.shards(), execute).await.into_iter().collect()
    }

    /// Removes the topics that `catalog` marks as deleted from all shards, and then frees their names.
    async fn finish_deletions(&self, catalog: &Catalog) -> Result<(), Error> {
        let topics: Vec<(TopicId, TopicId)> = catalog.deleted().collect();
        if topics.is_empty() {
            return Ok(());
        }
        self.execute_in_all_shards(catalog, &Command::CloseTopics(topics.clone())).await?;
        self.change_catalog(topics.into_iter().map(|(_, id)| CatalogChange::Forget(id)).collect())
            .await
            .into_iter()
            .collect()
    }

    /// Records this member's addresses in the catalog, unless they are there.
    ///
    /// # Errors
    /// Fails if there are no shards, or if no majority of the cluster's voting members answers.
    pub async fn announce(&self, addresses: &[Address]) -> Result<(), Error> {
        let member = self.volumes.host().member();
        let catalog = self.catalog().await?;
        if catalog.brokers.get(&member).map_or(&[][..], |broker| &broker.addresses) == addresses {
            return Ok(());
        }
        let change = CatalogChange::Announce { member, addresses: addresses.into() };
        self.change_catalog([change].into()).await.into_iter().collect()
    }

    /// Allocates the id of an idempotent producer.
    ///
    /// # Errors
    /// Fails if no majority of the cluster's voting members answers.
    pub async fn new_producer(&self) -> Result<i64, Error> {
        self.create_shards().await?;
        match self.named(CATALOG)?.execute(Command::NewProducer).await? {
            Outcome::Producer(id) => Ok(id),
            _ => Err(Error::Internal),
        }
    }
}
