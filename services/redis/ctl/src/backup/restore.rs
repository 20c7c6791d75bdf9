//! Restores a cache: creates it without users, fills it, and then marks it as complete.
//!
//! A member refuses to fill a cache that lets clients in. So an open cache without data, such as that of a
//! new `quorate dev`, is replaced by a new one on the same port.

use quorate_api::proto::quorate as pb;
use quorate_backup::{Result, Task, sealed};
use quorate_cli::incomplete;
use quorate_client::ClientError;
use quorate_transfer::Layout;
use quorate_transfer::backup::{CacheRestore, Execute, needs_login, seal_if_unused};

use super::fetch::{execute, find_cache};

pub fn parse_port(text: &str) -> Result<(String, u16), &'static str> {
    let parsed = text.split_once('=').and_then(|(name, port)| Some((name.into(), port.parse().ok()?)));
    parsed.ok_or("write NAME=PORT")
}

pub fn parse_shards(text: &str) -> Result<(String, u16), &'static str> {
    parse_port(text).map_err(|_| "write NAME=NUMBER")
}

/// `chosen` is the port from `--cache-port`.
pub(super) fn cache(task: &Task<'_>, saved: pb::CacheSettings, chosen: Option<u32>) -> Result<()> {
    let begun = find_cache(task.session, task.name)?.and_then(|it| it.settings).filter(|it| !it.complete);
    let port = chosen.or(begun.map(|it| it.port)).map_or_else(|| task.port(saved.port), Ok)?;
    match fill(task, saved, port) {
        Err(ClientError::Input(why)) if why.starts_with("the cache is in use") => {
            let freed = delete_if_unused(task)?.ok_or(ClientError::Input(why))?;
            fill(task, saved, chosen.unwrap_or(freed))
        }
        result => result,
    }
}

/// Deletes the existing cache if it has no keys, functions, password or users. Returns the port that it had.
fn delete_if_unused(task: &Task<'_>) -> Result<Option<u32>> {
    let session = task.session;
    let Some(pb::Cache { id, settings, shards, .. }) = find_cache(session, task.name)? else {
        return Ok(None);
    };
    // Several shards cannot be checked and sealed in one step.
    if shards.len() > 1 || !seal_if_unused(&|requests| execute(session, id, requests))? {
        return Ok(None);
    }
    session.call(&pb::CacheDeleteRequest { id })?;
    // In the trash it would keep its memory. The call fails if the cluster has no trash.
    _ = session.call(&pb::TrashPurgeRequest { kind: "cache".into(), name: task.name.into(), id: id.into() });
    Ok(Some(settings.unwrap_or_default().port))
}

fn fill(task: &Task<'_>, saved: pb::CacheSettings, port: u32) -> Result<()> {
    let session = task.session;
    let begun = Some(pb::CacheSettings { port, complete: false, ..saved });
    let cache @ pb::Cache { id, settings, .. } = find_or_create(task, begun)?;
    let layout = Layout::of(&cache);
    let closures = Vec::from_iter(layout.groups.iter().map(|&id| move |it: &[u8]| execute(session, id, it)));
    let executors = Vec::from_iter(closures.iter().map(|closure| closure as Execute));
    match CacheRestore::begin(&layout, &executors, &task.entry.sha256)? {
        Some(restore) => {
            session.call(&pb::CacheSetRequest { id, settings: begun })?;
            restore.send(&|sink| sealed::for_each_part(&task.file, sink))?;
        }
        None if settings.unwrap_or_default().complete => return task.restored_before(),
        None => {}
    }
    complete(task, id, pb::CacheSettings { port, ..saved })?;
    cache.shards.iter().for_each(|shard| warn_if_overfull(task, shard));
    Ok(())
}

/// Lets clients in. Leaves out a Memcached port that would admit nobody, since the cluster refuses it.
fn complete(task: &Task<'_>, id: u32, mut settings: pb::CacheSettings) -> Result<()> {
    let session = task.session;
    if let Some(options) = &mut settings.options
        && options.memcached_port != 0
        && !session.call(&pb::CacheListRequest::default())?.has_client_certificates
        && needs_login(&|requests| execute(session, id, requests))?
    {
        options.memcached_port = 0;
        session.warn(format_args!(
            "the cache {} gets no Memcached port: with a password, that needs client certificates",
            task.name
        ));
    }
    settings.complete = true;
    session.call(&pb::CacheSetRequest { id, settings: Some(settings) }).map(drop)
}

/// The keys may be spread unevenly over another number of shards.
fn warn_if_overfull(task: &Task<'_>, shard: &pb::CacheShard) {
    let request = crate::request(shard.id, &["INFO", "memory"]);
    let Ok(reply) = execute(task.session, shard.id, &request.requests) else { return };
    let info = String::from_utf8_lossy(&reply);
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
    if let (Some(used), Some(limit)) = (field("used_memory:"), field("maxmemory:"))
        && used > limit
    {
        task.session.warn(format_args!(
            "the shard {} uses {used} bytes, more than its share of {limit}, so a write evicts keys or is \
             refused: raise the cache's --memory first",
            shard.name
        ));
    }
}

fn find_or_create(task: &Task<'_>, settings: Option<pb::CacheSettings>) -> Result<pb::Cache> {
    let request = pb::CacheCreateRequest { name: task.name.into(), settings };
    let found = task.session.retry(|connection| match find_cache(task.session, task.name)? {
        None => Ok(task.session.wait(connection, connection.call(&request))?.cache),
        found => Ok(found),
    });
    match found {
        Err(error) if error.says(" port") => {
            let has_memcached = settings.and_then(|it| it.options).is_some_and(|it| it.memcached_port != 0);
            let other = if has_memcached { " and --cache-memcached-port" } else { "" };
            Err(ClientError::Input(format!("{error} (see --cache-port {}=PORT{other})", task.name)))
        }
        found => found?.ok_or_else(|| incomplete("cache")),
    }
}
