//! `quorate backup` and `quorate restore`: save the whole cluster to a folder, and restore it from there.
//! The folder is local, or a prefix in another object store.
//!
//! | module | content |
//! |---|---|
//! | `folder` | the folder's layout, its lock, and the manifests of its runs |
//! | `clusters` | which runs are of the same cluster |
//! | `sealed` | files that end with their SHA-256 |
//! | `pool` | the bytes of objects and the batches of topics, which all runs share |
//! | `session` | calls that are retried, transfers in parallel, and progress |
//! | `kind` | the trait that each service implements |
//! | `location`, `remote` | files on a disk or in an object store, and the client of that store |
//! | `select` | `--only`, and the run that `latest` means |
//! | `save`, `restore`, `verify`, `prune` | the commands |
//!
//! The work is mostly on files, so it is blocking code in threads of its own. The async runtime handles only
//! the connection to the cluster. Memory use does not grow with the number of objects: records and blobs are
//! streamed.
#![forbid(unsafe_code)]

mod clusters;
mod folder;
mod kind;
mod location;
pub mod pool;
mod prune;
mod remote;
mod restore;
mod save;
mod schedule;
pub mod sealed;
mod select;
pub mod session;
mod verify;

use std::path::PathBuf;
use std::{fmt, io};

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{APPLICATION, Context, bytes, counted};
use quorate_client::ClientError;
use serde_json::{Value, json};

use folder::Folder;
pub use kind::{ContentVisitor, Group, Kind, Kinds, Unavailable};
pub use location::{Location, NewFile, create_private, sync_dir};
pub use restore::{Restore, Task, explain};
pub use save::{NO_MAJORITY, Run};
use session::Session;

pub type Result<T, E = ClientError> = std::result::Result<T, E>;

/// Back up the whole cluster to a folder; list, verify and prune backups
///
/// Each backup in the folder is called a run. A run saves the cluster's settings and all keyspaces, access
/// keys, buckets, topics, caches and virtual hosts, while clients keep working. It copies only the objects
/// and records that are not yet in the folder.
#[derive(Debug, Clone, clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Backup {
    /// The backup folder, which is created with mode 0700 if needed, or s3://BUCKET/PREFIX of another store
    #[arg(required = true)]
    dir: Option<PathBuf>,
    /// Save only this keyspace, bucket, topic, cache or vhost, as NAME or KIND/NAME; can be repeated.
    /// `app/NAME` is an application with all that it owns
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the runs (backups) in a folder, or the contents of one run
    List {
        dir: PathBuf,
        /// List the contents of this run; `latest` is the newest run
        #[arg(long)]
        run: Option<String>,
    },
    /// Read everything in a backup folder, and report what is damaged or missing
    Verify {
        dir: PathBuf,
        /// Verify only this run; `latest` is the newest run
        #[arg(long)]
        run: Option<String>,
    },
    Prune(prune::Prune),
}

impl Backup {
    /// Returns the command `quorate backup DIR`, with these values of `--only`.
    pub fn save(dir: PathBuf, only: Vec<String>) -> Backup {
        Backup { dir: Some(dir), only, action: None }
    }

    /// Returns the command `quorate backup verify DIR`.
    pub fn verify(dir: PathBuf) -> Backup {
        Backup { dir: None, only: Vec::new(), action: Some(Action::Verify { dir, run: None }) }
    }

    pub async fn run(self, context: &Context, kinds: Kinds) -> Result<()> {
        Session::run(context, kinds, move |session| match (self.action, self.dir) {
            (None, Some(dir)) => save::run(session, &dir, &self.only),
            _ if !self.only.is_empty() => Err(ClientError::Input("--only is for a new run".into())),
            (Some(Action::List { dir, run: None }), None) => {
                list_runs(session, &Folder::open(session, &dir)?)
            }
            (Some(Action::List { dir, run: Some(run) }), None) => {
                list_groups(session, &Folder::open(session, &dir)?, &run)
            }
            (Some(Action::Verify { dir, run }), None) => verify::run(session, &dir, run.as_deref()),
            (Some(Action::Prune(prune)), None) => prune.run(session),
            _ => Err(ClientError::Input("name the folder once, after `list`, `verify` or `prune`".into())),
        })
        .await
    }
}

/// Returns a function that adds the name of a file to an error.
pub fn failed(file: impl fmt::Display) -> impl FnOnce(io::Error) -> ClientError {
    move |error| match remote::is_store_error(&error) {
        true => ClientError::Input(format!("{file}: {error}")),
        false => ClientError::Io { what: file.to_string(), error },
    }
}

