//! Lists consumer groups with their offsets and their lag, deletes them, and changes their offsets.

use futures_util::future::join_all;
use quorate_api::proto::quorate as pb;
use quorate_kafka::Right;
use quorate_streams::group::{GroupAnswer, GroupCall, Identity, Listed, Offset};
use quorate_streams::limits::MAX_GROUP_NAME_BYTES;
use quorate_streams::{Bounds, Error, PartitionId, SHARDS, shard_of_group};
use tokio::time::timeout;
use tonic::Status;

use super::records::resolve;
use super::{Call, SHARD_TIMEOUT, invalid, status_of};

/// The maximum number of consumer groups in one page.
const PAGE_GROUPS: usize = 32;

/// A consumer group's description for the API, whose `offsets` field is not filled in yet, and the group's
/// committed offsets as they are stored.
type Described = (pb::ConsumerGroup, Vec<(PartitionId, Offset)>);

/// Resolves `asked` to an offset within the partition's bounds: -2 means the start, and -1 the end.
fn target(partition: u32, asked: i64, bounds: Bounds) -> Result<i64, Status> {
    let Bounds { start_offset, end_offset, .. } = bounds;
    match asked {
        -2 => Ok(start_offset),
        -1 => Ok(end_offset),
        _ if (start_offset..=end_offset).contains(&asked) => Ok(asked),
        _ => Err(Status::out_of_range(format!(
            "quorate: partition {partition} has no offset {asked}: it starts at {start_offset} and ends at \
             {end_offset}"
        ))),
    }
}

