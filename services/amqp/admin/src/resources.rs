//! An application's virtual host.

use std::sync::Arc;

use quorate_admin::resources::{Access, Resources, Variables, owned_groups};
use quorate_api::proto::quorate as pb;
use quorate_kv::application::Resource;
use quorate_node::Cluster;
use tonic::{Status, async_trait};

use crate::port::{advertised_urls, url};
use crate::virtual_hosts::summary;

pub struct VirtualHosts;

#[async_trait]
impl Resources for VirtualHosts {
    fn resource(&self) -> Resource {
        Resource::VirtualHost
    }

    async fn usage(
        &self,
        cluster: &Arc<Cluster>,
        application: &str,
    ) -> Result<Vec<pb::ResourceUsage>, Status> {
        let mut usage = Vec::new();
        for owned in owned_groups(cluster, Resource::VirtualHost, application) {
            usage.push(owned.usage(summary(cluster, &owned.entry).await.map(|summary| summary.bytes)));
        }
        Ok(usage)
    }

    /// Like `/`, an application's virtual host is created by its first client. So an application without
    /// queues costs no group.
    async fn create(&self, _: &Arc<Cluster>, _: &pb::ApplicationCreateRequest) -> Result<(), Status> {
        Ok(())
    }

    fn variables(&self, cluster: &Cluster, access: &Access<'_>) -> Variables {
        let Some(own) = advertised_urls(&cluster.node.config).next() else { return Vec::new() };
        let listener = access.host.map_or_else(|| own.clone(), |host| own.with_host(host));
        let credentials = format!("{}:{}@", access.login, access.secret);
        let mut variables = vec![("AMQP_URL", url(&listener, &credentials, access.application))];
        variables.extend(access.ca_variable("AMQP_CACERT", &listener));
        variables
    }
}
