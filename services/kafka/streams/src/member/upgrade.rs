//! Switches shards to the rules of level 8, and has them date their losses, before they serve a request that
//! depends on either.

use quorate_kv::levels::SHARD_LOSSES;

use super::routing::Shard;
use super::{Streams, join_all};
use crate::command::Command;
use crate::error::Error;
use crate::query::{Answer, Query};
use crate::topic::{CATALOG, SHARDS};

impl Streams {
    pub(super) fn dates_losses(&self) -> bool {
        self.volumes.host().level() >= SHARD_LOSSES
    }

    /// Fails if the cluster has reached level 8 and this member is not there yet. Its commands would then
    /// expire offsets in a shard that still follows the earlier rules.
    pub(super) async fn confirm_level(&self) -> Result<(), Error> {
        if self.dates_losses() {
            return Ok(());
        }
        self.volumes.host().confirm_directory().await.map_err(|_| Error::Unavailable)?;
        if self.host.applied_level() < SHARD_LOSSES { Ok(()) } else { Err(Error::Unavailable) }
    }

    /// Executes [`Command::Upgrade`] in a group with a local replica, if it needs that. The catalog never
    /// does.
    pub(super) async fn date_loss(&self, id: u32) -> Result<(), Error> {
        if !self.dates_losses() || self.host.query_local(id, &Query::LastLoss)? != Answer::LastLoss(None) {
            return Ok(());
        }
        // While the catalog is missing there are no topics, so nothing can be lost.
        let catalog = self.named(CATALOG).ok().map(|it| it.id);
        if catalog == Some(id) {
            return Ok(());
        }
        // The initial shards are created before the catalog, and an added one is upgraded before it is used.
        let may_replace = match self.number_of(id)? {
            ..SHARDS => catalog.is_some_and(|catalog| catalog < id),
            number => number < self.shards_in_use().await?,
        };
        let time_ms = self.volumes.stamp_ms().await?;
        // The request itself has not been proposed, so it can be repeated.
        let upgraded = self.host.execute(id, Command::Upgrade { may_replace }, time_ms).await;
        upgraded.map(drop).map_err(|_| Error::Unavailable)
    }

    /// The future is boxed, because reading the catalog is a request, too.
    fn shards_in_use(&self) -> quorate_volumes::Task<'_, Result<u8, Error>> {
        alloc::boxed::Box::pin(async { Ok(self.catalog().await?.shards()) })
    }

    /// Waits until these shards have dated their losses. Topics that are created afterwards begin at offset
    /// 0, and transactions that begin afterwards can commit.
    ///
    /// # Errors
    /// Fails if a shard does not answer.
    pub async fn date_losses(&self, shards: impl IntoIterator<Item = u8>) -> Result<(), Error> {
        if !self.dates_losses() {
            return Ok(());
        }
        let date = |number| async move { self.shard(number)?.last_loss_ms().await.map(drop) };
        join_all(shards, date).await.into_iter().collect()
    }
}

impl Shard {
    /// Returns a time after which the shard has lost no writes.
    pub(super) async fn last_loss_ms(&self) -> Result<u64, Error> {
        ask!(self, Query::LastLoss, Answer::LastLoss(time_ms) => time_ms)?.ok_or(Error::Unavailable)
    }
}
