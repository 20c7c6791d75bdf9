//! The administration of the object store: access keys, buckets, renames, and the members' storage status.
//! Served by the default keyspace only.
//!
//! The work runs on the object store's runtime, so that it takes no time from the threads that serve keys.
//! Names of buckets are checked here by S3's rules: the buckets that the store keeps for itself have other
//! names, and are out of reach.

mod keys;
mod status;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_files::{Condition, Error, Files, Operation};
use quorate_kv::{GroupKind, Keyspace};
use tokio::time::{timeout, timeout_at};
use tonic::{Code, Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use crate::files::ObjectStore;
use status::ProgressStream;

/// How long a listing waits for one bucket, and how many it asks at a time.
const INFO_TIMEOUT: Duration = Duration::from_secs(3);
const INFO_WINDOW: usize = 64;

pub(super) fn status_of(error: Error) -> Status {
    let code = match error {
        // Clients know these texts.
        Error::OutcomeUnknown => return ApiError::Timeout.into(),
        Error::NotAllUpgraded => return ApiError::NeedsLevel5.into(),
        Error::NoSuchBucket | Error::NoSuchKey => Code::NotFound,
        Error::BucketExists => Code::AlreadyExists,
        Error::Overlap | Error::InvalidKey | Error::TooLarge => Code::InvalidArgument,
        Error::Full | Error::Overloaded | Error::NoDescriptors | Error::NoThreads => Code::ResourceExhausted,
        Error::Unavailable | Error::NotHere | Error::Unreadable => Code::Unavailable,
        Error::Damaged => Code::DataLoss,
        _ => Code::FailedPrecondition,
    };
    Status::new(code, format!("quorate: {error}"))
}

fn check_bucket_name(name: &str) -> Result<(), Status> {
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

/// Describes a bucket. Returns `None` if it is being deleted.
async fn describe(files: Files, name: String, group: Keyspace) -> Option<pb::Bucket> {
    let info = match timeout(INFO_TIMEOUT, async { files.bucket(&name).await?.info().await }).await {
        Ok(Err(Error::NoSuchBucket)) => return None,
        answer => answer.ok().and_then(Result::ok),
    };
    let Keyspace { replicas, joining, leaving, .. } = group;
    let (answers, info) = (info.is_some(), info.unwrap_or_default());
    let (objects, created_ms) = (info.objects, info.created_ms);
    Some(pb::Bucket { name, replicas, joining, leaving, answers, objects, created_ms })
}

impl Caller<'_> {
    fn object_store(&self) -> Result<Arc<ObjectStore>, ApiError> {
        self.check_cluster()?;
        self.as_node().object_store().ok_or(ApiError::Stopped)
    }

    /// Runs work that ends in bounded time on the object store's runtime. It continues if the client has
    /// gone, so that no change is left half made.
    pub(super) async fn in_object_store<T, F>(
        &self,
        work: impl FnOnce(Arc<ObjectStore>) -> F,
    ) -> Result<T, Status>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let store = self.object_store()?;
        let task = store.runtime.spawn(work(Arc::clone(&store)));
        match timeout_at(self.last_deadline().at, task).await {
            Ok(Ok(result)) => Ok(result),
            // The member stops, and the change may have been made.
            Ok(Err(_)) => Err(ApiError::Timeout.into()),
            Err(_) => Err(ApiError::DeadlineExceeded.into()),
        }
    }
}

