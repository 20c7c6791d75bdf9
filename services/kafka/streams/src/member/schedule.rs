//! Decides when a partition is compacted, and when its tail becomes a segment because of its age.
//!
//! A segment knows only the time of its last append. So `max.compaction.lag.ms` (KIP-354) is spent in two
//! parts: a record leaves the tail within the first, and its segment is compacted within the second.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::routing::Shard;
use crate::compaction::{Due, Rule};
use crate::error::Error;
use crate::query::{Answer, Query};
use crate::topic::Topic;

/// Age alone cuts the records that retention or the minimum lag keeps into at most about this many segments.
const MAX_SMALL_SEGMENTS: u64 = 64;

/// The maximum number of commands with which one check offloads the old tails of a shard.
const MAX_OFFLOADS: usize = 256;

/// Returns the time that a segment may span, if `segment.ms` limits how long records outlive their retention.
pub(super) fn segment_span_ms(Topic { settings, .. }: &Topic) -> Option<u64> {
    let retention_ms = settings.retention_ms().filter(|ms| settings.segment_ms() < *ms)?;
    Some(settings.segment_ms().max(retention_ms / MAX_SMALL_SEGMENTS))
}

/// Returns how long a record may stay in the tail, and then in a segment that is not compacted.
fn lag_parts_ms(Topic { settings, .. }: &Topic) -> Option<(u64, u64)> {
    let min_ms = settings.min_compaction_lag_ms();
    let half_ms = settings.max_compaction_lag_ms()?.saturating_sub(min_ms) / 2;
    Some((half_ms.max(min_ms / MAX_SMALL_SEGMENTS), min_ms + half_ms))
}

/// Returns a topic's compaction rule, or `None` if the topic is not compacted.
fn rule(topic: &Topic, now_ms: u64) -> Option<Rule> {
    let settings = &topic.settings;
    settings.is_compacted().then(|| Rule {
        topic: topic.id,
        appended_until_ms: match settings.min_compaction_lag_ms() {
            // If the topic has no minimum compaction lag, ignore append times. Comparing them would let a
            // segment that a wrong clock has dated in the future hold up all later segments.
            0 => u64::MAX,
            lag_ms => now_ms.saturating_sub(lag_ms),
        },
        dirty_percent: settings.min_dirty_percent(),
        tombstones_since_ms: now_ms.saturating_sub(settings.delete_retention_ms()),
    })
}

impl Shard {
    /// Offloads the tails that are too old, and then returns the partitions that are due.
    pub(super) async fn due_compactions(&self) -> Result<Vec<Due>, Error> {
        // As in `sweep`, use a time that a majority of the voting members' clocks has reached, and read the
        // topics' settings only afterwards.
        let now_ms = self.streams.volumes.reached_ms().await?;
        let catalog = self.streams.catalog().await?;
        let [mut tails, mut triggers, mut extents] = [const { Vec::<Rule>::new() }; 3];
        for topic in catalog.topics() {
            let older = |ms| {
                let appended_until_ms = now_ms.saturating_sub(ms);
                Rule { topic: topic.id, appended_until_ms, dirty_percent: 0, tombstones_since_ms: 0 }
            };
            tails.extend(segment_span_ms(topic).map(older));
            let Some(rule) = rule(topic, now_ms) else { continue };
            let age_ms = topic.settings.segment_ms().max(topic.settings.min_compaction_lag_ms());
            tails.push(Rule { dirty_percent: rule.dirty_percent, ..older(age_ms) });
            triggers.push(rule);
            extents.push(Rule { dirty_percent: 0, ..rule });
            if let Some((tail_ms, segment_ms)) = lag_parts_ms(topic) {
                tails.push(older(tail_ms));
                triggers.push(older(segment_ms));
            }
        }
        let old = Query::OldTails { rules: tails, segment_bytes: self.streams.options.segment_bytes };
        for _ in 0..MAX_OFFLOADS {
            // After a failure, such as a full disk, the existing segments are compacted all the same.
            if self.offload_tails(&old).await.unwrap_or(0) == 0 {
                break;
            }
        }
        let find = |rules| match self.streams.host.query_local(self.id, &Query::DueCompactions(rules))? {
            Answer::DueCompactions(all) => Ok(all),
            _ => Err(Error::Internal),
        };
        let due = BTreeSet::from_iter(find(triggers)?.into_iter().map(|it| it.partition));
        Ok(find(extents)?.into_iter().filter(|it| due.contains(&it.partition)).collect())
    }
}
