//! The calls of `quorate topic follow`. They need the role `root`, as those of a restore do: the batches are
//! not opened, and may hold the markers of transactions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, stream};
use quorate_admin::transfer::{Answers, Parts, next};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kafka::Right;
use quorate_kv::application::Resource;
use quorate_kv::{Auth, levels};
use quorate_streams::group::Offset;
use quorate_streams::limits::{MAX_BATCH_BYTES, MAX_GROUP_NAME_BYTES, MAX_OFFSET_METADATA_BYTES};
use quorate_streams::settings::{self, Edit, Settings};
use quorate_streams::{
    Answer, Bounds, Catalog, CatalogChange, Command, CopiedOffset, CopiedRange, Error, NewTopic, Outcome,
    PartitionId, Query, Streams, Topic, TopicId, check_topic_name, shard_of_group,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{Call, invalid, only, partition, partitions, status_of};

const MAX_SOURCE_BYTES: usize = 256;
const MAX_CURSOR_BYTES: usize = 64;
const MAX_UPLOAD_BYTES: usize = 16 << 20;

/// The number of ranges of one upload that are replicated at a time.
const RANGES_AT_ONCE: usize = 64;

/// The settings that decide how long records are kept. A default in their place could delete records.
const ESSENTIAL: [&str; 5] =
    ["cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms", "retention.bytes", "retention.ms"];

/// Returns a topic that follows another, or has done so.
fn copied(catalog: &Catalog, id: u64) -> Result<&Topic, Status> {
    let topic = catalog.by_id(TopicId(id)).filter(|topic| catalog.source(topic.id).is_some());
    topic.map(|topic| &**topic).ok_or_else(|| status_of(Error::NoSuchTopic))
}

fn describe(result: Result<(Bounds, Bytes), Error>) -> pb::FollowedPartition {
    let answers = result.is_ok();
    let (Bounds { start_offset, end_offset, stable_offset, .. }, cursor) = result.unwrap_or_default();
    pb::FollowedPartition { answers, start_offset, end_offset, stable_offset, cursor }
}

/// Describes those of `all` that are in one shard, or none if that does not answer.
async fn cursors(
    streams: &Streams,
    shard: u8,
    all: &[(u8, PartitionId)],
) -> Vec<(PartitionId, pb::FollowedPartition)> {
    let ids = Vec::from_iter(all.iter().filter(|(number, _)| *number == shard).map(|(_, id)| *id));
    if !ids.is_empty()
        && let Ok(Answer::Cursors(results)) = streams.query(shard, Query::Cursors(ids.clone())).await
    {
        return ids.into_iter().zip(results.into_iter().map(describe)).collect();
    }
    Vec::new()
}

impl Call<'_> {
    fn check_can_follow(&self) -> Result<(), ApiError> {
        let level = self.streams.volumes().host().level();
        if level >= levels::TOPIC_FOLLOWING { Ok(()) } else { Err(ApiError::NeedsLevel7) }
    }

    pub async fn follow(&self, request: pb::TopicFollowRequest) -> Result<pb::TopicFollowResponse, Status> {
        let pb::TopicFollowRequest { name, source, partitions, settings: asked } = request;
        self.check_can_follow()?;
        check_topic_name(&name).map_err(invalid)?;
        if !(1..=MAX_SOURCE_BYTES).contains(&source.len()) || partitions == 0 {
            return Err(invalid("a followed topic needs a partition, and a source of 1 to 256 bytes"));
        }
        let mut response = pb::TopicFollowResponse::default();
        let mut settings = Settings::default();
        for pb::TopicSetting { name, value, .. } in asked {
            match settings::check(&name, &value) {
                Ok(()) => settings.edit(&name, &Edit::Set(value)),
                Err(why) if ESSENTIAL.contains(&&*name) => return Err(invalid(why)),
                Err(why) => response.omitted.push(why),
            }
        }
        response.omitted.extend(settings.lower_promises(self.streams.replication_factor()));
        let catalog = self.streams.catalog().await.map_err(status_of)?;
        let Some(topic) = catalog.topic(&name) else {
            let topic = NewTopic { name, partitions, settings };
            catalog.check_create(&topic).map_err(status_of)?;
            self.run(|streams| async move { streams.prepare_for_topics().await })
                .await?
                .map_err(status_of)?;
            let create = CatalogChange::Follow { topic, salt: quorate_node::entropy(), source };
            return only(self.streams.change_catalog(vec![create]).await).map(|()| response);
        };
        if !catalog.is_followed(topic.id) || catalog.source(topic.id) != Some(&*source) {
            return Err(status_of(Error::TopicExists));
        }
        let edits = settings.iter().map(|(name, value)| (name.into(), Edit::Set(value.into()))).collect();
        let configure = CatalogChange::Configure { topic: topic.id, edits, is_replacing: true };
        only(self.streams.change_catalog(vec![configure]).await)?;
        if partitions > topic.partitions {
            let grow = CatalogChange::Grow { topic: topic.id, partitions };
            let mut results = self.streams.change_catalog(vec![grow]).await;
            // Another follower may have added the partitions.
            results.retain(|result| *result != Err(Error::PartitionsCannotShrink));
            results.into_iter().collect::<Result<(), Error>>().map_err(status_of)?;
        }
        Ok(response)
    }

    pub async fn follow_status(
        &self,
        request: pb::TopicFollowStatusRequest,
    ) -> Result<pb::TopicFollowStatusResponse, Status> {
        self.check_can_follow()?;
        let catalog = self.streams.catalog().await.map_err(status_of)?;
        let names = BTreeSet::from_iter(request.names);
        let topics = Vec::from_iter(names.iter().filter_map(|name| catalog.topic(name)));
        let asked = Vec::from_iter(topics.iter().flat_map(|topic| partitions(topic)));
        let answers =
            join_all((0..catalog.shards()).map(|shard| cursors(&self.streams, shard, &asked))).await;
        let mut known = BTreeMap::from_iter(answers.into_iter().flatten());
        let topics = topics.into_iter().map(|topic| pb::FollowedTopic {
            name: topic.name.clone(),
            id: topic.id.0,
            source: catalog.source(topic.id).unwrap_or_default().into(),
            is_followed: catalog.is_followed(topic.id),
            partitions: partitions(topic).map(|(_, id)| known.remove(&id).unwrap_or_default()).collect(),
        });
        Ok(pb::TopicFollowStatusResponse { topics: topics.collect() })
    }

    pub fn copy(
        self,
        parts: Parts<pb::TopicCopyRequest>,
    ) -> Result<Answers<pb::TopicCopyResponse>, ApiError> {
        self.check_can_follow()?;
        let Call { caller, streams, users } = self;
        let (answers, stream) = mpsc::channel(1);
        let work = async move { _ = answers.try_send(upload(&streams, &users, parts).await) };
        caller.cluster().node.runtime.spawn(work);
        Ok(ReceiverStream::new(stream))
    }

    pub async fn copy_group(
        &self,
        pb::ConsumerGroupCopyRequest { name, offsets }: pb::ConsumerGroupCopyRequest,
    ) -> Result<pb::ConsumerGroupCopyResponse, Status> {
        self.check_can_follow()?;
        if name.len() > MAX_GROUP_NAME_BYTES {
            return Err(invalid(format!(
                "the name of a group can have at most {MAX_GROUP_NAME_BYTES} bytes"
            )));
        }
        let catalog = self.streams.catalog().await.map_err(status_of)?;
        let mut all = Vec::new();
        for pb::CopiedOffset { topic_id, partition: index, offset, metadata, previous_offset } in offsets {
            if metadata.len() > MAX_OFFSET_METADATA_BYTES {
                return Err(invalid(format!(
                    "an offset's metadata exceeds {MAX_OFFSET_METADATA_BYTES} bytes"
                )));
            }
            let (_, partition) = partition(copied(&catalog, topic_id)?, index)?;
            let offset = Offset { offset, leader_epoch: -1, metadata };
            all.push(CopiedOffset { partition, offset, previous: previous_offset });
        }
        let shard = shard_of_group(&name);
        let current =
            match self.streams.execute(shard, Command::CopyOffsets { group: name, offsets: all }).await {
                Ok(Outcome::CopiedOffsets(result)) => result.map_err(status_of)?,
                other => return Err(status_of(other.err().unwrap_or(Error::Internal))),
            };
        let offsets = current.into_iter().map(|(offset, is_local)| pb::CurrentOffset { offset, is_local });
        Ok(pb::ConsumerGroupCopyResponse { offsets: offsets.collect() })
    }

    pub async fn unfollow(
        &self,
        request: pb::TopicUnfollowRequest,
    ) -> Result<pb::TopicUnfollowResponse, Status> {
        self.check_can_follow()?;
        let Topic { id, shards, .. } = *self.topic(Right::Manage, &request.name).await?;
        let catalog = self.streams.catalog().await.map_err(status_of)?;
        if catalog.source(id).is_none() {
            return Err(invalid(format!("topic {} does not follow another cluster", request.name)));
        }
        // Consumers may have read further in the source, so the copy continues like a restored topic.
        let may_lack_records = catalog.is_followed(id) && !request.is_complete;
        let end = |streams: Streams| async move {
            let skip = may_lack_records.then_some(Command::FinishImports(id));
            for command in [Command::EndCopies(id)].into_iter().chain(skip) {
                let results = (0..shards).map(|shard| streams.execute(shard, command.clone()));
                try_join_all(results).await.map_err(status_of)?;
            }
            only(streams.change_catalog(vec![CatalogChange::Unfollow(id)]).await)
        };
        self.run(end).await??;
        Ok(pb::TopicUnfollowResponse {})
    }
}

