//! An application's buckets.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use quorate_admin::resources::{Access, OwnedGroup, Resources, StoredSecret, Variables, owned_groups};
use quorate_admin::service;
use quorate_admin::trash::Item;
use quorate_api::proto::quorate as pb;
use quorate_files::{Error, List};
use quorate_kv::GroupKind;
use quorate_kv::application::Resource;
use quorate_node::Cluster;
use quorate_s3_host::S3Service;
use tonic::{Status, async_trait};

use crate::files::{INFO_WINDOW, bytes_of, status_of};

pub struct Buckets;

/// Fails if a bucket has Object Lock and any version. Deleting an application must not defeat the lock.
async fn check_unlocked(cluster: &Cluster, name: &str) -> Result<(), Status> {
    let store = service::<S3Service>(cluster)?;
    let is_locked = async {
        let mut bucket = store.files.bucket(name).await?;
        let first = List { limit: 1, ..List::default() };
        Ok(bucket.lock().await?.is_some() && !bucket.versions(first).await?.entries.is_empty())
    };
    match is_locked.await {
        Ok(true) => Err(Status::failed_precondition(format!(
            "quorate: the bucket {name} has Object Lock, so its versions must be deleted first"
        ))),
        Ok(false) | Err(Error::NoSuchBucket) => Ok(()),
        Err(error) => Err(status_of(error)),
    }
}

#[async_trait]
impl Resources for Buckets {
    fn resource(&self) -> Resource {
        Resource::Bucket
    }

    async fn usage(
        &self,
        cluster: &Arc<Cluster>,
        application: &str,
    ) -> Result<Vec<pb::ResourceUsage>, Status> {
        let files = &service::<S3Service>(cluster)?.files;
        let measure = |bucket: OwnedGroup| async move { bucket.usage(bytes_of(files, &bucket.name).await) };
        let owned = stream::iter(owned_groups(cluster, Resource::Bucket, application));
        Ok(owned.map(measure).buffered(INFO_WINDOW).collect().await)
    }

    async fn create(
        &self,
        cluster: &Arc<Cluster>,
        request: &pb::ApplicationCreateRequest,
    ) -> Result<(), Status> {
        match service::<S3Service>(cluster)?.files.create_bucket(&request.name).await {
            Err(Error::BucketExists) => Ok(()),
            created => created.map_err(status_of),
        }
    }

    async fn check_deletion(&self, cluster: &Arc<Cluster>, application: &str) -> Result<(), Status> {
        for bucket in owned_groups(cluster, Resource::Bucket, application) {
            check_unlocked(cluster, &bucket.name).await?;
        }
        Ok(())
    }

    async fn secrets(&self, cluster: &Arc<Cluster>) -> Result<Vec<StoredSecret>, Status> {
        crate::files::secrets::list(cluster).await
    }

    fn variables(&self, cluster: &Cluster, access: &Access<'_>) -> Variables {
        let mut variables = vec![
            ("AWS_ACCESS_KEY_ID", access.login.into()),
            ("AWS_SECRET_ACCESS_KEY", access.secret.into()),
            ("AWS_REGION", "us-east-1".into()),
            ("AWS_DEFAULT_REGION", "us-east-1".into()),
            ("S3_BUCKET", access.application.into()),
        ];
        let listener =
            cluster.node.config.files.listen_s3_urls.iter().find(|url| url.socket_path().is_none());
        if let Some((listener, client)) = listener.zip(access.client_urls(cluster).first()) {
            variables.push(("AWS_ENDPOINT_URL", listener.with_host(client.host()).to_string()));
            variables.extend(access.ca_variable("AWS_CA_BUNDLE", listener));
        }
        variables
    }

    /// Checks the lock again, since a version may have been locked while the application was being deleted. A
    /// forced purge skips that check only for a bucket that does not answer.
    async fn check_purge(&self, cluster: &Arc<Cluster>, item: &Item, is_forced: bool) -> Result<(), Status> {
        let directory = cluster.directory();
        let found = directory.of_kind(GroupKind::Bucket).find(|(_, entry)| entry.id == item.group());
        let Some((name, _)) = found else { return Ok(()) };
        match check_unlocked(cluster, name).await {
            Err(status) if is_forced && status.code() == tonic::Code::Unavailable => Ok(()),
            checked => checked,
        }
    }
}
