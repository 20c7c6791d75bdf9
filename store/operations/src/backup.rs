//! The gRPC service `Backups`, through which `quorate backup` and `quorate restore` reach every kind of
//! group.
//!
//! Members keep no state of a backup or restore in memory. Any state that must outlast a call is stored in
//! the group that is being saved or restored. So a client can continue at another member.

mod settings;

use quorate_admin::transfer::{Answers, Parts, while_root};
use quorate_admin::{Caller, Registry, Service, propose, trash};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_etcd_host::grpc::backup::{self as keyspaces, LoadStream, SnapshotStream};
use quorate_etcd_host::grpc::gate::resume;
use quorate_kafka_admin::backup as topics;
use quorate_kv::{Command, DEFAULT_KEYSPACE, DirectoryChange, Meta};
use quorate_s3_admin::backup::{blobs, buckets};
use quorate_s3_admin::{in_object_store, object_store};
use tonic::{Request, Response, Status, Streaming, async_trait};

pub struct Backups(pub Service);

fn plan(registry: &Registry, meta: &Meta) -> pb::BackupPlanResponse {
    let directory = &*meta.directory.clone().unwrap_or_default();
    let mut groups = vec![(DEFAULT_KEYSPACE, pb::saved_group::Kind::Keyspace(Default::default()))];
    for (kind, describe) in registry.services.iter().filter_map(|it| Some((it.kind, it.backup?))) {
        groups.extend(directory.live(kind).map(|(name, entry)| (name, describe(directory, entry))));
    }
    let groups =
        groups.into_iter().map(|(name, kind)| pb::SavedGroup { name: name.into(), kind: Some(kind) });
    let settings = Some(settings::save(directory, meta));
    pb::BackupPlanResponse {
        settings,
        groups: groups.collect(),
        pins: settings::pins(directory, &meta.members),
    }
}

/// Refuses a call if the cluster's level is below 6, because backups need level 6. Waits briefly before it
/// refuses, because a new cluster takes a moment to reach that level.
async fn check_level(caller: &Caller<'_>) -> Result<(), ApiError> {
    let of_level_6 = Command::Keyspace(DirectoryChange::DefaultReplicas(0));
    caller.cluster().wait_for_level(&of_level_6).await.then_some(()).ok_or(ApiError::NeedsLevel6)
}

impl Backups {
    async fn admit<T: 'static>(&self, request: Request<T>) -> Result<(Caller<'_>, T), ApiError> {
        let (caller, request) = self.0.admit_stream(request)?;
        check_level(&caller).await?;
        Ok((caller, request))
    }
}

#[async_trait]
impl pb::backups_server::Backups for Backups {
    async fn backup_plan(
        &self,
        request: Request<pb::BackupPlanRequest>,
    ) -> Result<Response<pb::BackupPlanResponse>, Status> {
        let (caller, pb::BackupPlanRequest {}) = self.admit(request).await?;
        trash::await_default(caller.cluster()).await?;
        caller.confirm_read().await?;
        let meta = caller.cluster().read_meta(Meta::clone).ok_or(ApiError::Stopped)?;
        Ok(Response::new(plan(caller.gate().registry(), &meta)))
    }

    async fn backup_record(
        &self,
        request: Request<pb::BackupRecordRequest>,
    ) -> RpcResult<pb::BackupRecordResponse> {
        let (caller, request) = self.admit(request).await?;
        let cluster = caller.cluster();
        let begun_ms = trash::now_ms(cluster).await?.saturating_sub(request.duration_ms);
        let record = Command::Keyspace(DirectoryChange::BackedUp { begun_ms });
        if request.complete && cluster.node.level.get() >= record.level() {
            propose(cluster, record).await?;
        }
        Ok(Response::new(pb::BackupRecordResponse {}))
    }

    async fn settings_restore(
        &self,
        request: Request<pb::SettingsRestoreRequest>,
    ) -> Result<Response<pb::SettingsRestoreResponse>, Status> {
        let (caller, pb::SettingsRestoreRequest { settings }) = self.admit(request).await?;
        let saved = settings.unwrap_or_default();
        let closed_keyspaces = saved.closed_keyspaces;
        caller.confirm_read().await?;
        let directory = caller.cluster().directory();
        if closed_keyspaces && !directory.has_closed_keyspaces() {
            let change = Command::Keyspace(DirectoryChange::CloseKeyspaces(true));
            caller.propose(&change).await?.outcome.map_err(ApiError::from)?;
            let enforced = caller.cluster().enforce(Vec::from_iter(directory.iter())).await;
            enforced.map_err(|error| Status::aborted(format!("quorate: {error}")))?;
        }
        let left_out = settings::restore(caller.cluster(), &saved).await?;
        Ok(Response::new(pb::SettingsRestoreResponse { left_out }))
    }

    type KeyspaceSaveStream = SnapshotStream;

