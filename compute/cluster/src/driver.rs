//! Runs one job, from reading the job's record in the Quorate store to publishing the job's output. This
//! happens in the scheduler's process and not in the client, so that a job outlives its client, and the next
//! leading scheduler can complete the job's output.
//!
//! Each change of the record succeeds only if this scheduler still leads and nobody else has changed the
//! record. So if two schedulers both believe that they lead, only one makes the output visible, and a
//! cancelled job stays cancelled.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use etcd_client::{Client, Compare, CompareOp, PutOptions, Txn, TxnOp};
use quorate_dataset::cluster::{Part, commit, commit_file};
use quorate_dataset::{Context, Settings};
use quorate_filesystem::{check_free, create_private_folder, hidden_beside, is_in_bucket, remove_folder};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::error::Error;
use crate::jobs::{Built, Job, Jobs};
use crate::keys::{connect, put_lines};
use crate::record::{Address, CLAIMS, Files, JOBS, PROGRESS, Progress, Record, State};
use crate::run::{Run, Scheduler};
use crate::store::{Access, Entry, Keys};

/// The state that all jobs of a scheduler share.
pub struct Driver {
    pub store: Client,
    /// Access to Quorate's key-value store, for jobs that read keys.
    pub access: Access,
    pub jobs: Arc<Jobs>,
    pub scheduler: Scheduler,
    /// This scheduler's election key, and the revision at which that key was created. The scheduler leads for
    /// as long as the key exists.
    pub leadership: (Vec<u8>, i64),
    pub lease: i64,
    /// A folder for the temporary files of jobs, which all machines can reach. If it is `None`, the method
    /// `folders` chooses a default.
    pub folder: Option<PathBuf>,
    pub executors: watch::Receiver<Keys>,
    /// The identity of this program's build: see [`crate::record::build`].
    pub build: String,
}

/// A job's description and state, with the entry of the key-value store that holds it.
struct Held {
    id: String,
    record: Record,
    entry: Entry,
}

/// An error: this scheduler no longer owns the job, because the job was cancelled or another scheduler leads.
struct Taken;

impl Driver {
    /// Runs an unfinished job to its end. If the future is dropped, the job is left to the next scheduler.
    pub async fn drive(&self, id: String, record: Record, entry: Entry) {
        let mut held = Held { id, record, entry };
        log::info!("job {}: {}", held.id, held.record.state);
        let begun = Instant::now();
        match self.steps(&mut held, begun).await {
            Ok(Ok(())) => log::info!("job {}: {}", held.id, held.record.state),
            Ok(Err(error)) => {
                log::warn!("job {}: {error}", held.id);
                let _ = self.set(&mut held, State::Failed(error.0)).await;
            }
            Err(Taken) => log::info!("job {}: cancelled, or another scheduler has it", held.id),
        }
    }

    async fn steps(&self, held: &mut Held, begun: Instant) -> Result<Result<(), Error>, Taken> {
        if !matches!(held.record.state, State::Committing(_)) {
            if held.record.build != self.build {
                return Ok(Err(Error::new(
                    "the cluster runs another build of this program, which makes other stages",
                )));
            }
            // Wait until there is an executor. If the job is cancelled meanwhile, this future is dropped.
            let _ = self.executors.clone().wait_for(|executors| !executors.is_empty()).await;
            held.record.attempts += 1;
            self.set(held, State::Running).await?;
            let files = match self.compute(held).await {
                Ok(files) => files,
                Err(error) => return Ok(Err(error)),
            };
            let folder = files.folder.clone();
            if let Err(Taken) = self.set(held, State::Committing(files)).await {
                drop(Scratch(folder));
                return Err(Taken);
            }
        }
        let State::Committing(files) = held.record.state.clone() else { return Err(Taken) };
        let visible = match &held.record.keys {
            Some(prefix) => self.put(held, &files, prefix).await,
            None => make_visible(&files, &held.record.output),
        };
        if let Err(error) = visible {
            return Ok(Err(error));
        }
        let records = files.parts.iter().map(|(_, _, records)| records).sum();
        let Files { folder, counters, lineage, warnings, .. } = files;
        let seconds = begun.elapsed().as_secs_f64();
        self.set(held, State::Done { records, seconds, counters, lineage, warnings }).await?;
        // Remove the temporary files only after the job is recorded as done. If the output is written into
        // the store as keys, and this scheduler dies before the job is done, the next scheduler needs the
        // files to write the keys again.
        drop(Scratch(folder));
        Ok(Ok(()))
    }