fn damaged(file: &Location) -> ClientError {
    ClientError::Input(format!("{file} is damaged"))
}

/// Returns true if a file of the backup is damaged or missing. An outage of the cluster, or of the store that
/// has the backup, does not count.
pub fn is_damage(error: &ClientError) -> bool {
    matches!(error, ClientError::Io { .. })
        || matches!(error, ClientError::Input(text) if text.ends_with("is damaged"))
}

/// Returns the summary of a run as JSON.
fn summary(run: &str, manifest: &pb::BackupManifest) -> Value {
    let failures = manifest.entries.iter().filter(|entry| !entry.failure.is_empty()).count();
    let state = match failures {
        0 if manifest.only.is_empty() => "complete",
        0 => "partial",
        _ => "incomplete",
    };
    json!({
        "run": run,
        "state": state,
        "cluster": manifest.settings.as_ref().filter(|it| it.cluster != 0).map(|it| format!("{:016x}", it.cluster)),
        "only": manifest.only,
        "begun_ms": manifest.begun_ms,
        "groups": manifest.entries.len(),
        "failures": failures,
        "versions": manifest.entries.iter().fold(0, |sum: u64, entry| sum.saturating_add(entry.versions)),
        "bytes": manifest.entries.iter().fold(0, |sum: u64, entry| sum.saturating_add(entry.bytes)),
    })
}

fn list_runs(session: &Session, folder: &Folder) -> Result<()> {
    let describe = |run: String| match folder.manifest(&run) {
        Ok(manifest) => summary(&run, &manifest),
        Err(error) => json!({ "run": run, "state": "unreadable", "error": error.to_string() }),
    };
    let runs: Vec<Value> = folder.runs()?.into_iter().map(describe).collect();
    let row = |run: &Value| {
        let text = |field: &str| run[field].as_str().unwrap_or_default().to_owned();
        let number = |field: &str| run[field].as_u64().unwrap_or(0);
        let [groups, versions] = ["groups", "versions"].map(|field| number(field).to_string());
        vec![text("run"), text("state"), groups, versions, bytes(number("bytes")), text("cluster")]
    };
    let rows: Vec<Vec<String>> = runs.iter().map(row).collect();
    let columns = ["RUN", "STATE", "GROUPS", "VERSIONS", "SIZE", "CLUSTER"];
    session.output.show_rows(&json!({ "runs": runs }), &columns, &rows, with_commas)
}

fn list_groups(session: &Session, folder: &Folder, run: &str) -> Result<()> {
    let run = folder.find(run)?;
    let mut rows = Vec::new();
    let mut groups = Vec::new();
    let manifest = folder.manifest(&run)?;
    for entry in &manifest.entries {
        let group = session.group(entry.group.as_ref())?;
        let pb::BackupEntry { versions, failure, .. } = &entry;
        let size = bytes(entry.bytes);
        rows.push(vec![group.noun().into(), group.name.into(), versions.to_string(), size, failure.clone()]);
        groups.push(json!({
            "kind": group.noun(), "name": group.name, "versions": versions, "bytes": entry.bytes, "failure": failure,
        }));
    }
    let applications = Vec::from_iter(manifest.applications.iter().map(select::application_name));
    rows.extend(applications.iter().map(|name| [APPLICATION, name, "0", "0 B", ""].map(String::from).into()));
    let json = json!({ "run": run, "groups": groups, "applications": applications });
    let columns = ["KIND", "NAME", "VERSIONS", "SIZE", "FAILURE"];
    session.output.show_rows(&json, &columns, &rows, with_commas)
}

/// Counts groups by their kind, as in `2 keyspaces and 1 bucket`. Internal groups are left out.
fn census<'a>(groups: impl Iterator<Item = Group<'a>>, applications: usize) -> String {
    let mut counts: Vec<(&str, u64)> = Vec::new();
    for group in groups.filter(|group| !group.is_internal()) {
        match counts.iter_mut().find(|(noun, _)| *noun == group.noun()) {
            Some((_, count)) => *count += 1,
            None => counts.push((group.noun(), 1)),
        }
    }
    counts.extend((applications > 0).then_some(("application", applications as u64)));
    let parts: Vec<String> = counts.into_iter().map(|(noun, count)| counted(count, noun)).collect();
    match parts.split_last() {
        None => "nothing".into(),
        Some((only, [])) => only.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}
