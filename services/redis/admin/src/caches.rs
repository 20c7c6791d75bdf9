//! Prepares the directory changes that create and resize caches, and reports why a cache does not fit.
//!
//! The directory records how much memory each member sets aside for caches, but only once a client has asked
//! for a cache. The member that receives the first such request records its own memory. The other members
//! record theirs when they see that record.

mod port;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_group::cluster::placement;
use quorate_kv::{
    CacheOptions, CacheSpec, Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings,
    MAX_CACHE_SHARDS, ShardingChange, levels,
};
use quorate_node::Cluster;
use quorate_protocol::NodeId;
use quorate_redis_host::{RedisService, Unavailable};
use tonic::Status;

/// The minimum memory of a cache. Clients' buffers count towards that memory, and would leave a smaller cache
/// no room for data.
const MIN_MEMORY_BYTES: u64 = 8 << 20;

/// How long the creation of a cache waits for the running members to record in the directory how much memory
/// they set aside for caches.
const RECORD_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

pub fn not_found() -> Status {
    Status::not_found("quorate: cache not found")
}

/// Converts an error of the directory to a gRPC status. The error's text refers to keyspaces, so it is
/// reworded for caches.
pub fn status_of(error: quorate_kv::Error) -> Status {
    let error = ApiError::from(error);
    let text = match error {
        ApiError::KeyspacePortTaken => {
            "quorate: the port belongs to a keyspace or to another cache".to_owned()
        }
        _ => error.text().replace("keyspace", "cache"),
    };
    Status::new(error.code(), text)
}

pub async fn propose(cluster: &Cluster, change: DirectoryChange) -> Result<(), Status> {
    let applied = cluster.propose(&Command::Keyspace(change)).await;
    applied.map_err(|error| Status::unavailable(error.0))?.outcome.map(drop).map_err(status_of)
}

