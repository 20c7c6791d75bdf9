//! Lists consumer groups with their offsets and their lag, and lowers offsets that are past the end.

use futures_util::future::join_all;
use quorate_api::proto::quorate as pb;
use quorate_kafka::Right;
use quorate_streams::group::{GroupAnswer, GroupCall, Listed, Offset};
use quorate_streams::{Error, PartitionId, SHARDS, shard_of_group};
use tokio::time::timeout;
use tonic::Status;

use super::{Call, SHARD_TIMEOUT, status_of};

/// The maximum number of groups in one page.
const PAGE_GROUPS: usize = 32;

/// A group without its offsets, and those offsets.
type Described = (pb::ConsumerGroup, Vec<(PartitionId, Offset)>);

impl Call<'_> {
    /// Returns the groups after the name `after` that the caller may use, ordered by name. Also returns the
    /// shards that do not answer.
    async fn groups_after(&self, after: &str) -> Result<(Vec<Listed>, Vec<u32>), Status> {
        let list = |shard: u8| timeout(SHARD_TIMEOUT, self.streams.groups_of(vec![shard]));
        let mut groups = Vec::new();
        let mut silent = Vec::new();
        for (listed, shard) in join_all((0..SHARDS).map(list)).await.into_iter().zip(0..) {
            let Ok(Ok(listed)) = listed else {
                silent.push(shard);
                continue;
            };
            for group in listed.into_iter().filter(|group| *group.name > *after) {
                groups.extend(self.has(Right::Group, &group.name)?.then_some(group));
            }
        }
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        Ok((groups, silent))
    }

    async fn describe(&self, name: &str) -> Result<Described, Error> {
        let GroupAnswer::Described { state, group } =
            self.streams.coordinate(name, GroupCall::Describe).await?
        else {
            return Err(Error::Internal);
        };
        let members = group.members.len() as u32;
        let group =
            pb::ConsumerGroup { name: name.into(), state: state.name().into(), members, offsets: vec![] };
        Ok((group, self.streams.offsets(name, None).await?))
    }

    pub async fn groups(
        &self,
        request: pb::ConsumerGroupListRequest,
    ) -> Result<pb::ConsumerGroupListResponse, Status> {
        Ok(self.page(request).await?.0)
    }

    /// The offsets are read before the ends, both linearizably, and ends only grow. So an offset that a
    /// consumer has reached by reading the present records is never found past the end.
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

    /// Returns a page of groups, and each offset in that page as it is stored, in the same order.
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

    /// The ends of the partitions are read after the offsets, so that the lag is never too low.
    async fn add_lag(&self, groups: &mut [pb::ConsumerGroup], partitions: Vec<(u8, PartitionId)>) {
        let mut distinct = partitions.clone();
        distinct.sort_unstable();
        distinct.dedup();
        let bounds = self.bounds(distinct).await;
        for (committed, (_, id)) in groups.iter_mut().flat_map(|group| &mut group.offsets).zip(partitions) {
            let Some(bounds) = bounds.get(&id) else { continue };
            committed.answers = true;
            committed.end_offset = bounds.end_offset;
            committed.lag = (bounds.end_offset - committed.offset.max(bounds.start_offset)).max(0) as u64;
        }
    }
}
