//! Reads, writes and trims the records of a topic.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_budget::{Client, Standing};
use quorate_kafka::Right;
use quorate_kafka::records::{self, MAX_OPENED_BYTES, Record};
use quorate_streams::batch;
use quorate_streams::{Append, Error, Fetched, PartitionId, Read, Topic};
use tonic::Status;

use super::{Call, invalid, only, partition, status_of};

/// The number of bytes of batches that a read fetches. It also limits the response, which ends with the first
/// record that reaches this total size.
const READ_BYTES: u32 = 1 << 20;

/// The estimated memory overhead of one record or record header.
const OVERHEAD_BYTES: usize = 64;

const MAX_WAIT_MS: u32 = 2_000;

/// A read position, as (shard number, (partition, offset)).
type Position = (u8, (PartitionId, i64));

pub(super) fn resolve(topic: &Topic, positions: &[pb::TopicPosition]) -> Result<Vec<Position>, Status> {
    let mut seen = BTreeSet::new();
    let one = |position: &pb::TopicPosition| match partition(topic, position.partition)? {
        (shard, id) if seen.insert(id) => Ok((shard, (id, position.offset))),
        _ => Err(invalid("the request names a partition more than once")),
    };
    positions.iter().map(one).collect()
}

fn to_message(partition: u32, record: &Record<'_>) -> pb::TopicRecord {
    let copy = |bytes: Option<&[u8]>| Bytes::copy_from_slice(bytes.unwrap_or_default());
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| pb::TopicHeader { name: copy(Some(name)), value: copy(*value) });
    pb::TopicRecord {
        partition,
        offset: record.offset,
        timestamp_ms: record.timestamp,
        key: copy(record.key),
        has_empty_key: record.key.is_some_and(<[u8]>::is_empty),
        value: copy(record.value),
        is_tombstone: record.value.is_none(),
        headers: headers.collect(),
    }
}

fn from_message(message: &pb::TopicRecord, timestamp: i64) -> Record<'_> {
    Record {
        offset: 0,
        timestamp,
        key: (message.has_empty_key || !message.key.is_empty()).then_some(&message.key[..]),
        value: (!message.is_tombstone).then_some(&message.value[..]),
        headers: message.headers.iter().map(|it| (&it.name[..], Some(&it.value[..]))).collect(),
    }
}

fn weight(record: &pb::TopicRecord) -> usize {
    let headers: usize =
        record.headers.iter().map(|it| OVERHEAD_BYTES + it.name.len() + it.value.len()).sum();
    OVERHEAD_BYTES + record.key.len() + record.value.len() + headers
}

/// Decodes the fetched batches into a response, until the response is full. Skips control batches, aborted
/// transactions, and records before the requested offset.
fn open(fetched: Vec<(Read, Fetched)>) -> Result<pb::TopicReadResponse, Status> {
    let mut response = pb::TopicReadResponse::default();
    let mut left = READ_BYTES as usize;
    for (Read { partition, offset, .. }, Fetched { batches, aborted, .. }) in fetched {
        let is_aborted = batch::aborted_by(&aborted);
        let earlier = response.records.len();
        let mut gap_end = None;
        for (header, batch) in batches.into_iter().flat_map(batch::split) {
            let visit = |record: Record<'_>| {
                if left > 0 && record.offset >= offset {
                    let message = to_message(partition.index, &record);
                    left = left.saturating_sub(weight(&message));
                    response.records.push(message);
                }
            };
            let is_hidden = header.is_control() || is_aborted(&header);
            match if is_hidden { Ok(()) } else { records::for_each(&batch, visit) } {
                Ok(()) if left > 0 => gap_end = Some(header.end_offset()),
                Err(why) if response.records.is_empty() => {
                    let place = format!("offset {} of partition {}", header.base_offset, partition.index);
                    return Err(Status::data_loss(format!(
                        "quorate: the batch at {place} cannot be opened: {why}"
                    )));
                }
                // The response is full, or this batch is malformed: return the records so far. A malformed
                // batch is reported by the read that begins at it.
                _ => return Ok(response),
            }
        }
        let gap_end = gap_end.filter(|_| response.records.len() == earlier);
        response
            .gap_ends
            .extend(gap_end.map(|offset| pb::TopicPosition { partition: partition.index, offset }));
    }
    Ok(response)
}

fn is_empty(fetched: &[(Read, Fetched)]) -> bool {
    fetched.iter().all(|(_, it)| it.batches.is_empty())
}

