//! The addresses at which clients reach the replicas of a cache.

use quorate_commands::Facts;
use quorate_config::Url;
use quorate_kv::{DirectoryEntry, GroupKind};
use quorate_node::groups::GroupId;
use quorate_protocol::NodeId;

use crate::link::LOCAL_LINK;
use crate::shared::Shared;

impl Shared {
    /// Returns the name and the addresses of a cache, and leaves the other facts empty.
    pub fn addresses(&self, group: GroupId) -> Option<Facts> {
        let directory = self.cluster.directory();
        let (name, cache) = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == group)?;
        let address = |member| self.address_of(cache, member);
        let others = || cache.serving().filter(|member| *member != self.cluster.member());
        let is_up = |member: u64| {
            self.cluster.node.peers.is_responsive(NodeId(member))
                && self.health.lock().get(&member).is_some_and(|health| health.listens_for(cache))
        };
        Some(Facts {
            name: name.to_owned(),
            address: address(self.cluster.member()).unwrap_or_default(),
            replicas: others().filter_map(address).collect(),
            unreachable: others().filter(|member| !is_up(*member)).filter_map(address).collect(),
            ..Facts::default()
        })
    }

    pub fn previous_leader(&self, group: GroupId) -> Option<(String, u16)> {
        let route = self.routes.read().get(&group).cloned()?;
        self.address_in(group, route.predecessor()?)
    }

    pub fn address_behind(&self, group: GroupId, link: u64) -> Option<(String, u16)> {
        let member =
            if link == LOCAL_LINK { self.cluster.member() } else { self.links.read().get(&link)?.peer() };
        self.address_in(group, member)
    }

    fn address_in(&self, group: GroupId, member: u64) -> Option<(String, u16)> {
        let directory = self.cluster.directory();
        let (_, cache) = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == group)?;
        self.address_of(cache, member)
    }

    fn address_of(&self, cache: &DirectoryEntry, member: u64) -> Option<(String, u16)> {
        let members = self.cluster.members();
        let mut urls = members.get(member)?.client_urls.iter().filter_map(|url| url.parse::<Url>().ok());
        let url = urls.find(|url| url.socket_path().is_none() && cache.settings.port != 0)?;
        Some((url.host().to_owned(), self.cluster.node.config.keyspace_url(cache.settings.port, &url).port()))
    }
}
