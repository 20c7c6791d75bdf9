//! The gRPC service `Backups`, through which `quorate backup` and `quorate restore` reach every kind of
//! group.
//!
//! Members keep no state of a backup or restore in memory. Any state that must outlast a call is stored in
//! the group that is being saved or restored. So a client can continue at another member.

mod blobs;
mod buckets;
mod topics;

use std::sync::Arc;

use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_etcd_host::grpc::admission::{Caller, Service, UnaryRequest};
use quorate_etcd_host::grpc::backup::{self as keyspaces, LoadStream, SnapshotStream};
use quorate_etcd_host::keyspace::KeyspaceReplica;
use quorate_etcd_host::keyspace::shared::AdminService;
use quorate_etcd_host::keyspace::users::Users;
use quorate_kv::{Command, DEFAULT_KEYSPACE, Directory, DirectoryChange, GroupKind, GroupSettings};
use tonic::{Request, Response, Status, Streaming, async_trait};

use crate::admin::{in_object_store, object_store};
use crate::caches::describe_settings;
use blobs::Answers;

pub const BACKUPS: AdminService = (pb::backups_server::NAME, |keyspace, call| {
    let cluster = Service::new(Arc::clone(keyspace.default_keyspace().unwrap_or(&keyspace)));
    pb::backups_server::dispatch(Arc::new(Backups { cluster, keyspace }), call)
});

struct Backups {
    /// The service of the default keyspace, which runs the admission check for all calls.
    cluster: Service,
    /// The keyspace to which the call is addressed.
    keyspace: Arc<KeyspaceReplica>,
}

/// Returns how a group is described in a backup, or `None` if its data are saved with other groups. The
/// `match` below has no catch-all arm, and neither has the client's code that handles the result. So adding a
/// kind without support for backup and restore is a compile error.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
fn saved_kind(
    directory: &Directory,
    kind: GroupKind,
    name: &str,
    settings: GroupSettings,
) -> Option<pb::saved_group::Kind> {
    use pb::saved_group::Kind;
    let GroupSettings { port, quota_bytes, replicas, writes_per_second } = settings;
    match kind {
        GroupKind::Keyspace => {
            let port = port.into();
            Some(Kind::Keyspace(pb::KeyspaceSettings { port, quota_bytes, replicas, writes_per_second }))
        }
        GroupKind::Bucket => Some(Kind::Bucket(pb::SavedBucket { replicas })),
        // Blocks are saved with the groups that own them.
        GroupKind::Volume => None,
        // A topic spans several shards, so `topics::plan` lists topics instead.
        GroupKind::Shard => None,
        GroupKind::Cache => Some(Kind::Cache(describe_settings(directory, directory.get(&kind.name(name))?))),
    }
}

fn plan(directory: &Directory, authentication: bool) -> pb::BackupPlanResponse {
    let listed = GroupKind::ALL
        .into_iter()
        .flat_map(|kind| directory.of_kind(kind).map(move |(name, entry)| (kind, name, entry.settings)));
    let all = [(GroupKind::Keyspace, DEFAULT_KEYSPACE, GroupSettings::default())].into_iter().chain(listed);
    let groups = all.filter_map(|(kind, name, settings)| {
        Some(pb::SavedGroup { name: name.into(), kind: Some(saved_kind(directory, kind, name, settings)?) })
    });
    let settings = pb::SavedSettings {
        replicas: directory.chosen_replicas().unwrap_or(0),
        closed_keyspaces: directory.has_closed_keyspaces(),
        authentication,
        store_id: directory.store_id().unwrap_or(0),
    };
    pb::BackupPlanResponse { settings: Some(settings), groups: groups.collect() }
}

/// Refuses a call if the cluster's level is below 6, because backups need level 6. Waits briefly before it
/// refuses, because a new cluster takes a moment to reach that level.
async fn check_level(caller: &Caller<'_>) -> Result<(), ApiError> {
    let of_level_6 = Command::Keyspace(DirectoryChange::DefaultReplicas(0));
    caller.as_node().cluster.wait_for_level(&of_level_6).await.then_some(()).ok_or(ApiError::NeedsLevel6)
}

