//! `Produce`. Every batch is on the disks of a majority before it is acknowledged, so
//! `acks=1` means the same as `acks=all`.

use std::sync::Arc;

use bytes::Bytes;
use quorate_budget::{Budget, Lease};
use quorate_pool::panics::contain;
use quorate_streams::batch::Header;
use quorate_streams::is_internal_topic;
use quorate_streams::limits::MAX_BATCH_BYTES;
use quorate_streams::transaction::{Enlistment, Producer, Ticket};
use quorate_streams::{Append, Appended, Error, Topic};

use super::lookup::{Key, Topics, map_errors, on_accepted};
use super::{Call, Reply};
use crate::code::{Code, Refusal, report};
use crate::messages::Request as _;
use crate::messages::produce::{
    Request, RequestPartition, Response, ResponsePartition, ResponseRecordError, ResponseTopic,
};
use crate::records::{self, MAX_OPENED_BYTES, MAX_RECORD_ERRORS, Rejection};
use crate::rights::Right;

/// The first version of `Produce` whose clients understand the error code `TRANSACTION_ABORTABLE`.
const ABORTABLE_VERSION: i16 = 11;

/// From this version of `Produce` on, writing to a partition implicitly adds it to the transaction (KIP-890).
const ENLISTING_VERSION: i16 = 12;

/// Few batches grow by more than this factor when they are decompressed.
const USUAL_RATIO: usize = 16;

/// What has become of one batch.
type Outcome = (Result<Appended, Refusal>, Vec<ResponseRecordError>);

/// The memory by which `compression.type` has made batches outgrow the requests that are charged for them.
#[derive(Default)]
struct Growth {
    bytes: usize,
    leases: Vec<Lease>,
    /// Once a batch has found no room, the later ones are refused too, so that none overtakes it.
    is_exhausted: bool,
}

impl Growth {
    fn add(&mut self, call: &Call<'_>, bytes: usize) -> Result<(), Error> {
        if bytes == 0 {
            return Ok(());
        }
        self.bytes += bytes;
        let lease = call.service.budgets.requests.try_acquire(&call.peer.client, bytes).ok();
        let lease = lease.filter(|_| self.bytes <= MAX_BATCH_BYTES);
        self.is_exhausted = lease.is_none();
        self.leases.push(lease.ok_or(Error::Overloaded)?);
        Ok(())
    }
}

/// Returns the producer of a transactional batch.
fn writer_of(append: &Append) -> Option<Producer> {
    let header = Header::parse(&append.batch).filter(Header::is_transactional)?;
    Some(Producer { id: header.producer, epoch: header.producer_epoch })
}

/// Serves consecutive `Produce` requests of one connection together.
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
    let mut record_errors = Vec::new();
    let mut room = MAX_RECORD_ERRORS;
    let mut growth = Growth::default();
    for (call, request) in &requests {
        let first_of_request = appends.len();
        for topic in &request.topics {
            let found = match request.acks {
                _ if is_internal_topic(&topic.name) && known.catalog.topic(&topic.name).is_none() => {
                    Err(Code::INVALID_TOPIC_EXCEPTION)
                }
                -1..=1 => known.topic(Key::of(&topic.name, topic.topic_id), Right::Produce),
                _ => Err(Code::INVALID_REQUIRED_ACKS),
            };
            for partition in &topic.partitions {
                let admitted = call.admit(&known, found, partition, now_ms, &mut growth).await;
                record_errors.push(admitted.as_ref().err().map_or_else(Vec::new, |it| list(it, &mut room)));
                appends.push(admitted.map_err(|it| it.refusal));
            }
        }
        call.add_tickets(request, &mut appends[first_of_request..]).await;
    }
    let append = |appends| async { map_errors(streams.append(appends).await, Refusal::from) };
    let mut results = on_accepted(appends, append).await;
    first.check_duplicates(&known, &requests, &mut results).await;
    let mut results = results.into_iter().zip(record_errors);
    let mut reply = Reply::default();
    for (call, request) in &requests {
        let response = respond(request, &known, now_ms.unwrap_or(-1), &mut results);
        if request.acks != 0 {
            reply.pieces.extend(call.reply::<Request>(&response).pieces);
            continue;
        }
        // A producer with `acks=0` reads no response. As in Kafka, the connection is closed to tell it of a
        // failure.
        let has_error = response.topics.iter().flat_map(|it| &it.partitions).any(|it| it.error != Code::NONE);
        call.service.count(Request::API, has_error);
        reply.is_last |= has_error;
    }
    reply
}

/// Lists at most `room` bad records, and subtracts their number from it.
fn list(rejection: &Rejection, room: &mut usize) -> Vec<ResponseRecordError> {
    let listed = rejection.records.iter().take(*room);
    *room -= listed.len();
    listed.map(|&(batch_index, why)| ResponseRecordError { batch_index, message: Some(why.into()) }).collect()
}

