//! Streams a bucket's blobs out during a backup, and back in during a restore. Each transfer is a task in the
//! object store's async runtime, and holds a few blocks in memory at a time.

use std::sync::Arc;

use quorate_admin::transfer::{Answers, Parts, STALL_TIMEOUT, decode, next};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_files::{Blob, Content, Error, Import};
use quorate_protocol::codec::Writer;
use quorate_s3_host::S3Service;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::files::status_of;

pub fn save(store: Arc<S3Service>, request: pb::BlobSaveRequest) -> Answers<pb::BlobSaveResponse> {
    let (answers, stream) = mpsc::channel(1);
    store.runtime.clone().spawn(async move {
        if let Err(status) = download(&store, request, &answers).await {
            _ = timeout(STALL_TIMEOUT, answers.send(Err(status))).await;
        }
    });
    ReceiverStream::new(stream)
}

async fn download(
    store: &S3Service,
    request: pb::BlobSaveRequest,
    answers: &Sender<Result<pb::BlobSaveResponse, Status>>,
) -> Result<(), Status> {
    let blob: Blob = decode(request.blob)?;
    let bucket = store.files.bucket(&request.bucket).await.map_err(status_of)?;
    let mut download = bucket.download(&Content::Blob(blob), 0..blob.size);
    // `Unreadable` means that no member could supply a block. `DataLoss` tells the client to skip this blob.
    let failed = |error| match error {
        Error::Unreadable => Status::data_loss(format!("quorate: {error}")),
        error => status_of(error),
    };
    while let Some(data) = download.next().await.map_err(failed)? {
        let sent = timeout(STALL_TIMEOUT, answers.send(Ok(pb::BlobSaveResponse { data }))).await;
        sent.ok().and_then(Result::ok).ok_or(ApiError::DeadlineExceeded)?;
    }
    Ok(())
}

pub async fn missing(
    store: Arc<S3Service>,
    request: pb::BlobsMissingRequest,
) -> Result<pb::BlobsMissingResponse, Status> {
    let mut blobs: Vec<Blob> = request.blobs.into_iter().map(decode).collect::<Result<_, _>>()?;
    blobs.sort_unstable();
    blobs.dedup();
    let mut bucket = store.files.bucket(&request.bucket).await.map_err(status_of)?;
    let missing = bucket.unrestored(blobs.iter().map(|blob| blob.id).collect()).await.map_err(status_of)?;
    blobs.retain(|blob| missing.binary_search(&blob.id).is_ok());
    Ok(pb::BlobsMissingResponse { blobs: blobs.iter().map(Writer::whole).collect() })
}

pub fn restore(
    store: Arc<S3Service>,
    parts: Parts<pb::BlobRestoreRequest>,
) -> Answers<pb::BlobRestoreResponse> {
    let (answers, stream) = mpsc::channel(1);
    store.runtime.clone().spawn(async move { _ = answers.try_send(upload(&store, parts).await) });
    ReceiverStream::new(stream)
}

/// Stores a blob. The blob is committed only once all its bytes have arrived. Until then the client can
/// abandon the upload.
async fn upload(
    store: &S3Service,
    mut parts: Parts<pb::BlobRestoreRequest>,
) -> Result<pb::BlobRestoreResponse, Status> {
    let pb::BlobRestoreRequest { bucket, origin, blob, mut data } = next(&mut parts).await?;
    let saved: Blob = decode(blob)?;
    let mut writer = store.files.bucket(&bucket).await.map_err(status_of)?.writer(saved.size);
    let mut left = saved.size;
    loop {
        let too_long = || Status::invalid_argument("quorate: more bytes were sent than the blob has");
        left = left.checked_sub(data.len() as u64).ok_or_else(too_long)?;
        writer.write(&data).await.map_err(status_of)?;
        if left == 0 {
            break;
        }
        data = next(&mut parts).await?.data;
    }
    let (mut bucket, blob) = writer.finish_part().await.map_err(status_of)?;
    bucket.import(origin, Import::Blob { saved: saved.id, blob }).await.map_err(status_of)?;
    Ok(pb::BlobRestoreResponse {})
}
