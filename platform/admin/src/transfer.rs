//! What the handlers of backups and restores share.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_protocol::codec::{Decode, Reader};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

use crate::{Caller, users};

pub type Answers<T> = ReceiverStream<Result<T, Status>>;

/// The messages of a transfer, from [`while_root`].
pub type Parts<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// A transfer is aborted if its client reads or sends nothing for this long.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Passes on each part only if the caller still has the role `root`. A client can make a transfer last for
/// days.
pub fn while_root<T>(
    caller: &Caller<'_>,
    parts: impl Stream<Item = Result<T, Status>> + Send + 'static,
) -> Result<Parts<T>, ApiError> {
    let cluster = Arc::clone(caller.cluster());
    let principal = caller.principal()?.clone();
    Ok(Box::pin(parts.map(move |part| {
        users(&cluster)?.check_root(&principal).map_err(ApiError::from)?;
        part
    })))
}

/// Waits for the next part of an upload that is not complete.
pub async fn next<T>(parts: &mut Parts<T>) -> Result<T, Status> {
    let part = timeout(STALL_TIMEOUT, parts.try_next()).await.map_err(|_| ApiError::DeadlineExceeded)??;
    part.ok_or_else(|| Status::invalid_argument("quorate: fewer bytes were sent than announced"))
}

pub fn decode<T: Decode>(bytes: Bytes) -> Result<T, Status> {
    Reader::whole(bytes).map_err(|error| {
        Status::invalid_argument(format!(
            "quorate: the backup is damaged, or of a later release: {}",
            error.0
        ))
    })
}