    /// Writes the lines of a complete output into the store as keys. This is idempotent, so the next
    /// scheduler may repeat it. The job's claim tells that scheduler that the keys there are the job's own.
    async fn put(&self, held: &Held, files: &Files, prefix: &str) -> Result<(), Error> {
        let (leadership, revision) = &self.leadership;
        let leads = Compare::create_revision(leadership.clone(), CompareOp::Equal, *revision);
        let paths: Vec<PathBuf> = files.parts.iter().map(|(_, name, _)| files.folder.join(name)).collect();
        let key = format!("{CLAIMS}{}", held.id);
        let value = held.entry.created.to_string();
        let known = self.store.clone().get(key.clone(), None).await?;
        let is_claimed = known.kvs().iter().any(|kv| kv.value() == value.as_bytes());
        let claim = (!held.record.merges_keys && !is_claimed).then(|| vec![TxnOp::put(key, value, None)]);
        put_lines(&self.store, &paths, prefix, &[leads], claim, files.is_escaped).await
    }

    /// Changes the job's state in the store, and then in `held`.
    async fn set(&self, held: &mut Held, state: State) -> Result<(), Taken> {
        let (leadership, revision) = &self.leadership;
        let key = format!("{JOBS}{}", held.id);
        let record = Record { state, ..held.record.clone() };
        let value = record.after(&held.id, &held.entry, &self.scheduler.secret).unwrap_or_default();
        let change = Txn::new()
            .when([
                Compare::create_revision(leadership.clone(), CompareOp::Equal, *revision),
                Compare::mod_revision(key.clone(), CompareOp::Equal, held.entry.modified),
            ])
            .and_then([TxnOp::put(key.clone(), value.clone(), None)]);
        loop {
            match self.store.clone().txn(change.clone()).await {
                Ok(answer) if answer.succeeded() => {
                    let modified = answer.header().map_or(0, |header| header.revision());
                    held.entry = Entry { value, modified, version: held.entry.version + 1, ..held.entry };
                    held.record = record;
                    return Ok(());
                }
                Ok(_) => {
                    // An earlier try may have succeeded and lost its response. If so, the key has our value.
                    let now = self.store.clone().get(key.clone(), None).await;
                    let Ok(now) = now else { continue };
                    let Some(kv) = now.kvs().first().filter(|kv| kv.value() == value) else {
                        return Err(Taken);
                    };
                    held.entry = kv.into();
                    held.record = record;
                    return Ok(());
                }
                Err(error) => {
                    // Keep trying: the caller drops this future when the leadership is lost.
                    log::warn!("the store: {error}");
                    sleep(Duration::from_millis(500)).await;
                }
            }
        }
    }

    /// Runs the job, which writes its output files into a hidden folder. They are not published yet.
    async fn compute(&self, held: &Held) -> Result<Files, Error> {
        let record = &held.record;
        let failed = |error| Error::output(&record.output, error);
        check_free(&record.output).map_err(failed)?;
        let folders =
            |attempt| self.folders(&record.output, &format!("{}-{attempt}", held.id)).map_err(failed);
        for earlier in 1..record.attempts {
            // Remove the folders that a dead scheduler has left.
            let (scratch, partial) = folders(earlier)?;
            drop((Scratch(scratch), Scratch(partial)));
        }
        let (scratch, partial) = folders(record.attempts)?;
        let (scratch, partial) = (Scratch::new(scratch)?, Scratch::new(partial)?);
        let job = Job {
            id: held.id.clone(),
            name: record.name.clone(),
            parameters: record.parameters.clone(),
            folder: scratch.0.clone(),
        };
        let partitions = record.partitions.unwrap_or_else(|| 2 * self.cores()).max(1);
        let run = Run {
            scheduler: self.scheduler.clone(),
            name: held.id.clone(),
            folder: scratch.0.clone(),
            partitions,
            progress: Arc::new(watch::Sender::default()),
            history: Arc::default(),
        };
        let (progress, history) = (run.progress.subscribe(), run.history.clone());
        let settings = Settings { partitions, ..Settings::default() };
        let text = serde_json::to_string(&job).map_err(|error| Error::new(error.to_string()))?;
        let cx = Context::on(Arc::new(run), &text, &settings);
        connect(&cx, &self.access);
        let _cancel = Cancel(cx.clone());
        let (jobs, folder) = (self.jobs.clone(), partial.0.clone());
        let written = tokio::task::spawn_blocking(move || write_files(&jobs, &job, &cx, folder));
        let files = tokio::select! {
            written = written => written.map_err(|error| Error::new(error.to_string()))??,
            never = self.publish(&held.id, progress) => match never {},
        };
        let lineage = std::mem::take(&mut history.lock().unwrap_or_else(PoisonError::into_inner).lineage);
        Ok(Files { folder: partial.keep(), lineage, ..files })
    }

