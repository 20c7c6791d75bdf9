//! `quorate backup DIR`: makes one backup (a *run*). If a group cannot be saved, the run's manifest file
//! records the failure, and the other groups are still saved.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_api::proto::etcdserverpb::StatusRequest;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::group_health::State;
use quorate_api::proto::quorate::saved_group::Kind as Saved;
use quorate_cli::{bytes, now_ms};
use quorate_client::ClientError;

use super::folder::{FORMAT, Folder, PARTIAL_FORMAT, is_dated_after};
use super::pool::{Adder, Pool};
use super::schedule::{self, Saver};
use super::session::Session;
use super::{Group, Location, Result, Unavailable, census, select, summary};

/// How long a finished run waits for the cluster to record it.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// The tolerated clock difference. If an existing run is dated more than this after the start of the current
/// run, a clock is probably wrong, and a warning is printed. A smaller difference may come from a concurrent
/// run.
const CLOCK_SLACK_MS: u64 = 60_000;

/// How long a backup run waits, after saving all other groups, for groups to regain their majority. The time
/// is enough for a member to restart.
const OUTAGE_GRACE: Duration = Duration::from_secs(15);

const APPLICATIONS_LEVEL: u32 = 7;

pub const NO_MAJORITY: &str = "no majority of its replicas is left (see `quorate status`)";

/// A run that is being made.
pub struct Run<'a> {
    pub session: &'a Session,
    pub pool: Adder<'a>,
    dir: Location,
    /// The bytes that were copied from the cluster.
    copied: AtomicU64,
}

pub fn run(session: &Session, path: &Path, only: &[String]) -> Result<()> {
    let begun_ms = now_ms();
    let mut manifest = pb::BackupManifest { begun_ms, ..plan(session, only)? };
    let (listed, unlisted): (Vec<_>, Vec<_>) =
        manifest.entries.drain(..).partition(|entry| entry.failure.is_empty());
    let groups = Vec::from_iter(listed.into_iter().filter_map(|entry| entry.group));
    let folder = Folder::create(session, path)?;
    let name = folder.begin_run(begun_ms)?;
    if is_dated_after(&name, begun_ms + CLOCK_SLACK_MS) {
        session.warn(format_args!(
            "an earlier run is dated in the future, so this one is {name}: check the clocks"
        ));
    }
    let dir = folder.unfinished_dir(&name);
    let pool = Adder::new(session, Pool::of(&folder), &dir)?;
    let run = Run { session, pool, dir, copied: AtomicU64::new(0) };
    let mut incomplete = Vec::new();
    for (saved, entry) in groups.iter().zip(run.save_all(&groups)?) {
        let group = session.group(Some(saved))?;
        let Some(entry) = entry else { continue };
        if !entry.failure.is_empty() {
            incomplete.push(group.to_string());
        }
        manifest.entries.push(pb::BackupEntry { group: Some(saved.clone()), ..entry });
    }
    for entry in unlisted {
        session.warn(&entry.failure);
        let group = session.group(entry.group.as_ref())?;
        incomplete.push(if group.name == "*" { format!("the {}s", group.noun()) } else { group.to_string() });
        manifest.entries.push(entry);
    }
    run.pool.finish()?;
    folder.finish_run(&name, &manifest)?;
    record(session, &folder.path, &name, begun_ms, incomplete.is_empty() && only.is_empty());
    session.clear();
    let shown = show(session, &name, &manifest, run.copied.into_inner());
    if incomplete.is_empty() {
        return shown;
    }
    Err(ClientError::Input(format!("run {name} is incomplete; all is saved but {}", incomplete.join(", "))))
}

