//! Prepares the directory changes that create and resize caches, and reports why a cache does not fit.
//!
//! The directory records how much memory each member sets aside for caches, but only once a client has asked
//! for a cache. The member that receives the first such request records its own memory. The other members
//! record theirs when they see that record.

mod port;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_group::cluster::placement;
use quorate_kv::{
    CacheSettings, Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings,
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
    while begun.elapsed() < RECORD_TIMEOUT && cluster.members().voters().any(is_awaited) {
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

fn place(cluster: &Cluster, settings: &GroupSettings, current: &[u64]) -> Result<Vec<u64>, Status> {
    let directory = cluster.directory();
    let members = cluster.members();
    let fitness = |member| cluster.fitness_of(member);
    placement::choose_for_cache_among(&members, &directory, settings, current, &fitness).ok_or_else(|| {
        let voters = Vec::from_iter(members.voters());
        let replicas = directory.replicas_for(settings).min(voters.len());
        let need = format!("{}MB on {replicas} of the members", settings.quota_bytes.div_ceil(1 << 20));
        no_memory(cluster, &need, &voters)
    })
}

fn validate(cluster: &Cluster, settings: &GroupSettings) -> Result<(), Status> {
    let config = &cluster.node.config;
    let listeners = config.listeners();
    let mut urls = listeners.iter().flat_map(|(_, urls)| *urls).chain(&config.listen_peer_urls);
    let why = match settings.port {
        0 => "a cache needs a port from 1 to 65535".to_owned(),
        port if urls.any(|url| url.port() == port) => format!("the member itself listens on port {port}"),
        _ if settings.quota_bytes < MIN_MEMORY_BYTES => {
            format!("a cache needs at least {}MB of memory", MIN_MEMORY_BYTES >> 20)
        }
        _ => return Ok(()),
    };
    Err(Status::invalid_argument(format!("quorate: {why}")))
}

/// Returns the change that creates a cache on members that have room for it.
pub async fn creation(
    cluster: &Cluster,
    name: &str,
    settings: GroupSettings,
    cache: CacheSettings,
) -> Result<DirectoryChange, Status> {
    validate(cluster, &settings)?;
    if cluster.directory().get(&GroupKind::Cache.name(name)).is_some() {
        return Err(status_of(quorate_kv::Error::KeyspaceExists));
    }
    port::check(cluster, settings.port).await?;
    record_memory(cluster).await?;
    let replicas = place(cluster, &settings, &[])?;
    let room = cluster.check_room(&replicas).await;
    room.map_err(|refusal| Status::resource_exhausted(format!("quorate: {refusal}")))?;
    let write_quorum = cluster.first.view.write_quorum();
    Ok(DirectoryChange::CreateCache { name: name.into(), settings, cache, write_quorum, replicas })
}

/// Checks that the cache `entry` can change to `settings`: a new port must be free, and its members must have
/// the memory for a larger quota.
pub async fn check_change(
    cluster: &Cluster,
    entry: &DirectoryEntry,
    settings: &GroupSettings,
) -> Result<(), Status> {
    validate(cluster, settings)?;
    if settings.port != entry.settings.port {
        port::check(cluster, settings.port).await?;
    }
    let directory = cluster.directory();
    let growth = settings.quota_bytes.saturating_sub(entry.settings.quota_bytes);
    let lacks_memory = |member: &u64| {
        let given = directory.caches().memory.get(member);
        given.is_some_and(|given| given.saturating_sub(directory.cache_memory_taken(*member)) < growth)
    };
    if entry.replicas.iter().any(lacks_memory) {
        let need = format!("{}MB more on each of its members", growth.div_ceil(1 << 20));
        return Err(no_memory(cluster, &need, &entry.replicas));
    }
    if directory.replicas_for(settings) > directory.replicas_for(&entry.settings) {
        place(cluster, settings, &entry.replicas)?;
    }
    Ok(())
}

pub fn service(cluster: &Cluster) -> Result<Arc<RedisService>, ApiError> {
    quorate_admin::service(cluster)
}

pub fn unavailable(why: Unavailable) -> Status {
    Status::unavailable(format!("quorate: {why}"))
}

/// Converts the settings of the cache `entry` into their protobuf message.
pub fn describe_settings(directory: &Directory, entry: &DirectoryEntry) -> pb::CacheSettings {
    let cache = directory.cache_settings(entry.id);
    pb::CacheSettings {
        port: entry.settings.port.into(),
        memory_bytes: entry.settings.quota_bytes,
        replicas: entry.settings.replicas,
        copies: cache.copies,
        volatile: cache.is_volatile,
        complete: cache.is_complete,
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
        let change = creation(cluster, name, settings, CacheSettings::default()).await?;
        propose(cluster, change).await?;
    }
    let DirectoryEntry { id, settings, .. } = find().ok_or_else(not_found)?;
    let cache = cluster.directory().cache_settings(id);
    let words: &[&str] = if cache.is_complete { &["DBSIZE"] } else { &["CONFIG", "SET", "requirepass", ""] };
    let mut request = Vec::new();
    quorate_resp::encode_request(words, &mut request);
    if let [b'-', why @ ..] = &*execute(cluster, id, request.into()).await? {
        return Err(Status::unavailable(String::from_utf8_lossy(why).trim_end()));
    }
    let settings = GroupSettings { port, ..settings };
    let cache = CacheSettings { is_complete: true, ..cache };
    propose(cluster, DirectoryChange::SetCache { id, settings, cache }).await
}
