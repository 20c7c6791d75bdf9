//! Asks all members whether they have [shown](quorate_redis_cluster::Published) clients only one map of a
//! cache. This needs level 8.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_kv::levels;
use quorate_node::groups::GroupId;
use quorate_protocol::NodeId;
use quorate_redis_cluster::MapId;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};

use crate::link::Message;
use crate::shared::Shared;

const TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

impl Shared {
    /// Returns a number that grows whenever a member is added or removed. The first member makes it 1.
    pub fn membership(&self) -> u64 {
        let members = self.cluster.members();
        (members.len() + 2 * members.removed().len()) as u64
    }

    fn other_members(&self) -> BTreeSet<u64> {
        self.cluster.members().iter().map(|it| it.id).filter(|id| *id != self.cluster.member()).collect()
    }

    fn has_links_from(&self, members: &BTreeSet<u64>) -> bool {
        members.is_subset(&self.links.read().values().map(|link| link.peer()).collect())
    }

    /// Returns true unless the cluster's level or a member that is down rules out any confirmation.
    fn can_ask_all(&self) -> bool {
        let node = &self.cluster.node;
        node.level.get() >= levels::CACHE_MAP_CHECKS
            && self.other_members().into_iter().all(|id| node.peers.is_responsive(NodeId(id)))
    }

    /// Tells the members that a cache is new. It must not admit clients yet.
    pub async fn announce_creation(&self, group: GroupId) {
        if !self.can_ask_all() {
            return;
        }
        let membership = self.membership();
        // The members open their links only for the cluster's first cache.
        let linked = async {
            while !self.has_links_from(&self.other_members()) {
                sleep(RETRY_INTERVAL).await;
            }
        };
        _ = timeout(TIMEOUT, linked).await;
        self.route(group).published.lock().on_created(membership);
        self.broadcast(&Message::Created { group, membership });
    }

    /// Waits briefly until all members have the same map of a new cache, which its first clients then get.
    pub async fn await_common_map(&self, group: GroupId) {
        let first = self.route(group);
        let agreed = async {
            loop {
                let topology = self.topology(&first);
                let is_complete = topology.layout.nodes.len() == self.cluster.members().len();
                if !self.can_ask_all() || is_complete && self.confirm_map(group, topology.map).await {
                    return;
                }
                sleep(RETRY_INTERVAL).await;
            }
        };
        _ = timeout(TIMEOUT, agreed).await;
    }

    /// Returns true if this member has this map now, and has shown no other.
    pub fn can_confirm_map(&self, group: GroupId, map: MapId, membership: u64) -> bool {
        let Some(first) = self.routes.read().get(&group).cloned() else { return false };
        membership == self.membership()
            && self.topology(&first).map == map
            && first.published.lock().can_confirm(map, membership)
    }

    /// Returns true if all members confirm a map after this call has begun.
    pub async fn confirm_map(&self, group: GroupId, map: MapId) -> bool {
        let membership = self.membership();
        let mut missing = self.other_members();
        if !self.can_confirm_map(group, map, membership) || !self.has_links_from(&missing) {
            return false;
        }
        let check = self.new_id();
        let (sender, mut answers) = unbounded_channel();
        self.map_checks.lock().retain(|_, earlier| !earlier.is_closed());
        self.map_checks.lock().insert(check, sender);
        self.broadcast(&Message::CheckMap { group, check, map, membership });
        let confirmations = async {
            while !missing.is_empty()
                && let Some((member, true)) = answers.recv().await
            {
                missing.remove(&member);
            }
        };
        _ = timeout(TIMEOUT, confirmations).await;
        missing.is_empty()
    }

    pub fn on_map_checked(&self, check: u64, member: u64, is_confirmed: bool) {
        if let Some(sender) = self.map_checks.lock().get(&check) {
            _ = sender.send((member, is_confirmed));
        }
    }
}
