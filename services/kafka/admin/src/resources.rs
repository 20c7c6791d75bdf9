//! An application's topics, consumer groups and transactional ids, and the topics in the trash.

use std::sync::Arc;

use quorate_admin::resources::{Access, Resources, Variables};
use quorate_admin::trash::{self, Item};
use quorate_admin::{confirm_read, service, users};
use quorate_api::proto::quorate as pb;
use quorate_kafka_host::KafkaService;
use quorate_kv::Deletion;
use quorate_kv::application::{Application, Phase, Resource};
use quorate_node::Cluster;
use quorate_streams::{Catalog, Disposal, Error, Streams, TopicId};
use tonic::{Status, async_trait};

use crate::topics::{bounds, partitions, status_of};

pub struct Topics;

fn streams(cluster: &Cluster) -> Result<Streams, Status> {
    Ok(service::<KafkaService>(cluster)?.streams.clone())
}

fn items(catalog: &Catalog) -> Vec<Item> {
    catalog
        .trashed()
        .map(|(topic, deletion)| Item { name: topic.name.clone(), id: topic.id.0, deletion })
        .collect()
}

fn trash_status(error: Error) -> Status {
    match error {
        Error::NoSuchTopic => trash::not_found(),
        Error::TopicExists => trash::name_taken(),
        error => status_of(error),
    }
}

#[async_trait]
impl Resources for Topics {
    fn resource(&self) -> Resource {
        Resource::Topic
    }

    async fn usage(
        &self,
        cluster: &Arc<Cluster>,
        application: &str,
    ) -> Result<Vec<pb::ResourceUsage>, Status> {
        let streams = streams(cluster)?;
        let catalog = streams.catalog().await.map_err(status_of)?;
        let mut owned = Vec::from_iter(catalog.topics().map(|topic| (topic, false)));
        owned.extend(catalog.trashed().filter(|(_, it)| it.is_alone()).map(|(topic, _)| (topic, true)));
        owned.retain(|(topic, _)| Resource::Topic.is_owned_by(application, &topic.name));
        let asked = owned.iter().flat_map(|(topic, _)| partitions(topic)).collect();
        let bounds = bounds(&streams, asked).await;
        let usage = owned.into_iter().map(|(topic, trashed)| {
            let sizes = || partitions(topic).filter_map(|(_, id)| Some(bounds.get(&id)?.bytes));
            pb::ResourceUsage {
                kind: Resource::Topic.noun().into(),
                name: topic.name.clone(),
                bytes: sizes().sum(),
                measured: sizes().count() == topic.partitions as usize,
                partitions: topic.partitions,
                trashed,
            }
        });
        Ok(usage.collect())
    }

    async fn unmeasured(&self, cluster: &Arc<Cluster>, application: &str) -> Result<Vec<String>, Status> {
        // The consumers of a deleted application stay members until their sessions time out.
        let is_in_trash = users(cluster)?.applications().all().any(|it| it.name == application);
        let names = streams(cluster)?.owned_names(application, !is_in_trash).await.map_err(status_of)?;
        Ok(names.iter().map(|(resource, name)| format!("{}/{name}", resource.noun())).collect())
    }

    async fn purge_unmeasured(
        &self,
        cluster: &Arc<Cluster>,
        application: &Application,
    ) -> Result<(), Status> {
        streams(cluster)?.move_owned(application, Disposal::Purge).await.map_err(status_of)
    }

    /// An application creates its topics itself.
    async fn create(&self, _: &Arc<Cluster>, _: &pb::ApplicationCreateRequest) -> Result<(), Status> {
        Ok(())
    }

