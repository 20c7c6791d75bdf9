//! The administration of topics and consumer groups. A caller needs the same [rights](Right) as over Kafka's
//! protocol.
//!
//! Creating a topic creates any missing shards; the calls here that only read do not. A call that reports on
//! many shards waits briefly for each shard, and lists the shards that do not answer. So the call stays
//! useful during an outage.

mod catalog;
mod follow;
mod groups;
mod lost;
mod records;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_admin::guards::is_forced;
use quorate_admin::transfer::{Answers, while_root};
use quorate_admin::{Caller, Service};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kafka::Right;
use quorate_kafka_host::KafkaService;
use quorate_kv::application::Resource;
use quorate_kv::{Auth, levels};
use quorate_streams::{Answer, Bounds, Error, PartitionId, Query, Streams, Topic};
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status, Streaming, async_trait};
pub use transactions::transact;

/// How long a call that reports on topics or consumer groups waits for one shard.
const SHARD_TIMEOUT: Duration = Duration::from_millis(1_500);

pub struct StreamsAdmin(pub Service);

/// A call that has passed the admission check.
struct Call<'s> {
    caller: Caller<'s>,
    streams: Streams,
    /// The users of the cluster when the call began.
    users: Arc<Auth>,
}

fn kafka(caller: &Caller<'_>) -> Result<Arc<KafkaService>, ApiError> {
    quorate_admin::service(caller.cluster())
}

pub(super) fn streams(caller: &Caller<'_>) -> Result<Streams, ApiError> {
    Ok(kafka(caller)?.streams.clone())
}

pub fn status_of(error: Error) -> Status {
    let code = match error {
        // Use the API's own errors, whose texts clients recognize.
        Error::OutcomeUnknown => return ApiError::Timeout.into(),
        Error::NotAllUpgraded => return ApiError::NeedsLevel6.into(),
        Error::NoSuchTopic | Error::NoSuchGroup => Code::NotFound,
        Error::TopicExists => Code::AlreadyExists,
        Error::OffsetOutOfRange => Code::OutOfRange,
        Error::Full
        | Error::Overloaded
        | Error::NoRoomForShards
        | Error::TooManyPartitions
        | Error::ApplicationFull
        | Error::ShareExceeded(_)
        | Error::PartitionQuotaExceeded => Code::ResourceExhausted,
        Error::Unavailable | Error::NotHere | Error::Unreadable | Error::IndexDamaged => Code::Unavailable,
        Error::Internal => Code::DataLoss,
        _ => Code::FailedPrecondition,
    };
    Status::new(code, format!("quorate: {error}"))
}

fn invalid(why: impl std::fmt::Display) -> Status {
    Status::invalid_argument(format!("quorate: {why}"))
}

/// Extracts the only result of a batch request that had a single item.
fn only<T>(mut results: Vec<Result<T, Error>>) -> Result<T, Status> {
    results.pop().unwrap_or(Err(Error::Internal)).map_err(status_of)
}

/// Returns the shard number and the id of the topic's partition `index`.
fn partition(topic: &Topic, index: u32) -> Result<(u8, PartitionId), Status> {
    let missing = || Status::not_found(format!("quorate: topic {} has no partition {index}", topic.name));
    topic.partition(index).ok_or_else(missing)
}

pub fn partitions(topic: &Topic) -> impl Iterator<Item = (u8, PartitionId)> {
    (0..topic.partitions).filter_map(|index| topic.partition(index))
}

/// Returns the start and end offsets of the `wanted` partitions, each given with its shard number. Omits
/// a partition if its shard does not answer in time.
pub async fn bounds(streams: &Streams, wanted: Vec<(u8, PartitionId)>) -> BTreeMap<PartitionId, Bounds> {
    let at_end = wanted.into_iter().map(|(shard, id)| (shard, (id, i64::MAX))).collect();
    counts(streams, at_end).await.into_iter().map(|((id, _), (bounds, _))| (id, bounds)).collect()
}

/// A partition, and an offset in it.
type Position = (PartitionId, i64);

