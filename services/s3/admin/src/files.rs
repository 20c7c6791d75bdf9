//! The administration of the object store: access keys, buckets, objects, and the members' storage status.
//! These calls must be addressed to the default keyspace.
//!
//! The work runs on the object store's own async runtime, so that it takes no time from the threads that
//! serve etcd's API. Names of buckets are checked here by S3's rules. The object store's internal buckets
//! have names that break these rules, so these calls cannot reach them.

mod buckets;
mod erasure;
mod keys;
mod master_keys;
mod objects;
pub mod secrets;
mod status;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_files::{Condition, Error, ObjectStore, Operation};
use quorate_kv::{DirectoryEntry, GroupKind};
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status, async_trait};

pub use buckets::BucketsAdmin;
pub use erasure::ErasureAdmin;
pub use objects::Objects;
use quorate_admin::guards::is_forced;
use quorate_admin::{Caller, Service};
use quorate_s3_host::S3Service;
use status::ProgressStream;

/// How long a listing of buckets waits for the information about one bucket. The listing queries
/// `INFO_WINDOW` buckets at a time.
const INFO_TIMEOUT: Duration = Duration::from_secs(3);
pub const INFO_WINDOW: usize = 64;

pub(super) fn status_of(error: Error) -> Status {
    let code = match error {
        // Use the API's own errors, whose texts clients recognize.
        Error::OutcomeUnknown => return ApiError::Timeout.into(),
        Error::NotAllUpgraded => return ApiError::NeedsLevel5.into(),
        Error::NoSuchBucket | Error::NoSuchKey | Error::NoSuchVersion => Code::NotFound,
        Error::BucketExists => Code::AlreadyExists,
        Error::Overlap | Error::InvalidKey | Error::TooLarge => Code::InvalidArgument,
        Error::Full | Error::IndexFull | Error::Overloaded | Error::NoDescriptors | Error::NoThreads => {
            Code::ResourceExhausted
        }
        Error::Unavailable | Error::NotHere | Error::Unreadable | Error::IndexDamaged => Code::Unavailable,
        Error::Damaged | Error::UnexpectedResponse => Code::DataLoss,
        _ => Code::FailedPrecondition,
    };
    Status::new(code, format!("quorate: {error}"))
}

pub(super) fn check_bucket_name(name: &str) -> Result<(), Status> {
    match quorate_s3::is_bucket_name(name) {
        true => Ok(()),
        false => Err(Status::invalid_argument(
            "quorate: a bucket's name has 3 to 63 lower-case letters, digits, and hyphens or dots inside, and is not an IP address",
        )),
    }
}

fn rename(from: String, to: String, may_replace: bool) -> Result<Operation, Status> {
    match (from.ends_with('/'), to.ends_with('/')) {
        (true, true) => Ok(Operation::RenameFolder { from, to, must_be_new: !may_replace }),
        (false, false) => {
            let condition = if may_replace { Condition::Always } else { Condition::Absent };
            Ok(Operation::Rename { from, to, source: Condition::Always, condition })
        }
        _ => Err(Status::invalid_argument(
            "quorate: to rename a folder end both names in /, and to rename an object neither",
        )),
    }
}

pub async fn bytes_of(files: &ObjectStore, name: &str) -> Option<u64> {
    timeout(INFO_TIMEOUT, async { files.bucket(name).await?.bytes().await }).await.ok()?.ok()?
}