#[async_trait]
impl pb::files_server::Files for Service {
    async fn access_key_create(
        &self,
        request: Request<pb::AccessKeyCreateRequest>,
    ) -> Result<Response<pb::AccessKeyCreateResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        caller.in_object_store(|store| keys::create(store, request)).await?.map(Response::new)
    }

    async fn access_key_list(
        &self,
        request: Request<pb::AccessKeyListRequest>,
    ) -> Result<Response<pb::AccessKeyListResponse>, Status> {
        let (caller, pb::AccessKeyListRequest {}) = self.admit(request)?;
        let keys = caller.in_object_store(keys::list).await??;
        Ok(Response::new(pb::AccessKeyListResponse { keys }))
    }

    async fn access_key_delete(
        &self,
        request: Request<pb::AccessKeyDeleteRequest>,
    ) -> Result<Response<pb::AccessKeyDeleteResponse>, Status> {
        let (caller, pb::AccessKeyDeleteRequest { id }) = self.admit(request)?;
        caller.in_object_store(|store| keys::delete(store, id)).await??;
        Ok(Response::new(pb::AccessKeyDeleteResponse {}))
    }

    async fn bucket_create(
        &self,
        request: Request<pb::BucketCreateRequest>,
    ) -> Result<Response<pb::BucketCreateResponse>, Status> {
        let (caller, pb::BucketCreateRequest { name }) = self.admit(request)?;
        check_bucket_name(&name)?;
        let create = |store: Arc<ObjectStore>| async move { store.files.create_bucket(&name).await };
        caller.in_object_store(create).await?.map_err(status_of)?;
        Ok(Response::new(pb::BucketCreateResponse {}))
    }

    async fn bucket_list(
        &self,
        request: Request<pb::BucketListRequest>,
    ) -> Result<Response<pb::BucketListResponse>, Status> {
        let (caller, pb::BucketListRequest {}) = self.admit(request)?;
        caller.check_cluster()?;
        caller.confirm_read().await?;
        let directory = status::directory(caller.as_node());
        let listed =
            directory.of_kind(GroupKind::Bucket).filter(|(name, _)| quorate_s3::is_bucket_name(name));
        let listed: Vec<_> = listed.map(|(name, group)| (name.to_owned(), group.clone())).collect();
        let ask = |store: Arc<ObjectStore>| {
            let asked =
                stream::iter(listed).map(move |(name, group)| describe(store.files.clone(), name, group));
            asked.buffered(INFO_WINDOW).collect::<Vec<_>>()
        };
        let buckets = caller.in_object_store(ask).await?.into_iter().flatten().collect();
        Ok(Response::new(pb::BucketListResponse { buckets }))
    }

    async fn bucket_delete(
        &self,
        request: Request<pb::BucketDeleteRequest>,
    ) -> Result<Response<pb::BucketDeleteResponse>, Status> {
        let (caller, pb::BucketDeleteRequest { name }) = self.admit(request)?;
        check_bucket_name(&name)?;
        let delete = |store: Arc<ObjectStore>| async move { store.files.delete_bucket(&name).await };
        caller.in_object_store(delete).await?.map_err(status_of)?;
        Ok(Response::new(pb::BucketDeleteResponse {}))
    }

    async fn files_rename(
        &self,
        request: Request<pb::FilesRenameRequest>,
    ) -> Result<Response<pb::FilesRenameResponse>, Status> {
        let (caller, pb::FilesRenameRequest { bucket, from, to, replace }) = self.admit(request)?;
        check_bucket_name(&bucket)?;
        let operation = rename(from, to, replace)?;
        let change = |store: Arc<ObjectStore>| async move {
            store.files.bucket(&bucket).await?.change(operation).await
        };
        match caller.in_object_store(change).await? {
            Ok(changed) => Ok(Response::new(pb::FilesRenameResponse { renamed: changed.moved })),
            Err(Error::PreconditionFailed) => Err(Status::already_exists("quorate: the new name is taken")),
            Err(error) => Err(status_of(error)),
        }
    }

    async fn files_status(
        &self,
        request: Request<pb::FilesStatusRequest>,
    ) -> Result<Response<pb::FilesStatusResponse>, Status> {
        let (caller, pb::FilesStatusRequest {}) = self.admit(request)?;
        let group = Arc::clone(caller.as_node());
        let ask = |store: Arc<ObjectStore>| async move { status::current(&group, &store.files).await };
        caller.in_object_store(ask).await.map(Response::new)
    }

    type FilesSweepStream = ProgressStream;

    async fn files_sweep(
        &self,
        request: Request<pb::FilesSweepRequest>,
    ) -> Result<Response<ProgressStream>, Status> {
        let (caller, pb::FilesSweepRequest {}) = self.admit_stream(request)?;
        let store = caller.object_store()?;
        let files = store.files.clone();
        let sweep = async move { files.sweep_all().await };
        Ok(Response::new(status::with_progress(caller.as_node(), &store, sweep)))
    }

    type FilesScrubStream = ProgressStream;

    async fn files_scrub(
        &self,
        request: Request<pb::FilesScrubRequest>,
    ) -> Result<Response<ProgressStream>, Status> {
        let (caller, pb::FilesScrubRequest {}) = self.admit_stream(request)?;
        let store = caller.object_store()?;
        let (group, files) = (Arc::clone(caller.as_node()), store.files.clone());
        let scrub = async move {
            files.scrub_all().await;
            // Without a majority no member can tell which blocks it lacks.
            group.confirm_read_by(group.deadline(None)).await.map_err(|_| Error::Unavailable)
        };
        Ok(Response::new(status::with_progress(caller.as_node(), &store, scrub)))
    }
}
