//! Caches in backups. A cache's file is its journal, or an archive of the journals of its shards.

mod fetch;
mod restore;
mod save;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind as Saved;
use quorate_backup::session::Session;
use quorate_backup::{Group, Kind, Location, Result, Run, Task};
use quorate_client::ClientError;

pub use save::save_cache;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct CacheBackup {
    /// Give the cache that is restored as NAME another port than it had; can be repeated
    #[arg(long, value_name = "NAME=PORT", value_parser = restore::parse_port)]
    cache_port: Vec<(String, u16)>,
    /// Give it another Memcached port, or none with 0; can be repeated
    #[arg(long, value_name = "NAME=PORT", value_parser = restore::parse_port)]
    cache_memcached_port: Vec<(String, u16)>,
    /// Give it another number of shards, or make it a plain cache with 0; can be repeated. A plain cache gets
    /// the proxy: MGET, MSET and DEL are then atomic, and pipelines in order, only within each slot
    #[arg(long, value_name = "NAME=NUMBER", value_parser = restore::parse_shards)]
    cache_shards: Vec<(String, u16)>,
}

fn settings_of(group: Group<'_>) -> pb::CacheSettings {
    if let Some(Saved::Cache(settings)) = group.saved.kind { settings } else { Default::default() }
}

impl Kind for CacheBackup {
    fn noun(&self) -> &'static str {
        "cache"
    }

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool {
        matches!(group.kind, Some(Saved::Cache(_)))
    }

    fn port(&self, group: &pb::SavedGroup) -> u32 {
        if let Some(Saved::Cache(settings)) = group.kind { settings.port } else { 0 }
    }

    fn credentials(&self, _: &str) -> Option<&'static str> {
        Some("the passwords and users of caches")
    }

    /// A cache brings its own users along.
    fn is_protected(&self, _: pb::SavedSettings) -> bool {
        true
    }

    fn file_name(&self, group: &pb::SavedGroup) -> String {
        format!("cache-{}.journal", group.name)
    }

    fn save(&self, run: &Run<'_>, group: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>> {
        if !settings_of(group).complete {
            run.session.warn(format_args!("{group} is still being created or restored, and is left out"));
            return Ok(None);
        }
        let entry = save::cache(run, group.name, file)?;
        if entry.is_none() {
            run.session.warn(format_args!("{group} has an unfinished import, and is left out"));
        }
        Ok(entry)
    }

    fn check_restore(&self, _: &Session, names: &[&str]) -> Result<()> {
        let flags = [
            ("port", &self.cache_port),
            ("memcached-port", &self.cache_memcached_port),
            ("shards", &self.cache_shards),
        ];
        for (flag, values) in flags {
            if let Some((name, _)) = values.iter().find(|(name, _)| !names.contains(&name.as_str())) {
                return Err(ClientError::Input(format!("--cache-{flag}: no cache is restored as {name}")));
            }
        }
        Ok(())
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        let chosen = |values: &[(String, u16)]| {
            values.iter().rfind(|(name, _)| name == task.name).map(|(_, value)| u32::from(*value))
        };
        let saved = settings_of(task.group);
        let mut options = saved.options.unwrap_or_default();
        options.memcached_port = chosen(&self.cache_memcached_port).unwrap_or(options.memcached_port);
        if let Some(shards) = chosen(&self.cache_shards) {
            // The clients of a plain cache follow no redirections.
            options.proxy = shards > 0 && (options.proxy || options.shards == 0);
            options.shards = shards;
        }
        if options != pb::CacheOptions::default()
            && !task.session.call(&pb::CacheListRequest::default())?.has_options
        {
            return Err(ClientError::Input(crate::shards::NEEDS_LEVEL.into()));
        }
        restore::cache(task, pb::CacheSettings { options: Some(options), ..saved }, chosen(&self.cache_port))
    }
}
