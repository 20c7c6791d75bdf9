//! Keeps the [`Topology`] of each cache that has routed clients, and tells them when it changes.
//!
//! A leader updates its own topology before it sends its claim. So a member to which others redirect a client
//! never redirects it back.

use std::net::IpAddr;
use std::sync::Arc;

use quorate_config::Url;
use quorate_kv::{DirectoryEntry, SLOT_COUNT, levels};
use quorate_node::groups::GroupId;
use quorate_protocol::NodeId;
use quorate_redis_cluster::{Layout, Node, Shard, Topology};

use crate::route::{Mail, Route};
use crate::shared::Shared;
use crate::time::monotonic_ms;

impl Shared {
    /// Returns the topology of the cache whose first shard has this route.
    pub fn topology(&self, first: &Route) -> Arc<Topology> {
        let mut known = first.topology.lock();
        let create = || Arc::new(Topology::new(self.layout(first.group), None, monotonic_ms()));
        Arc::clone(known.get_or_insert_with(create))
    }

    /// Updates the topology of the cache to which a shard belongs.
    pub fn update_topology(&self, shard: GroupId) {
        let directory = self.cluster.directory();
        let cache = directory.cache_of(shard);
        let Some(first) = self.routes.read().get(&cache).cloned() else { return };
        let mut known = first.topology.lock();
        if known.is_some() || directory.shard_map(cache).is_some() {
            let topology = Topology::new(self.layout(cache), known.as_deref(), monotonic_ms());
            if known.as_deref() != Some(&topology) {
                let is_sharded = topology.layout.is_sharded;
                *known = Some(Arc::new(topology));
                first.broadcast(&Mail::Topology { is_sharded });
            }
        }
    }

    pub fn update_topologies(&self) {
        let directory = self.cluster.directory();
        for route in self.all_routes().iter().filter(|route| !directory.is_further_shard(route.group)) {
            self.update_topology(route.group);
        }
    }

    fn layout(&self, cache: GroupId) -> Layout {
        let directory = self.cluster.directory();
        let groups = directory.cache_groups(cache);
        let shard = |entry: &DirectoryEntry| {
            let route = self.routes.read().get(&entry.id).cloned();
            let leader = route.and_then(|route| route.leader()).map(|claim| claim.member);
            Shard { id: entry.id, leader, replicas: entry.serving().collect() }
        };
        let mut layout = Layout {
            member: self.cluster.member(),
            first: cache,
            shards: groups.iter().map(|(_, entry)| shard(entry)).collect(),
            ranges: vec![(0..=SLOT_COUNT - 1, cache)],
            is_alone: self.membership() == 1,
            ..Layout::default()
        };
        let Some((map, (_, first))) = directory.shard_map(cache).zip(groups.first()) else { return layout };
        let migration = map.migration;
        let is_migrating = |id| migration.is_some_and(|it| it.source == id || it.target == id);
        layout.shards.retain(|it| it.id == cache || is_migrating(it.id) || map.slot_count(it.id) > 0);
        Layout {
            is_sharded: true,
            is_proxy: map.is_proxy,
            can_check_parts: self.cluster.node.level.get() >= levels::CACHE_SPLIT_CHECKS,
            memory_bytes: map.memory_bytes,
            ranges: map.ranges().map(|(range, shard)| (range.first..=range.last, shard)).collect(),
            version: map.generation.saturating_sub(migration.is_some_and(|it| !it.is_routed).into()),
            migrating: migration.map(|it| it.slots.first..=it.slots.last),
            nodes: self.nodes(first),
            ..layout
        }
    }

    fn nodes(&self, cache: &DirectoryEntry) -> Vec<Node> {
        let node = &self.cluster.node;
        let is_up = |member: u64| {
            node.peers.is_responsive(NodeId(member))
                && self.health.lock().get(&member).is_some_and(|health| health.listens_for(cache))
        };
        let members = self.cluster.members();
        let running = members.iter().filter(|it| it.id == self.cluster.member() || is_up(it.id));
        Vec::from_iter(running.filter_map(|member| {
            let (host, url) = reachable(&member.client_urls, &member.peer_urls)?;
            let port = node.config.keyspace_url(cache.settings.port, &url).port();
            Some(Node { member: member.id, host, port, has_tls: url.is_secure() })
        }))
    }
}

/// Returns a member's host and its first client URL. Clients cannot connect to a wildcard address, so the
/// host by which its peers know the member takes the place of one.
fn reachable(client_urls: &[String], peer_urls: &[String]) -> Option<(String, Url)> {
    let parse = |url: &String| url.parse::<Url>().ok().filter(|url| url.socket_path().is_none());
    let is_wildcard =
        |host: &str| host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    let named = client_urls.iter().chain(peer_urls).filter_map(parse).find(|url| !is_wildcard(url.host()));
    let host = named.as_ref().map_or("localhost", Url::host).to_owned();
    Some((host, client_urls.iter().find_map(parse)?))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_node_has_a_host_to_which_clients_can_connect() {
        let host = |client: &str, peer: &str| super::reachable(&[client.into()], &[peer.into()]).unwrap().0;
        assert_eq!(host("https://example.com:1", "http://10.0.0.1:2"), "example.com");
        assert_eq!(host("http://[::]:1", "http://[fd00::1]:2"), "fd00::1");
        assert_eq!(host("http://:1", "http://0.0.0.0:2"), "localhost");
    }
}