async fn record_memory(cluster: &Cluster) -> Result<(), Status> {
    let member = cluster.member();
    let own = DirectoryChange::CacheMemory { member, bytes: cluster.node.config.cache_memory_bytes() };
    if !cluster.wait_for_level(&Command::Keyspace(own.clone())).await {
        return Err(ApiError::NeedsLevel6.into());
    }
    let is_recorded = |member| cluster.directory().caches().memory.contains_key(&member);
    if !is_recorded(member) {
        propose(cluster, own).await?;
    }
    let is_awaited = |member| !is_recorded(member) && cluster.node.peers.is_responsive(NodeId(member));
    let begun = Instant::now();
    while begun.elapsed() < RECORD_TIMEOUT && cluster.members().full_members().any(is_awaited) {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(())
}

fn no_memory(cluster: &Cluster, need: &str, among: &[u64]) -> Status {
    let directory = cluster.directory();
    let figures = among.iter().filter(|member| !directory.is_drained(**member)).map(|member| {
        let name = cluster.members().name_of(*member);
        let Some(given) = directory.caches().memory.get(member) else {
            return format!("{name} has not reported its memory");
        };
        let free = given.saturating_sub(directory.cache_memory_taken(*member));
        format!("{name} has {}MB free of {}MB", free >> 20, given >> 20)
    });
    let has_trash = directory.of_kind(GroupKind::Cache).any(|(_, cache)| directory.is_trashed(cache.id));
    let trash = if has_trash { ". Caches in the trash keep their memory" } else { "" };
    Status::resource_exhausted(format!(
        "quorate: the cache needs {need}, but {}: ask for less memory or fewer replicas, or raise the \
         members' --cache-memory{trash}",
        Vec::from_iter(figures).join(", ")
    ))
}

fn place(
    cluster: &Cluster,
    directory: &Directory,
    settings: &GroupSettings,
    current: &[u64],
) -> Result<Vec<u64>, Status> {
    let members = cluster.members();
    let fitness = |member| cluster.fitness_of(member);
    placement::choose_for_cache_among(&members, directory, settings, current, &fitness).ok_or_else(|| {
        let voters = Vec::from_iter(members.full_members());
        let replicas = directory.replicas_for(settings).min(voters.len());
        let need = format!("{}MB on {replicas} of the members", settings.quota_bytes.div_ceil(1 << 20));
        no_memory(cluster, &need, &voters)
    })
}

/// Chooses the replicas of `count` new shards, which have `settings`.
async fn place_shards(
    cluster: &Cluster,
    directory: &Directory,
    settings: &GroupSettings,
    cache: Option<u32>,
    count: usize,
) -> Result<Vec<Vec<u64>>, Status> {
    if count == 0 {
        return Ok(Vec::new());
    }
    let members = cluster.members();
    let fitness = |member| cluster.fitness_of(member);
    let Some(placed) =
        placement::choose_for_cache_shards(&members, directory, settings, cache, count, &fitness)
    else {
        let all = Vec::from_iter(members.full_members());
        let replicas = count * directory.replicas_for(settings).min(all.len());
        let need = format!(
            "{}MB for each of {replicas} new replicas of shards",
            settings.quota_bytes.div_ceil(1 << 20)
        );
        return Err(no_memory(cluster, &need, &all));
    };
    check_room(cluster, &Vec::from_iter(BTreeSet::from_iter(placed.concat()))).await?;
    Ok(placed)
}

async fn check_room(cluster: &Cluster, members: &[u64]) -> Result<(), Status> {
    let room = cluster.check_room(members).await;
    room.map_err(|refusal| Status::resource_exhausted(format!("quorate: {refusal}")))
}

fn ports(spec: &CacheSpec) -> [u16; 2] {
    [spec.settings.port, spec.options.memcached_port]
}

async fn validate(cluster: &Cluster, spec: &CacheSpec) -> Result<(), Status> {
    let options = spec.options;
    if options != CacheOptions::default()
        && !cluster.wait_for_level(&Command::Level(levels::SHARDED_CACHES)).await
    {
        return Err(ApiError::NeedsLevel7.into());
    }
    let config = &cluster.node.config;
    let listeners = config.listeners();
    let urls = listeners.iter().flat_map(|(_, urls)| *urls).chain(&config.listen_peer_urls);
    let why = match urls.map(|url| url.port()).find(|port| *port != 0 && ports(spec).contains(port)) {
        _ if spec.settings.port == 0 => "a cache needs a port from 1 to 65535".to_owned(),
        Some(port) => format!("the member itself listens on port {port}"),
        _ if options.shards > MAX_CACHE_SHARDS => format!("a cache has at most {MAX_CACHE_SHARDS} shards"),
        _ if options.is_proxy && options.shards == 0 => "only a cache with --shards has a proxy".to_owned(),
        _ if spec.of_one_shard().quota_bytes < MIN_MEMORY_BYTES => {
            let each = if options.shards > 1 { " for each shard" } else { "" };
            format!("a cache needs at least {}MB of memory{each}", MIN_MEMORY_BYTES >> 20)
        }
        _ => return Ok(()),
    };
    Err(Status::invalid_argument(format!("quorate: {why}")))
}

/// Returns the change that creates a cache on members that have room for it.
pub async fn creation(cluster: &Cluster, name: &str, spec: CacheSpec) -> Result<DirectoryChange, Status> {
    validate(cluster, &spec).await?;
    if cluster.directory().get(&GroupKind::Cache.name(name)).is_some() {
        return Err(status_of(quorate_kv::Error::KeyspaceExists));
    }
    port::check_new(cluster, [0, 0], ports(&spec)).await?;
    record_memory(cluster).await?;
    let CacheSpec { settings, cache, options } = spec;
    let write_quorum = cluster.first.view.write_quorum();
    let placed = if options.shards == 0 {
        let replicas = place(cluster, &cluster.directory(), &settings, &[])?;
        check_room(cluster, &replicas).await?;
        if options == CacheOptions::default() {
            return Ok(DirectoryChange::CreateCache {
                name: name.into(),
                settings,
                cache,
                write_quorum,
                replicas,
            });
        }
        vec![replicas]
    } else {
        place_shards(cluster, &cluster.directory(), &spec.of_one_shard(), None, spec.group_count()).await?
    };
    Ok(DirectoryChange::Sharding(ShardingChange::Create { name: name.into(), spec, write_quorum, placed }))
}

/// Returns the change that gives the cache `entry` other settings. New ports must be free, and the members
/// must have the memory for larger shares and for new shards.
pub async fn alteration(
    cluster: &Cluster,
    entry: &DirectoryEntry,
    spec: CacheSpec,
) -> Result<DirectoryChange, Status> {
    let directory = cluster.directory();
    let before = directory.cache_spec(entry);
    check_shard_count(&before, &spec)?;
    validate(cluster, &spec).await?;
    port::check_new(cluster, ports(&before), ports(&spec)).await?;
    let groups = Vec::from_iter(directory.cache_groups(entry.id).into_iter().map(|(_, group)| group));
    let kept = &groups[..groups.len().min(spec.group_count())];
    let settings = spec.of_one_shard();
    let remaining = reserve_growth(cluster, &directory, kept, &settings)?;
    let placed =
        place_shards(cluster, &remaining, &settings, Some(entry.id), spec.group_count() - kept.len()).await?;
    Ok(setting(cluster, entry, spec, placed))
}

/// Returns the change that replaces all settings, in its form of level 6 where that suffices.
pub fn setting(
    cluster: &Cluster,
    entry: &DirectoryEntry,
    spec: CacheSpec,
    placed: Vec<Vec<u64>>,
) -> DirectoryChange {
    if [spec.options, cluster.directory().cache_spec(entry).options] == [CacheOptions::default(); 2] {
        return DirectoryChange::SetCache { id: entry.id, settings: spec.settings, cache: spec.cache };
    }
    let write_quorum = cluster.first.view.write_quorum();
    DirectoryChange::Sharding(ShardingChange::Set { cache: entry.id, spec, write_quorum, placed })
}

/// Returns the change that replaces a lost shard by an empty one.
pub async fn replacement(cluster: &Cluster, lost: &DirectoryEntry) -> Result<DirectoryChange, Status> {
    let directory = cluster.directory();
    let cache = Some(directory.cache_of(lost.id));
    let replicas = place_shards(cluster, &directory, &lost.settings, cache, 1).await?.concat();
    let write_quorum = cluster.first.view.write_quorum();
    Ok(DirectoryChange::Sharding(ShardingChange::ResetLost { shard: lost.id, write_quorum, replicas }))
}

fn check_shard_count(before: &CacheSpec, after: &CacheSpec) -> Result<(), Status> {
    let why = match after.options.shards {
        shards if shards == before.options.shards => return Ok(()),
        _ if !before.cache.is_complete => {
            "the cache was begun with another number of shards: delete it first"
        }
        0 => "a sharded cache cannot become a plain one",
        _ => return Ok(()),
    };
    Err(Status::failed_precondition(format!("quorate: {why}")))
}

/// Checks that `groups` can all grow to `settings`. Returns a directory whose members have given that memory.
fn reserve_growth(
    cluster: &Cluster,
    directory: &Directory,
    groups: &[&DirectoryEntry],
    settings: &GroupSettings,
) -> Result<Directory, Status> {
    let mut remaining = directory.clone();
    for group in groups {
        let growth = settings.quota_bytes.saturating_sub(group.settings.quota_bytes);
        if !reserve(&mut remaining, &group.replicas, growth) {
            let each =
                if groups.len() == 1 { "on each of its members" } else { "for each replica of a shard" };
            return Err(no_memory(
                cluster,
                &format!("{}MB more {each}", growth.div_ceil(1 << 20)),
                &group.replicas,
            ));
        }
    }
    for group in
        groups.iter().filter(|it| directory.replicas_for(settings) > directory.replicas_for(&it.settings))
    {
        let mut added = place(cluster, &remaining, settings, &group.replicas)?;
        added.retain(|member| !group.replicas.contains(member));
        reserve(&mut remaining, &added, settings.quota_bytes);
    }
    Ok(remaining)
}

/// Takes `bytes` from the memory of each member. Returns false if one of them has less free.
fn reserve(directory: &mut Directory, members: &[u64], bytes: u64) -> bool {
    let mut caches = directory.caches().clone();
    for (member, given) in caches.memory.iter_mut().filter(|(member, _)| members.contains(member)) {
        if given.saturating_sub(directory.cache_memory_taken(*member)) < bytes {
            return false;
        }
        // A member with 0 would count as one that takes no caches, and so reduce the number of replicas.
        *given = (*given - bytes).max(1);
    }
    directory.set_caches(caches);
    true
}

pub fn service(cluster: &Cluster) -> Result<Arc<RedisService>, ApiError> {
    quorate_admin::service(cluster)
}

pub fn unavailable(why: Unavailable) -> Status {
    Status::unavailable(format!("quorate: {why}"))
}

/// Converts the settings of the cache `entry` into their protobuf message.
pub fn describe_settings(directory: &Directory, entry: &DirectoryEntry) -> pb::CacheSettings {
    let CacheSpec { settings, cache, options } = directory.cache_spec(entry);
    pb::CacheSettings {
        port: settings.port.into(),
        memory_bytes: settings.quota_bytes,
        replicas: settings.replicas,
        copies: cache.copies,
        volatile: cache.is_volatile,
        complete: cache.is_complete,
        options: (options != CacheOptions::default()).then_some(pb::CacheOptions {
            shards: options.shards,
            proxy: options.is_proxy,
            memcached_port: options.memcached_port.into(),
        }),
    }
}

/// Runs encoded Redis requests on the cache `id`, in an operator's session. Returns the encoded replies.
pub async fn execute(cluster: &Cluster, id: u32, requests: Bytes) -> Result<Bytes, Status> {
    service(cluster)?.execute(id, requests).await.map_err(unavailable)
}

/// Makes sure that a cache of this name exists, answers, and has this port. If the cache must be created,
/// it gets no password. Its memory is then `memory_bytes`, capped at this member's memory for caches.
///
/// # Errors
/// Fails if the cluster refuses the cache, or does not answer.
pub async fn provide(cluster: &Cluster, name: &str, port: u16, memory_bytes: u64) -> Result<(), Status> {
    let find = || cluster.directory().get(&GroupKind::Cache.name(name)).cloned();
    if find().is_none() {
        let quota_bytes = memory_bytes.min(cluster.node.config.cache_memory_bytes());
        let settings = GroupSettings { port, quota_bytes, ..GroupSettings::default() };
        let change = creation(cluster, name, CacheSpec { settings, ..CacheSpec::default() }).await?;
        propose(cluster, change).await?;
    }
    let entry = find().ok_or_else(not_found)?;
    let mut spec = cluster.directory().cache_spec(&entry);
    let words: &[&str] =
        if spec.cache.is_complete { &["DBSIZE"] } else { &["CONFIG", "SET", "requirepass", ""] };
    let mut request = Vec::new();
    quorate_resp::encode_request(words, &mut request);
    if let [b'-', why @ ..] = &*execute(cluster, entry.id, request.into()).await?
        && !why.starts_with(b"TRYAGAIN")
    {
        return Err(Status::unavailable(String::from_utf8_lossy(why).trim_end()));
    }
    spec.settings.port = port;
    spec.cache.is_complete = true;
    propose(cluster, setting(cluster, &entry, spec, Vec::new())).await
}
