//! Finds the records whose blocks are lost, and resets shards that have no replica left.
//!
//! Such a shard cannot say which blocks it needs, so no volume can finish a move while the directory lists
//! the shard. A reset replaces it by an empty shard with a new id, so the old shard's blocks are removed as
//! garbage.

use std::time::Duration;

use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kafka::Right;
use quorate_kv::{Command, DirectoryChange, DirectoryEntry, GroupKind};
use quorate_streams::{CATALOG, Error, MAX_SHARDS, PartitionId, SHARDS, Streams, Topic};
use tokio::time::Instant;
use tonic::Status;

use super::{Call, partitions, status_of};

/// The time after which a search for lost records returns its page. The next call continues the search.
const PAGE_TIME: Duration = Duration::from_secs(3);

impl Call<'_> {
    pub async fn losses(&self, request: pb::TopicLossesRequest) -> Result<pb::TopicLossesResponse, Status> {
        let topic = self.topic(Right::Describe, &request.name).await?;
        let from = request.from.unwrap_or_default();
        let left = Vec::from_iter(partitions(&topic).skip(from.partition as usize));
        let bounds = super::bounds(&self.streams, left.clone()).await;
        let deadline = Instant::now() + PAGE_TIME;
        let mut page = pb::TopicLossesResponse::default();
        for (shard, id) in left {
            let partition = id.index;
            let Some(bounds) = bounds.get(&id) else {
                page.silent_partitions.push(partition);
                continue;
            };
            let asked = if partition == from.partition { from.offset } else { 0 };
            let mut next = Some(asked.max(bounds.start_offset)).filter(|offset| *offset < bounds.end_offset);
            while let Some(offset) = next.take() {
                let rest = Some(pb::TopicPosition { partition, offset });
                if Instant::now() > deadline {
                    return Ok(pb::TopicLossesResponse { next: rest, ..page });
                }
                match self.streams.lost_records(shard, id, offset).await {
                    Ok((lost, more)) => {
                        let lost = lost.into_iter();
                        page.lost.extend(lost.map(|it| pb::LostRecords {
                            partition,
                            start_offset: it.start,
                            end_offset: it.end,
                        }));
                        next = more;
                    }
                    // Retention has moved the partition's start past `offset`. End this page; the next call
                    // reads the new start.
                    Err(Error::OffsetOutOfRange) => {
                        return Ok(pb::TopicLossesResponse { next: rest, ..page });
                    }
                    Err(Error::IndexDamaged) => return Err(status_of(Error::IndexDamaged)),
                    Err(_) => page.silent_partitions.push(partition),
                }
            }
        }
        Ok(page)
    }

    /// Returns the plan for replacing lost shards by empty ones, and the directory entries to remove. The
    /// catalog's entry comes last, so that an interrupted reset can be repeated.
    async fn plan_reset(&self) -> Result<(pb::ShardsResetResponse, Vec<DirectoryEntry>), Status> {
        self.caller.confirm_read().await?;
        let survey = &self.caller.cluster().survey(Duration::ZERO).await.survey;
        let entry = |name: &str| survey.directory.get(&GroupKind::Shard.name(name));
        let lost_catalog = entry(CATALOG).filter(|entry| survey.has_no_replica(entry));
        let mut plan = pb::ShardsResetResponse { catalog: lost_catalog.is_some(), ..Default::default() };
        let mut entries = Vec::new();
        for number in 0..u32::from(MAX_SHARDS) {
            if let Some(entry) =
                entry(&number.to_string()).filter(|it| plan.catalog || survey.has_no_replica(it))
            {
                plan.shards.push(number);
                entries.push(entry.clone());
            }
        }
        entries.extend(lost_catalog.cloned());
        if !plan.catalog && !entries.is_empty() {
            let affected = |topic: &Topic| {
                let lost = partitions(topic).filter(|(shard, _)| plan.shards.contains(&u32::from(*shard)));
                pb::ResetTopic {
                    name: topic.name.clone(),
                    partitions: lost.map(|(_, id)| id.index).collect(),
                }
            };
            let (catalog, _) = self.streams.recent_catalog().await.map_err(status_of)?;
            let all = catalog.topics().chain(catalog.trashed().map(|(topic, _)| topic));
            let topics = all.map(|topic| affected(topic));
            plan.topics = topics.filter(|topic| !topic.partitions.is_empty()).collect();
        }
        Ok((plan, entries))
    }

    /// Resets committed offsets to 0 for all partitions in the `lost` shards. This affects the consumer
    /// groups in the surviving shards.
    async fn clear_offsets(&self, lost: &[u32]) -> Result<(), Error> {
        let is_lost = |shard: u8| lost.contains(&shard.into());
        // An interrupted reset may have removed a shard without replacing it.
        self.streams.create_shards().await?;
        let catalog = self.streams.catalog().await?;
        let trashed = |id| catalog.trashed().map(|(topic, _)| topic).find(|topic| topic.id == id);
        let is_reset = |id: &PartitionId| {
            catalog
                .by_id(id.topic)
                .or_else(|| trashed(id.topic))
                .and_then(|it| it.partition(id.index))
                .is_some_and(|(shard, _)| is_lost(shard))
        };
        for group in self.streams.groups_of((0..SHARDS).filter(|it| !is_lost(*it)).collect()).await? {
            let mut offsets = self.streams.offsets(&group.name, None).await?.committed;
            offsets.retain(|(id, committed)| committed.offset > 0 && is_reset(id));
            offsets.iter_mut().for_each(|(_, committed)| committed.offset = 0);
            self.streams.overwrite_offsets(&group.name, offsets).await?;
        }
        Ok(())
    }

    /// Replaces the shards that have no replica left by empty shards. Without `apply`, only returns the plan.
    ///
    /// A member that was joining a shard may still have a replica on its disk, without running that replica.
    /// So while the directory lists such a member, the reset must be forced. It must also be forced if the
    /// catalog is lost, because all shards are then discarded, even those that still have replicas.
    pub async fn reset_lost(
        &self,
        request: pb::ShardsResetRequest,
        is_forced: bool,
    ) -> Result<pb::ShardsResetResponse, Status> {
        let (plan, entries) = self.plan_reset().await?;
        if !request.apply {
            return Ok(plan);
        }
        if plan.catalog && !is_forced {
            return Err(Status::failed_precondition(
                "quorate: the catalog has no replica left, so all topics would be deleted; --force does that",
            ));
        }
        if entries.iter().any(|entry| !entry.joining.is_empty()) && !is_forced {
            return Err(Status::failed_precondition(
                "quorate: no member runs a replica of these shards, but one that was joining them may have it \
                 on its disk; --force resets them all the same",
            ));
        }
        // Reset the consumer groups' committed offsets first. They would lie past the end of their
        // partitions, and once a shard's directory entry is gone, any request may create the new shard.
        if !plan.topics.is_empty() {
            self.clear_offsets(&plan.shards).await.map_err(|error| {
                Status::failed_precondition(format!(
                    "quorate: no shard was reset, because not all committed offsets could be set to 0: {error}; \
                     all other shards must answer, see `quorate status`"
                ))
            })?;
        }
        for entry in entries {
            let change = Command::Keyspace(DirectoryChange::Remove { id: entry.id });
            self.caller.propose(&change).await?.outcome.map_err(ApiError::from)?;
        }
        // Create the missing shards even if none was removed above, to complete a reset that was interrupted.
        let replaced = Vec::from_iter(plan.shards.iter().filter(|_| !plan.catalog).map(|it| *it as u8));
        let replace = |streams: Streams| async move {
            streams.volumes().host().confirm_directory().await?;
            if streams.has_shards() {
                streams.create_shards().await?;
            }
            streams.add_shards(SHARDS).await?;
            streams.date_losses(replaced).await
        };
        self.run(replace).await?.map_err(status_of)?;
        Ok(plan)
    }
}