impl Call<'_> {
    fn check_group(&self, name: &str) -> Result<(), Status> {
        self.check(Right::Group, name)?;
        if name.len() > MAX_GROUP_NAME_BYTES {
            return Err(invalid(format!(
                "the name of a group can have at most {MAX_GROUP_NAME_BYTES} bytes"
            )));
        }
        Ok(())
    }

    pub async fn delete_group(
        &self,
        pb::ConsumerGroupDeleteRequest { name }: pb::ConsumerGroupDeleteRequest,
    ) -> Result<pb::ConsumerGroupDeleteResponse, Status> {
        self.check_group(&name)?;
        // Check that the shards exist, because a call to a consumer group's coordinator would create them.
        // Reading the catalog first brings this member's copy of the directory up to date.
        self.streams.catalog().await.map_err(status_of)?;
        if !self.streams.has_shards() {
            return Err(status_of(Error::NoSuchGroup));
        }
        let can_consume = |topic: &str| self.check(Right::Consume, topic).is_ok();
        if !self.streams.delete_group(&name, can_consume).await.map_err(status_of)? {
            return Err(Status::permission_denied(
                "quorate: permission denied: the group has offsets in a topic that this user may not consume",
            ));
        }
        Ok(pb::ConsumerGroupDeleteResponse {})
    }

    /// Sets a consumer group's offsets by a commit from outside the group. The coordinator refuses such a
    /// commit while the group has members, because they could overwrite the offsets.
    pub async fn reset_group(
        &self,
        pb::ConsumerGroupResetRequest { name, topic, to }: pb::ConsumerGroupResetRequest,
    ) -> Result<pb::ConsumerGroupResetResponse, Status> {
        self.check_group(&name)?;
        if name.is_empty() {
            return Err(invalid("the name of the group is empty"));
        }
        let topic = self.topic(Right::Consume, &topic).await?;
        let asked = resolve(&topic, &to)?;
        if asked.is_empty() {
            return Err(invalid("the request names no partition"));
        }
        let bounds = self.streams.bounds(asked.iter().map(|(shard, (id, _))| (*shard, *id)).collect()).await;
        let mut response = pb::ConsumerGroupResetResponse::default();
        let mut offsets = Vec::new();
        for ((_, (id, offset)), bounds) in asked.into_iter().zip(bounds) {
            let offset = target(id.index, offset, bounds.map_err(status_of)?)?;
            response.offsets.push(pb::TopicPosition { partition: id.index, offset });
            offsets.push((id, Offset { offset, leader_epoch: -1, metadata: String::new() }));
        }
        let commit = GroupCall::Commit { identity: Identity::default(), generation: -1, offsets };
        match self.streams.coordinate(&name, commit).await {
            Ok(GroupAnswer::Each(_)) => Err(status_of(Error::TooManyGroups)),
            Ok(_) => Ok(response),
            Err(Error::UnknownMember) => Err(status_of(Error::GroupNotEmpty)),
            Err(error) => Err(status_of(error)),
        }
    }

    /// Returns the consumer groups whose names sort after `after`, ordered by name. Omits groups that the
    /// caller may not see. Also returns the numbers of the shards that do not answer.
    async fn groups_after(&self, after: &str) -> Result<(Vec<Listed>, Vec<u32>), Status> {
        let list = |shard: u8| timeout(SHARD_TIMEOUT, self.streams.groups_of(vec![shard]));
        let mut groups = Vec::new();
        let mut silent = Vec::new();
        for (listed, shard) in join_all((0..SHARDS).map(list)).await.into_iter().zip(0..) {
            let Ok(Ok(listed)) = listed else {
                silent.push(shard);
                continue;
            };
            for group in listed.into_iter().filter(|group| after.is_empty() || *group.name > *after) {
                groups.extend(self.has(Right::DescribeGroup, &group.name)?.then_some(group));
            }
        }
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        Ok((groups, silent))
    }

    async fn describe(&self, name: &str) -> Result<Described, Error> {
        let (state, members) = match self.streams.coordinate(name, GroupCall::Describe).await? {
            GroupAnswer::Described { state, group } => (state, group.members.len() as u32),
            GroupAnswer::Consumers { state, group } => (state, group.members.len() as u32),
            _ => return Err(Error::Internal),
        };
        let group =
            pb::ConsumerGroup { name: name.into(), state: state.name().into(), members, offsets: vec![] };
        Ok((group, self.streams.offsets(name, None).await?.committed))
    }

    pub async fn groups(
        &self,
        request: pb::ConsumerGroupListRequest,
    ) -> Result<pb::ConsumerGroupListResponse, Status> {
        Ok(self.page(request).await?.0)
    }

    /// Finds committed offsets that are past the end of their partitions. With `apply`, lowers them to that
    /// end.
    ///
    /// A valid offset is never mistaken for such an offset: committed offsets are read before end offsets,
    /// both linearizably, and end offsets only grow.
    pub async fn rewind(
        &self,
        request: pb::OffsetsRewindRequest,
    ) -> Result<pb::OffsetsRewindResponse, Status> {
        let listing = pb::ConsumerGroupListRequest { topic: String::new(), after: request.after };
        let (mut page, stored) = self.page(listing).await?;
        let is_past_end = |it: &pb::CommittedOffset| it.answers && it.offset > it.end_offset;
        let mut stored = stored.into_iter();
        for group in &mut page.groups {
            let wrong = group.offsets.iter().zip(&mut stored).filter(|(it, _)| is_past_end(it));
            let lowered =
                Vec::from_iter(wrong.map(|(it, (id, old))| (id, Offset { offset: it.end_offset, ..old })));
            if request.apply {
                self.streams.overwrite_offsets(&group.name, lowered).await.map_err(status_of)?;
            }
            group.offsets.retain(|it| is_past_end(it) || !it.answers);
        }
        page.groups.retain(|group| !group.offsets.is_empty());
        Ok(pb::OffsetsRewindResponse { page: Some(page) })
    }

    /// Returns a page of consumer groups. Also returns the stored form of each committed offset, in the order
    /// in which the page lists the offsets.
    async fn page(
        &self,
        pb::ConsumerGroupListRequest { topic: only, after }: pb::ConsumerGroupListRequest,
    ) -> Result<(pb::ConsumerGroupListResponse, Vec<(PartitionId, Offset)>), Status> {
        if !only.is_empty() {
            self.topic(Right::Describe, &only).await?;
        }
        let (catalog, _) = self.streams.recent_catalog().await.map_err(status_of)?;
        let (listed, mut silent_shards) = self.groups_after(&after).await?;
        let page = &listed[..listed.len().min(PAGE_GROUPS)];
        let next = page.last().filter(|_| page.len() < listed.len()).map(|last| last.name.clone());
        let asked =
            Vec::from_iter(page.iter().map(|group| timeout(SHARD_TIMEOUT, self.describe(&group.name))));
        let mut groups = Vec::new();
        // The partition of each offset in `groups`, in the same order.
        let mut partitions = Vec::new();
        let mut stored = Vec::new();
        for (listed, described) in page.iter().zip(join_all(asked).await) {
            let (mut group, offsets) = match described {
                Ok(Ok(described)) => described,
                Ok(Err(Error::NoSuchGroup)) => continue,
                _ => {
                    silent_shards.push(shard_of_group(&listed.name).into());
                    continue;
                }
            };
            for (id, offset) in offsets {
                if let Some(topic) = catalog.by_id(id.topic).filter(|it| only.is_empty() || it.name == only)
                    && let Some(partition) = topic.partition(id.index)
                    && self.has(Right::Describe, &topic.name)?
                {
                    partitions.push(partition);
                    let topic = topic.name.clone();
                    group.offsets.push(pb::CommittedOffset {
                        topic,
                        partition: id.index,
                        offset: offset.offset,
                        ..Default::default()
                    });
                    stored.push((id, offset));
                }
            }
            groups.extend((only.is_empty() || !group.offsets.is_empty()).then_some(group));
        }
        self.add_lag(&mut groups, partitions).await;
        Ok((pb::ConsumerGroupListResponse { groups, silent_shards, next: next.unwrap_or_default() }, stored))
    }

    /// Fills in the end offset and the lag for each committed offset. The end offsets are read after the
    /// committed offsets, so that the lag is never too low.
    async fn add_lag(&self, groups: &mut [pb::ConsumerGroup], partitions: Vec<(u8, PartitionId)>) {
        let offsets = groups.iter().flat_map(|group| &group.offsets).zip(&partitions);
        let mut distinct = Vec::from_iter(offsets.map(|(it, &(shard, id))| (shard, (id, it.offset))));
        distinct.sort_unstable();
        distinct.dedup();
        let counts = super::counts(&self.streams, distinct).await;
        for (committed, (_, id)) in groups.iter_mut().flat_map(|group| &mut group.offsets).zip(partitions) {
            let Some((bounds, records)) = counts.get(&(id, committed.offset)) else { continue };
            committed.answers = true;
            committed.end_offset = bounds.end_offset;
            committed.lag = *records;
        }
    }
}
