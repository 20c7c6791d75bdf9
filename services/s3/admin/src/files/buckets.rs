//! Reads and changes the settings of a bucket, and deletes buckets that have no replica left. The number of
//! replicas applies only to the bucket's group, which holds the records of the objects. The blocks are in the
//! volumes, which all buckets share.

use std::sync::Arc;
use std::time::Duration;

use quorate_admin::guards::{Guard, is_forced};
use quorate_admin::{Caller, Service};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_files::Error;
use quorate_kv::{Command, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings};
use quorate_s3_encryption::{BucketDefault, Envelope};
use quorate_s3_host::S3Service;
use tonic::{Request, Response, Status, async_trait};

use super::{INFO_TIMEOUT, check_bucket_name, in_object_store, master_keys, status_of};

pub struct BucketsAdmin(pub Service);

/// Reads a bucket's quota, object lock and encryption settings. Returns `None` if that fails or times out.
pub(super) async fn settings(store: &S3Service, name: &str) -> Option<pb::BucketSettings> {
    let read = async {
        let mut bucket = store.files.bucket(name).await.ok()?;
        let envelope = Envelope::read(&mut bucket).await.ok()?;
        Some(pb::BucketSettings {
            quota_bytes: bucket.quota().await.ok()?.unwrap_or(0),
            object_lock: bucket.lock().await.ok()?.is_some(),
            encrypts: envelope.as_ref().is_some_and(|envelope| envelope.default != BucketDefault::Off),
            master_key: match envelope {
                Some(_) => store.s3.encryption().keyring.master_key_of(name).await.ok()??,
                None => String::new(),
            },
        })
    };
    tokio::time::timeout(INFO_TIMEOUT, read).await.ok()?
}

/// Checks that the cluster is at level 6, which all calls of this service require.
async fn check_level(caller: &Caller<'_>) -> Result<(), Status> {
    let needed = Command::Keyspace(DirectoryChange::SetReplicas { id: 0, replicas: 0 });
    caller.cluster().wait_for_level(&needed).await;
    if caller.cluster().node.level.get() < needed.level() {
        return Err(ApiError::NeedsLevel6.into());
    }
    Ok(())
}

async fn create(caller: &Caller<'_>, name: String, replicas: u32) -> Result<(), Status> {
    let create = |store: Arc<S3Service>| async move { store.files.create_bucket_with(&name, replicas).await };
    in_object_store(caller, create).await?.map_err(status_of)
}

async fn change(caller: &Caller<'_>, name: &str, replicas: u32, is_forced: bool) -> Result<(), Status> {
    caller.confirm_read().await?;
    let directory = caller.cluster().directory();
    let entry = directory.get(&GroupKind::Bucket.name(name)).ok_or_else(|| status_of(Error::NoSuchBucket))?;
    let wanted = directory.replicas_for(&GroupSettings { replicas, ..entry.settings });
    if wanted < directory.replicas_for(&entry.settings) {
        let is_this = |kind, other: &str| kind == GroupKind::Bucket && other == name;
        caller.guard(Guard::Shrinking, is_forced, |survey| survey.against_shrinking(wanted, is_this)).await?;
    }
    let change = Command::Keyspace(DirectoryChange::SetReplicas { id: entry.id, replicas });
    match caller.propose(&change).await?.outcome.map_err(ApiError::from) {
        Err(ApiError::KeyspaceNotFound) => Err(status_of(Error::NoSuchBucket)),
        outcome => Ok(outcome.map(drop)?),
    }
}

/// Deletes a bucket that has no replica left, and so can never confirm that it is empty. Returns false, and
/// changes nothing, if the bucket still has a replica.
///
/// A member that was joining the bucket's group may still have a replica on its disk, without running that
/// replica. So while the directory lists such a member, the deletion must be forced.
pub(super) async fn delete_if_lost(caller: &Caller<'_>, name: &str, is_forced: bool) -> Result<bool, Status> {
    caller.confirm_read().await?;
    let cluster = caller.cluster();
    let name = GroupKind::Bucket.name(name);
    // For most buckets the directory already shows that a replica is left, so no survey is needed.
    let has_data = |entry: &DirectoryEntry| entry.replicas.len() > entry.joining.len();
    if cluster.directory().get(&name).is_none_or(has_data) {
        return Ok(false);
    }
    let survey = &cluster.survey(Duration::ZERO).await.survey;
    let entry = survey.directory.get(&name);
    let Some(entry) = entry.filter(|entry| survey.has_no_replica(entry)) else { return Ok(false) };
    if !entry.joining.is_empty() && !is_forced {
        return Err(Status::failed_precondition(
            "quorate: no member runs a replica of this bucket, but one that was joining it may have it on \
             its disk; --force deletes it all the same",
        ));
    }
    let change = Command::Keyspace(DirectoryChange::Remove { id: entry.id });
    caller.propose(&change).await?.outcome.map_err(ApiError::from)?;
    Ok(true)
}

#[async_trait]
impl pb::buckets_server::Buckets for BucketsAdmin {
    async fn bucket_set(
        &self,
        request: Request<pb::BucketSetRequest>,
    ) -> Result<Response<pb::BucketSetResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, request) = self.0.admit(request)?;
        check_bucket_name(&request.name)?;
        check_level(&caller).await?;
        match request.create {
            true => create(&caller, request.name, request.replicas).await?,
            false => change(&caller, &request.name, request.replicas, is_forced).await?,
        }
        Ok(Response::new(pb::BucketSetResponse {}))
    }

    async fn bucket_quota_set(
        &self,
        request: Request<pb::BucketQuotaSetRequest>,
    ) -> Result<Response<pb::BucketQuotaSetResponse>, Status> {
        let (caller, pb::BucketQuotaSetRequest { name, bytes }) = self.0.admit(request)?;
        check_bucket_name(&name)?;
        check_level(&caller).await?;
        let quota = (bytes > 0).then_some(bytes);
        let set =
            |store: Arc<S3Service>| async move { store.files.bucket(&name).await?.set_quota(quota).await };
        in_object_store(&caller, set).await?.map_err(status_of)?;
        Ok(Response::new(pb::BucketQuotaSetResponse {}))
    }

    async fn master_key_rotate(
        &self,
        request: Request<pb::MasterKeyRotateRequest>,
    ) -> Result<Response<pb::MasterKeyRotateResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::MasterKeyRotateRequest {}) = self.0.admit(request)?;
        check_level(&caller).await?;
        caller.confirm_read().await?;
        let members = caller.cluster().members();
        let id = in_object_store(&caller, |store| master_keys::rotate(store, members, is_forced)).await??;
        Ok(Response::new(pb::MasterKeyRotateResponse { id }))
    }

    async fn bucket_rewrap(
        &self,
        request: Request<pb::BucketRewrapRequest>,
    ) -> Result<Response<pb::BucketRewrapResponse>, Status> {
        let (caller, pb::BucketRewrapRequest { name }) = self.0.admit(request)?;
        check_bucket_name(&name)?;
        check_level(&caller).await?;
        let changed = in_object_store(&caller, |store| master_keys::rewrap(store, name)).await??;
        Ok(Response::new(pb::BucketRewrapResponse { changed }))
    }
}
