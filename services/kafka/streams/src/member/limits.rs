//! Reads and changes the [limits](Limit) of shards. The catalog's values count. Each shard has a copy,
//! because its replicas must decide alike, and each sweep corrects that copy.

use alloc::vec::Vec;

use super::routing::Shard;
use super::{Streams, join_all};
use crate::command::Command;
use crate::error::Error;
use crate::limits::{LIMITS_LEVEL, Limit, Limits};
use crate::query::{Answer, Query};
use crate::topic::CATALOG;

impl Streams {
    pub fn can_set_limits(&self) -> bool {
        self.volumes.host().level() >= LIMITS_LEVEL
    }

    /// # Errors
    /// Fails if the catalog does not answer.
    pub async fn limits(&self) -> Result<Limits, Error> {
        if !self.can_set_limits() || !self.has_shards() {
            return Ok(Limits::default());
        }
        ask!(self.named(CATALOG)?, Query::Limits, Answer::Limits(limits) => limits.unwrap_or_default())
    }

    /// Changes limits. A shard that does not answer gets them with its next sweep.
    ///
    /// # Errors
    /// Fails if the catalog does not answer, or if the cluster is below [`LIMITS_LEVEL`].
    pub async fn set_limits(&self, values: Vec<(Limit, u64)>) -> Result<(), Error> {
        if !self.can_set_limits() {
            return Err(Error::NotAllUpgraded);
        }
        self.create_shards().await?;
        self.named(CATALOG)?.execute(Command::SetLimits(values)).await?;
        join_all(0..self.known_shards(), |number| async move { self.shard(number)?.copy_limits().await })
            .await;
        Ok(())
    }

    /// Switches a shard with a local replica to the rules of [`LIMITS_LEVEL`], if the cluster has reached it.
    pub(super) async fn upgrade(&self, shard: u32) -> Result<(), Error> {
        if self.can_set_limits()
            && matches!(self.host.query_local(shard, &Query::Limits)?, Answer::Limits(None))
        {
            self.host.execute(shard, Command::SetLimits(Vec::new()), 0).await?;
        }
        Ok(())
    }
}

impl Shard {
    pub(super) async fn copy_limits(&self) -> Result<(), Error> {
        // The catalog must not copy from itself: that could undo a change that is made meanwhile.
        if !self.streams.can_set_limits() || self.streams.named(CATALOG)?.id == self.id {
            return Ok(());
        }
        let own = ask!(self, Query::Limits, Answer::Limits(limits) => limits)?;
        let wanted = self.streams.limits().await?;
        if own.as_ref() != Some(&wanted) {
            self.execute(Command::SetLimits(Limit::ALL.map(|it| (it, wanted.get(it))).into())).await?;
        }
        Ok(())
    }
}
