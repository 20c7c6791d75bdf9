//! `quorate backup DIR`: makes one backup (a *run*). If a group cannot be saved, the run's manifest file
//! records the failure, and the other groups are still saved.

mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, SystemTime};
use std::{fs, mem, thread};

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::group_health::State;
use quorate_api::proto::quorate::saved_group::Kind;
use quorate_client::{ClientError, Connection};
use quorate_transfer::backup::{Baseline, Execute};
use tonic::Code;

use super::folder::{FORMAT, Folder, is_dated_after};
use super::pool::{Adder, Name, Pool, Sink};
use super::schedule::{self, Saver};
use super::session::{Session, has_code, in_parallel};
use super::{Group, Result, census, failed, sealed, summary};
use crate::commands::files::{bytes, counted};

/// The interval between two renewals of a *hold*, which keeps a revision of a bucket and its blobs from being
/// swept. Without a renewal, a hold lasts for about an hour.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// The tolerated clock difference. If an existing run is dated more than this after the start of the current
/// run, a clock is probably wrong, and a warning is printed. A smaller difference may come from a concurrent
/// run.
const CLOCK_SLACK_MS: u64 = 60_000;

/// How long a backup run waits, after saving all other groups, for groups to regain their majority. The time
/// is enough for a member to restart.
const OUTAGE_GRACE: Duration = Duration::from_secs(15);

const NO_MAJORITY: &str = "no majority of its replicas is left (see `quorate status`)";

struct Run<'a> {
    session: &'a Session,
    dir: PathBuf,
    pool: Adder,
    /// The bytes that were copied from the cluster.
    copied: AtomicU64,
    /// The number of shards, which hold topics and consumer groups.
    shards: u32,
    /// The shards that this backup run skips, because they have no majority.
    lost_shards: Mutex<BTreeSet<u32>>,
    topics: Vec<pb::SavedTopic>,
    /// The committed offsets of all topics. They are read before the first topic is saved.
    offsets: OnceLock<topic::Offsets>,
}

/// A blob, or the bytes of a small object, that must be copied to the pool unless it is already there.
struct Job {
    key: String,
    name: Name,
    content: pb::SavedContent,
}

pub fn run(session: &Session, path: &Path) -> Result<()> {
    let begun_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let pb::BackupPlanResponse { settings, mut groups } = session.plan()?;
    let (pb::TopicsPlanResponse { topics, shards }, unlisted) = plan_topics(session)?;
    groups.extend(topics.iter().cloned());
    let topic_of =
        |group: pb::SavedGroup| if let Kind::Topic(topic) = group.kind? { Some(topic) } else { None };
    let topics = topics.into_iter().filter_map(topic_of).collect();
    let folder = Folder::create(path)?;
    let name = folder.begin_run(begun_ms)?;
    if let Some(future) =
        folder.runs()?.pop().filter(|newest| is_dated_after(newest, begun_ms + CLOCK_SLACK_MS))
    {
        session.warn(format_args!(
            "run {future} is dated after this one, and stays `latest`: check the clock, or remove that run"
        ));
    }
    let dir = folder.unfinished_dir(&name);
    let pool = Adder::new(Pool::of(&folder), &dir)?;
    let run = Run {
        session,
        pool,
        dir,
        copied: AtomicU64::new(0),
        shards,
        lost_shards: Mutex::default(),
        topics,
        offsets: OnceLock::new(),
    };
    let mut manifest = pb::BackupManifest { format: FORMAT, begun_ms, settings, entries: Vec::new() };
    let mut incomplete = Vec::new();
    for (saved, entry) in groups.iter().zip(run.save_all(&groups)?) {
        let group = Group::of(Some(saved))?;
        let Some(entry) = entry else { continue };
        if !entry.failure.is_empty() {
            incomplete.push(group.to_string());
        }
        manifest.entries.push(pb::BackupEntry { group: Some(saved.clone()), ..entry });
    }
    if let Some(entry) = unlisted {
        incomplete.push("the topics".into());
        manifest.entries.push(entry);
    }
    run.pool.finish()?;
    folder.finish_run(&name, &manifest)?;
    session.clear();
    let shown = show(session, &name, &manifest, run.copied.into_inner());
    if incomplete.is_empty() {
        return shown;
    }
    Err(ClientError::Input(format!("run {name} is incomplete; all is saved but {}", incomplete.join(", "))))
}

/// Lists the topics. If the catalog cannot be read, returns an empty list and one manifest entry that records
/// the failure for all topics.
fn plan_topics(session: &Session) -> Result<(pb::TopicsPlanResponse, Option<pb::BackupEntry>)> {
    match session.call(&pb::TopicsPlanRequest {}) {
        Ok(plan) => Ok((plan, None)),
        Err(error @ ClientError::Unreachable(_)) => Err(error),
        Err(error) => {
            let failure = format!("the catalog of topics cannot be read: {error}");
            session.warn(&failure);
            let group =
                Some(pb::SavedGroup { name: "*".into(), kind: Some(Kind::Topic(Default::default())) });
            Ok((Default::default(), Some(pb::BackupEntry { group, failure, ..Default::default() })))
        }
    }
}

