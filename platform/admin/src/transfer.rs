//! What the handlers of backups and restores share.

use std::time::Duration;

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_protocol::codec::{Decode, Reader};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

pub type Answers<T> = ReceiverStream<Result<T, Status>>;

/// A transfer is aborted if its client reads or sends nothing for this long.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for the next part of an upload that is not complete.
pub async fn next<T>(parts: &mut Streaming<T>) -> Result<T, Status> {
    let part = timeout(STALL_TIMEOUT, parts.message()).await.map_err(|_| ApiError::DeadlineExceeded)??;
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