    async fn follow(&self, cluster: &Arc<Cluster>, application: &Application) -> Result<(), Status> {
        let streams = streams(cluster)?;
        if !matches!(application.phase, Phase::Deleting(_) | Phase::Restoring) || !streams.has_shards() {
            return Ok(());
        }
        // Read the catalog first. If the application is still in this phase afterwards, the catalog has
        // neither the topics of a later application of the same name, nor those of a later deletion.
        let catalog = streams.catalog().await.map_err(status_of)?;
        confirm_read(cluster).await?;
        let current = users(cluster)?.applications().get(application.id).map(|it| (it.generation, it.phase));
        if current != Some((application.generation, application.phase)) {
            return Ok(());
        }
        if let Some(deletion) = application.deletion() {
            let owned = catalog.topics().filter(|topic| application.owns(Resource::Topic, &topic.name));
            let ids = Vec::from_iter(owned.map(|topic| topic.id));
            streams.trash_topics(&catalog, &ids, deletion).await.map_err(status_of)?;
            streams.end_transactions_of(application).await.map_err(status_of)?;
            return streams.move_owned(application, Disposal::Trash).await.map_err(status_of);
        }
        streams.move_owned(application, Disposal::Restore).await.map_err(status_of)?;
        let replaced = Some(trash::deletion(cluster).await?);
        let mut parts = items(&catalog);
        parts.retain(|item| item.deletion.application == application.id);
        for item in parts {
            match streams.restore_topic(TopicId(item.id), item.deletion.deleted_ms, replaced).await {
                Err(Error::NoSuchTopic) => {}
                restored => restored.map_err(status_of)?,
            }
        }
        Ok(())
    }

    fn variables(&self, cluster: &Cluster, access: &Access<'_>) -> Variables {
        let config = &cluster.node.config;
        let Some(own) = config.advertised_kafka_urls().into_iter().next() else { return Vec::new() };
        // Unless the addresses are set by hand, assume that the other members have the same port, but for
        // their offsets on a shared host. A client skips a bootstrap server that does not answer.
        let mut servers = vec![access.host.map_or(own.clone(), |host| own.with_host(host)).authority()];
        if config.kafka.advertise_urls.is_empty() {
            let urls = access.client_urls(cluster);
            let offset = |at: usize| config.keyspace_url(0, &urls[at]).port();
            for (at, url) in urls.iter().enumerate() {
                servers.push(
                    url.with_port(own.port().wrapping_add(offset(at)).wrapping_sub(offset(0))).authority(),
                );
            }
            servers.dedup();
        }
        let protocol = if own.is_secure() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let mut variables = vec![
            ("KAFKA_BOOTSTRAP_SERVERS", servers.join(",")),
            ("KAFKA_SECURITY_PROTOCOL", protocol.into()),
            ("KAFKA_SASL_MECHANISM", "PLAIN".into()),
            ("KAFKA_SASL_USERNAME", access.login.into()),
            ("KAFKA_SASL_PASSWORD", access.secret.into()),
            ("KAFKA_PREFIX", format!("{}.", access.application)),
        ];
        variables.extend(access.ca_variable("KAFKA_SSL_CA_LOCATION", &own));
        variables
    }

    fn trashed(&self, cluster: &Cluster) -> Vec<Item> {
        streams(cluster).ok().and_then(|it| it.known_catalog()).map(|it| items(&it)).unwrap_or_default()
    }

    async fn confirmed_trash(&self, cluster: &Arc<Cluster>) -> Result<Vec<Item>, Status> {
        Ok(items(&*streams(cluster)?.catalog().await.map_err(status_of)?))
    }

    async fn restore(
        &self,
        cluster: &Arc<Cluster>,
        item: &Item,
        _port: u16,
        replaced: Option<Deletion>,
    ) -> Result<(), Status> {
        streams(cluster)?
            .restore_topic(TopicId(item.id), item.deletion.deleted_ms, replaced)
            .await
            .map_err(trash_status)
    }

    async fn purge(&self, cluster: &Arc<Cluster>, item: &Item, _is_forced: bool) -> Result<(), Status> {
        streams(cluster)?.purge_topic(TopicId(item.id), item.deletion.deleted_ms).await.map_err(trash_status)
    }
}