fn respond(
    request: &Request,
    known: &Topics<'_>,
    now_ms: i64,
    results: &mut impl Iterator<Item = Outcome>,
) -> Response {
    let mut response = Response::default();
    for topic in &request.topics {
        let found = known.topic(Key::of(&topic.name, topic.topic_id), Right::Produce);
        let has_append_time = found.is_ok_and(|found| found.settings.has_append_time());
        let answer = |(partition, (result, record_errors)): (&RequestPartition, Outcome)| {
            let appended = result.as_ref().ok().copied();
            let (error, message) = report(result);
            ResponsePartition {
                index: partition.index,
                error,
                message,
                base_offset: appended.map_or(-1, |it| it.base_offset),
                log_start_offset: appended.map_or(-1, |it| it.start_offset),
                log_append_time_ms: if has_append_time && appended.is_some() { now_ms } else { -1 },
                record_errors,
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
        growth: &mut Growth,
    ) -> Result<(u8, Append), Rejection> {
        let (shard, partition) = known.partition(topic, requested.index)?;
        let topic = topic?;
        if self.rights.is_full(&topic.name) {
            return Err(Error::ApplicationFull.into());
        }
        // Most topics lack the setting, and are spared the look at the directory.
        if topic.settings.get("min.insync.replicas") != "1" {
            let checked = topic.settings.check_in_sync(self.service.streams.replication_factor());
            checked.map_err(|why| Refusal::new(Code::NOT_ENOUGH_REPLICAS, why))?;
        }
        // Clients do not retry this refusal, so it must not come from a stale catalog.
        if known.catalog.is_followed(topic.id) && self.service.streams.catalog().await?.is_followed(topic.id)
        {
            return Err(Error::TopicIsFollowed.into());
        }
        if growth.is_exhausted {
            return Err(Error::Overloaded.into());
        }
        let now_ms = now_ms?;
        let batch: Bytes = requested.records.0.first().cloned().unwrap_or_default();
        let sent_bytes = batch.len();
        let batch = match records::is_compressed(&batch) || topic.settings.codec().is_some_and(|it| it != 0) {
            true => self.admit_compressed(batch, topic, now_ms).await?,
            false => records::admit_within(batch, &topic.settings, now_ms, MAX_OPENED_BYTES)?
                .ok_or_else(records::too_large)?,
        };
        growth.add(self, batch.len().saturating_sub(sent_bytes))?;
        Ok((shard, Append { partition, batch, first_new_producer: topic.first_new_producer, ticket: None }))
    }

    /// Checks a batch that is compressed, or is to be. It gets the memory for the largest records only if it
    /// turns out to need it.
    async fn admit_compressed(
        &self,
        batch: Bytes,
        topic: &Arc<Topic>,
        now_ms: i64,
    ) -> Result<Bytes, Rejection> {
        let budgets = &self.service.budgets;
        let usual_bytes = (USUAL_RATIO * batch.len()).clamp(1 << 20, MAX_OPENED_BYTES / 8);
        for (budget, max_bytes) in [(&budgets.validation, usual_bytes), (&budgets.bulk, MAX_OPENED_BYTES)] {
            let batch = batch.clone();
            let topic = Arc::clone(topic);
            let admit = move || records::admit_within(batch, &topic.settings, now_ms, max_bytes);
            if let Some(admitted) = self.decompressing(budget, max_bytes, admit).await?? {
                return Ok(admitted);
            }
        }
        Err(records::too_large().into())
    }

    /// Gets the coordinator's permission (the ticket) for the transactional batches of a request and attaches
    /// it to them, or refuses them.
    async fn add_tickets(&self, request: &Request, appends: &mut [Result<(u8, Append), Refusal>]) {
        let transactional = || appends.iter().flatten().filter_map(|it| Some((writer_of(&it.1)?, it)));
        let Some((producer, _)) = transactional().next() else { return };
        let enlistment = Enlistment {
            id: request.transactional_id.clone().unwrap_or_default(),
            producer,
            shards: transactional().map(|(_, (shard, _))| *shard).collect(),
            partitions: transactional().map(|(_, (_, append))| append.partition).collect(),
        };
        let ticket = match transactional().all(|(writer, _)| writer == producer) {
            true => self.ticket_for_batches(enlistment).await,
            false => {
                Err(Refusal::new(Code::INVALID_RECORD, "the transactional batches have several producers"))
            }
        };
        for item in appends.iter_mut().filter(|item| item.as_ref().is_ok_and(|it| writer_of(&it.1).is_some()))
        {
            match &ticket {
                Ok(ticket) => item.iter_mut().for_each(|(_, append)| append.ticket = Some(ticket.clone())),
                Err(refusal) => *item = Err(refusal.clone()),
            }
        }
    }

    async fn ticket_for_batches(&self, enlistment: Enlistment) -> Result<Ticket, Refusal> {
        if enlistment.id.is_empty() {
            let message = "a request with transactional batches needs a transactional id";
            return Err(Refusal::new(Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, message));
        }
        self.check_transactional_id(&enlistment.id)?;
        let ticket = self.service.streams.enlist(enlistment, self.version() >= ENLISTING_VERSION).await;
        ticket.map_err(|error| match Code::of_group(error) {
            // Producers do not expect coordinator errors here, so they get a retriable code instead.
            Code::COORDINATOR_NOT_AVAILABLE
            | Code::NOT_COORDINATOR
            | Code::COORDINATOR_LOAD_IN_PROGRESS
            | Code::CONCURRENT_TRANSACTIONS => Refusal::new(Code::NOT_ENOUGH_REPLICAS, error.to_string()),
            Code::INVALID_TXN_STATE if self.version() >= ABORTABLE_VERSION => {
                Refusal::new(Code::TRANSACTION_ABORTABLE, error.to_string())
            }
            _ => error.into(),
        })
    }

    /// Runs `work` on a blocking thread, with memory from `budget`. `work` may decompress only one batch at a
    /// time, into at most `max_bytes`.
    pub(super) async fn decompressing<T: Send + 'static>(
        &self,
        budget: &Budget,
        max_bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let lease = budget.acquire(&self.peer.client, 2 * max_bytes).await;
        let lease = lease.map_err(|_| Error::Overloaded)?;
        let work = tokio::task::spawn_blocking(move || (contain(work), lease));
        work.await.map_err(|_| Error::Unavailable)?.0.map_err(|_| Error::MalformedBatch)
    }
}
