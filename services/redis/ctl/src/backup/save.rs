//! Saves a cache, for a backup and for `quorate cache save`.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use quorate_api::proto::quorate as pb;
use quorate_backup::session::{Session, has_code};
use quorate_backup::{Location, Result, Run, create_private, failed, sealed, sync_dir};
use quorate_cli::{Context, counted};
use quorate_client::{ClientError, Connection};
use quorate_transfer::backup::{
    Baseline, Dialect, Execute, RdbFile, archive, has_expiring_fields, load_journal, write_rdb_in,
};
use serde_json::json;
use tonic::Code;

use super::fetch::{execute, fetch, find_cache, refresh};

const SCANNED: &str =
    "the durability is none, so the keys are read with SCAN and DUMP, and not at one moment";

/// Saves the cache `name` to `path`, and returns its entry for the manifest. Returns
/// `None` if an import into the cache is unfinished.
pub fn cache(run: &Run<'_>, name: &str, path: &Location) -> Result<Option<pb::BackupEntry>> {
    let cache = find_cache(run.session, name)?.filter(|it| it.settings.unwrap_or_default().complete);
    let cache = cache.ok_or_else(|| ClientError::Input("it was deleted during the run".into()))?;
    let execute: Execute = &|requests| execute(run.session, cache.id, requests);
    let Some(baseline) = Baseline::take(execute)? else { return Ok(None) };
    run.session.retry(|connection| {
        let mut file = sealed::Writer::create(path)?;
        let mut size = 0;
        fetch(run.session, connection, &cache, &mut |part| {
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
    if !cache.shards.is_empty() {
        let keys = session.retry(|connection| {
            _ = fs::remove_file(path);
            write_shards(session, connection, &refresh(session, cache)?, path, dialect)
        })?;
        return baseline.check(execute, false).map(|()| keys);
    }
    let mut file = create_private(path)?;
    let table = session.retry(|connection| load_journal(&|sink| fetch(session, connection, cache, sink)))?;
    let volatile = cache.settings.unwrap_or_default().volatile.then_some(execute);
    volatile.inspect(|_| session.warn(SCANNED));
    let keys = write_rdb_in(dialect, &table, volatile, &mut |bytes| {
        file.write_all(bytes).map_err(failed(path.display()))
    })?;
    baseline.check(execute, volatile.is_some())?;
    file.sync_all().map_err(failed(path.display()))?;
    Ok(keys)
}

/// Holds one shard in memory at a time.
fn write_shards(
    session: &Session,
    connection: &Connection,
    cache: &pb::Cache,
    path: &Path,
    dialect: Dialect,
) -> Result<u64> {
    let mut is_expiring = false;
    for shard in cache.shards.iter().filter(|shard| !shard.slots.is_empty()) {
        match has_expiring_fields(&|requests| execute(session, shard.id, requests)) {
            // A resharding has just removed the shard.
            Err(error) if has_code(&error, Code::NotFound) => {}
            answer => is_expiring |= answer?,
        }
    }
    let mut file = create_private(path)?;
    let mut write = |bytes: &[u8]| file.write_all(bytes).map_err(failed(path.display()));
    let mut rdb = RdbFile::begin(is_expiring.then_some(dialect), &mut write);
    let is_volatile = cache.settings.unwrap_or_default().volatile;
    let mut is_first = true;
    archive::for_each_section(&|sink| fetch(session, connection, cache, sink), &mut |table, slots| {
        if std::mem::take(&mut is_first) {
            rdb.add_functions(table);
        }
        if is_volatile { Ok(()) } else { rdb.add_keys(table, slots) }
    })?;
    if is_volatile {
        scan_shards(session, cache, &mut rdb)?;
    }
    let keys = rdb.finish()?;
    file.sync_all().map_err(failed(path.display()))?;
    Ok(keys)
}

fn scan_shards(session: &Session, cache: &pb::Cache, rdb: &mut RdbFile<'_>) -> Result<()> {
    let check = || match cache.resharding.is_none() && refresh(session, cache)?.migrations == cache.migrations
    {
        true => Ok(()),
        false => Err(ClientError::Input(
            "under the durability none, a cache cannot be saved during a resharding".into(),
        )),
    };
    check()?;
    session.warn(SCANNED);
    for shard in &cache.shards {
        let execute: Execute = &|requests| execute(session, shard.id, requests);
        let importing = || ClientError::Input("an import into the cache has begun while it was saved".into());
        let baseline = Baseline::take(execute)?.ok_or_else(importing)?;
        rdb.add_scanned(execute, true)?;
        baseline.check(execute, true)?;
    }
    check()
}