fn show(session: &Session, name: &str, manifest: &pb::BackupManifest, copied: u64) -> Result<()> {
    let mut json = summary(name, manifest);
    json["copied_bytes"] = copied.into();
    let saved = manifest.entries.iter().filter(|entry| !entry.sha256.is_empty());
    let groups = census(saved.filter_map(|entry| Group::of(entry.group.as_ref()).ok()));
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
        // Any shard may hold committed offsets for any topic, so one unavailable shard delays all topics.
        let lacks_shard = stuck.iter().any(|(kind, _)| kind == "shard");
        let is_stuck = |at: &usize| match self.groups[*at] {
            Group { kind: Kind::Topic(_), .. } => lacks_shard,
            group => stuck.contains(&(group.noun().into(), group.name.into())),
        };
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
    fn stuck_groups(&self) -> Option<BTreeSet<(String, String)>> {
        let groups = self.session.call(&pb::ClusterStatusRequest::default()).ok()?.groups.into_iter();
        let stuck = groups.filter(|group| matches!(group.state(), State::NoQuorum | State::NoCopy));
        Some(stuck.map(|group| (group.kind, group.name)).collect())
    }

    /// Saves the groups, and returns the result of [`Self::save`] for each, in their order.
    fn save_all(&self, groups: &[pb::SavedGroup]) -> Result<Vec<Option<pb::BackupEntry>>> {
        let groups = groups.iter().map(|group| Group::of(Some(group))).collect::<Result<Vec<_>>>()?;
        let count = groups.len();
        let mut progress = Progress { run: self, groups, entries: BTreeMap::new() };
        schedule::save_all(&mut progress, count, OUTAGE_GRACE)?;
        // Any topic that is still unsaved is waiting for a shard that has no majority. Skip such shards from
        // now on, and save the topics' data from the other shards.
        let is_left = |at: &usize| {
            matches!(progress.groups[*at].kind, Kind::Topic(_)) && !progress.entries.contains_key(at)
        };
        let left = Vec::from_iter((0..count).filter(is_left));
        if !left.is_empty() && self.give_up_shards().is_some() {
            left.into_iter().try_for_each(|at| progress.save(at))?;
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
    /// failure. Returns `None` if the group has been deleted, or is an incomplete cache.
    fn save(&self, group: Group<'_>) -> Result<Option<pb::BackupEntry>> {
        let file = group.file(&self.dir);
        let saved = match group.kind {
            Kind::Keyspace(_) => {
                self.session.retry(|connection| self.keyspace(connection, group.name, &file))
            }
            Kind::Bucket(_) => self.bucket(group.name, &file),
            Kind::Topic(topic) => self.topic(group.name, topic, &file),
            Kind::Cache(settings) if settings.complete => {
                let Some(saved) = self.cache(group.name, &file).transpose() else {
                    self.session.warn(format_args!("{group} has an unfinished import, and is left out"));
                    return Ok(None);
                };
                saved
            }
            Kind::Cache(_) => {
                self.session
                    .warn(format_args!("{group} is still being created or restored, and is left out"));
                return Ok(None);
            }
        };
        let error = match saved {
            Ok(entry) => return Ok(Some(entry)),
            Err(error @ ClientError::Unreachable(_)) => return Err(error),
            Err(error) => error,
        };
        _ = fs::remove_file(&file);
        let is_this = |other: &pb::SavedGroup| {
            Group::of(Some(other)).is_ok_and(|other| other.name == group.name && other.noun() == group.noun())
        };
        let is_deleted = match group.kind {
            Kind::Topic(_) => has_code(&error, Code::NotFound),
            _ => self.session.plan().is_ok_and(|now| !now.groups.iter().any(is_this)),
        };
        if is_deleted {
            self.session.warn(format_args!("{group} was deleted during the run, and is left out"));
            return Ok(None);
        }
        Ok(Some(pb::BackupEntry { failure: error.to_string(), ..Default::default() }))
    }

    fn count(&self, part: &[u8]) {
        self.copied.fetch_add(part.len() as u64, Ordering::Relaxed);
        self.session.advance(part.len() as u64);
    }

    fn keyspace(&self, connection: &Connection, name: &str, path: &Path) -> Result<pb::BackupEntry> {
        let connection = &connection.to_keyspace(name)?;
        let mut parts = self.session.wait(connection, connection.receive(&pb::KeyspaceSaveRequest {}))?;
        let mut file = sealed::create(path)?;
        let mut size = 0;
        while let Some(part) = self.session.wait(connection, parts.next())? {
            file.write_all(&part.blob).map_err(failed(path))?;
            size += part.blob.len() as u64;
            self.count(&part.blob);
        }
        file.sync_all().map_err(failed(path))?;
        Ok(pb::BackupEntry { sha256: sealed::check(path, drop)?, bytes: size, ..Default::default() })
    }

    /// Saves the journal of the cache `name` to `path`, and returns its entry for the manifest. Returns
    /// `None` if an import into the cache is unfinished.
    fn cache(&self, name: &str, path: &Path) -> Result<Option<pb::BackupEntry>> {
        let cache = self.session.find_cache(name)?.filter(|it| it.settings.unwrap_or_default().complete);
        let id = cache.ok_or_else(|| ClientError::Input("it was deleted during the run".into()))?.id;
        let execute: Execute = &|requests| self.session.execute(id, requests);
        let Some(baseline) = Baseline::take(execute)? else { return Ok(None) };
        self.session.retry(|connection| {
            let mut file = sealed::Writer::create(path)?;
            let mut size = 0;
            self.session.fetch_journal(connection, id, &mut |part| {
                size += part.len() as u64;
                file.write(part)
            })?;
            self.copied.fetch_add(size, Ordering::Relaxed);
            baseline.check(execute, false)?;
            Ok(Some(pb::BackupEntry { sha256: file.finish()?, bytes: size, ..Default::default() }))
        })
    }

    /// Saves a bucket at one revision. Takes a *hold*, which keeps that revision and its blobs from being
    /// swept. A thread renews the hold until the bucket is saved.
    fn bucket(&self, name: &str, path: &Path) -> Result<pb::BackupEntry> {
        let hold = |revision, release| {
            self.session.call(&pb::BucketHoldRequest { bucket: name.into(), revision, release })
        };
        let revision = hold(0, false)?.revision;
        let saved = thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    // Ignore an error. If the hold on the revision expires as a result, reading the bucket
                    // will fail and report it.
                    _ = hold(revision, false);
                }
            });
            self.held_bucket(name, revision, path)
        });
        // Ignore an error: if the hold on the revision is not released, it expires by itself.
        _ = hold(revision, true);
        saved
    }

    fn held_bucket(&self, bucket: &str, revision: i64, path: &Path) -> Result<pb::BackupEntry> {
        let unreadable = AtomicU64::new(0);
        let copy = |job: Job| match self.copy(bucket, &job) {
            Err(error) if has_code(&error, Code::DataLoss) => {
                self.session.warn(format_args!("bucket {bucket}: {:?}: {error}", job.key));
                unreadable.fetch_add(1, Ordering::Relaxed);
                Ok(())
            }
            result => result,
        };
        let mut entry = in_parallel(|submit| self.records(bucket, revision, path, submit), copy)?;
        if let count @ 1.. = unreadable.into_inner() {
            entry.failure =
                format!("{} could not be read; the other objects are saved", counted(count, "blob"));
        }
        Ok(entry)
    }

    /// Writes the bucket's records as of `revision`, which the backup protects from compaction. Submits jobs
    /// to copy the objects' data.
    fn records(
        &self,
        bucket: &str,
        revision: i64,
        path: &Path,
        submit: &mut dyn FnMut(Job) -> Result<()>,
    ) -> Result<pb::BackupEntry> {
        let mut file = sealed::Writer::create(path)?;
        let mut entry = pb::BackupEntry::default();
        let mut from = Some(Bytes::new());
        while let Some(position) = from {
            let answer = self.session.call(&pb::BucketSaveRequest {
                bucket: bucket.into(),
                revision,
                from: position,
            })?;
            let mut page = answer.page.unwrap_or_default();
            for item in &mut page.items {
                entry.versions += u64::from(!item.key.is_empty());
                entry.bytes += item.record.len() as u64;
                self.count(&item.record);
                for content in &mut item.contents {
                    let name = Name::new(bucket, content);
                    let data = mem::take(&mut content.data);
                    content.file = name.to_bytes();
                    entry.bytes += content.size;
                    submit(Job {
                        key: item.key.clone(),
                        name,
                        content: pb::SavedContent { data, ..content.clone() },
                    })?;
                }
            }
            file.write_page(&page)?;
            from = Some(answer.next).filter(|next| !next.is_empty());
        }
        Ok(pb::BackupEntry { sha256: file.finish()?, ..entry })
    }

    fn copy(&self, bucket: &str, Job { name, content, .. }: &Job) -> Result<()> {
        if content.blob.is_empty() {
            return self.pool.add(*name, content.size, |sink| {
                self.count(&content.data);
                sink(&content.data)
            });
        }
        let request = pb::BlobSaveRequest { bucket: bucket.into(), blob: content.blob.clone() };
        self.session.retry(|connection| {
            self.pool.add(*name, content.size, |sink| self.download(connection, &request, sink))
        })
    }

    fn download(&self, connection: &Connection, request: &pb::BlobSaveRequest, sink: Sink<'_>) -> Result<()> {
        let mut parts = self.session.wait(connection, connection.receive(request))?;
        while let Some(pb::BlobSaveResponse { data }) = self.session.wait(connection, parts.next())? {
            sink(&data)?;
            self.count(&data);
        }
        Ok(())
    }
}
