//! What members tell each other about their disks and ports. A report ends with its link, so a member that
//! is down stops no writes.

use std::sync::atomic::Ordering;

use quorate_kv::{DirectoryEntry, GroupKind};
use quorate_protocol::NodeId;

use crate::health::Health;
use crate::link::Message;
use crate::shared::Shared;

impl Shared {
    pub fn own_health(&self) -> Health {
        self.health.lock().get(&self.cluster.member()).cloned().unwrap_or_default()
    }

    /// Applies `change` to this member's `Health`, and sends that to the other members if it has changed.
    pub fn report(&self, change: impl FnOnce(&mut Health)) {
        let links = self.links.read();
        let mut all = self.health.lock();
        let own = all.entry(self.cluster.member()).or_default();
        let before = own.clone();
        change(own);
        if *own != before {
            links.values().for_each(|link| link.send(Message::Health(own.clone())));
        }
    }

    /// Lets each cache take new data only if all its replicas have space, or if those that lack it withdraw.
    pub fn apply_disk_reports(&self) {
        let full = Vec::from_iter(self.health.lock().iter().filter(|it| it.1.is_disk_full).map(|it| *it.0));
        for (_, cache) in self.cluster.directory().of_kind(GroupKind::Cache) {
            let is_full =
                full.iter().any(|member| cache.is_held_by(*member)) && !self.can_spare(cache, &full);
            self.routes.read().get(&cache.id).inspect(|it| it.is_disk_full.store(is_full, Ordering::Relaxed));
        }
    }

    /// Returns true if a cache has a quorum without the members in `full` and all others that lack space.
    fn can_spare(&self, cache: &DirectoryEntry, full: &[u64]) -> bool {
        let Some(replica) = self.cluster.first.other(cache.id) else { return false };
        let membership = replica.view.membership();
        let detector = self.cluster.node.peers.detector();
        membership.tolerance(|member| !full.contains(&member.0) && detector.has_space(member)).is_some()
    }

    /// Returns the names of the running members that are not known to listen on a cache's port.
    pub fn not_listening(&self, cache: &DirectoryEntry) -> Vec<String> {
        let members = self.cluster.members();
        let runs = |id| id == self.cluster.member() || self.cluster.node.peers.is_responsive(NodeId(id));
        let listens = |id| self.health.lock().get(&id).is_some_and(|health| health.listens_for(cache));
        members.iter().filter(|it| runs(it.id) && !listens(it.id)).map(|it| members.name_of(it.id)).collect()
    }
}