/// Returns a manifest with all that the run is to save.
fn plan(session: &Session, only: &[String]) -> Result<pb::BackupManifest> {
    // This call names the cause if the cluster cannot be saved.
    session.plan()?;
    let earlier = saved_applications(session)?;
    let pb::BackupPlanResponse { settings, groups, pins } = session.plan()?;
    let entry = |group| pb::BackupEntry { group: Some(group), ..Default::default() };
    let mut entries = Vec::from_iter(groups.into_iter().map(entry));
    for kind in &session.kinds {
        entries.extend(kind.list(session)?);
    }
    let mut applications = saved_applications(session)?;
    // A restore may have ended while the groups were listed.
    let reserved = earlier.iter().chain(&applications).filter(|it| it.secrets.is_empty());
    for name in BTreeSet::from_iter(reserved.map(|it| select::application_name(it).to_owned())) {
        applications.retain(|it| select::application_name(it) != name);
        leave_out(session, &name, &mut entries)?;
    }
    let format = if only.is_empty() { FORMAT } else { PARTIAL_FORMAT };
    let mut manifest = pb::BackupManifest {
        format,
        settings,
        entries,
        applications,
        pins,
        only: only.into(),
        has_owners: true,
        ..Default::default()
    };
    manifest.revoked_certificates = match session.call(&pb::CertificateListRequest {}) {
        Err(error) if error.is_unimplemented() => Vec::new(),
        listed => listed?.revoked,
    };
    session.kinds.iter().for_each(|kind| kind.save_settings(&mut manifest));
    select::narrow(session, &mut manifest, only, "the cluster", "check --only")?;
    Ok(manifest)
}

fn saved_applications(session: &Session) -> Result<Vec<pb::SavedApplication>> {
    match session.call(&pb::ApplicationSaveRequest {}) {
        // A cluster below level 7 has no applications. The error alone does not prove that: a gateway's 404
        // looks the same.
        Err(error)
            if (error.is_unimplemented() || error.says("once all members run release"))
                && session.call(&StatusRequest {})?.level < APPLICATIONS_LEVEL =>
        {
            Ok(Vec::new())
        }
        saved => Ok(saved?.applications),
    }
}

/// Marks the parts of an application that is being restored as failed, and its keyspace even if that is not
/// back yet. A run with only some parts must not displace the runs that have all.
fn leave_out(session: &Session, application: &str, entries: &mut Vec<pb::BackupEntry>) -> Result<()> {
    let is_keyspace =
        |group: &pb::SavedGroup| group.name == application && matches!(group.kind, Some(Saved::Keyspace(_)));
    if !entries.iter().filter_map(|entry| entry.group.as_ref()).any(is_keyspace) {
        let group =
            pb::SavedGroup { name: application.into(), kind: Some(Saved::Keyspace(Default::default())) };
        entries.push(pb::BackupEntry { group: Some(group), ..Default::default() });
    }
    for entry in entries {
        let group = session.group(entry.group.as_ref())?;
        if group.kind.is_owned_by(application, group.name) {
            entry.failure =
                format!("{group} is left out until the restore of the application {application} has ended");
        }
    }
    Ok(())
}

/// Reports a finished run to the cluster. The run is valid even if that fails.
fn record(session: &Session, folder: &Location, run: &str, begun_ms: u64, complete: bool) {
    let absolute = folder.local().and_then(|path| std::path::absolute(path).ok());
    let destination = absolute.map_or_else(|| folder.to_string(), |path| path.display().to_string());
    let duration_ms = now_ms().saturating_sub(begun_ms);
    let request = pb::BackupRecordRequest { run: run.into(), destination, duration_ms, complete };
    let client = session.client.with_timeout(session.timeout.min(RECORD_TIMEOUT));
    // The login may have expired during a long upload.
    client.start_over();
    if let Err(error) = session.runtime.block_on(client.write(&request))
        && !error.is_unimplemented()
    {
        session.warn(format_args!("the run is saved, but `quorate status` may not show it: {error}"));
    }
}

fn show(session: &Session, name: &str, manifest: &pb::BackupManifest, copied: u64) -> Result<()> {
    let mut json = summary(name, manifest);
    json["copied_bytes"] = copied.into();
    let saved = manifest.entries.iter().filter(|entry| !entry.sha256.is_empty());
    let groups = census(
        saved.filter_map(|entry| session.group(entry.group.as_ref()).ok()),
        manifest.applications.len(),
    );
    let size = bytes(json["bytes"].as_u64().unwrap_or(0));
    session.output.show(&json, format!("Run {name} has {groups}, {size}; {} were copied\n", bytes(copied)))
}

/// The groups of a backup run, and their entries for the manifest so far.
struct Progress<'a> {
    run: &'a Run<'a>,
    groups: Vec<Group<'a>>,
    /// The manifest entry of each group that has been tried, by its index in `groups`. `None` means that the
    /// group has been deleted.
    entries: BTreeMap<usize, Option<pb::BackupEntry>>,
}

