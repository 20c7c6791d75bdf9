//! The checks of shards and of the Memcached port that have to ask the cache itself.

use quorate_kv::CacheSpec;
use quorate_node::Cluster;
use quorate_resp::Frame;
use tonic::Status;

use crate::users::command;

/// Returns true if this member's clients can be authenticated by their certificates alone.
pub fn has_client_certificates(cluster: &Cluster) -> bool {
    let config = &cluster.node.config;
    let mut urls = config.listen_client_urls.iter().filter(|url| url.socket_path().is_none());
    config.client_tls.client_cert_auth && urls.any(|url| url.is_secure())
}

/// Refuses a Memcached port that would admit nobody. The port itself enforces this for every client.
pub async fn check_memcached(
    cluster: &Cluster,
    id: u32,
    before: &CacheSpec,
    after: &CacheSpec,
) -> Result<(), Status> {
    let is_open = |spec: &CacheSpec| spec.cache.is_complete && spec.options.memcached_port != 0;
    if is_open(before) || !is_open(after) || has_client_certificates(cluster) {
        return Ok(());
    }
    if let Frame::Array(fields) = command(cluster, id, &["ACL", "GETUSER", "default"]).await?
        && let Some(Frame::Array(flags)) = fields.get(1)
        && ["on", "nopass"].iter().all(|flag| flags.contains(&Frame::Bulk(flag.as_bytes().into())))
    {
        return Ok(());
    }
    Err(Status::failed_precondition(
        "quorate: a Memcached port has no login, so it needs client certificates or a cache with --no-password",
    ))
}

/// Prepares a cache for another number of shards. This must follow all other checks, since
/// it restricts a plain cache to the commands of a sharded one.
pub async fn prepare_resharding(
    cluster: &Cluster,
    id: u32,
    before: &CacheSpec,
    after: &CacheSpec,
) -> Result<(), Status> {
    if after.options.shards == before.options.shards {
        return Ok(());
    }
    let directory = cluster.directory();
    let groups = Vec::from_iter(directory.cache_groups(id).into_iter().map(|(_, entry)| entry.id));
    let is_shrinking = after.settings.quota_bytes < before.settings.quota_bytes;
    let mut used_bytes = 0_u64;
    for group in if is_shrinking { groups } else { vec![id] } {
        let Frame::Bulk(info) = command(cluster, group, &["INFO"]).await? else { continue };
        let info = String::from_utf8_lossy(&info);
        let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
        if field("loading:") == Some(1) {
            return Err(Status::failed_precondition("quorate: an import into the cache is unfinished"));
        }
        used_bytes = used_bytes.saturating_add(field("used_memory:").unwrap_or(0));
    }
    if is_shrinking && used_bytes > after.settings.quota_bytes {
        return Err(Status::resource_exhausted(format!(
            "quorate: the cache uses {}MB, which does not fit into the new shards: ask for more memory",
            used_bytes.div_ceil(1 << 20)
        )));
    }
    if before.options.shards == 0 {
        command(cluster, id, &["SHARD", "ENABLE"]).await?;
    }
    Ok(())
}

/// Resets `maxmemory` before the memory grows in a resharding. A shard's part of it is its part of the whole
/// memory, so a shard that keeps its share would otherwise have to evict.
pub async fn lift_max_memory(
    cluster: &Cluster,
    id: u32,
    before: &CacheSpec,
    after: &CacheSpec,
) -> Result<(), Status> {
    let is_resharding = after.options.shards != before.options.shards
        || cluster.directory().shard_map(id).is_some_and(|map| map.is_resharding());
    if is_resharding && after.settings.quota_bytes > before.settings.quota_bytes {
        command(cluster, id, &["CONFIG", "SET", "maxmemory", "0"]).await?;
        crate::shards::prepare_briefly(cluster, id).await;
    }
    Ok(())
}

/// Adds what [`prepare_resharding`] has done to the error of the directory's change.
pub fn explain_failure(error: Status, before: &CacheSpec, after: &CacheSpec) -> Status {
    if before.options.shards != 0 || after.options.shards == 0 {
        return error;
    }
    let state =
        "the cache already refuses other databases and commands over several slots: repeat the command";
    Status::new(error.code(), format!("{}; {state}", error.message()))
}
