//! `quorate restore DIR`: restores a backup run into a running cluster.
//!
//! The members decide what may be written. A keyspace must never have been written before. A bucket must
//! either be empty and without settings, or have been partly restored from the same content. A topic must
//! either not exist, or have been partly restored from the same content. A cache must have no keys or users.
//! The members also track the progress, so this command keeps no state of its own, and can be repeated.
//!
//! The default keyspace is restored first. It holds the cluster's users, so authentication then protects
//! everything that is restored later. If that keyspace cannot be restored, the other groups might be left
//! unprotected. They are then restored only if authentication is on in the target cluster, or was off in the
//! cluster that was backed up.

mod applications;
mod protection;
mod rights;

use std::path::PathBuf;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_cli::Context;
use quorate_client::ClientError;
use serde_json::json;
use tonic::Code;

use self::applications::Parts;
use self::protection::Protection;
use super::folder::Folder;
use super::pool::{Name, Pool, Reader};
use super::session::{Session, has_code, locked};
use super::{Group, Kinds, Location, Result, census, select};

const NOW_CLOSED: &str = "as in the backup, all keyspaces without users of their own now require the cluster's, also \
                          those that were here before: see `quorate auth keyspaces`";

/// The arguments of `quorate restore` that do not depend on a kind.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub struct Restore {
    /// The backup folder, or s3://BUCKET/PREFIX
    dir: PathBuf,
    /// The run (backup) to restore, as `quorate backup list` shows it; needed if the folder has runs of
    /// several clusters
    #[arg(long, default_value = "latest")]
    run: String,
    /// Restore only this keyspace, bucket, topic, cache or vhost; can be repeated. Write KIND/NAME, such as
    /// `topic/NAME`, if several share the name, `.keys` for the access keys,
    /// and `app/NAME` for an application with all that it owns
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Restore what --only names under this name. A renamed keyspace gets no port of its own
    #[arg(long = "as", value_name = "NAME", requires = "only")]
    new_name: Option<String>,
    /// Skip and report object versions and records whose backup files are damaged or missing
    #[arg(long)]
    skip_damaged: bool,
    /// Accept a change of owner: a part goes to another application than it had, or a restored application
    /// owns the consumer groups and the parts that exist already
    #[arg(long)]
    adopt: bool,
    /// Restore a part of a backup although clients that it refused can then read it
    #[arg(long)]
    accept_open_target: bool,
}

/// The restore of one keyspace, bucket, topic, cache or virtual host.
pub struct Task<'a> {
    pub session: &'a Session,
    pub manifest: &'a pb::BackupManifest,
    pub entry: &'a pb::BackupEntry,
    pub group: Group<'a>,
    /// The name under which the group is restored.
    pub name: &'a str,
    /// The group's file, which has been verified.
    pub file: Location,
    /// The groups that `BackupPlan` listed when the command began.
    pub existing: &'a [pb::SavedGroup],
    pub skip_damaged: bool,
    /// True if the group is restored with its application.
    has_owner: bool,
    only: &'a [String],
    pool: &'a Pool,
}

impl Restore {
    /// Returns the command `quorate restore DIR`, with these values of `--only` and `--as`.
    pub fn latest(dir: PathBuf, only: Vec<String>, new_name: Option<String>) -> Restore {
        Restore {
            dir,
            run: "latest".into(),
            only,
            new_name,
            skip_damaged: false,
            adopt: false,
            accept_open_target: false,
        }
    }

    pub async fn run(self, context: &Context, kinds: Kinds) -> Result<()> {
        Session::run(context, kinds, move |session| self.restore(session)).await
    }

