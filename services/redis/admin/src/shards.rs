//! Describes the shards of a cache, and waits for them.

use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_kv::{Directory, DirectoryEntry, ShardMap, SlotRange};
use quorate_node::Cluster;
use tonic::Status;

use crate::caches::{service, unavailable};

/// How long an operator's change waits to reach all shards. A shard that is down follows when it returns.
const SHARE_TIMEOUT: Duration = Duration::from_secs(3);

pub fn describe(directory: &Directory, cache: u32) -> Vec<pb::CacheShard> {
    let Some(map) = directory.shard_map(cache) else { return Vec::new() };
    let range = |range: SlotRange| pb::SlotRange { first: range.first.into(), last: range.last.into() };
    let shard = |(name, entry): (&str, &DirectoryEntry)| pb::CacheShard {
        name: name.into(),
        id: entry.id,
        slots: map.slots_of(entry.id).map(range).collect(),
        leader: 0,
        replicas: entry.replicas.clone(),
        joining: entry.joining.clone(),
        leaving: entry.leaving.clone(),
        memory_bytes: entry.settings.quota_bytes,
    };
    directory.cache_groups(cache).into_iter().map(shard).collect()
}

pub fn resharding(map: &ShardMap) -> Option<pb::CacheResharding> {
    let (source, target) = map.migration.map_or((0, 0), |it| (it.source, it.target));
    map.is_resharding().then(|| pb::CacheResharding { slots_to_move: map.slots_to_move(), source, target })
}

/// Waits until all shards serve their slots, and have the users and settings of the first.
pub async fn prepare(cluster: &Cluster, cache: u32) -> Result<(), Status> {
    if cluster.directory().shard_map(cache).is_none() {
        return Ok(());
    }
    service(cluster)?.prepare_shards(cache).await.map_err(unavailable)
}

/// Like [`prepare`], after a change whose success must be reported in any case, such as a new password.
pub async fn prepare_briefly(cluster: &Cluster, cache: u32) {
    _ = tokio::time::timeout(SHARE_TIMEOUT, prepare(cluster, cache)).await;
}

/// Returns true for administrative commands, and for the end of an import, which may have loaded functions.
pub fn may_change_shared_state(requests: &[u8]) -> bool {
    let mut words = Vec::new();
    quorate_resp::split_request(requests, &mut words);
    matches!(words[..], [b"TRANSFER", b"CLOSE", ..])
        || quorate_redis_host::administrative_commands(requests).is_some()
}

/// Refuses the import of a client of release 0.4, which would empty and lock only the first of several
/// shards. Later releases mark the names of their attempts.
pub fn check_import(shards: usize, requests: &[u8]) -> Result<(), Status> {
    let mut words = Vec::new();
    quorate_resp::split_request(requests, &mut words);
    match words[..] {
        [b"TRANSFER", b"OPEN", attempt, ..] if shards > 1 && !attempt.ends_with(b"-routed") => {
            Err(Status::failed_precondition("quorate: the cache is sharded: use release 0.5 or later"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_routes_imports_into_several_shards() {
        for (shards, attempt, is_allowed) in [(0, "a", true), (2, "a", false), (2, "a-routed", true)] {
            let mut request = Vec::new();
            quorate_resp::encode_request(&["TRANSFER", "OPEN", attempt, "any"], &mut request);
            assert_eq!(check_import(shards, &request).is_ok(), is_allowed);
        }
    }
}
