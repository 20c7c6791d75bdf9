//! Lists, reads, writes and deletes objects for the console, with the rights of the cluster's `root`.
//!
//! Objects are sent only inside API messages: no URL on the client port serves an object directly. So a
//! browser can never load an object as a web page, whose scripts would run with the console's origin. A call
//! holds a few blocks at most, and reserves their memory from the same budget as S3's requests.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Iter};
use quorate_admin::{Service, users};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_budget::{Client, Lease, Memory, Standing};
use quorate_files::{Attributes, Bucket, Condition, Delete, Error, List, NewObject, Operation};
use quorate_files::{MAX_KEY_BYTES, MAX_PAGE};

use quorate_s3::{Download, ETagHasher, EncryptionError, MAX_PUT_BYTES, Writer};
use quorate_s3_host::S3Service;
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::versions::{self, describe, parse_version};
use super::{check_bucket_name, in_object_store, status_of};

/// The maximum number of bytes that one read returns.
const READ_BYTES: u64 = 1 << 20;

/// An upload is aborted if its client sends nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

const MAX_CONTENT_TYPE_BYTES: usize = 256;

pub struct Objects(pub Service);

type Parts = Streaming<pb::ObjectPutRequest>;

async fn open(store: &S3Service, name: &str) -> Result<Bucket, Status> {
    check_bucket_name(name)?;
    store.files.bucket(name).await.map_err(status_of)
}

async fn lease(memory: &Memory, bytes: u64) -> Result<Lease, Status> {
    let client = Client::default();
    client.set_standing(Standing::Known);
    let lease = memory.blocks.acquire(&client, bytes as usize).await;
    lease.map_err(|error| Status::resource_exhausted(format!("quorate: {error}")))
}

fn failure(error: EncryptionError) -> Status {
    match error {
        EncryptionError::Files(error) => status_of(error),
        EncryptionError::Damaged => Status::data_loss(format!("quorate: {error}")),
        error => Status::failed_precondition(format!("quorate: {error}")),
    }
}

async fn list(
    store: Arc<S3Service>,
    request: pb::ObjectListRequest,
) -> Result<pb::ObjectListResponse, Status> {
    let pb::ObjectListRequest { bucket, prefix, after, limit } = request;
    let limit = if limit == 0 { MAX_PAGE } else { limit };
    let list = List { prefix, delimiter: "/".into(), after, limit, ..List::default() };
    let page = open(&store, &bucket).await?.objects(list).await.map_err(status_of)?;
    Ok(pb::ObjectListResponse {
        objects: page.entries.into_iter().map(|(key, summary)| describe(key, summary)).collect(),
        folders: page.folders,
        next: page.next.map(|(after, _)| after).unwrap_or_default(),
    })
}

async fn list_versions(
    store: Arc<S3Service>,
    request: pb::ObjectVersionListRequest,
) -> Result<pb::ObjectVersionListResponse, Status> {
    let bucket = open(&store, &request.bucket).await?;
    versions::list(bucket, request).await
}

async fn head(
    store: Arc<S3Service>,
    pb::ObjectHeadRequest { bucket, key, version }: pb::ObjectHeadRequest,
) -> Result<pb::ObjectHeadResponse, Status> {
    let version = parse_version(&version)?;
    let object = open(&store, &bucket).await?.object(&key, version).await.map_err(status_of)?;
    Ok(versions::metadata(key, object))
}

async fn read(
    store: Arc<S3Service>,
    memory: Memory,
    pb::ObjectReadRequest { bucket, key, offset, etag }: pb::ObjectReadRequest,
    version: String,
) -> Result<pb::ObjectReadResponse, Status> {
    let version = parse_version(&version)?;
    let mut bucket = open(&store, &bucket).await?;
    let object = bucket.object(&key, version).await.map_err(status_of)?;
    if object.summary.is_delete_marker {
        return Err(status_of(Error::NoSuchKey));
    }
    if !etag.is_empty() && etag != object.summary.etag {
        return Err(Status::failed_precondition("quorate: the object was replaced while it was read"));
    }
    // Reserve twice the size: once for the answer, and once for the blocks that are copied into the answer.
    let _lease = lease(&memory, 2 * READ_BYTES.min(object.summary.size)).await?;
    let cipher = store.s3.encryption().open(&mut bucket, &object.attributes).await.map_err(failure)?;
    let mut download = Download::new(&bucket, &object, cipher, offset..offset.saturating_add(READ_BYTES));
    let mut data = Vec::new();
    while let Some(piece) = download.next().await.map_err(failure)? {
        data.extend_from_slice(&piece);
    }
    Ok(pb::ObjectReadResponse { object: Some(describe(key, object.summary)), data: data.into() })
}

async fn next_part(parts: &mut Parts) -> Result<Option<pb::ObjectPutRequest>, Status> {
    let stalled = |_| Status::deadline_exceeded("quorate: the upload has stalled");
    timeout(STALL_TIMEOUT, parts.message()).await.map_err(stalled)?
}

/// Validates the key, size and content type of an upload, before any of its bytes are stored.
fn check_upload(first: &pb::ObjectPutRequest) -> Result<(), Status> {
    let is_header = |text: &str| !text.contains(char::is_control);
    if !(1..=MAX_KEY_BYTES).contains(&first.key.len()) {
        Err(status_of(Error::InvalidKey))
    } else if first.size > MAX_PUT_BYTES {
        Err(Status::invalid_argument("quorate: an object of more than 5 GiB needs a client of S3"))
    } else if first.content_type.len() > MAX_CONTENT_TYPE_BYTES || !is_header(&first.content_type) {
        let limit = MAX_CONTENT_TYPE_BYTES;
        Err(Status::invalid_argument(format!(
            "quorate: a content type has up to {limit} bytes, and no control characters"
        )))
    } else {
        Ok(())
    }
}