impl Call<'_> {
    /// Returns the batches at these positions. The failure of one partition is reported only if no other
    /// partition has batches.
    async fn fetch(&self, positions: &[Position]) -> Result<Vec<(Read, Fetched)>, Status> {
        let read = |&(shard, (partition, offset)): &Position| {
            (shard, Read { partition, offset, max_bytes: READ_BYTES, is_committed: true })
        };
        let reads = Vec::from_iter(positions.iter().map(read));
        let results = self.streams.fetch(reads.clone(), READ_BYTES).await;
        let mut all = Vec::new();
        let mut failure = None;
        for ((_, read), result) in reads.into_iter().zip(results) {
            match result {
                Ok(fetched) => all.push((read, fetched)),
                Err(error) => failure = failure.or(Some((read, error))),
            }
        }
        let Some((Read { partition, offset, .. }, error)) = failure.filter(|_| is_empty(&all)) else {
            return Ok(all);
        };
        let message = format!("quorate: offset {offset} of partition {}: {error}", partition.index);
        Err(Status::new(status_of(error).code(), message))
    }

    pub async fn read(&self, request: pb::TopicReadRequest) -> Result<pb::TopicReadResponse, Status> {
        let topic = self.topic(Right::Consume, &request.name).await?;
        let positions = resolve(&topic, &request.from)?;
        let mut batches = self.fetch(&positions).await?;
        // An open transaction begins right after a gap. Among several partitions, one can also be empty
        // because the others have used up the limit.
        if let ([_], [(read, Fetched { bounds, batches, .. })]) = (&positions[..], &batches[..])
            && batches.is_empty()
            && read.offset < bounds.stable_offset
        {
            let end = pb::TopicPosition { partition: read.partition.index, offset: bounds.stable_offset };
            return Ok(pb::TopicReadResponse { records: Vec::new(), gap_ends: vec![end] });
        }
        if is_empty(&batches) && request.wait_ms > 0 {
            let end = |(&(shard, (id, _)), (_, it)): (&Position, &(Read, Fetched))| {
                (shard, (id, it.bounds.end_offset))
            };
            let ends = positions.iter().zip(&batches).map(end).collect();
            self.streams.wait_for_records(ends, request.wait_ms.min(MAX_WAIT_MS).into()).await;
            batches = self.fetch(&positions).await?;
        }
        if is_empty(&batches) {
            return Ok(pb::TopicReadResponse::default());
        }
        // Batches are decompressed one at a time, on another thread and within the member's memory budget.
        let client = Client::default();
        client.set_standing(Standing::Known);
        let lease =
            super::kafka(&self.caller)?.decompression_budget().acquire(&client, 2 * MAX_OPENED_BYTES).await;
        let lease = lease.map_err(|_| status_of(Error::Overloaded))?;
        let opened = tokio::task::spawn_blocking(move || (open(batches), lease)).await;
        opened.map_err(|_| status_of(Error::Unavailable))?.0
    }

    /// Checks an uncompressed batch, and compresses it on another thread if its topic has a codec. The inner
    /// error says why the batch is refused.
    pub async fn admit_batch(
        &self,
        batch: Bytes,
        topic: &Topic,
        now_ms: i64,
    ) -> Result<Result<Bytes, String>, Status> {
        let bytes = 2 * batch.len();
        let settings = topic.settings.clone();
        let admit = move || records::admit(batch, &settings, now_ms).map_err(|refusal| refusal.message);
        if topic.settings.codec().is_none() {
            return Ok(admit());
        }
        let client = Client::default();
        client.set_standing(Standing::Known);
        let lease = super::kafka(&self.caller)?.decompression_budget().acquire(&client, bytes).await;
        let lease = lease.map_err(|_| status_of(Error::Overloaded))?;
        let admitted = tokio::task::spawn_blocking(move || (admit(), lease)).await;
        Ok(admitted.map_err(|_| status_of(Error::Unavailable))?.0)
    }

    pub async fn write(&self, request: pb::TopicWriteRequest) -> Result<pb::TopicWriteResponse, Status> {
        let topic = self.topic(Right::Produce, &request.name).await?;
        let (shard, partition) = partition(&topic, request.partition)?;
        if request.records.is_empty() {
            return Err(invalid("the request has no records"));
        }
        let now_ms = self.streams.volumes().stamp_ms().await.map_err(|error| status_of(error.into()))? as i64;
        let batch =
            records::build(&Vec::from_iter(request.records.iter().map(|it| from_message(it, now_ms))), None);
        let batch = self.admit_batch(batch, &topic, now_ms).await?.map_err(invalid)?;
        let append = Append { partition, batch, first_new_producer: topic.first_new_producer, ticket: None };
        let appended = only(self.streams.append(vec![(shard, append)]).await)?;
        Ok(pb::TopicWriteResponse { offset: appended.base_offset })
    }

    pub async fn trim(&self, request: pb::TopicTrimRequest) -> Result<pb::TopicTrimResponse, Status> {
        let topic = self.topic(Right::Manage, &request.name).await?;
        if !topic.settings.can_delete() {
            return Err(Status::failed_precondition(
                "quorate: records cannot be deleted, because the topic's cleanup.policy lacks `delete`",
            ));
        }
        let positions = resolve(&topic, &request.before)?;
        let results = self.run(|streams| async move { streams.trim(positions).await }).await?;
        let mut response = pb::TopicTrimResponse::default();
        for (pb::TopicPosition { partition, .. }, result) in request.before.into_iter().zip(results) {
            match result {
                Ok(offset) => response.starts.push(pb::TopicPosition { partition, offset }),
                Err(error) => response.failures.push(format!("partition {partition}: {error}")),
            }
        }
        Ok(response)
    }
}
