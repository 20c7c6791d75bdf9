//! `quorate restore DIR`: restores a backup run into a running cluster.
//!
//! The members decide what may be written. A keyspace must never have been written before. A bucket must
//! either be empty and without settings, or have been partly restored from the same content. A topic must
//! either not exist, or have been partly restored from the same content. A cache must never have been in use.
//! The members also track the progress, so this command keeps no state of its own, and can be repeated.
//!
//! The default keyspace is restored first. It holds the cluster's users, so authentication then protects
//! everything that is restored later. If that keyspace cannot be restored, the other groups might be left
//! unprotected. They are then restored only if authentication is on in the target cluster, or was off in the
//! cluster that was backed up.

mod bucket;
mod cache;
mod keyspace;
mod topic;

use std::path::PathBuf;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind;
use quorate_client::ClientError;
use serde_json::json;
use tonic::Code;

use super::folder::Folder;
use super::pool::Pool;
use super::session::{Session, has_code};
use super::{Group, Result, census, sealed};
use crate::commands::Context;
use crate::commands::files::warn_of_missing_master_keys;

const DEFAULT_KEYSPACE: &str = "default";

const NOW_CLOSED: &str = "as in the backup, all keyspaces without users of their own now require the cluster's, also \
                          those that were here before: see `quorate auth keyspaces`";

/// Restore a backup made by `quorate backup` into a new, running cluster, or restore single keyspaces,
/// buckets, topics and caches
///
/// Nothing is overwritten: a keyspace or bucket that already has other content, and a topic or cache that
/// exists, are skipped and reported. If the restore is interrupted, run the same command again to continue.
#[derive(Debug, Clone, clap::Args)]
pub struct Restore {
    dir: PathBuf,
    /// The run (backup) to restore, as `quorate backup list` shows it
    #[arg(long, default_value = "latest")]
    run: String,
    /// Restore only this keyspace, bucket, topic or cache; can be repeated. Write `keyspace/NAME`,
    /// `bucket/NAME`, `topic/NAME` or `cache/NAME` if several share the name, and `.keys` for the access keys
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Restore what --only names under this name. A renamed keyspace gets no port of its own
    #[arg(long = "as", value_name = "NAME", requires = "only")]
    new_name: Option<String>,
    /// Give the cache that is restored as NAME another port than it had; can be repeated
    #[arg(long, value_name = "NAME=PORT", value_parser = cache::parse_port)]
    cache_port: Vec<(String, u16)>,
    /// Skip and report object versions and records whose backup files are damaged or missing
    #[arg(long)]
    skip_damaged: bool,
}

/// The restore of one keyspace, bucket, topic or cache.
struct Task<'a> {
    session: &'a Session,
    options: &'a Restore,
    pool: &'a Pool,
    entry: &'a pb::BackupEntry,
    group: Group<'a>,
    /// The name under which the keyspace, bucket, topic or cache is restored.
    name: &'a str,
    file: PathBuf,
}

impl Restore {
    pub(in crate::commands) async fn run(self, context: &Context) -> Result<()> {
        Session::run(context, move |session| self.restore(session)).await?;
        warn_of_missing_master_keys(context).await;
        Ok(())
    }

    fn restore(&self, session: &Session) -> Result<()> {
        let folder = Folder::open(&self.dir)?;
        let run = folder.find(&self.run)?;
        let manifest = folder.manifest(&run)?;
        let entries = self.select(&run, &manifest)?;
        let pb::BackupPlanResponse { settings, groups: existing } = session.plan()?;
        let is_closed = |settings: Option<pb::SavedSettings>| settings.is_some_and(|it| it.closed_keyspaces);
        let needs_users = manifest.settings.is_some_and(|settings| settings.authentication);
        let pool = &Pool::of(&folder);
        let mut restored = Vec::new();
        let mut failed = Vec::new();
        for (&(group, entry), number) in entries.iter().zip(1..) {
            session.begin(format!("restoring {group} ({number} of {})", entries.len()), Some(entry.bytes));
            let name = self.new_name.as_deref().unwrap_or(group.name);
            let file = group.file(&folder.run_dir(&run));
            match (Task { session, options: self, pool, entry, group, name, file }).run(&existing) {
                Ok(()) => restored.push(group),
                Err(error @ ClientError::Unreachable(_)) => return Err(error),
                Err(error) => {
                    session.warn(format_args!("{group}: {}", with_remedy(error, group)));
                    failed.push(group.to_string());
                }
            }
            if self.only.is_empty() && matches!(group.kind, Kind::Keyspace(_)) && name == DEFAULT_KEYSPACE {
                if needs_users && !failed.is_empty() {
                    check_protected(session)?;
                }
                restore_settings(session, &manifest)?;
                if is_closed(manifest.settings) && !is_closed(settings) && existing.len() > 1 {
                    session.warn(NOW_CLOSED);
                }
            }
        }
        session.clear();
        let names = Vec::from_iter(restored.iter().map(Group::to_string));
        let text = format!("Restored {} from run {run}\n", census(restored.into_iter()));
        let shown = session.output.show(&json!({ "run": run, "restored": names, "failed": failed }), text);
        if failed.is_empty() {
            shown
        } else {
            Err(ClientError::Input(format!("not restored: {}", failed.join(", "))))
        }
    }