    fn restore(&self, session: &Session) -> Result<()> {
        let &Restore { ref only, skip_damaged, .. } = self;
        let folder = Folder::open(session, &self.dir)?;
        let (run, manifest) = select::for_restore(session, &folder, &self.run, only)?;
        let entries = self.checked_entries(session, &manifest)?;
        let pb::BackupPlanResponse { settings, groups: ref existing, .. } = session.plan()?;
        let pool = &Pool::of(&folder);
        rights::announce(session, &manifest, &entries);
        let mut restored = Vec::new();
        let mut failed = Vec::new();
        let is_whole = only.is_empty() && manifest.only.is_empty();
        applications::check_level(session, &manifest)?;
        let parts = Parts::of(session, &manifest, &entries, &folder.run_dir(&run), self.adopt)?;
        if !is_whole {
            applications::check(session, &manifest, &parts)?;
        }
        restore_revocations(session, &manifest)?;
        let mut protection = None;
        for (&(group, entry), number) in entries.iter().zip(1..) {
            session.begin(format!("restoring {group} ({number} of {})", entries.len()), Some(entry.bytes));
            let name = self.new_name.as_deref().unwrap_or(group.name);
            let file = group.file(&folder.run_dir(&run));
            let has_owner = applications::is_owned(&manifest, group);
            let manifest = &manifest;
            let task = Task {
                session,
                manifest,
                has_owner,
                entry,
                group,
                name,
                file,
                existing,
                skip_damaged,
                only,
                pool,
            };
            if protection.is_none() {
                protection = Some(Protection::of(session, is_whole || self.accept_open_target, self.adopt)?);
            }
            match task.run(&parts, protection.as_ref()) {
                Ok(()) => restored.push(group),
                Err(error @ ClientError::Unreachable(_)) => return Err(error),
                Err(error) => {
                    session.warn(format_args!("{group}: {}", with_remedy(error, group)));
                    failed.push(group.to_string());
                }
            }
            if group.kind.has_cluster_users(name) {
                protection = None;
                if is_whole {
                    after_users(&task, settings, &mut failed)?;
                }
            }
        }
        let applications = applications::restore(session, &manifest, &entries, &parts, &mut failed)?;
        report(session, &run, &restored, applications, &failed)
    }

    /// Returns the backup manifest's entries for the groups to be restored, in order.
    fn checked_entries<'a>(
        &self,
        session: &'a Session,
        manifest: &'a pb::BackupManifest,
    ) -> Result<Vec<(Group<'a>, &'a pb::BackupEntry)>> {
        let entries = manifest.entries.iter().map(|entry| Ok((session.group(entry.group.as_ref())?, entry)));
        let entries: Vec<_> = entries.collect::<Result<_>>()?;
        if self.new_name.is_some() && !manifest.applications.is_empty() {
            return Err(ClientError::Input(
                "--as cannot rename an application: name one of its parts".into(),
            ));
        }
        if self.new_name.is_some() && entries.len() > 1 {
            return Err(ClientError::Input(
                "--as renames one keyspace, bucket, topic, cache or virtual host: give --only once".into(),
            ));
        }
        for kind in &session.kinds {
            let groups = entries.iter().filter(|(group, _)| group.noun() == kind.noun());
            let names = groups.map(|(group, _)| self.new_name.as_deref().unwrap_or(group.name));
            kind.check_restore(session, &Vec::from_iter(names))?;
        }
        Ok(entries)
    }
}

