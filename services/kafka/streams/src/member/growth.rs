//! Adds shards as the cluster grows, up to one for each member.
//!
//! The catalog's leader adds them to the directory, copies the limits and settings into them, and only then
//! lets the catalog assign partitions to them. Each step can be repeated. Shards are never removed.
//!
//! A member's directory may lag behind the catalog. So whatever must reach all partitions of a topic takes
//! the number of shards from the catalog, and fails while one of them is unknown.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;

use quorate_kv::{Directory, GroupKind, Members, levels};
use quorate_volumes::Severity;

use super::{Streams, join_all};
use crate::catalog::{Catalog, CatalogChange};
use crate::error::Error;
use crate::topic::{MAX_SHARDS, SHARDS};

/// Returns the number of shards for this cluster. A member counts if it is up and may hold replicas.
pub fn wanted_shards(members: &Members, directory: &Directory, is_up: impl Fn(u64) -> bool) -> u8 {
    let count = members.full_members().filter(|id| is_up(*id) && !directory.is_drained(*id)).count();
    count.clamp(usize::from(SHARDS), usize::from(MAX_SHARDS)) as u8
}

impl Streams {
    /// Returns the number of shards according to this member's directory.
    pub(super) fn known_shards(&self) -> u8 {
        let directory = self.volumes.host().directory();
        let numbers = directory.of_kind(GroupKind::Shard).filter_map(|(name, _)| name.parse::<u8>().ok());
        numbers.fold(SHARDS, |count, number| count.max(number.saturating_add(1)))
    }

    /// Returns the number of shards that new topics should use.
    fn target_shards(&self) -> u8 {
        let host = self.volumes.host();
        let wanted = wanted_shards(&host.members(), &host.directory(), |id| self.volumes.is_up(id));
        wanted.max(self.known_shards())
    }

    /// Creates the shards for a new topic. A topic never gains shards, so the first topics of a large cluster
    /// wait for the added ones. Later topics use those that are ready.
    ///
    /// # Errors
    /// Fails like [`create_shards`](Self::create_shards), or if the added shards are not ready yet.
    pub async fn prepare_for_topics(&self) -> Result<(), Error> {
        self.create_shards().await?;
        let catalog = self.known_catalog().unwrap_or_default();
        let wanted = self.target_shards();
        if wanted <= catalog.shards() || catalog.topics().next().is_some() {
            return Ok(());
        }
        match Box::pin(self.add_shards(wanted)).await {
            Err(Error::Unavailable | Error::Overloaded | Error::OutcomeUnknown) => Err(Error::Unavailable),
            // A lasting failure, such as a full directory, must not prevent topics. `grow` logs it.
            _ => Ok(()),
        }
    }

    /// Calls [`add_shards`](Self::add_shards) if shards are lacking. `catalog` may be stale.
    pub(super) async fn grow(&self, catalog: &Catalog) {
        let host = self.volumes.host();
        let wanted = self.target_shards();
        if (wanted > catalog.shards() || (SHARDS..catalog.shards()).any(|it| self.shard(it).is_err()))
            && let Err(error) = self.add_shards(wanted).await
        {
            host.log(Severity::Warning, format_args!("shards cannot be added yet: {error}"));
        }
    }

    /// Makes new topics use at least `wanted` shards. Also replaces the added shards that an operator has
    /// given up. It does nothing below cluster level 7, or before the initial shards exist.
    ///
    /// # Errors
    /// Fails if the directory cannot be changed, or if the catalog or a new shard does not answer.
    pub async fn add_shards(&self, wanted: u8) -> Result<(), Error> {
        let host = self.volumes.host();
        if host.level() < levels::ADDED_SHARDS || !self.has_shards() {
            return Ok(());
        }
        let catalog = &self.catalog().await?;
        let count = wanted.min(MAX_SHARDS).max(catalog.shards());
        let missing = Vec::from_iter((SHARDS..count).filter(|number| self.shard(*number).is_err()));
        if !missing.is_empty() {
            let names = missing.iter().map(u8::to_string).collect();
            match self.volumes.create_groups(GroupKind::Shard, names).await {
                Err(quorate_volumes::Error::NameTaken) => {}
                result => result?,
            }
        }
        if count == catalog.shards() {
            return Ok(());
        }
        let prepare = |number| async move {
            let shard = self.shard(number)?;
            shard.copy_limits().await?;
            shard.copy_settings(&catalog.settings).await
        };
        join_all(catalog.shards()..count, prepare).await.into_iter().collect::<Result<(), Error>>()?;
        self.change_catalog([CatalogChange::UseShards(count)].into())
            .await
            .pop()
            .ok_or(Error::Internal)??;
        host.log(Severity::Info, format_args!("new topics use {count} shards"));
        Ok(())
    }
}
