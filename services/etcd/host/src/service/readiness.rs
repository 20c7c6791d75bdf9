//! Logs that the member is ready to serve clients, with the same messages as etcd.

use std::sync::Arc;

use quorate_api::version::CLUSTER_VERSION;
use quorate_node::NodeContext;

pub async fn log_when_ready(node: Arc<NodeContext>) {
    node.readiness.wait().await;
    let urls: Vec<String> = node.config.advertise_client_urls.iter().map(ToString::to_string).collect();
    // Programs that start etcd wait for these log messages. Programs written for etcd 3.4 wait for
    // "published" and "enabled capabilities".
    let (name, cluster) = (&node.config.name, node.identity.cluster);
    tracing::info!("published {{Name:{name} ClientURLs:[{}]}} to cluster {cluster:x}", urls.join(" "));
    tracing::info!(member = name.as_str(), ?urls, "ready to serve client requests");
    tracing::info!("enabled capabilities for version {}", CLUSTER_VERSION.trim_end_matches(".0"));
}