fn report(
    session: &Session,
    run: &str,
    groups: &[Group<'_>],
    applications: Vec<String>,
    failed: &[String],
) -> Result<()> {
    session.clear();
    let text = format!("Restored {} from run {run}\n", census(groups.iter().copied(), applications.len()));
    let restored = Vec::from_iter(groups.iter().map(Group::to_string).chain(applications));
    let left_out = locked(&session.left_out).clone();
    let json = json!({ "run": run, "restored": restored, "failed": failed, "settings_left_out": left_out });
    let shown = session.output.show(&json, text);
    if failed.is_empty() {
        shown
    } else {
        Err(ClientError::Input(format!("not restored: {}", failed.join(", "))))
    }
}

fn with_remedy(error: ClientError, group: Group<'_>) -> ClientError {
    if !has_code(&error, Code::AlreadyExists) || group.is_internal() {
        return error;
    }
    let remedy = format!(
        "it is left as it is; `--only {}/{} --as NAME` restores it under a new name",
        group.noun(),
        group.name
    );
    ClientError::Explained(Box::new(error), remedy)
}

/// Adds the remedy to an error for a damaged file in the pool, which has bytes of `key`.
pub fn explain(error: ClientError, key: &str) -> ClientError {
    let remedy = format!("it has bytes of {key:?}; name another run, or go on with --skip-damaged");
    ClientError::Explained(Box::new(error), remedy)
}

/// Revokes the certificates that were revoked in the saved cluster, whose authority this one may have. It
/// precedes the data, and also a part of it, because their users would otherwise get in again.
fn restore_revocations(session: &Session, manifest: &pb::BackupManifest) -> Result<()> {
    let restored = manifest.revoked_certificates.clone();
    if restored.is_empty() {
        return Ok(());
    }
    session.call(&pb::CertificateRevokeRequest { restored, ..Default::default() }).map(drop)
}

/// Continues a whole restore after the task for the cluster's users. The cluster had the settings `before`.
fn after_users(task: &Task<'_>, before: Option<pb::SavedSettings>, failed: &mut Vec<String>) -> Result<()> {
    let &Task { session, manifest, existing, .. } = task;
    if manifest.settings.is_some_and(|settings| settings.authentication) && !failed.is_empty() {
        check_protected(session)?;
    }
    failed.extend(restore_settings(session, manifest)?);
    let is_closed = |settings: Option<pb::SavedSettings>| settings.is_some_and(|it| it.closed_keyspaces);
    if is_closed(manifest.settings) && !is_closed(before) && existing.len() > 1 {
        session.warn(NOW_CLOSED);
    }
    Ok(())
}

/// Fails unless the cluster has authentication on.
fn check_protected(session: &Session) -> Result<()> {
    let refusal = "nothing else is restored, because the backup's users are not, and every client could read \
                   it: add a user root, run `quorate auth enable`, and repeat this command";
    let is_protected = session.plan()?.settings.is_some_and(|settings| settings.authentication);
    is_protected.then_some(()).ok_or_else(|| ClientError::Input(refusal.into()))
}

/// Restores the cluster's settings. This is the first call after the users have been restored. Returns
/// the settings of kinds that have failed, which do not hold up the groups.
fn restore_settings(session: &Session, manifest: &pb::BackupManifest) -> Result<Vec<String>> {
    let answer =
        session.call(&pb::SettingsRestoreRequest { settings: manifest.settings }).map_err(|error| {
            let remedy = "the cluster has its users now: the same command goes on, as their root";
            ClientError::Explained(Box::new(error), remedy.into())
        })?;
    answer.left_out.into_iter().for_each(|text| session.leave_out(text));
    let mut failed = Vec::new();
    for kind in &session.kinds {
        if let Err(error) = kind.restore_settings(session, manifest) {
            let subject = format!("the settings of all {}s", kind.noun());
            session.warn(format_args!("{subject}: {error}"));
            failed.push(subject);
        }
    }
    Ok(failed)
}

impl Task<'_> {
    fn run(&self, parts: &Parts, protection: Option<&Protection>) -> Result<()> {
        if !applications::reserve(self, parts)? {
            protection.map_or(Ok(()), |protection| protection.check(self))?;
        }
        if self.entry.sha256.is_empty() {
            let failure = &self.entry.failure;
            return Err(ClientError::Input(format!(
                "this run lacks it, so name another with --run: {failure}"
            )));
        }
        self.group.kind.verify(&self.file, self.entry, &mut drop)?;
        self.group.kind.restore(self)
    }

    /// Opens a file in the pool.
    pub fn open(&self, content: &pb::SavedContent) -> Result<Reader> {
        self.pool.open(Name::of(content)?, content.size)
    }

    /// Reads a whole file in the pool.
    pub fn read(&self, content: &pb::SavedContent) -> Result<Bytes> {
        let mut file = self.open(content)?;
        let mut data = Vec::new();
        while let Some(part) = file.read_part()? {
            data.extend_from_slice(&part);
        }
        Ok(data.into())
    }

    /// Reports that this group has already been restored from the same run, and is left unchanged. This is an
    /// error if `--only` names the group, because the user may expect to get back data that was deleted
    /// since.
    pub fn restored_before(&self) -> Result<()> {
        let subject = Group { name: self.name, ..self.group };
        if !self.only.is_empty() && !self.has_owner {
            return Err(ClientError::Input(format!(
                "{subject} was restored from this run before, and is left as it is, with all changes since: \
                 delete it first, or see --as"
            )));
        }
        self.session.warn(format_args!("{subject} was restored before, and is left as it is"));
        Ok(())
    }

    /// Returns the port for a group that had the port `saved`. The cluster has chosen the ports of an
    /// application, so those are replaced if they are taken.
    pub fn port(&self, saved: u32) -> Result<u32> {
        if !self.has_owner || saved == 0 {
            return Ok(saved);
        }
        let port = applications::port(self.session, self.group, saved)?;
        if port != saved {
            self.session.warn(format_args!("{} has the port {port} now: see `quorate app env`", self.group));
        }
        Ok(port)
    }
}