/// Describes a bucket. Returns `None` if it is being deleted.
async fn describe(store: Arc<S3Service>, name: String, group: DirectoryEntry) -> Option<pb::Bucket> {
    let files = &store.files;
    let info = match timeout(INFO_TIMEOUT, async { files.bucket(&name).await?.info().await }).await {
        Ok(Err(Error::NoSuchBucket)) => return None,
        answer => answer.ok().and_then(Result::ok),
    };
    let (bytes, own_settings) = match info {
        Some(_) => tokio::join!(bytes_of(files, &name), buckets::settings(&store, &name)),
        None => (None, None),
    };
    let DirectoryEntry { replicas, joining, leaving, settings, .. } = group;
    let (answers, info) = (info.is_some(), info.unwrap_or_default());
    let (objects, created_ms) = (info.objects, info.created_ms);
    Some(pb::Bucket {
        name,
        replicas,
        joining,
        leaving,
        answers,
        objects,
        created_ms,
        bytes: bytes.unwrap_or(0),
        counted: bytes.is_some(),
        own_replicas: settings.replicas,
        settings: own_settings,
    })
}

pub struct FilesAdmin(pub Service);

pub fn object_store(caller: &Caller<'_>) -> Result<Arc<S3Service>, ApiError> {
    quorate_admin::service(caller.cluster())
}

/// [Runs](Caller::run_in) `work` in the object store's runtime.
pub async fn in_object_store<F>(
    caller: &Caller<'_>,
    work: impl FnOnce(Arc<S3Service>) -> F,
) -> Result<F::Output, Status>
where
    F: Future<Output: Send> + Send + 'static,
{
    let store = object_store(caller)?;
    Ok(caller.run_in(&store.runtime, work(Arc::clone(&store))).await?)
}

#[async_trait]
impl pb::files_server::Files for FilesAdmin {
    async fn access_key_create(
        &self,
        request: Request<pb::AccessKeyCreateRequest>,
    ) -> Result<Response<pb::AccessKeyCreateResponse>, Status> {
        let (caller, request) = self.0.admit(request)?;
        in_object_store(&caller, |store| keys::create(store, request)).await?.map(Response::new)
    }

    async fn access_key_list(
        &self,
        request: Request<pb::AccessKeyListRequest>,
    ) -> Result<Response<pb::AccessKeyListResponse>, Status> {
        let (caller, pb::AccessKeyListRequest {}) = self.0.admit(request)?;
        let keys = in_object_store(&caller, keys::list).await??;
        Ok(Response::new(pb::AccessKeyListResponse { keys }))
    }

    async fn access_key_delete(
        &self,
        request: Request<pb::AccessKeyDeleteRequest>,
    ) -> Result<Response<pb::AccessKeyDeleteResponse>, Status> {
        let (caller, pb::AccessKeyDeleteRequest { id }) = self.0.admit(request)?;
        in_object_store(&caller, |store| keys::delete(store, id)).await??;
        Ok(Response::new(pb::AccessKeyDeleteResponse {}))
    }

    async fn bucket_create(
        &self,
        request: Request<pb::BucketCreateRequest>,
    ) -> Result<Response<pb::BucketCreateResponse>, Status> {
        let (caller, pb::BucketCreateRequest { name }) = self.0.admit(request)?;
        check_bucket_name(&name)?;
        let create = |store: Arc<S3Service>| async move { store.files.create_bucket(&name).await };
        in_object_store(&caller, create).await?.map_err(status_of)?;
        Ok(Response::new(pb::BucketCreateResponse {}))
    }

    async fn bucket_list(
        &self,
        request: Request<pb::BucketListRequest>,
    ) -> Result<Response<pb::BucketListResponse>, Status> {
        let (caller, pb::BucketListRequest {}) = self.0.admit(request)?;
        caller.confirm_read().await?;
        let directory = caller.cluster().directory();
        let listed =
            directory.of_kind(GroupKind::Bucket).filter(|(name, _)| quorate_s3::is_bucket_name(name));
        let listed: Vec<_> = listed.map(|(name, group)| (name.to_owned(), group.clone())).collect();
        let ask = |store: Arc<S3Service>| async move {
            let asked = stream::iter(listed).map(|(name, group)| describe(Arc::clone(&store), name, group));
            let current = timeout(INFO_TIMEOUT, store.s3.encryption().keyring.current());
            let (buckets, current) = tokio::join!(asked.buffered(INFO_WINDOW).collect::<Vec<_>>(), current);
            let current = current.ok().and_then(Result::ok);
            pb::BucketListResponse {
                buckets: buckets.into_iter().flatten().collect(),
                master_key_unknown: current.is_none(),
                master_key: current.flatten().unwrap_or_default(),
            }
        };
        in_object_store(&caller, ask).await.map(Response::new)
    }