/// Appends the ranges of an upload once all its bytes have arrived.
async fn upload(
    streams: &Streams,
    users: &Auth,
    mut parts: Parts<pb::TopicCopyRequest>,
) -> Result<pb::TopicCopyResponse, Status> {
    let pb::TopicCopyRequest { ranges, data } = next(&mut parts).await?;
    let size: usize = ranges.iter().map(|range| range.size as usize).sum();
    if size > MAX_UPLOAD_BYTES {
        return Err(invalid("an upload can have at most 16 MiB"));
    }
    let mut data = BytesMut::from(data);
    while data.len() < size {
        data.extend_from_slice(&next(&mut parts).await?.data);
    }
    if data.len() > size {
        return Err(invalid("more bytes were sent than the ranges have"));
    }
    let catalog = streams.catalog().await.map_err(status_of)?;
    let mut copies = Vec::new();
    for range in ranges {
        let batches = data.split_to(range.size as usize).freeze();
        copies.push(check(&catalog, users, range, batches));
    }
    let streams = streams.clone();
    let results = stream::iter(copies).map(move |copy| append(streams.clone(), copy));
    Ok(pb::TopicCopyResponse { results: results.buffered(RANGES_AT_ONCE).collect().await })
}

/// Returns a range with the number of its shard, if its topic may take it.
fn check(
    catalog: &Catalog,
    users: &Auth,
    range: pb::CopiedRange,
    batches: Bytes,
) -> Result<(u8, CopiedRange), Status> {
    let pb::CopiedRange { topic_id, partition: index, from_offset, start_offset, end_offset, cursor, .. } =
        range;
    if batches.len() > MAX_BATCH_BYTES || cursor.len() > MAX_CURSOR_BYTES {
        return Err(invalid("a range can have at most 8 MiB, and its cursor 64 bytes"));
    }
    let topic = copied(catalog, topic_id)?;
    if !catalog.is_followed(topic.id) {
        return Err(Status::failed_precondition("quorate: the topic has been switched, and takes no copies"));
    }
    if !batches.is_empty() && users.applications().is_full(Resource::Topic, &topic.name) {
        return Err(status_of(Error::ApplicationFull));
    }
    let (shard, partition) = partition(topic, index)?;
    Ok((shard, CopiedRange { partition, from_offset, start_offset, end_offset, batches, cursor }))
}

async fn append(streams: Streams, checked: Result<(u8, CopiedRange), Status>) -> pb::CopyResult {
    let failure = match checked {
        Ok((shard, range)) => match streams.execute(shard, Command::Copy(range)).await {
            Ok(Outcome::Each(errors)) => errors.into_iter().flatten().next().map(status_of),
            other => Some(status_of(other.err().unwrap_or(Error::Internal))),
        },
        Err(status) => Some(status),
    };
    failure
        .map(|it| pb::CopyResult { code: it.code() as i32, message: it.message().into() })
        .unwrap_or_default()
}
