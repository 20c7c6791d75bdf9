//! Reads and changes the [cluster's settings](crate::settings::cluster). The catalog's values count. Each
//! shard has a copy, which a sweep brings up to date before anything expires by it.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use super::routing::Shard;
use super::{Streams, join_all};
use crate::catalog::Catalog;
use crate::command::Command;
use crate::error::Error;
use crate::limits::SETTINGS_LEVEL;
use crate::query::{Answer, Query};
use crate::settings::cluster::ClusterSettings;
use crate::settings::{Edit, majority};
use crate::topic::CATALOG;

/// How often a change is tried while other changes get ahead of it.
const ATTEMPTS: usize = 16;

impl Streams {
    /// Returns the settings as this member knows them. They may be stale, so nothing may be deleted by them.
    pub async fn known_settings(&self) -> Arc<ClusterSettings> {
        match self.known_catalog() {
            Some(catalog) => Arc::clone(&catalog.settings),
            None => Arc::clone(&self.catalog().await.unwrap_or_default().settings),
        }
    }

    /// Returns the number of replicas that a shard is to have.
    pub fn replication_factor(&self) -> u32 {
        let host = self.volumes.host();
        host.directory().default_replicas().min(host.members().len() as u32)
    }

    /// Applies [edits](ClusterSettings::edited), unless `is_dry`. The inner error says why they are invalid.
    ///
    /// # Errors
    /// Fails if the catalog does not answer. A shard that does not answer gets them with its next sweep.
    pub async fn edit_settings(
        &self,
        edits: &[(String, Edit)],
        is_replacing: bool,
        is_dry: bool,
    ) -> Result<Result<(), String>, Error> {
        if self.volumes.host().level() < SETTINGS_LEVEL {
            return Ok(Err("broker settings need release 0.5 on all members: see `quorate upgrade`".into()));
        }
        let majority = majority(self.replication_factor());
        for _ in 0..ATTEMPTS {
            let old = Arc::clone(&self.catalog().await?.settings);
            let new = &match old.edited(edits, is_replacing) {
                Ok(new) => new,
                Err(why) => return Ok(Err(why)),
            };
            let name = "min.insync.replicas";
            if new.number(name) > majority.into() && edits.iter().any(|it| it.0 == name) {
                return Ok(Err(format!(
                    "min.insync.replicas can be at most {majority}, which is a majority"
                )));
            }
            if is_dry || old.iter().eq(new.iter()) {
                return Ok(Ok(()));
            }
            self.create_shards().await?;
            if self.named(CATALOG)?.replace_settings(&old, new).await? {
                join_all(0..self.known_shards(), |number| async move {
                    self.shard(number)?.copy_settings(new).await
                })
                .await;
                return Ok(Ok(()));
            }
        }
        Err(Error::Overloaded)
    }
}

impl Shard {
    /// Returns false if the group no longer has `old`.
    async fn replace_settings(&self, old: &ClusterSettings, new: &ClusterSettings) -> Result<bool, Error> {
        let command = Command::SetSettings { expected: old.version, settings: new.clone() };
        Ok(self.execute_each(command).await? == [None])
    }

    /// Makes the shard's copy at least as recent as `seen`, which was read from the catalog.
    pub(super) async fn copy_settings(&self, seen: &ClusterSettings) -> Result<(), Error> {
        let local = self.streams.host.query_local(self.id, &Query::Catalog);
        if matches!(local, Ok(Answer::Catalog(it)) if *it.settings == *seen)
            || self.streams.named(CATALOG)?.id == self.id
        {
            return Ok(());
        }
        for _ in 0..ATTEMPTS {
            // The copy is read first. So it goes back only if a recovery has set the catalog back.
            let own = ask!(self, Query::Catalog, Answer::Catalog(it) => Arc::clone(&it.settings))?;
            let wanted = Arc::clone(&self.streams.catalog().await?.settings);
            if own == wanted || self.replace_settings(&own, &wanted).await? {
                return Ok(());
            }
        }
        Err(Error::Overloaded)
    }

    pub(super) async fn expire_unsubscribed(&self, catalog: Arc<Catalog>, now_ms: u64) -> Result<(), Error> {
        if self.streams.volumes.host().level() >= SETTINGS_LEVEL
            && let Ok(Answer::Unsubscribed(unsubscribed)) =
                self.streams.host.query_local(self.id, &Query::Unsubscribed { catalog, now_ms })
            && !unsubscribed.is_empty()
        {
            self.execute(Command::ExpireOffsets { now_ms, unsubscribed }).await?;
        }
        Ok(())
    }
}
