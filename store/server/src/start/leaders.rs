//! Which members the replica manager does not choose as leaders.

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

/// Finds the caches whose leader in `leaders` is a *witness*: a replica that votes but keeps no table.
/// Returns, for each of these caches, a member that keeps a table and can lead instead.
pub fn substitutes(directory: &Directory, leaders: &BTreeMap<GroupId, NodeId>) -> BTreeMap<GroupId, NodeId> {
    let substitute = |(_, cache): (&str, &DirectoryEntry)| {
        let holder = Holders::of(directory, cache).substitute(leaders.get(&cache.id)?.0)?;
        Some((cache.id, NodeId(holder)))
    };
    directory.of_kind(GroupKind::Cache).filter_map(substitute).collect()
}
