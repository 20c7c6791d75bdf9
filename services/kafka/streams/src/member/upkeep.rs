//! The periodic work of leaders: retention, sweeps, unfinished deletions of topics, and adding shards.

use alloc::collections::BTreeMap;

use quorate_volumes::Severity;

use super::routing::Shard;
use super::{Streams, join_all};
use crate::command::Command;
use crate::error::Error;
use crate::query::{Answer, Query, Retention};
use crate::topic::{CATALOG, Topic};

/// How many times per sweep interval a member checks which shards it leads, and whether their sweep is due.
const CHECKS_PER_INTERVAL: u64 = 10;

impl Streams {
    pub(super) async fn run_sweeps(self) {
        // When each shard's current sweep interval began. A new leader waits a whole interval, so that an
        // epoch of the shard's blobs is never shorter than that.
        let mut since: BTreeMap<u32, u64> = BTreeMap::new();
        loop {
            self.sleep(self.options.sweep_ms / CHECKS_PER_INTERVAL).await;
            let sweep = |shard: Shard| {
                let now_ms = self.volumes.now_ms();
                let began_ms = since.get(&shard.id).copied().unwrap_or(now_ms);
                let is_due = now_ms >= began_ms + self.options.sweep_ms;
                async move {
                    let is_swept = is_due && shard.sweep_or_log().await;
                    (shard.id, if is_swept { shard.streams.volumes.now_ms() } else { began_ms })
                }
            };
            since = join_all(self.led_shards(), sweep).await.into_iter().collect();
        }
    }

    pub(super) async fn run_deletions(self) {
        loop {
            self.sleep(self.options.sweep_ms / CHECKS_PER_INTERVAL).await;
            let leads = self.named(CATALOG).is_ok_and(|catalog| self.volumes.host().leads(catalog.id));
            // A stale catalog does no harm here: final deletions stay, and moves have versions.
            let Some(catalog) = self.known_catalog().filter(|_| leads) else { continue };
            if let Err(error) = self.finish_pending(&catalog).await {
                let message = format_args!("the deletion of topics is held up: {error}");
                self.volumes.host().log(Severity::Warning, message);
            }
            self.grow(&catalog).await;
        }
    }
}

impl Shard {
    async fn sweep_or_log(&self) -> bool {
        let result = self.sweep().await;
        if let Err(error) = result {
            let message =
                format_args!("the retention of {} is held up: {error}", self.name.replace('/', " "));
            self.streams.volumes.host().log(Severity::Warning, message);
        }
        result.is_ok()
    }

    pub(super) async fn sweep(&self) -> Result<(), Error> {
        // Use a time that a majority of the voting members' clocks has reached, so that one fast clock
        // deletes nothing. Read the time before the topics' settings. Then every deleted record had already
        // expired when these settings were read, even if they have changed since.
        let now_ms = self.streams.volumes.reached_ms().await?;
        let fence_versions = self.fence_versions();
        let catalog = self.streams.catalog().await?;
        if let Some(versions) = fence_versions {
            self.reconcile_fences(&versions, &catalog).await?;
        }
        // A followed topic keeps what its source keeps.
        let own = |topic: &Topic| retention(topic, now_ms).filter(|_| !catalog.is_followed(topic.id));
        let rules = catalog.topics().filter_map(|it| own(it)).collect();
        let expired = ask!(self, Query::Expired(rules), Answer::Expired(offsets) => offsets)?;
        if !expired.is_empty() {
            self.execute(Command::Trim(expired)).await?;
        }
        self.copy_limits().await?;
        self.copy_settings(&catalog.settings).await?;
        self.execute(Command::Sweep { now_ms }).await?;
        self.expire_unsubscribed(catalog, now_ms).await?;
        // Ignore the error: if the shard that coordinates a transaction does not answer, that shard's own
        // sweep reports it.
        _ = self.end_orphans().await;
        Ok(())
    }
}

/// Returns what a topic keeps at the time `now_ms`, or `None` if it keeps everything.
fn retention(topic: &Topic, now_ms: u64) -> Option<Retention> {
    let since_ms = topic.settings.retention_ms().map(|ms| now_ms.saturating_sub(ms));
    let max_bytes = topic.settings.retention_bytes();
    since_ms.or(max_bytes).map(|_| Retention {
        topic: topic.id,
        since_ms: since_ms.unwrap_or(0),
        max_bytes: max_bytes.unwrap_or(u64::MAX),
    })
}
