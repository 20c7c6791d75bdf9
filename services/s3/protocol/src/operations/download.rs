//! The response body of a GetObject.
//!
//! While the member has memory to spare, a download reads several blocks ahead. When memory is short, a
//! download holds one small piece at a time, and reads the next piece only when the connection has written
//! the previous one. That way, the same memory serves thousands of slow clients instead of a hundred.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use quorate_files::{Bucket, Object, Options};
use quorate_s3_encryption::{Cipher, Download, Error};
use s3s::{Body, S3Error, S3Result};
use tokio::sync::Semaphore;

use super::permit::Permit;
use crate::admission::{SMALL_BYTES, Ticket, guarded};
use crate::error::OrS3;

/// The number of bytes that a download reads at a time while memory is short.
const PIECE_BYTES: u32 = 128 << 10;

/// The allowance for the bytes that TLS buffers while a piece is being written to the connection.
const TLS_BYTES: usize = 64 << 10;

struct Pieces {
    download: Download,
    ticket: Ticket,
    /// A semaphore that limits the download to one piece at a time. It is set only if memory is short.
    turn: Option<Arc<Semaphore>>,
}

impl Pieces {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let turn = match &self.turn {
            Some(turn) => Arc::clone(turn).acquire_owned().await.ok(),
            None => None,
        };
        Ok(self.download.next().await?.map(|piece| guarded(piece, (self.ticket.clone(), turn))))
    }
}

/// Returns the body of a download. Waits for the first bytes, so that an unreadable object yields an error
/// status, not the status 200 with a truncated body.
pub async fn body(
    bucket: &Bucket,
    object: &Object,
    cipher: Option<Cipher>,
    range: Range<u64>,
    options: &Options,
    ticket: &Ticket,
    permit: impl FnOnce() -> Permit,
) -> S3Result<Body> {
    let length = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
    let margin = if cipher.is_some() { Download::MARGIN_BYTES } else { 0 };
    let mut download = Download::new(bucket, object, cipher, range);
    if length <= SMALL_BYTES {
        // Copy the bytes. They are a slice of a larger buffer that was read to verify a checksum, and the
        // slice would keep that whole buffer alive.
        let mut bytes = Vec::with_capacity(length);
        while let Some(piece) = download.next().await.or_s3()? {
            bytes.extend_from_slice(&piece);
        }
        return Ok(bytes.into());
    }
    // Reserve memory for the blocks that are read at a time, plus one that the connection is still writing.
    let ahead = length.min((options.read_blocks + 1) * options.block_bytes as usize);
    let overhead = margin + object.content.blobs().len() * Download::PART_BYTES;
    let mut turn = None;
    if !ticket.hold_spare_blocks(overhead + ahead) {
        ticket.hold_blocks(overhead + PIECE_BYTES as usize + TLS_BYTES).await?;
        download = download.in_pieces(PIECE_BYTES);
        turn = Some(Arc::new(Semaphore::new(1)));
    }
    let mut pieces = Pieces { download, ticket: ticket.clone(), turn };
    let first = pieces.next().await.or_s3()?.unwrap_or_default();
    if first.len() == length {
        return Ok(first.into());
    }
    let rest = stream::try_unfold((pieces, permit()), |(mut pieces, permit)| async move {
        let Some(piece) = pieces.next().await.or_s3()? else { return Ok(None) };
        permit.check().await?;
        Ok::<_, S3Error>(Some((piece, (pieces, permit))))
    });
    Ok(Body::http_body_unsync(StreamBody::new(stream::iter([Ok(first)]).chain(rest).map_ok(Frame::data))))
}