/// An upload whose bytes are stored, but which is not visible yet.
struct Received {
    bucket: Bucket,
    key: String,
    object: NewObject,
    condition: Condition,
}

async fn receive(store: Arc<S3Service>, memory: Memory, mut parts: Parts) -> Result<Received, Status> {
    let first = next_part(&mut parts).await?.unwrap_or_default();
    check_upload(&first)?;
    let pb::ObjectPutRequest { mut data, bucket, key, size, content_type, replace } = first;
    let mut bucket = open(&store, &bucket).await?;
    let headers = (!content_type.is_empty()).then(|| ("content-type".to_owned(), content_type));
    let mut attributes = Attributes { headers: headers.into_iter().collect(), ..Attributes::default() };
    let cipher = store.s3.encryption().by_default(&mut bucket, &mut attributes).await.map_err(failure)?;
    let mut writer = Writer::new(bucket, cipher.as_ref(), 0, size).map_err(failure)?;
    let in_flight = quorate_files::Writer::MAX_BLOCKS as u64 * u64::from(store.files.options().block_bytes);
    let _lease = lease(&memory, size.min(in_flight) + Writer::BUFFER_BYTES as u64).await?;
    let wrong_size = || Status::invalid_argument(format!("quorate: the upload does not have {size} bytes"));
    let mut hasher = ETagHasher::default();
    let mut missing = size;
    loop {
        missing = missing.checked_sub(data.len() as u64).ok_or_else(wrong_size)?;
        hasher.update(&data);
        writer.write(&data).await.map_err(failure)?;
        let Some(part) = next_part(&mut parts).await? else { break };
        data = part.data;
    }
    if missing > 0 {
        return Err(wrong_size());
    }
    let (bucket, content) = writer.close().await.map_err(failure)?.finish().await.map_err(status_of)?;
    let object = NewObject { etag: hasher.finish(), attributes, content };
    let condition = if replace { Condition::Always } else { Condition::Absent };
    Ok(Received { bucket, key, object, condition })
}

async fn commit(Received { mut bucket, key, object, condition }: Received) -> Result<String, Status> {
    let etag = object.etag.clone();
    match bucket.change(Operation::Put { key, object, condition }).await {
        Ok(_) => Ok(etag),
        Err(Error::PreconditionFailed) => Err(Status::already_exists("quorate: the object exists already")),
        Err(error) => Err(status_of(error)),
    }
}

async fn delete(store: Arc<S3Service>, request: pb::ObjectDeleteRequest) -> Result<(), Status> {
    let condition =
        if request.etag.is_empty() { Condition::Always } else { Condition::Matches(vec![request.etag]) };
    let delete = Delete { key: request.key, version: None, condition };
    match open(&store, &request.bucket).await?.change(Operation::Delete(delete)).await {
        Err(Error::PreconditionFailed) => {
            Err(Status::failed_precondition("quorate: the object has been replaced, and was not deleted"))
        }
        result => result.map(drop).map_err(status_of),
    }
}

#[async_trait]
impl pb::objects_server::Objects for Objects {
    async fn object_list(
        &self,
        request: Request<pb::ObjectListRequest>,
    ) -> Result<Response<pb::ObjectListResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        in_object_store(&caller, |store| list(store, request)).await?.map(Response::new)
    }

    async fn object_read(
        &self,
        request: Request<pb::ObjectReadRequest>,
    ) -> Result<Response<pb::ObjectReadResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        let memory = caller.cluster().node.memory.clone();
        in_object_store(&caller, |store| read(store, memory, request, String::new()))
            .await?
            .map(Response::new)
    }

    async fn object_head(
        &self,
        request: Request<pb::ObjectHeadRequest>,
    ) -> Result<Response<pb::ObjectHeadResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        in_object_store(&caller, |store| head(store, request)).await?.map(Response::new)
    }

    async fn object_version_list(
        &self,
        request: Request<pb::ObjectVersionListRequest>,
    ) -> Result<Response<pb::ObjectVersionListResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        in_object_store(&caller, |store| list_versions(store, request)).await?.map(Response::new)
    }

    async fn object_version_read(
        &self,
        request: Request<pb::ObjectVersionReadRequest>,
    ) -> Result<Response<pb::ObjectReadResponse>, Status> {
        let (caller, pb::ObjectVersionReadRequest { read: request, version }) = self.0.admit(request)?;
        let request = request.unwrap_or_default();
        let memory = caller.cluster().node.memory.clone();
        in_object_store(&caller, |store| read(store, memory, request, version)).await?.map(Response::new)
    }

    type ObjectPutStream = Iter<std::array::IntoIter<Result<pb::ObjectPutResponse, Status>, 1>>;

    async fn object_put(&self, request: Request<Parts>) -> Result<Response<Self::ObjectPutStream>, Status> {
        let (caller, parts) = self.0.admit_stream(request)?;
        let memory = caller.cluster().node.memory.clone();
        let received = in_object_store(&caller, |store| receive(store, memory, parts)).await??;
        // The right may have been withdrawn while the bytes arrived.
        users(caller.cluster())?.check_root(caller.principal()?).map_err(ApiError::from)?;
        let etag = in_object_store(&caller, |_| commit(received)).await??;
        Ok(Response::new(stream::iter([Ok(pb::ObjectPutResponse { etag })])))
    }

    async fn object_delete(
        &self,
        request: Request<pb::ObjectDeleteRequest>,
    ) -> Result<Response<pb::ObjectDeleteResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        in_object_store(&caller, |store| delete(store, request)).await??;
        Ok(Response::new(pb::ObjectDeleteResponse {}))
    }
}