    async fn bucket_delete(
        &self,
        request: Request<pb::BucketDeleteRequest>,
    ) -> Result<Response<pb::BucketDeleteResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::BucketDeleteRequest { name }) = self.0.admit(request)?;
        check_bucket_name(&name)?;
        if !buckets::delete_if_lost(&caller, &name, is_forced).await? {
            let delete = |store: Arc<S3Service>| async move { store.files.delete_bucket(&name).await };
            in_object_store(&caller, delete).await?.map_err(status_of)?;
        }
        Ok(Response::new(pb::BucketDeleteResponse {}))
    }

    async fn files_rename(
        &self,
        request: Request<pb::FilesRenameRequest>,
    ) -> Result<Response<pb::FilesRenameResponse>, Status> {
        let (caller, pb::FilesRenameRequest { bucket, from, to, replace }) = self.0.admit(request)?;
        check_bucket_name(&bucket)?;
        let operation = rename(from, to, replace)?;
        let change =
            |store: Arc<S3Service>| async move { store.files.bucket(&bucket).await?.change(operation).await };
        match in_object_store(&caller, change).await? {
            Ok(changed) => Ok(Response::new(pb::FilesRenameResponse { renamed: changed.moved })),
            Err(Error::PreconditionFailed) => Err(Status::already_exists("quorate: the new name is taken")),
            Err(error) => Err(status_of(error)),
        }
    }

    async fn files_status(
        &self,
        request: Request<pb::FilesStatusRequest>,
    ) -> Result<Response<pb::FilesStatusResponse>, Status> {
        let (caller, pb::FilesStatusRequest {}) = self.0.admit(request)?;
        let cluster = Arc::clone(caller.cluster());
        let ask = |store: Arc<S3Service>| async move { status::current(&cluster, &store).await };
        in_object_store(&caller, ask).await.map(Response::new)
    }

    type FilesSweepStream = ProgressStream;

    async fn files_sweep(
        &self,
        request: Request<pb::FilesSweepRequest>,
    ) -> Result<Response<ProgressStream>, Status> {
        let (caller, pb::FilesSweepRequest {}) = self.0.admit_stream(request)?;
        let store = object_store(&caller)?;
        let files = store.files.clone();
        let services = caller.cluster().services();
        let sweep = async move {
            // Sweep the other owners of blobs first: the buckets' sweep ends with a round of repair, which
            // then removes their garbage too.
            let swept = futures_util::future::join_all(services.iter().map(|service| service.sweep())).await;
            files.sweep_all().await.and(if swept.contains(&false) { Err(Error::Unavailable) } else { Ok(()) })
        };
        Ok(Response::new(status::with_progress(caller.cluster(), &store, sweep)))
    }

    type FilesScrubStream = ProgressStream;

    async fn files_scrub(
        &self,
        request: Request<pb::FilesScrubRequest>,
    ) -> Result<Response<ProgressStream>, Status> {
        let (caller, pb::FilesScrubRequest {}) = self.0.admit_stream(request)?;
        let store = object_store(&caller)?;
        let first = Arc::clone(&caller.cluster().first);
        let files = store.files.clone();
        let scrub = async move {
            files.scrub_all().await;
            // Report success only if a majority of the members is reachable. Without a majority, no member
            // can tell which blocks it lacks.
            first.confirm_read().await.map_err(|_| Error::Unavailable)
        };
        Ok(Response::new(status::with_progress(caller.cluster(), &store, scrub)))
    }
}
