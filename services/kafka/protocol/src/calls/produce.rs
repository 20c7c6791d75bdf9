//! `Produce` and `InitProducerId`. Every batch is on the disks of a majority before it is acknowledged, so
//! `acks=1` means the same as `acks=all`.

use std::sync::Arc;

use bytes::Bytes;
use quorate_streams::{Append, Appended, Error, Topic};

use super::lookup::{Key, Topics, map_errors, on_accepted};
use super::{Call, Reply};
use crate::code::{Code, Refusal, report};
use crate::messages::produce::{Request, RequestPartition, Response, ResponsePartition, ResponseTopic};
use crate::messages::{Request as _, init_producer_id};
use crate::records::{self, MAX_OPENED_BYTES};
use crate::rights::Right;

/// Serves consecutive requests of one connection together.
pub(super) async fn serve(requests: Vec<(Call<'_>, Request)>) -> Reply {
    let Some((first, _)) = requests.first() else { return Reply::default() };
    let streams = &first.service.streams;
    let topics = || requests.iter().flat_map(|(_, request)| &request.topics);
    let named =
        topics().flat_map(|it| it.partitions.iter().map(|at| (Key::of(&it.name, it.topic_id), at.index)));
    let known = first.topics_with(named.collect()).await;
    let now_ms = match streams.has_shards() && first.rights.is_known() {
        true => streams.volumes().stamp_ms().await.map(|ms| ms as i64).map_err(Error::from),
        false => Err(Error::Unavailable),
    };
    let mut appends = Vec::new();
    for (call, request) in &requests {
        for topic in &request.topics {
            let found = match request.acks {
                -1..=1 => known.topic(Key::of(&topic.name, topic.topic_id), Right::Produce),
                _ => Err(Code::INVALID_REQUIRED_ACKS),
            };
            for partition in &topic.partitions {
                appends.push(call.admit(&known, found, partition, now_ms).await);
            }
        }
    }
    let append = |appends| async { map_errors(streams.append(appends).await, Refusal::from) };
    let mut results = on_accepted(appends, append).await.into_iter();
    let mut reply = Reply::default();
    for (call, request) in &requests {
        let response = respond(request, &known, now_ms.unwrap_or(-1), &mut results);
        if request.acks != 0 {
            reply.pieces.extend(call.reply::<Request>(&response).pieces);
            continue;
        }
        // Such a producer reads no response. As in Kafka, it learns of a failure by the end of the
        // connection.
        let has_error = response.topics.iter().flat_map(|it| &it.partitions).any(|it| it.error != Code::NONE);
        call.service.count(Request::API, has_error);
        reply.is_last |= has_error;
    }
    reply
}

fn respond(
    request: &Request,
    known: &Topics<'_>,
    now_ms: i64,
    results: &mut impl Iterator<Item = Result<Appended, Refusal>>,
) -> Response {
    let mut response = Response::default();
    for topic in &request.topics {
        let found = known.topic(Key::of(&topic.name, topic.topic_id), Right::Produce);
        let has_append_time = found.is_ok_and(|found| found.settings.has_append_time());
        let answer = |(partition, result): (&RequestPartition, Result<Appended, Refusal>)| {
            let appended = result.as_ref().ok().copied();
            let (error, message) = report(result);
            ResponsePartition {
                index: partition.index,
                error,
                message,
                base_offset: appended.map_or(-1, |it| it.base_offset),
                log_start_offset: appended.map_or(-1, |it| it.start_offset),
                log_append_time_ms: if has_append_time && appended.is_some() { now_ms } else { -1 },
                record_errors: Vec::new(),
            }
        };
        let partitions = topic.partitions.iter().zip(&mut *results).map(answer).collect();
        response.topics.push(ResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions,
        });
    }
    response
}

impl Call<'_> {
    async fn admit(
        &self,
        known: &Topics<'_>,
        topic: Result<&Arc<Topic>, Code>,
        requested: &RequestPartition,
        now_ms: Result<i64, Error>,
    ) -> Result<(u8, Append), Refusal> {
        let (shard, partition) = known.partition(topic, requested.index)?;
        let topic = topic?;
        let now_ms = now_ms?;
        let batch: Bytes = requested.records.0.first().cloned().unwrap_or_default();
        let batch = match records::is_compressed(&batch) {
            true => {
                let topic = Arc::clone(topic);
                self.decompressing(move || records::admit(batch, &topic.settings, now_ms)).await??
            }
            false => records::admit(batch, &topic.settings, now_ms)?,
        };
        Ok((shard, Append { partition, batch, first_new_producer: topic.first_new_producer }))
    }

    /// Runs work that decompresses batches one at a time, on another thread and within the member's budget.
    pub(super) async fn decompressing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let lease = self.service.memory.blocks.acquire(&self.peer.client, 2 * MAX_OPENED_BYTES).await;
        let lease = lease.map_err(|_| Error::Overloaded)?;
        let work = tokio::task::spawn_blocking(move || (work(), lease));
        work.await.map(|(result, _)| result).map_err(|_| Error::Unavailable)
    }

    /// An idempotent producer always gets a new id, also if it asks for a new epoch of its old one.
    pub(super) async fn init_producer_id(
        &self,
        request: init_producer_id::Request,
    ) -> init_producer_id::Response {
        let id = match request.transactional_id {
            _ if !self.rights.is_known() => Err(Code::CLUSTER_AUTHORIZATION_FAILED),
            Some(_) => Err(Code::INVALID_REQUEST),
            None => self.service.streams.new_producer().await.map_err(|_| Code::COORDINATOR_LOAD_IN_PROGRESS),
        };
        match id {
            Ok(producer_id) => init_producer_id::Response { producer_id, ..Default::default() },
            Err(error) => init_producer_id::Response { error, producer_epoch: -1, ..Default::default() },
        }
    }
}
