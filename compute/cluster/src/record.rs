//! The data that a compute cluster keeps in Quorate's key-value store, as JSON under `/compute/`.
//!
//! | key | value | written by |
//! |---|---|---|
//! | `/compute/jobs/ID` | [`Record`] | the client, then the scheduler, each by compare-and-swap |
//! | `/compute/claims/ID` | the create revision of the job's key | the scheduler, with the first keys of a job's result |
//! | `/compute/progress/ID` | [`Progress`] | the scheduler, under its lease |
//! | `/compute/scheduler/…` | [`Address`] | candidates, each under its lease, by etcd's election recipe |
//! | `/compute/executors/ID` | [`Address`] | each executor, under its lease |
//!
//! With a [`Secret`], job records and the addresses of executors are signed. A job record's signature also
//! covers the create revision and the version of its key. That pair of numbers never repeats for a key, so an
//! attacker cannot rerun a job by writing back an old signed value. A restored store skips ahead in its
//! revisions, and all signatures cover the store's [identity](crate::identity).

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Add;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::Error;
use crate::secret::Secret;
use crate::store::Entry;

pub const JOBS: &str = "/compute/jobs/";
pub const CLAIMS: &str = "/compute/claims/";
pub const PROGRESS: &str = "/compute/progress/";
pub const SCHEDULER: &str = "/compute/scheduler";
pub const EXECUTORS: &str = "/compute/executors/";

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Address {
    pub host: String,
    pub port: u16,
    /// The number of tasks that an executor runs at a time; 0 for a scheduler.
    pub cores: usize,
    /// The identity of the process's build: see [`build`].
    pub build: String,
    /// The [fingerprint](Secret::fingerprint) of the process's secret, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Record {
    pub name: String,
    pub parameters: Value,
    /// The folder that the job creates.
    pub output: PathBuf,
    /// If set, the output's lines are written to the store as keys with this prefix, and no folder is kept.
    pub keys: Option<String>,
    /// Whether that prefix may have keys already.
    #[serde(default)]
    pub merges_keys: bool,
    /// The number of partitions. `None` means twice the number of processors of all executors.
    pub partitions: Option<usize>,
    /// The client's [`build`].
    pub build: String,
    /// The number of times that a scheduler has started the job.
    pub attempts: u32,
    pub state: State,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Queued,
    Running,
    /// All output files are written but still hidden. The leading scheduler is publishing them.
    Committing(Files),
    Done {
        records: u64,
        seconds: f64,
        counters: BTreeMap<String, u64>,
        lineage: String,
        #[serde(default)]
        warnings: Vec<String>,
    },
    Failed(String),
    Cancelled,
}

/// The files of a complete output, not yet visible.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Files {
    pub folder: PathBuf,
    /// For each file: its partition, its name, and its number of records.
    pub parts: Vec<(u64, String, u64)>,
    pub counters: BTreeMap<String, u64>,
    pub lineage: String,
    /// The extension of the files' final names.
    #[serde(default)]
    pub extension: String,
    /// Whether the values in the files' lines are escaped, as in [`Built`](crate::Built).
    #[serde(default)]
    pub is_escaped: bool,
    /// Whether the output is a single file, not a folder of parts.
    #[serde(default)]
    pub is_file: bool,
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl Record {
    /// Returns this job record as signed JSON, to be written over `entry`. The signature is valid for the
    /// next version of the job's key in the store.
    pub fn after(&self, id: &str, entry: &Entry, secret: &Secret) -> Result<Vec<u8>, Error> {
        secret.sign(&place(id, entry.created, entry.version + 1), self)
    }

    /// Returns true if `entry`, the stored record of job `id`, is signed with `secret`.
    pub fn is_signed(id: &str, entry: &Entry, secret: &Secret) -> bool {
        secret.has_signed(&place(id, entry.created, entry.version), &entry.value)
    }
}

fn place(id: &str, created: i64, version: i64) -> String {
    format!("{created} {version} {JOBS}{id}")
}

impl State {
    pub fn has_ended(&self) -> bool {
        matches!(self, State::Done { .. } | State::Failed(_) | State::Cancelled)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            State::Queued => f.write_str("queued"),
            State::Running => f.write_str("running"),
            State::Committing(_) => f.write_str("committing"),
            State::Done { records, seconds, .. } => write!(f, "done: {records} records in {seconds:.1} s"),
            State::Failed(cause) => write!(f, "failed: {cause}"),
            State::Cancelled => f.write_str("cancelled"),
        }
    }
}

/// The progress of a job.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Progress {
    pub stages: usize,
    pub stages_done: usize,
    pub tasks: usize,
    pub tasks_done: usize,
    pub records: u64,
}

impl Add for Progress {
    type Output = Progress;

    fn add(self, more: Progress) -> Progress {
        Progress {
            stages: self.stages + more.stages,
            stages_done: self.stages_done + more.stages_done,
            tasks: self.tasks + more.tasks,
            tasks_done: self.tasks_done + more.tasks_done,
            records: self.records + more.records,
        }
    }
}

/// Returns the identity of this program's build: a hash of its executable. All processes of a cluster must
/// have the same hash, because different builds might make different stages for a job.
pub fn build() -> std::io::Result<String> {
    use std::io::Read;
    let mut program = std::fs::File::open(std::env::current_exe()?)?;
    let (mut hasher, mut buffer) = (xxhash_rust::xxh64::Xxh64::new(0), vec![0; 1 << 20]);
    loop {
        match program.read(&mut buffer)? {
            0 => return Ok(format!("{:016x}", hasher.digest())),
            length => hasher.update(&buffer[..length]),
        }
    }
}