    async fn keyspace_save(
        &self,
        request: Request<pb::KeyspaceSaveRequest>,
    ) -> Result<Response<SnapshotStream>, Status> {
        let (caller, pb::KeyspaceSaveRequest {}) = self.admit(request).await?;
        let (caller, keyspace) = resume(&caller);
        Ok(Response::new(keyspaces::save(&caller, keyspace).await?))
    }

    type KeyspaceRestoreStream = LoadStream;

    async fn keyspace_restore(
        &self,
        request: Request<Streaming<pb::KeyspaceRestoreRequest>>,
    ) -> Result<Response<LoadStream>, Status> {
        let (caller, parts) = self.admit(request).await?;
        let parts = while_root(&caller, parts)?;
        let (caller, keyspace) = resume(&caller);
        Ok(Response::new(keyspaces::restore(&caller, keyspace, parts).await?))
    }

    async fn bucket_hold(
        &self,
        request: Request<pb::BucketHoldRequest>,
    ) -> Result<Response<pb::BucketHoldResponse>, Status> {
        let (caller, request) = self.admit(request).await?;
        in_object_store(&caller, |store| buckets::hold(store, request)).await?.map(Response::new)
    }

    async fn bucket_save(
        &self,
        request: Request<pb::BucketSaveRequest>,
    ) -> Result<Response<pb::BucketSaveResponse>, Status> {
        let (caller, request) = self.admit(request).await?;
        in_object_store(&caller, |store| buckets::save(store, request)).await?.map(Response::new)
    }

    async fn bucket_restore(
        &self,
        request: Request<pb::BucketRestoreRequest>,
    ) -> Result<Response<pb::BucketRestoreResponse>, Status> {
        let (caller, request) = self.admit(request).await?;
        in_object_store(&caller, |store| buckets::restore(store, request)).await?.map(Response::new)
    }

    async fn bucket_losses(
        &self,
        request: Request<pb::BucketLossesRequest>,
    ) -> Result<Response<pb::BucketLossesResponse>, Status> {
        let (caller, request) = self.admit(request).await?;
        in_object_store(&caller, |store| buckets::losses(store, request)).await?.map(Response::new)
    }

    type BlobSaveStream = Parts<pb::BlobSaveResponse>;

    async fn blob_save(
        &self,
        request: Request<pb::BlobSaveRequest>,
    ) -> Result<Response<Self::BlobSaveStream>, Status> {
        let (caller, request) = self.admit(request).await?;
        Ok(Response::new(while_root(&caller, blobs::save(object_store(&caller)?, request))?))
    }

    async fn blobs_missing(
        &self,
        request: Request<pb::BlobsMissingRequest>,
    ) -> Result<Response<pb::BlobsMissingResponse>, Status> {
        let (caller, request) = self.admit(request).await?;
        in_object_store(&caller, |store| blobs::missing(store, request)).await?.map(Response::new)
    }

    type BlobRestoreStream = Answers<pb::BlobRestoreResponse>;

    async fn blob_restore(
        &self,
        request: Request<Streaming<pb::BlobRestoreRequest>>,
    ) -> Result<Response<Self::BlobRestoreStream>, Status> {
        let (caller, parts) = self.admit(request).await?;
        Ok(Response::new(blobs::restore(object_store(&caller)?, while_root(&caller, parts)?)))
    }

    async fn topics_plan(
        &self,
        request: Request<pb::TopicsPlanRequest>,
    ) -> Result<Response<pb::TopicsPlanResponse>, Status> {
        topics::serve(self.admit(request).await?, topics::plan).await
    }

    async fn offsets_save(
        &self,
        request: Request<pb::OffsetsSaveRequest>,
    ) -> Result<Response<pb::OffsetsSaveResponse>, Status> {
        topics::serve(self.admit(request).await?, topics::save_offsets).await
    }

    async fn range_save(
        &self,
        request: Request<pb::RangeSaveRequest>,
    ) -> Result<Response<pb::RangeSaveResponse>, Status> {
        topics::serve(self.admit(request).await?, topics::save_range).await
    }

    async fn segment_save(
        &self,
        request: Request<pb::SegmentSaveRequest>,
    ) -> Result<Response<pb::SegmentSaveResponse>, Status> {
        topics::serve(self.admit(request).await?, topics::save_segment).await
    }

    async fn topic_restore(
        &self,
        request: Request<pb::TopicRestoreRequest>,
    ) -> Result<Response<pb::TopicRestoreResponse>, Status> {
        topics::serve(self.admit(request).await?, topics::restore).await
    }

    type RangeRestoreStream = Answers<pb::RangeRestoreResponse>;

    async fn range_restore(
        &self,
        request: Request<Streaming<pb::RangeRestoreRequest>>,
    ) -> Result<Response<Self::RangeRestoreStream>, Status> {
        let (caller, parts) = self.admit(request).await?;
        Ok(Response::new(topics::restore_range(&caller, while_root(&caller, parts)?)?))
    }
}
