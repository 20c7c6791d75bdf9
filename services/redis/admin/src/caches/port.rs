//! Refuses a port on which a cache could not be reached.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorate_config::Url;
use quorate_node::Cluster;
use tokio::net::TcpListener;
use tonic::Status;

/// How long to wait for a port to become free. The group that last used it may have just been deleted.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const BIND_INTERVAL: Duration = Duration::from_millis(50);

/// Checks those of a cache's ports, for Redis and for Memcached, that change. 0 stands for none.
pub async fn check_new(cluster: &Cluster, before: [u16; 2], after: [u16; 2]) -> Result<(), Status> {
    for at in 0..2 {
        if after[at] != 0 && after[at] != before[at] {
            check(cluster, after[at], after[1 - at]).await?;
        }
    }
    Ok(())
}

/// Checks that a cache's new port collides with no other group's, and that this member can bind it. Whether
/// the other members can bind it is not known until they try.
async fn check(cluster: &Cluster, port: u16, sibling: u16) -> Result<(), Status> {
    check_owners(cluster, port, sibling)?;
    let config = &cluster.node.config;
    let begun = Instant::now();
    for url in config.listen_client_urls.iter().filter(|url| url.socket_path().is_none()) {
        let address = config.keyspace_url(port, url).authority().to_string();
        while let Err(error) = TcpListener::bind(&address).await {
            if begun.elapsed() > RELEASE_TIMEOUT {
                let why = format!("quorate: cannot listen on {address}: {error}; choose another port");
                return Err(Status::failed_precondition(why));
            }
            tokio::time::sleep(BIND_INTERVAL).await;
        }
    }
    Ok(())
}

/// Checks that no group uses `port` already. Members that share a host each add an offset to a group's port,
/// so even groups with different configured ports can collide.
fn check_owners(cluster: &Cluster, port: u16, sibling: u16) -> Result<(), Status> {
    let members = cluster.members();
    let urls =
        members.iter().flat_map(|member| &member.client_urls).filter_map(|url| url.parse::<Url>().ok());
    let urls = Vec::from_iter(urls.filter(|url| url.socket_path().is_none()));
    let shifted =
        |port| BTreeSet::from_iter(urls.iter().map(|url| cluster.node.config.keyspace_url(port, url).port()));
    let wanted = shifted(port);
    if port == sibling {
        return Err(Status::invalid_argument("quorate: the port and the Memcached port must differ"));
    }
    let sibling = (sibling != 0).then_some(("the cache's other port", sibling));
    for (name, other) in cluster.directory().ports().chain(sibling) {
        if other == port {
            return Err(super::status_of(quorate_kv::Error::KeyspacePortTaken));
        }
        if let Some(shared) = shifted(other).intersection(&wanted).next() {
            return Err(Status::failed_precondition(format!(
                "quorate: each member adds an offset to the port, so it collides with {name} on port {shared}"
            )));
        }
    }
    Ok(())
}
