//! Handlers for the backup and the restore of topics. The client walks through shards and partitions, and
//! each call carries one page of offsets or one range of records: at most a megabyte, or a single larger
//! batch.

mod groups;
mod settings;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_admin::Caller;
use quorate_admin::transfer::{Answers, Parts, decode, next};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_protocol::codec::Writer;
use quorate_streams::group::Offset;
use quorate_streams::limits::{MAX_BATCH_BYTES, MAX_GROUP_NAME_BYTES, MAX_OFFSET_METADATA_BYTES};
use quorate_streams::{
    Catalog, Error, Exported, GroupOffset, Import, MAX_SHARDS, NewTopic, PartitionId, SHARDS, Streams, Topic,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use crate::topics::streams;

/// The maximum size of a topic's *origin*: the SHA-256 that identifies the backup from which the topic is
/// restored. The catalog stores the origin.
const MAX_ORIGIN_BYTES: usize = 32;

/// Runs a handler in the runtime that serves topics.
pub async fn serve<Q, R: Send + 'static, F>(
    (caller, request): (Caller<'_>, Q),
    handler: impl FnOnce(Streams, Q) -> F,
) -> Result<Response<R>, Status>
where
    F: Future<Output = Result<R, Status>> + Send + 'static,
{
    let work = handler(streams(&caller)?, request);
    caller.run_in(&caller.cluster().node.runtime, work).await?.map(Response::new)
}

fn status_of(error: Error) -> Status {
    let text = format!("quorate: {error}");
    match error {
        Error::NoSuchTopic => Status::not_found(text),
        Error::TopicExists | Error::TopicIsBeingRestored => Status::already_exists(text),
        Error::Unreadable => Status::data_loss(text),
        Error::Full | Error::TooManyPartitions | Error::NoRoomForShards => Status::resource_exhausted(text),
        Error::Unavailable
        | Error::NotHere
        | Error::IndexDamaged
        | Error::Overloaded
        | Error::OutcomeUnknown => Status::unavailable(text),
        _ => Status::failed_precondition(text),
    }
}

fn invalid(why: impl std::fmt::Display) -> Status {
    Status::invalid_argument(format!("quorate: {why}"))
}

fn shard_number(shard: u32) -> Result<u8, Status> {
    u8::try_from(shard)
        .ok()
        .filter(|number| *number < MAX_SHARDS)
        .ok_or_else(|| invalid("there is no such shard"))
}

fn partition(topic: &Topic, index: u32) -> Result<(u8, PartitionId), Status> {
    topic.partition(index).ok_or_else(|| invalid("the topic has no such partition"))
}

async fn by_id(streams: &Streams, id: &[u8]) -> Result<Arc<Topic>, Status> {
    let uuid = id.try_into().map(u128::from_be_bytes).map_err(|_| invalid("a topic's id has 16 bytes"))?;
    let catalog = streams.catalog().await.map_err(status_of)?;
    catalog.by_uuid(uuid).cloned().ok_or_else(|| status_of(Error::NoSuchTopic))
}

pub async fn plan(streams: Streams, _: pb::TopicsPlanRequest) -> Result<pb::TopicsPlanResponse, Status> {
    let describe = |topic: &Arc<Topic>| {
        let partitions = (0..topic.partitions).filter_map(|index| topic.partition(index));
        let saved = pb::SavedTopic {
            id: Bytes::copy_from_slice(&topic.uuid().to_be_bytes()),
            shards: partitions.map(|(shard, _)| shard.into()).collect(),
            settings: settings::of_saved_topic(&topic.settings),
        };
        pb::SavedGroup { name: topic.name.clone(), kind: Some(pb::saved_group::Kind::Topic(saved)) }
    };
    let catalog = streams.catalog().await.map_err(status_of)?;
    let mut broker_settings = settings::of_cluster(&catalog, &streams.limits().await.map_err(status_of)?);
    broker_settings.extend(groups::save(&streams).await);
    let topics = catalog.topics().map(describe).collect();
    Ok(pb::TopicsPlanResponse { topics, shards: SHARDS.into(), broker_settings })
}

pub async fn save_offsets(
    streams: Streams,
    pb::OffsetsSaveRequest { topic_id, shard, from }: pb::OffsetsSaveRequest,
) -> Result<pb::OffsetsSaveResponse, Status> {
    let topic = by_id(&streams, &topic_id).await?;
    let (offsets, next) =
        streams.export_offsets(shard_number(shard)?, topic.id, from).await.map_err(status_of)?;
    let saved = |GroupOffset { group, partition, offset }| {
        let Offset { offset, leader_epoch, metadata } = offset;
        pb::SavedOffset { group, partition: partition.index, offset, leader_epoch, metadata }
    };
    Ok(pb::OffsetsSaveResponse {
        offsets: offsets.into_iter().map(saved).collect(),
        next: next.unwrap_or_default(),
    })
}

pub async fn save_range(
    streams: Streams,
    request: pb::RangeSaveRequest,
) -> Result<pb::RangeSaveResponse, Status> {
    let (shard, id) = partition(&*by_id(&streams, &request.topic_id).await?, request.partition)?;
    let Exported { import, segment, end_offset: partition_end } =
        streams.export(shard, id, request.offset).await.map_err(status_of)?;
    let Import { first_offset, end_offset, is_start, batches: data, .. } = import;
    let content = match segment {
        Some(blob) => pb::SavedContent { blob: Writer::whole(&blob), size: blob.size, ..Default::default() },
        None => pb::SavedContent { size: data.len() as u64, data, ..Default::default() },
    };
    Ok(pb::RangeSaveResponse {
        range: Some(pb::SavedRange { partition: id.index, first_offset, end_offset, start: is_start }),
        content: Some(content).filter(|content| content.size > 0),
        partition_end,
    })
}

pub async fn save_segment(
    streams: Streams,
    pb::SegmentSaveRequest { shard, blob }: pb::SegmentSaveRequest,
) -> Result<pb::SegmentSaveResponse, Status> {
    let blob: quorate_volumes::Blob = decode(blob)?;
    if blob.size > MAX_BATCH_BYTES as u64 {
        return Err(invalid("no segment is that large"));
    }
    let data = streams.export_segment(shard_number(shard)?, blob).await.map_err(status_of)?;
    Ok(pb::SegmentSaveResponse { data })
}

fn new_topic(name: String, saved: &pb::SavedTopic, catalog: &Catalog) -> Result<NewTopic, Status> {
    quorate_streams::check_topic_name(&name).map_err(invalid)?;
    let settings = settings::of_restored_topic(&saved.settings, catalog).map_err(invalid)?;
    match u32::try_from(saved.shards.len()) {
        Ok(partitions @ 1..) => Ok(NewTopic { name, partitions, settings }),
        _ => Err(invalid("a topic needs at least one partition")),
    }
}

fn group_offset(topic: &Topic, saved: pb::SavedOffset) -> Result<GroupOffset, Status> {
    let pb::SavedOffset { group, partition: index, offset, leader_epoch, metadata } = saved;
    if group.len() > MAX_GROUP_NAME_BYTES || metadata.len() > MAX_OFFSET_METADATA_BYTES {
        return Err(invalid("the name of a consumer group, or the metadata of an offset, is too long"));
    }
    let offset = Offset { offset, leader_epoch, metadata };
    Ok(GroupOffset { group, partition: partition(topic, index)?.1, offset })
}

/// Returns the topic that is being restored from the backup `origin`, or `None` if that restore has finished.
async fn target(streams: &Streams, name: &str, origin: &Bytes) -> Result<Option<Arc<Topic>>, Status> {
    let catalog = streams.catalog().await.map_err(status_of)?;
    match catalog.origin(name) == Some(origin) {
        true => Ok(catalog.unfinished(name).cloned()),
        false => Err(Status::not_found("quorate: the topic was deleted during its restore")),
    }
}

pub async fn restore(
    streams: Streams,
    request: pb::TopicRestoreRequest,
) -> Result<pb::TopicRestoreResponse, Status> {
    use pb::topic_restore_request::Step;
    let pb::TopicRestoreRequest { topic: name, origin, step, saved, offsets } = request;
    let step = Step::try_from(step).map_err(|_| invalid("unknown step"))?;
    if origin.len() > MAX_ORIGIN_BYTES {
        return Err(invalid("the origin is too long"));
    }
    let topic = match step {
        Step::Begin => {
            let catalog = streams.catalog().await.map_err(status_of)?;
            let mut topic = new_topic(name, &saved.unwrap_or_default(), &catalog)?;
            // The client warns of what is lowered.
            topic.settings.lower_promises(streams.replication_factor());
            streams.begin_restore(topic, origin).await.map_err(status_of)?
        }
        Step::BrokerSettings => {
            let others = groups::restore(&streams, saved.unwrap_or_default().settings).await?;
            settings::restore(&streams, others).await?;
            None
        }
        Step::GroupOffsets => {
            let finished =
                groups::restore_offsets(&streams, &name, &saved.unwrap_or_default().id, offsets).await?;
            return Ok(pb::TopicRestoreResponse { finished, ends: Vec::new() });
        }
        Step::Offsets | Step::Finish => target(&streams, &name, &origin).await?,
    };
    let mut response =
        pb::TopicRestoreResponse { finished: topic.is_none() || step == Step::Finish, ends: vec![] };
    let Some(topic) = topic else { return Ok(response) };
    match step {
        Step::Begin => {
            let bounds = streams.topic_bounds(&topic).await.map_err(status_of)?;
            response.ends = bounds.iter().map(|bounds| bounds.end_offset).collect();
        }
        Step::Offsets => {
            let offsets = offsets.into_iter().map(|it| group_offset(&topic, it)).collect::<Result<_, _>>()?;
            streams.import_offsets(&topic, offsets).await.map_err(status_of)?;
        }
        Step::BrokerSettings | Step::GroupOffsets => {}
        Step::Finish => streams.finish_restore(&topic).await.map_err(status_of)?,
    }
    Ok(response)
}

pub fn restore_range(
    caller: &Caller<'_>,
    parts: Parts<pb::RangeRestoreRequest>,
) -> Result<Answers<pb::RangeRestoreResponse>, ApiError> {
    let streams = streams(caller)?;
    let (answers, stream) = mpsc::channel(1);
    caller.cluster().node.runtime.spawn(async move { _ = answers.try_send(upload(&streams, parts).await) });
    Ok(ReceiverStream::new(stream))
}

/// Imports a range of records once all its bytes have arrived.
async fn upload(
    streams: &Streams,
    mut parts: Parts<pb::RangeRestoreRequest>,
) -> Result<pb::RangeRestoreResponse, Status> {
    let pb::RangeRestoreRequest { topic, origin, range, size, data } = next(&mut parts).await?;
    if size > MAX_BATCH_BYTES as u64 {
        return Err(invalid("no range of records is that large"));
    }
    let mut batches = BytesMut::from(data);
    while batches.len() < size as usize {
        batches.extend_from_slice(&next(&mut parts).await?.data);
    }
    if batches.len() > size as usize {
        return Err(invalid("more bytes were sent than the range has"));
    }
    if let Some(topic) = target(streams, &topic, &origin).await? {
        let pb::SavedRange { partition: index, first_offset, end_offset, start } = range.unwrap_or_default();
        let (shard, partition) = partition(&topic, index)?;
        let import =
            Import { partition, first_offset, end_offset, is_start: start, batches: batches.freeze() };
        streams.import(shard, import).await.map_err(status_of)?;
    }
    Ok(pb::RangeRestoreResponse {})
}