/// Like [`bounds`], but also counts the records from each position on.
async fn counts(streams: &Streams, wanted: Vec<(u8, Position)>) -> BTreeMap<Position, (Bounds, u64)> {
    let mut by_shard: BTreeMap<u8, Vec<(u8, Position)>> = BTreeMap::new();
    wanted.into_iter().for_each(|item| by_shard.entry(item.0).or_default().push(item));
    let ask = |items: Vec<(u8, Position)>| async move {
        let results = timeout(SHARD_TIMEOUT, count_in_shard(streams, &items)).await.unwrap_or_default();
        Vec::from_iter(items.into_iter().zip(results).filter_map(|((_, at), it)| Some((at, it.ok()?))))
    };
    join_all(by_shard.into_values().map(ask)).await.into_iter().flatten().collect()
}

/// Counts for positions in one shard. The result is empty if the shard does not answer.
async fn count_in_shard(streams: &Streams, items: &[(u8, Position)]) -> Vec<Result<(Bounds, u64), Error>> {
    let query = match streams.volumes().host().level() >= levels::RECORD_COUNTS {
        true => Query::Counts(items.iter().map(|(_, at)| *at).collect()),
        false => Query::Bounds(items.iter().map(|(_, at)| at.0).collect()),
    };
    match streams.query(items[0].0, query).await {
        Ok(Answer::Counts(all)) => all,
        Ok(Answer::Bounds(all)) => {
            all.into_iter().zip(items).map(|(it, (_, at))| it.map(|it| (it, it.offsets_from(at.1)))).collect()
        }
        _ => Vec::new(),
    }
}

impl<'s> Call<'s> {
    fn new(caller: Caller<'s>) -> Result<Self, ApiError> {
        Ok(Call { users: quorate_admin::users(caller.cluster())?, streams: streams(&caller)?, caller })
    }

    fn check(&self, right: Right, name: &str) -> Result<(), ApiError> {
        let principal = self.caller.principal()?;
        self.users.access(principal)?;
        right.is_granted(&self.users, principal, name).then_some(()).ok_or(ApiError::PermissionDenied)
    }

    /// Like `check`, but returns false if permission is denied, so that a listing can omit the item. An
    /// outdated token is still an error, so that the client logs in again instead of seeing an empty list.
    fn has(&self, right: Right, name: &str) -> Result<bool, ApiError> {
        match self.check(right, name) {
            Err(ApiError::PermissionDenied) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Checks the caller's right to a topic, and then looks the topic up, linearizably.
    async fn topic(&self, right: Right, name: &str) -> Result<Arc<Topic>, Status> {
        self.check(right, name)?;
        if right == Right::Produce && self.users.applications().is_full(Resource::Topic, name) {
            return Err(ApiError::ApplicationFull.into());
        }
        let catalog = self.streams.catalog().await.map_err(status_of)?;
        let missing = || match catalog.unfinished(name) {
            Some(_) => Status::not_found(format!(
                "quorate: the restore of topic {name} is unfinished: repeat `quorate restore`, or give it up \
                 with `quorate topic delete`"
            )),
            None => Status::not_found(format!("quorate: topic {name:.249} does not exist")),
        };
        let topic = catalog.topic(name).cloned().ok_or_else(missing)?;
        if right == Right::Produce && catalog.is_followed(topic.id) {
            return Err(status_of(Error::TopicIsFollowed));
        }
        if right == Right::Produce {
            let checked = topic.settings.check_in_sync(self.streams.replication_factor());
            checked.map_err(|why| Status::failed_precondition(format!("quorate: {why}")))?;
        }
        Ok(topic)
    }

    /// Runs a change that has several steps. The change [continues](Caller::run_in) even if the client
    /// disconnects.
    async fn run<F>(&self, work: impl FnOnce(Streams) -> F) -> Result<F::Output, ApiError>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.caller.run_in(&self.caller.cluster().node.runtime, work(self.streams.clone())).await
    }
}

impl StreamsAdmin {
    fn admit<T: prost::Message + 'static>(&self, request: Request<T>) -> Result<(Call<'_>, T), ApiError> {
        let (caller, request) = self.0.admit(request)?;
        Ok((Call::new(caller)?, request))
    }
}

