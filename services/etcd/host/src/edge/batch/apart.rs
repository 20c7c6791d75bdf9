//! Runs a call in a task of its own, because it is large or has to wait.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_keyspace::LockWait;
use quorate_kv::Command;
use quorate_node::panics::contain_future;
use quorate_node::replica::conditions::Waited;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{Call, Reply, Rope, WHOLE_COPIES, copies, encode};
use crate::grpc::operation::{KvResponse, Read, written};
use crate::keyspace::KeyspaceReplica;
use quorate_etcd_memory::Reservation;

/// How often a delayed read checks whether its client has caught up with reading earlier answers.
const CONGESTION_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How often a waiting call checks whether its client has cancelled it.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub async fn read<R: Reply>(
    group: Arc<KeyspaceReplica>,
    call: Call<R>,
    read: Read,
    wait: LockWait,
    _counted: Arc<()>,
) {
    let Call { mut reply, deadline, principal } = call;
    while reply.is_congested() {
        if reply.is_cancelled() {
            return;
        }
        if Instant::now() >= deadline.at {
            let expired = group.read_result(Waited::Expired, deadline);
            return reply.send(expired.map(|()| Rope::default()).map_err(Status::from));
        }
        sleep(CONGESTION_CHECK_INTERVAL).await;
    }
    let mut reservation = Reservation::new(reply.memory(), copies(&read));
    let locks = (!read.is_serializable()).then_some(wait);
    let work = async move {
        quorate_budget::bulk_turn().await;
        Ok((read.answer_reserving(&principal, &group, locks, deadline, &mut reservation).await?, reservation))
    };
    answer(reply, work).await;
}

pub async fn write<R: Reply>(
    group: Arc<KeyspaceReplica>,
    call: Call<R>,
    command: Command,
    _counted: Arc<()>,
) {
    let Call { reply, deadline, principal } = call;
    let mut reservation = Reservation::new(reply.memory(), WHOLE_COPIES);
    let work = async move {
        group.reserve_response(&principal, &command, deadline, &mut reservation).await?;
        let applied = group.propose_by(&principal, &command, deadline).await?;
        Ok((written(group.answering(), applied)?, reservation))
    };
    answer(reply, work).await;
}

async fn answer(
    mut reply: impl Reply,
    work: impl Future<Output = Result<(KvResponse, Reservation), Status>>,
) {
    let mut work = pin!(work);
    while !reply.is_cancelled() {
        let Ok(outcome) = timeout(CANCEL_CHECK_INTERVAL, contain_future(&mut work)).await else { continue };
        let encoded =
            outcome.unwrap_or_else(|_| Err(ApiError::Panicked.into())).map(|(response, reservation)| {
                reply.reserve(reservation.into_charge());
                encode(response)
            });
        return reply.send(encoded);
    }
}
