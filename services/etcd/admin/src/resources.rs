//! An application's keyspace. It has a port of its own, because etcd's clients cannot name a keyspace.

use std::sync::Arc;

use quorate_admin::resources::{Access, Resources, Variables, free_port, owned_groups};
use quorate_admin::trash::{self, Item};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_etcd_host::grpc::admission::Caller;
use quorate_etcd_host::keyspace::KeyspaceReplica;
use quorate_kv::application::{Application, Resource};
use quorate_kv::{Command, DirectoryChange, GroupSettings};
use quorate_node::Cluster;
use quorate_node::groups::FIRST_GROUP;
use tonic::{Status, async_trait};

pub struct Keyspaces;

fn default_keyspace(cluster: &Cluster) -> Result<Arc<KeyspaceReplica>, ApiError> {
    cluster.host(FIRST_GROUP).ok_or(ApiError::Stopped)
}

#[async_trait]
impl Resources for Keyspaces {
    fn resource(&self) -> Resource {
        Resource::Keyspace
    }

    async fn usage(
        &self,
        cluster: &Arc<Cluster>,
        application: &str,
    ) -> Result<Vec<pb::ResourceUsage>, Status> {
        let default = default_keyspace(cluster)?;
        let mut all = Vec::new();
        for keyspace in owned_groups(cluster, Resource::Keyspace, application) {
            let condition = Caller::member(&default).condition(&keyspace.name, &keyspace.entry).await;
            all.push(keyspace.usage(condition.map(|it| it.in_use_bytes)));
        }
        Ok(all)
    }

    async fn create(
        &self,
        cluster: &Arc<Cluster>,
        request: &pb::ApplicationCreateRequest,
    ) -> Result<(), Status> {
        let name = request.name.clone();
        let existing = cluster.directory().keyspace(&name).map(|entry| entry.settings);
        if existing.is_some_and(|settings| settings.port != 0) {
            return Ok(());
        }
        let settings = GroupSettings { port: free_port(cluster)?, ..existing.unwrap_or_default() };
        match existing {
            Some(_) => {
                quorate_admin::propose(cluster, Command::Keyspace(DirectoryChange::Set { name, settings }))
                    .await
            }
            None => Caller::member(&default_keyspace(cluster)?)
                .create_keyspace(name, settings, false, false)
                .await
                .map(drop),
        }
    }

    /// Each member checks callers against its own replica of the applications, so this waits for all that
    /// answer.
    async fn follow(&self, cluster: &Arc<Cluster>, _: &Application) -> Result<(), Status> {
        cluster.await_members().await;
        Ok(())
    }

    fn variables(&self, cluster: &Cluster, access: &Access<'_>) -> Variables {
        let port = cluster.directory().keyspace(access.application).map_or(0, |entry| entry.settings.port);
        let urls = access.client_urls(cluster);
        let Some(first) = urls.first().filter(|_| port != 0) else { return Vec::new() };
        let endpoints = urls.iter().map(|url| cluster.node.config.keyspace_url(port, url).to_string());
        let mut variables = vec![
            ("ETCDCTL_ENDPOINTS", Vec::from_iter(endpoints).join(",")),
            ("ETCDCTL_USER", access.login.into()),
            ("ETCDCTL_PASSWORD", access.secret.into()),
        ];
        variables.extend(access.ca_variable("ETCDCTL_CACERT", first));
        variables
    }

    async fn prepare_restore(&self, cluster: &Arc<Cluster>, item: &Item) -> Result<(), Status> {
        Caller::member(&default_keyspace(cluster)?)
            .skip_revisions_of_successor(&item.name, item.group())
            .await
    }

    async fn purge(&self, cluster: &Arc<Cluster>, item: &Item, is_forced: bool) -> Result<(), Status> {
        trash::expire_group(cluster, item).await?;
        let directory = cluster.directory();
        let Some((name, _)) = directory.iter().find(|(_, entry)| entry.id == item.group()) else {
            return Ok(());
        };
        Caller::member(&default_keyspace(cluster)?).remove_keyspace(name.into(), is_forced).await
    }
}
