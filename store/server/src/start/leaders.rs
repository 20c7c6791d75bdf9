//! Which members the replica manager chooses as leaders, and how it hands a leadership over.

use std::collections::BTreeMap;

use quorate_kv::{Directory, DirectoryEntry, GroupKind};
use quorate_node::Cluster;
use quorate_node::groups::GroupId;
use quorate_protocol::NodeId;
use quorate_redis_host::Holders;

/// Returns true if a peer hangs or is stopping.
pub fn is_unfit_to_lead(cluster: &Cluster, peer: NodeId) -> bool {
    cluster.node.peers.is_silent(peer) || cluster.is_peer_stopping(peer)
}

/// Returns true if a peer could lead a group at once. The group takes no writes during a handover, which
/// lasts an election timeout if the peer is still reading its state, or catching up.
pub fn can_take_over(cluster: &Cluster, peer: NodeId, group: GroupId) -> bool {
    cluster.can_lead(peer, group)
        && cluster.first.other(group).is_some_and(|replica| replica.view.current_followers().contains(&peer))
}

/// Returns true if another member is known to lead a group, or if the group has no replica here.
pub fn has_left(cluster: &Cluster, group: GroupId) -> bool {
    let is_other = |leader| leader != cluster.member();
    cluster.first.other(group).is_none_or(|replica| replica.leadership.leader().is_some_and(is_other))
}

pub fn hand_over(cluster: &Cluster, group: GroupId, to: NodeId) {
    let Some(replica) = cluster.first.other(group) else { return };
    let node = &cluster.node;
    tracing::info!(
        group = node.groups.name_of(group),
        "the leadership goes to member {}",
        node.peers.name_of(to)
    );
    cluster.transfer_leadership(&replica, to);
}

/// Finds the caches whose leader in `leaders` is a *witness*: a replica that votes but keeps no table.
/// Returns, for each of these caches, a member that keeps a table and can lead instead.
pub fn substitutes(directory: &Directory, leaders: &BTreeMap<GroupId, NodeId>) -> BTreeMap<GroupId, NodeId> {
    let substitute = |(_, cache): (&str, &DirectoryEntry)| {
        let holder = Holders::of(directory, cache).substitute(leaders.get(&cache.id)?.0)?;
        Some((cache.id, NodeId(holder)))
    };
    directory.of_kind(GroupKind::Cache).filter_map(substitute).collect()
}
