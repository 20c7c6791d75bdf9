//! etcd's KV service: ranges, writes, transactions and compaction.

use std::pin::Pin;
use std::sync::Arc;

use quorate_api::ApiError;
use quorate_api::proto::etcdserverpb as pb;
use quorate_keyspace::LockWait;
use quorate_kv::{Command, validate};
use tokio_stream::Stream;
use tonic::{Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use super::consistency::{Consistency, Served};
use super::guards::is_forced;
use super::operation::{KvRequest, KvResponse, Operation, Read, mismatched, written};
use quorate_etcd_memory::{CallMemory, Reservation};

/// The approximate size of the key-value pairs in one message of a streamed range.
const CHUNK_BYTES: usize = 1 << 20;

impl Caller<'_> {
    async fn serve(
        &self,
        operation: Operation,
        consistency: Option<Consistency>,
        memory: Option<CallMemory>,
        is_forced: bool,
    ) -> Result<Answered, Status> {
        let group = self.as_node();
        let deadline = self.deadline();
        let memory = memory.unwrap_or_else(|| CallMemory::alone(&group.memory));
        let mut reservation = Reservation::new(Arc::clone(&memory.client), memory.response_copies);
        let answered = match operation {
            Operation::Read(read) => {
                let (served, may_be_old) = self.prepare(&read, consistency).await?;
                if may_be_old || matches!(consistency, Some(Consistency::Bounded(_))) {
                    group.check_stale_read()?;
                }
                group.check_not_moved(is_forced || may_be_old)?;
                let locks = (!may_be_old).then(LockWait::default);
                (
                    read.answer_reserving(self.principal()?, group, locks, deadline, &mut reservation)
                        .await?,
                    served,
                )
            }
            // Consistency levels do not apply to writes.
            Operation::Write(command) => {
                group.reserve_response(self.principal()?, &command, deadline, &mut reservation).await?;
                let applied = self.propose(&command).await?;
                (written(self.answering(), applied)?, None)
            }
        };
        memory.keep(reservation.into_charge());
        Ok(answered)
    }

    /// Waits until the state is current enough for a read. Also returns true if the read may be stale, so
    /// that it need not wait for transactions across keyspaces.
    async fn prepare(
        &self,
        read: &Read,
        consistency: Option<Consistency>,
    ) -> Result<(Option<Served>, bool), Status> {
        if let Some(consistency) = consistency {
            let may_be_old = matches!(consistency, Consistency::Session(_) | Consistency::Any);
            return Ok((Some(self.reach(consistency).await?), may_be_old));
        }
        if !read.is_serializable() {
            self.confirm_read().await?;
        }
        Ok((None, read.is_serializable()))
    }
}

/// A response, and the consistency with which it was served. The consistency is `None` unless the client
/// requested one.
type Answered = (KvResponse, Option<Served>);

impl Service {
    async fn call<T: KvRequest>(&self, request: Request<T>) -> Result<Answered, Status> {
        let consistency = Consistency::of(request.metadata().as_ref())?;
        let memory = request.extensions().get().cloned();
        let is_forced = is_forced(&request);
        let (mut caller, request) = self.admit(request)?;
        let operation = request.operation(caller.as_node())?;
        caller.admit_copy(is_forced && matches!(operation, Operation::Write(_))).await?;
        caller.serve(operation, consistency, memory, is_forced).await
    }
}

fn respond<T>(message: T, served: Option<Served>) -> Result<Response<T>, Status> {
    let mut response = Response::new(message);
    served.into_iter().for_each(|served| served.mark(&mut response));
    Ok(response)
}

#[async_trait]
impl pb::kv_server::Kv for Service {
    type RangeStreamStream = Pin<Box<dyn Stream<Item = Result<pb::RangeStreamResponse, Status>> + Send>>;

    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        match self.call(request).await? {
            (KvResponse::Range(message), served) => respond(message, served),
            _ => Err(mismatched()),
        }
    }

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let consistency = Consistency::of(request.metadata().as_ref())?;
        let memory = request.extensions().get().cloned();
        let (caller, request) = self.admit_stream(request)?;
        if request.sort_order != 0 || request.sort_target != 0 {
            return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
        }
        let bounds = [
            request.min_mod_revision,
            request.max_mod_revision,
            request.min_create_revision,
            request.max_create_revision,
        ];
        if bounds.iter().any(|&bound| bound != 0) {
            return Err(Status::unimplemented("RangeStream does not support revision filters"));
        }
        match caller.serve(request.operation(caller.as_node())?, consistency, memory, false).await? {
            (KvResponse::Range(answer), served) => {
                let messages: Self::RangeStreamStream =
                    Box::pin(tokio_stream::iter(chunks(answer).into_iter().map(Ok)));
                respond(messages, served)
            }
            _ => Err(mismatched()),
        }
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        match self.call(request).await? {
            (KvResponse::Put(message), served) => respond(message, served),
            _ => Err(mismatched()),
        }
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        match self.call(request).await? {
            (KvResponse::DeleteRange(message), served) => respond(message, served),
            _ => Err(mismatched()),
        }
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        match self.call(request).await? {
            (KvResponse::Txn(message), served) => respond(message, served),
            _ => Err(mismatched()),
        }
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        let pb::CompactionRequest { revision, physical } = request;
        let command = Command::Compact { revision };
        validate(&command, caller.config().max_txn_ops).map_err(ApiError::from)?;
        let applied = caller.propose(&command).await?;
        applied.outcome.map_err(ApiError::from)?;
        if physical {
            let is_finished = || caller.state().meta().finished_compaction >= revision;
            caller.wait_until(caller.last_deadline(), is_finished).await?;
        }
        Ok(Response::new(pb::CompactionResponse {
            header: Some(caller.answering().header(applied.revision)),
        }))
    }
}

/// Splits the answer to a range into messages. Only the last message carries `header`, `count` and `more`.
fn chunks(answer: pb::RangeResponse) -> Vec<pb::RangeStreamResponse> {
    let pb::RangeResponse { header, kvs, more, count } = answer;
    let mut parts = vec![pb::RangeResponse::default()];
    let mut bytes = 0;
    for kv in kvs {
        let size = kv.key.len() + kv.value.len();
        if bytes > 0 && bytes + size > CHUNK_BYTES {
            parts.push(pb::RangeResponse::default());
            bytes = 0;
        }
        bytes += size;
        let last = parts.len() - 1;
        parts[last].kvs.push(kv);
    }
    let last = parts.len() - 1;
    (parts[last].header, parts[last].more, parts[last].count) = (header, more, count);
    parts.into_iter().map(|part| pb::RangeStreamResponse { range_response: Some(part) }).collect()
}
