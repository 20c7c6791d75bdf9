//! An application's cache.

use std::sync::Arc;

use quorate_admin::resources::{
    Access, Resources, SECRET_DIGITS, StoredSecret, Variables, free_port, owned_groups, random_digits,
};
use quorate_api::proto::quorate as pb;
use quorate_kv::application::{Application, Resource};
use quorate_kv::{CacheOptions, CacheSpec, DirectoryEntry, GroupKind, GroupSettings, original_name};
use quorate_node::Cluster;
use tonic::{Status, async_trait};

use crate::caches::{creation, not_found, propose, setting};
use crate::users::{command, reconcile};

pub struct Caches;

#[async_trait]
impl Resources for Caches {
    fn resource(&self) -> Resource {
        Resource::Cache
    }

    async fn usage(
        &self,
        cluster: &Arc<Cluster>,
        application: &str,
    ) -> Result<Vec<pb::ResourceUsage>, Status> {
        let owned = owned_groups(cluster, Resource::Cache, application);
        let directory = cluster.directory();
        Ok(owned
            .iter()
            .map(|cache| cache.usage(Some(directory.cache_spec(&cache.entry).settings.quota_bytes)))
            .collect())
    }

    async fn create(
        &self,
        cluster: &Arc<Cluster>,
        request: &pb::ApplicationCreateRequest,
    ) -> Result<(), Status> {
        let quota_bytes = request.cache_memory_bytes;
        if quota_bytes == 0 {
            return Ok(());
        }
        let find = || cluster.directory().get(&GroupKind::Cache.name(&request.name)).cloned();
        if find().is_none() {
            let settings =
                GroupSettings { port: free_port(cluster)?, quota_bytes, ..GroupSettings::default() };
            let shards = request.cache_shards;
            // With the proxy, `REDIS_URL` serves every client.
            let options = CacheOptions { shards, is_proxy: shards > 0, memcached_port: 0 };
            let spec = CacheSpec { settings, options, ..CacheSpec::default() };
            propose(cluster, creation(cluster, &request.name, spec).await?).await?;
            crate::caches::service(cluster)?.announce_creation(find().ok_or_else(not_found)?.id).await;
        }
        let entry @ DirectoryEntry { id, .. } = find().ok_or_else(not_found)?;
        let mut spec = cluster.directory().cache_spec(&entry);
        if spec.cache.is_complete {
            return Ok(());
        }
        // Nobody learns the password of the user `default`. An interrupted creation may have set it already,
        // but an unfinished import must not be taken for one.
        let password = random_digits(SECRET_DIGITS)?;
        match command(cluster, id, &["CONFIG", "SET", "first-requirepass", &password]).await {
            Err(status)
                if status.message().ends_with("the cache is in use")
                    && command(cluster, id, &["DBSIZE"]).await? == quorate_resp::Frame::Integer(0) => {}
            set => drop(set?),
        }
        spec.cache.is_complete = true;
        propose(cluster, setting(cluster, &entry, spec, Vec::new())).await
    }

    /// Includes the caches that are in the trash alone, so that a restore brings no revoked login back. Those
    /// of a deleted application follow when it is restored.
    async fn follow(&self, cluster: &Arc<Cluster>, application: &Application) -> Result<(), Status> {
        let directory = cluster.directory();
        let mut steps = Vec::new();
        for (name, DirectoryEntry { id, .. }) in directory.of_kind(GroupKind::Cache) {
            let name = original_name(name);
            let is_concerned = application.privilege(Resource::Cache, name).is_some()
                || application.revoked.iter().any(|grant| grant.covers(Resource::Cache, name));
            let is_deferred = directory.trash().get(id).is_some_and(|it| !it.deletion.is_alone());
            if is_concerned
                && !directory.is_further_shard(*id)
                && !is_deferred
                && directory.cache_settings(*id).is_complete
            {
                steps.push(reconcile(cluster, *id, name));
            }
        }
        // A cache without a leader must not keep a revocation from the others.
        futures_util::future::join_all(steps).await.into_iter().collect()
    }

    async fn secrets(&self, cluster: &Arc<Cluster>) -> Result<Vec<StoredSecret>, Status> {
        crate::users::passwords(cluster).await
    }

    fn variables(&self, cluster: &Cluster, access: &Access<'_>) -> Variables {
        let port =
            cluster.directory().get(&GroupKind::Cache.name(access.application)).map(|it| it.settings.port);
        let Some((port, url)) = port.zip(access.client_urls(cluster).into_iter().next()) else {
            return Vec::new();
        };
        let scheme = if url.is_secure() { "rediss" } else { "redis" };
        let address = cluster.node.config.keyspace_url(port, &url).authority();
        let mut variables =
            vec![("REDIS_URL", format!("{scheme}://{}:{}@{address}", access.login, access.secret))];
        variables.extend(access.ca_variable("REDIS_CACERT", &url));
        variables
    }
}