    /// Returns the backup manifest's entries for the groups to be restored, in order.
    fn select<'a>(
        &self,
        run: &str,
        manifest: &'a pb::BackupManifest,
    ) -> Result<Vec<(Group<'a>, &'a pb::BackupEntry)>> {
        let entries = manifest.entries.iter().map(|entry| Ok((Group::of(entry.group.as_ref())?, entry)));
        let mut entries: Vec<_> = entries.collect::<Result<_>>()?;
        let is_named = |group: Group<'_>, name: &str| {
            name == group.name || name.split_once('/') == Some((group.noun(), group.name))
        };
        for name in &self.only {
            let refusal = match entries.iter().filter(|(group, _)| is_named(*group, name)).count() {
                0 => format!("run {run} has no {name}: see `quorate backup list DIR --run {run}`"),
                1 => continue,
                count => {
                    let named = entries.iter().filter(|(group, _)| is_named(*group, name));
                    let choices = Vec::from_iter(named.map(|(group, _)| format!("{}/{name}", group.noun())));
                    let count = if count == 2 { "two" } else { "several" };
                    format!("run {run} has {count} of this name: write {}", choices.join(" or "))
                }
            };
            return Err(ClientError::Input(refusal));
        }
        entries
            .retain(|(group, _)| self.only.is_empty() || self.only.iter().any(|name| is_named(*group, name)));
        if self.new_name.is_some() && entries.len() > 1 {
            return Err(ClientError::Input(
                "--as renames one keyspace, bucket, topic or cache: give --only once".into(),
            ));
        }
        for (name, _) in &self.cache_port {
            let mut caches = entries.iter().filter(|(group, _)| matches!(group.kind, Kind::Cache(_)));
            if !caches.any(|(group, _)| self.new_name.as_deref().unwrap_or(group.name) == name) {
                return Err(ClientError::Input(format!("--cache-port: no cache is restored as {name}")));
            }
        }
        Ok(entries)
    }
}

fn with_remedy(error: ClientError, group: Group<'_>) -> ClientError {
    if !has_code(&error, Code::AlreadyExists) || group.is_internal() {
        return error;
    }
    let remedy =
        format!("it is left as it is; `--only {} --as NAME` restores it under a new name", group.name);
    ClientError::Explained(Box::new(error), remedy)
}

fn explain(error: ClientError, key: &str) -> ClientError {
    let remedy = format!("it has bytes of {key:?}; name another run, or go on with --skip-damaged");
    ClientError::Explained(Box::new(error), remedy)
}

/// Fails unless the cluster has authentication on.
fn check_protected(session: &Session) -> Result<()> {
    let refusal = "nothing else is restored, because the backup's users are not, and every client could read \
                   it: add a user root, run `quorate auth enable`, and repeat this command";
    let is_protected = session.plan()?.settings.is_some_and(|settings| settings.authentication);
    is_protected.then_some(()).ok_or_else(|| ClientError::Input(refusal.into()))
}

/// Restores the cluster's settings. This is the first call after the users have been restored.
fn restore_settings(session: &Session, manifest: &pb::BackupManifest) -> Result<()> {
    session.call(&pb::SettingsRestoreRequest { settings: manifest.settings }).map(drop).map_err(|error| {
        let remedy = "the cluster has its users now: the same command goes on, as their root";
        ClientError::Explained(Box::new(error), remedy.into())
    })
}

impl Task<'_> {
    /// Restores the group. `existing` lists the groups that the cluster had when the
    /// command began.
    fn run(&self, existing: &[pb::SavedGroup]) -> Result<()> {
        if self.entry.sha256.is_empty() {
            let failure = &self.entry.failure;
            return Err(ClientError::Input(format!(
                "this run lacks it, so name another with --run: {failure}"
            )));
        }
        sealed::check_against(&self.file, &self.entry.sha256, drop)?;
        match self.group.kind {
            Kind::Keyspace(settings) => self.keyspace(*settings, existing),
            Kind::Bucket(_) => self.bucket(),
            Kind::Topic(topic) => self.topic(topic),
            Kind::Cache(settings) => self.cache(*settings),
        }
    }

    /// Reports that this group has already been restored from the same run, and is left unchanged. This is an
    /// error if `--only` names the group, because the user may expect to get back data that was deleted
    /// since.
    fn restored_before(&self) -> Result<()> {
        let subject = Group { name: self.name, ..self.group };
        if !self.options.only.is_empty() {
            return Err(ClientError::Input(format!(
                "{subject} was restored from this run before, and is left as it is, with all changes since: \
                 delete it first, or see --as"
            )));
        }
        self.session.warn(format_args!("{subject} was restored before, and is left as it is"));
        Ok(())
    }
}