#[async_trait]
impl pb::streams_server::Streams for StreamsAdmin {
    async fn topic_create(
        &self,
        request: Request<pb::TopicCreateRequest>,
    ) -> Result<Response<pb::TopicCreateResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.create(request).await.map(Response::new)
    }

    async fn topic_list(
        &self,
        request: Request<pb::TopicListRequest>,
    ) -> Result<Response<pb::TopicListResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.list(request).await.map(Response::new)
    }

    async fn topic_get(
        &self,
        request: Request<pb::TopicGetRequest>,
    ) -> Result<Response<pb::TopicGetResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.get(request).await.map(Response::new)
    }

    async fn topic_set(
        &self,
        request: Request<pb::TopicSetRequest>,
    ) -> Result<Response<pb::TopicSetResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.set(request).await.map(Response::new)
    }

    async fn topic_trim(
        &self,
        request: Request<pb::TopicTrimRequest>,
    ) -> Result<Response<pb::TopicTrimResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.trim(request).await.map(Response::new)
    }

    async fn topic_delete(
        &self,
        request: Request<pb::TopicDeleteRequest>,
    ) -> Result<Response<pb::TopicDeleteResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.delete(request).await.map(Response::new)
    }

    async fn topic_read(
        &self,
        request: Request<pb::TopicReadRequest>,
    ) -> Result<Response<pb::TopicReadResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.read(request).await.map(Response::new)
    }

    async fn topic_write(
        &self,
        request: Request<pb::TopicWriteRequest>,
    ) -> Result<Response<pb::TopicWriteResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.write(request).await.map(Response::new)
    }

    async fn topic_losses(
        &self,
        request: Request<pb::TopicLossesRequest>,
    ) -> Result<Response<pb::TopicLossesResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.losses(request).await.map(Response::new)
    }

    async fn consumer_group_list(
        &self,
        request: Request<pb::ConsumerGroupListRequest>,
    ) -> Result<Response<pb::ConsumerGroupListResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.groups(request).await.map(Response::new)
    }

    async fn consumer_group_delete(
        &self,
        request: Request<pb::ConsumerGroupDeleteRequest>,
    ) -> Result<Response<pb::ConsumerGroupDeleteResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.delete_group(request).await.map(Response::new)
    }

    async fn consumer_group_reset(
        &self,
        request: Request<pb::ConsumerGroupResetRequest>,
    ) -> Result<Response<pb::ConsumerGroupResetResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.reset_group(request).await.map(Response::new)
    }

    async fn topic_follow(
        &self,
        request: Request<pb::TopicFollowRequest>,
    ) -> Result<Response<pb::TopicFollowResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.follow(request).await.map(Response::new)
    }

    async fn topic_follow_status(
        &self,
        request: Request<pb::TopicFollowStatusRequest>,
    ) -> Result<Response<pb::TopicFollowStatusResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.follow_status(request).await.map(Response::new)
    }

    async fn consumer_group_copy(
        &self,
        request: Request<pb::ConsumerGroupCopyRequest>,
    ) -> Result<Response<pb::ConsumerGroupCopyResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.copy_group(request).await.map(Response::new)
    }

    async fn topic_unfollow(
        &self,
        request: Request<pb::TopicUnfollowRequest>,
    ) -> Result<Response<pb::TopicUnfollowResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.unfollow(request).await.map(Response::new)
    }

    type TopicCopyStream = Answers<pb::TopicCopyResponse>;

    async fn topic_copy(
        &self,
        request: Request<Streaming<pb::TopicCopyRequest>>,
    ) -> Result<Response<Self::TopicCopyStream>, Status> {
        let (caller, parts) = self.0.admit_stream(request)?;
        let parts = while_root(&caller, parts)?;
        Ok(Response::new(Call::new(caller)?.copy(parts)?))
    }

    async fn offsets_rewind(
        &self,
        request: Request<pb::OffsetsRewindRequest>,
    ) -> Result<Response<pb::OffsetsRewindResponse>, Status> {
        let (call, request) = self.admit(request)?;
        call.rewind(request).await.map(Response::new)
    }

    async fn shards_reset(
        &self,
        request: Request<pb::ShardsResetRequest>,
    ) -> Result<Response<pb::ShardsResetResponse>, Status> {
        let is_forced = is_forced(&request);
        let (call, request) = self.admit(request)?;
        call.reset_lost(request, is_forced).await.map(Response::new)
    }
}
