//! Caches in backups. A cache's file is its journal.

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
        match self.cache_port.iter().find(|(name, _)| !names.contains(&name.as_str())) {
            Some((name, _)) => {
                Err(ClientError::Input(format!("--cache-port: no cache is restored as {name}")))
            }
            None => Ok(()),
        }
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        let chosen = self.cache_port.iter().rfind(|(name, _)| name == task.name);
        restore::cache(task, settings_of(task.group), chosen.map(|(_, port)| u32::from(*port)))
    }
}
