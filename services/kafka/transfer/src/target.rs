//! Uploads batches to the cluster. They travel as a stream, because one batch can exceed the largest request.

use std::time::Duration;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_client::Client;
use tokio::time::timeout;
use tonic::Status;

use crate::failure::{Failure, Result, of_call};

const PART_BYTES: usize = 256 << 10;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns one result for each range. `data` has the batches of all ranges.
pub async fn upload(
    client: &Client,
    ranges: Vec<pb::CopiedRange>,
    data: Bytes,
) -> Result<Vec<pb::CopyResult>> {
    let count = ranges.len();
    if count == 0 {
        return Ok(Vec::new());
    }
    let connection = client.connect().await.map_err(of_call)?;
    let exchange = async {
        let mut call = connection.converse(&pb::TopicCopyRequest { ranges, data: Bytes::new() }).await?;
        for part in data.chunks(PART_BYTES) {
            // If the member has ended the call, its response has the reason.
            if !call.send(&pb::TopicCopyRequest { ranges: Vec::new(), data: data.slice_ref(part) }).await {
                break;
            }
        }
        call.end_requests();
        let answer = call.next().await?.filter(|it| it.results.len() == count);
        // Dropping the call before its end would reset its stream, and members limit such resets.
        call.next().await?;
        answer.map(|it| it.results).ok_or_else(|| Status::internal("the answer is incomplete"))
    };
    let late = |_| Err(Status::deadline_exceeded("no answer came in time"));
    timeout(TIMEOUT, exchange).await.unwrap_or_else(late).map_err(|status| {
        // The member may be gone, or the login may have expired.
        client.start_over();
        Failure::transient(connection.refused(&status))
    })
}
