//! Says why the publishers of a virtual host are blocked. Its consumers always go on.

use quorate_kv::DirectoryEntry;
use quorate_kv::application::Resource;
use quorate_node::Cluster;
use quorate_node::cluster::Cause;
use quorate_protocol::NodeId;
use quorate_queues::Usage;

/// Returns the reason that clients are told.
pub fn reason(cluster: &Cluster, name: &str, entry: &DirectoryEntry, usage: Usage) -> Option<&'static str> {
    if lacks_space(cluster, entry) {
        return Some("a disk of the virtual host is low on space");
    }
    if cluster.users().is_some_and(|auth| auth.applications().is_full(Resource::VirtualHost, name)) {
        return Some("the application has reached its quota");
    }
    usage.reason_to_block(quota_bytes(cluster, entry))
}

/// Returns what the status reports. It warns from nine tenths of the quota.
pub fn cause(cluster: &Cluster, entry: &DirectoryEntry, usage: Usage) -> Option<Cause> {
    if lacks_space(cluster, entry) {
        return Some(Cause::DiskFull);
    }
    usage.reason_to_block(quota_bytes(cluster, entry) / 10 * 9).map(|_| Cause::AtLimit)
}

pub fn quota_bytes(cluster: &Cluster, entry: &DirectoryEntry) -> u64 {
    cluster.node.config.keyspace_quota_bytes(entry.settings.quota_bytes).unwrap_or(u64::MAX)
}

/// A replica that is low on space withdraws if the others can do without it. So this is true only if it
/// cannot.
pub fn lacks_space(cluster: &Cluster, entry: &DirectoryEntry) -> bool {
    let detector = cluster.node.peers.detector();
    entry.serving().map(NodeId).any(|member| {
        (member.0 == cluster.member() || detector.is_up(member))
            && !detector.has_withdrawn(member, entry.id)
            && detector.condition_of(member).is_some_and(|condition| condition.handicap.is_low_on_space)
    })
}