    /// Returns the two folders of one attempt at a job. The first holds data that the job's tasks share. The
    /// second holds the output files until all are complete; it is beside `output`, so that renaming can
    /// publish the files.
    fn folders(&self, output: &Path, attempt: &str) -> io::Result<(PathBuf, PathBuf)> {
        let scratch = match &self.folder {
            None if is_in_bucket(output) => hidden_beside(output, &format!("scratch-{attempt}"))?,
            folder => folder.clone().unwrap_or_else(std::env::temp_dir).join(format!(".{attempt}")),
        };
        Ok((scratch, hidden_beside(output, &format!("partial-{attempt}"))?))
    }

    /// Returns the total number of processors of all executors.
    fn cores(&self) -> usize {
        let executors = self.executors.borrow();
        let addresses = executors.values().filter_map(|entry| serde_json::from_slice(&entry.value).ok());
        addresses.map(|address: Address| address.cores).sum()
    }

    /// Publishes a job's progress to the store. Never returns.
    async fn publish(&self, id: &str, mut progress: watch::Receiver<Progress>) -> Infallible {
        let key = format!("{PROGRESS}{id}");
        loop {
            let now = progress.borrow_and_update().clone();
            let value = serde_json::to_vec(&now).unwrap_or_default();
            let options = PutOptions::new().with_lease(self.lease);
            // Errors are ignored: a lost update only leaves the client's progress line out of date.
            let _ = self.store.clone().put(key.clone(), value, Some(options)).await;
            sleep(Duration::from_millis(500)).await;
            if progress.changed().await.is_err() {
                break;
            }
        }
        std::future::pending().await
    }
}

/// A guard that cancels the running actions of a job's context when it is dropped.
struct Cancel(Context);

impl Drop for Cancel {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// A folder that is removed when this value is dropped, unless `keep` was called.
struct Scratch(PathBuf);

impl Scratch {
    fn new(path: PathBuf) -> Result<Self, Error> {
        create_private_folder(&path)
            .map_err(|error| Error::new(format!("cannot create {}: {error}", path.display())))?;
        Ok(Scratch(path))
    }

    fn keep(mut self) -> PathBuf {
        std::mem::take(&mut self.0)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.0.as_os_str().is_empty() {
            let _ = remove_folder(&self.0);
        }
    }
}

/// Runs a job, and waits until its files are written. The result's `lineage` is left empty for the caller to
/// fill in.
fn write_files(jobs: &Jobs, job: &Job, cx: &Context, folder: PathBuf) -> Result<Files, Error> {
    let Built { output, is_escaped, .. } = jobs.build(cx, job)?;
    let parts =
        output.write(&folder)?.into_iter().map(|part| (part.partition, part.name, part.records)).collect();
    Ok(Files {
        folder,
        parts,
        counters: cx.counters(),
        lineage: String::new(),
        extension: output.extension().to_owned(),
        is_escaped,
        is_file: output.is_file(),
        warnings: cx.warnings(),
    })
}

fn make_visible(files: &Files, output: &Path) -> Result<(), Error> {
    let part = |(partition, name, records): &(u64, String, u64)| Part {
        partition: *partition,
        name: name.clone(),
        records: *records,
    };
    let parts: Vec<Part> = files.parts.iter().map(part).collect();
    let committed = match files.is_file {
        true => commit_file(&files.folder, &parts, output),
        false => commit(&files.folder, &parts, &files.extension, output),
    };
    committed.map_err(|error| Error::output(output, error))
}