impl Backups {
    async fn admit<T: UnaryRequest>(&self, request: Request<T>) -> Result<(Caller<'_>, T), ApiError> {
        let (caller, request) = self.cluster.admit(request)?;
        check_level(&caller).await?;
        Ok((caller, request))
    }

    async fn admit_stream<T>(
        &self,
        request: Request<Streaming<T>>,
    ) -> Result<(Caller<'_>, Streaming<T>), ApiError> {
        let (caller, messages) = self.cluster.admit_stream(request)?;
        keyspaces::check_root(&caller)?;
        check_level(&caller).await?;
        Ok((caller, messages))
    }
}

#[async_trait]
impl pb::backups_server::Backups for Backups {
    async fn backup_plan(
        &self,
        request: Request<pb::BackupPlanRequest>,
    ) -> Result<Response<pb::BackupPlanResponse>, Status> {
        let (caller, pb::BackupPlanRequest {}) = self.admit(request).await?;
        caller.confirm_read().await?;
        let default = caller.as_node();
        Ok(Response::new(plan(&default.cluster.directory(), !matches!(default.users(), Users::None))))
    }

    async fn settings_restore(
        &self,
        request: Request<pb::SettingsRestoreRequest>,
    ) -> Result<Response<pb::SettingsRestoreResponse>, Status> {
        let (caller, pb::SettingsRestoreRequest { settings }) = self.admit(request).await?;
        let pb::SavedSettings { replicas, closed_keyspaces, .. } = settings.unwrap_or_default();
        caller.confirm_read().await?;
        let directory = caller.as_node().cluster.directory();
        if closed_keyspaces && !directory.has_closed_keyspaces() {
            let change = Command::Keyspace(DirectoryChange::CloseKeyspaces(true));
            caller.propose(&change).await?.outcome.map_err(ApiError::from)?;
            caller.await_closing().await;
        }
        // Never lower the number of replicas of existing groups here: only `quorate replicas` checks that
        // doing so is safe.
        let is_safe = directory.is_empty() || replicas >= directory.default_replicas();
        if replicas > 0 && directory.chosen_replicas().is_none() && is_safe {
            let change = Command::Keyspace(DirectoryChange::DefaultReplicas(replicas));
            caller.propose(&change).await?.outcome.map_err(ApiError::from)?;
        }
        Ok(Response::new(pb::SettingsRestoreResponse {}))
    }

    type KeyspaceSaveStream = SnapshotStream;

    async fn keyspace_save(
        &self,
        request: Request<pb::KeyspaceSaveRequest>,
    ) -> Result<Response<SnapshotStream>, Status> {
        let (caller, pb::KeyspaceSaveRequest {}) = self.admit(request).await?;
        Ok(Response::new(keyspaces::save(&caller, &self.keyspace).await?))
    }

    type KeyspaceRestoreStream = LoadStream;

    async fn keyspace_restore(
        &self,
        request: Request<Streaming<pb::KeyspaceRestoreRequest>>,
    ) -> Result<Response<LoadStream>, Status> {
        let (caller, parts) = self.admit_stream(request).await?;
        Ok(Response::new(keyspaces::restore(&caller, &self.keyspace, parts)?))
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

    type BlobSaveStream = Answers<pb::BlobSaveResponse>;

    async fn blob_save(
        &self,
        request: Request<pb::BlobSaveRequest>,
    ) -> Result<Response<Self::BlobSaveStream>, Status> {
        let (caller, request) = self.admit(request).await?;
        Ok(Response::new(blobs::save(object_store(&caller)?, request)))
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
        let (caller, parts) = self.admit_stream(request).await?;
        Ok(Response::new(blobs::restore(object_store(&caller)?, parts)))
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
        let (caller, parts) = self.admit_stream(request).await?;
        Ok(Response::new(topics::restore_range(&caller, parts)?))
    }
}
