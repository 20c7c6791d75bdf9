//! Fetches the journal of a cache, for a backup and for `quorate cache save`.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_backup::session::Session;
use quorate_backup::{Location, Result, Run, create_private, failed, sealed, sync_dir};
use quorate_cli::{Context, counted};
use quorate_client::{ClientError, Connection};
use quorate_transfer::backup::{Baseline, Dialect, Execute, Sink, await_commit, load_journal, write_rdb_in};
use serde_json::json;
use tonic::Status;

const SCANNED: &str =
    "the durability is none, so the keys are read with SCAN and DUMP, and not at one moment";

pub(super) fn find_cache(session: &Session, name: &str) -> Result<Option<pb::Cache>> {
    Ok(session.call(&pb::CacheListRequest::default())?.caches.into_iter().find(|cache| cache.name == name))
}

/// Sends the RESP-encoded `requests` to the cache `id`, and returns the replies. The requests may be
/// retried, so they must be idempotent.
pub(super) fn execute(session: &Session, id: u32, requests: &[u8]) -> Result<Vec<u8>> {
    session.retry(|connection| execute_once(session, connection, id, requests))
}

fn execute_once(session: &Session, connection: &Connection, id: u32, requests: &[u8]) -> Result<Vec<u8>> {
    let request = pb::CacheExecuteRequest { id, routed: false, requests: Bytes::copy_from_slice(requests) };
    let replies = session.wait(connection, connection.call(&request))?.replies;
    if replies.starts_with(b"-MASTERDOWN") || replies.starts_with(b"-LOADING") {
        return Err(connection.refused(&Status::unavailable("the cache has no leader that serves it")));
    }
    session.advance((requests.len() + replies.len()) as u64);
    Ok(replies.into())
}

/// Streams a point-in-time copy of the journal of cache `id` to `sink`. It includes all acknowledged
/// writes.
pub(super) fn fetch_journal(session: &Session, connection: &Connection, id: u32, sink: Sink) -> Result<()> {
    await_commit(&|requests| execute_once(session, connection, id, requests))?;
    let mut request = pb::CacheSaveRequest { id, from: Bytes::new() };
    loop {
        let part = session.wait(connection, connection.call(&request))?;
        sink(&part.data)?;
        session.advance(part.data.len() as u64);
        if part.next.is_empty() {
            return Ok(());
        }
        request.from = part.next;
    }
}

/// Saves the journal of the cache `name` to `path`, and returns its entry for the manifest. Returns
/// `None` if an import into the cache is unfinished.
pub fn cache(run: &Run<'_>, name: &str, path: &Location) -> Result<Option<pb::BackupEntry>> {
    let cache = find_cache(run.session, name)?.filter(|it| it.settings.unwrap_or_default().complete);
    let id = cache.ok_or_else(|| ClientError::Input("it was deleted during the run".into()))?.id;
    let execute: Execute = &|requests| execute(run.session, id, requests);
    let Some(baseline) = Baseline::take(execute)? else { return Ok(None) };
    run.session.retry(|connection| {
        let mut file = sealed::Writer::create(path)?;
        let mut size = 0;
        fetch_journal(run.session, connection, id, &mut |part| {
            size += part.len() as u64;
            file.write(part)
        })?;
        run.add_copied(size);
        baseline.check(execute, false)?;
        Ok(Some(pb::BackupEntry { sha256: file.finish()?, bytes: size, ..Default::default() }))
    })
}

/// `quorate cache save`. An existing file is replaced only by a complete one.
pub async fn save_cache(
    context: &Context,
    cache: pb::Cache,
    path: PathBuf,
    is_for_redis: bool,
) -> Result<()> {
    let dialect = if is_for_redis { Dialect::Redis } else { Dialect::Valkey };
    if !cache.settings.unwrap_or_default().complete {
        return Err(ClientError::Input(format!("the cache {} is incomplete", cache.name)));
    }
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(ClientError::Input(format!("{} is not a regular file", path.display())));
    }
    Session::run(context, Vec::new(), move |session| {
        let part = path.with_added_extension(format!("{}.part", std::process::id()));
        session.begin(format!("saving cache {}", cache.name), None);
        let saved = write_file(session, &cache, &part, dialect)
            .and_then(|keys| fs::rename(&part, &path).map(|()| keys).map_err(failed(path.display())));
        session.clear();
        let keys = saved.inspect_err(|_| _ = fs::remove_file(&part))?;
        sync_dir(&path.with_file_name("."))?;
        let text = format!("Cache {} saved at {}: {}\n", cache.name, path.display(), counted(keys, "key"));
        session.output.show(&json!({ "path": path.to_string_lossy(), "keys": keys }), text)
    })
    .await
}

fn write_file(session: &Session, cache: &pb::Cache, path: &Path, dialect: Dialect) -> Result<u64> {
    let execute: Execute = &|requests| execute(session, cache.id, requests);
    let unfinished = || ClientError::Input(format!("an import into the cache {} is unfinished", cache.name));
    let baseline = Baseline::take(execute)?.ok_or_else(unfinished)?;
    let mut file = create_private(path)?;
    let table = session
        .retry(|connection| load_journal(&|sink| fetch_journal(session, connection, cache.id, sink)))?;
    let volatile = cache.settings.unwrap_or_default().volatile.then_some(execute);
    volatile.inspect(|_| session.warn(SCANNED));
    let keys = write_rdb_in(dialect, &table, volatile, &mut |bytes| {
        file.write_all(bytes).map_err(failed(path.display()))
    })?;
    baseline.check(execute, volatile.is_some())?;
    file.sync_all().map_err(failed(path.display()))?;
    Ok(keys)
}