impl Saver for Progress<'_> {
    fn without_majority(&mut self) -> Option<BTreeSet<usize>> {
        let stuck = self.run.stuck_groups()?;
        let is_stuck = |at: &usize| self.groups[*at].kind.is_blocked(self.groups[*at].name, &stuck);
        Some((0..self.groups.len()).filter(is_stuck).collect())
    }

    fn save(&mut self, at: usize) -> Result<()> {
        let session = self.run.session;
        let group = self.groups[at];
        session.begin(format!("saving {group} ({} of {})", self.entries.len() + 1, self.groups.len()), None);
        let entry = self.run.save(group)?;
        if let Some(failed) = entry.as_ref().filter(|entry| !entry.failure.is_empty()) {
            session.warn(format_args!("{group}: {}", failed.failure));
        }
        self.entries.insert(at, entry);
        Ok(())
    }

    fn on_wait(&mut self, at: usize) {
        let seconds = OUTAGE_GRACE.as_secs();
        self.run
            .session
            .warn(format_args!("waiting up to {seconds} s for a majority of {}", self.groups[at]));
    }
}

impl Run<'_> {
    /// Returns the kind and the name of each group without a majority, or `None` if the status is not
    /// available.
    pub fn stuck_groups(&self) -> Option<Unavailable> {
        let groups = self.session.call(&pb::ClusterStatusRequest::default()).ok()?.groups.into_iter();
        let stuck = groups.filter(|group| matches!(group.state(), State::NoQuorum | State::NoCopy));
        Some(stuck.map(|group| (group.kind, group.name)).collect())
    }

    /// Saves the groups, and returns the result of [`Self::save`] for each, in their order.
    fn save_all(&self, groups: &[pb::SavedGroup]) -> Result<Vec<Option<pb::BackupEntry>>> {
        let groups =
            groups.iter().map(|group| self.session.group(Some(group))).collect::<Result<Vec<_>>>()?;
        let count = groups.len();
        let mut progress = Progress { run: self, groups, entries: BTreeMap::new() };
        schedule::save_all(&mut progress, count, OUTAGE_GRACE)?;
        for kind in &self.session.kinds {
            let is_left =
                |at: &usize| progress.groups[*at].noun() == kind.noun() && !progress.entries.contains_key(at);
            let left = Vec::from_iter((0..count).filter(is_left));
            if !left.is_empty() && kind.skip_unavailable(self) {
                left.into_iter().try_for_each(|at| progress.save(at))?;
            }
        }
        let entry = |(at, group): (usize, &Group<'_>)| {
            progress.entries.remove(&at).unwrap_or_else(|| {
                self.session.warn(format_args!("{group}: {NO_MAJORITY}"));
                Some(pb::BackupEntry { failure: NO_MAJORITY.into(), ..Default::default() })
            })
        };
        Ok(progress.groups.iter().enumerate().map(entry).collect())
    }

    /// Saves a group, and returns its entry for the backup's manifest. If saving fails, the entry records the
    /// failure. Returns `None` if the group has been deleted, or its kind leaves it out.
    fn save(&self, group: Group<'_>) -> Result<Option<pb::BackupEntry>> {
        let file = group.file(&self.dir);
        let error = match group.kind.save(self, group, &file) {
            Ok(entry) => return Ok(entry),
            Err(error @ ClientError::Unreachable(_)) => return Err(error),
            Err(error) => error,
        };
        _ = file.remove();
        if group.kind.is_deleted(self.session, group.name, &error) {
            self.session.warn(format_args!("{group} was deleted during the run, and is left out"));
            return Ok(None);
        }
        Ok(Some(pb::BackupEntry { failure: error.to_string(), ..Default::default() }))
    }

    /// Counts bytes as copied, and shows the progress.
    pub fn count(&self, part: &[u8]) {
        self.add_copied(part.len() as u64);
        self.session.advance(part.len() as u64);
    }

    /// Counts bytes as copied whose progress has been shown already.
    pub fn add_copied(&self, size: u64) {
        self.copied.fetch_add(size, Ordering::Relaxed);
    }
}
