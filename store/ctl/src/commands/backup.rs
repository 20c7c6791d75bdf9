//! `quorate backup` and `quorate restore`: save the whole cluster to a folder, and restore it from there.
//!
//! | module | content |
//! |---|---|
//! | `folder` | the folder's layout, its lock, and the manifests of its runs |
//! | `sealed` | files that end with their SHA-256 |
//! | `pool` | the bytes of objects and the batches of topics, which all runs share |
//! | `session` | calls that are retried, transfers in parallel, and progress |
//! | `cache` | the journals of caches, and `quorate cache save` |
//! | `save`, `restore`, `verify`, `prune` | the commands |
//!
//! The work is mostly on files, so it is blocking code in threads of its own. The async runtime handles only
//! the connection to the cluster. Memory use does not grow with the number of objects: records and blobs are
//! streamed.

mod cache;
mod folder;
mod pool;
mod prune;
mod restore;
mod save;
mod schedule;
mod sealed;
mod session;
mod verify;

use std::path::{Path, PathBuf};
use std::{fmt, io};

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::Context;
use super::files::{bytes, counted};
use super::output::with_commas;
pub(super) use cache::save_cache;
use folder::Folder;
pub(super) use restore::Restore;
use session::Session;

type Result<T, E = ClientError> = std::result::Result<T, E>;

/// Back up the whole cluster to a folder; list, verify and prune backups
///
/// Each backup in the folder is called a run. A run saves the cluster's settings and all keyspaces, access
/// keys, buckets, topics and caches, while clients keep working. It copies only the objects and records that
/// are not yet in the folder.
#[derive(Debug, Clone, clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Backup {
    /// The backup folder; it is created if needed, and gets mode 0700
    #[arg(required = true)]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the runs (backups) in a folder, or the contents of one run
    List {
        dir: PathBuf,
        /// List the keyspaces, buckets, topics and caches of this run; `latest` is the newest run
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
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        Session::run(context, move |session| match (self.action, self.dir) {
            (None, Some(dir)) => save::run(session, &dir),
            (Some(Action::List { dir, run: None }), None) => list_runs(session, &Folder::open(&dir)?),
            (Some(Action::List { dir, run: Some(run) }), None) => {
                list_groups(session, &Folder::open(&dir)?, &run)
            }
            (Some(Action::Verify { dir, run }), None) => verify::run(session, &dir, run.as_deref()),
            (Some(Action::Prune(prune)), None) => prune.run(session),
            _ => Err(ClientError::Input("name the folder once, after `list`, `verify` or `prune`".into())),
        })
        .await
    }
}

/// A keyspace, bucket, topic or cache in a backup. `Display` gives the name that messages use.
#[derive(Clone, Copy)]
struct Group<'a> {
    name: &'a str,
    kind: &'a Kind,
}

impl<'a> Group<'a> {
    fn of(saved: Option<&'a pb::SavedGroup>) -> Result<Self> {
        match saved {
            Some(pb::SavedGroup { name, kind: Some(kind) }) if !name.contains('/') => {
                Ok(Group { name, kind })
            }
            _ => Err(ClientError::Input(format!(
                "this program does not know the kind of {:?}: use that of the cluster's release",
                saved.map_or("", |saved| &saved.name)
            ))),
        }
    }

    fn noun(self) -> &'static str {
        match self.kind {
            Kind::Keyspace(_) => "keyspace",
            Kind::Bucket(_) => "bucket",
            Kind::Topic(_) => "topic",
            Kind::Cache(_) => "cache",
        }
    }

    /// Returns true for a group that the cluster itself uses. A topic never is one, even if its name begins
    /// with a dot.
    fn is_internal(self) -> bool {
        self.name.starts_with('.') && !matches!(self.kind, Kind::Topic(_))
    }

    /// Returns the group's file in the folder of a run.
    fn file(self, run: &Path) -> PathBuf {
        let extension = match self.kind {
            Kind::Keyspace(_) => "db",
            Kind::Bucket(_) => "records",
            Kind::Cache(_) => "journal",
            // The file is named by the topic's id, because a topic's name can be too long for a file name.
            Kind::Topic(topic) => return run.join(format!("topic-{}.records", hex(&topic.id))),
        };
        run.join(format!("{}-{}.{extension}", self.noun(), self.name))
    }
}

impl fmt::Display for Group<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.noun(), self.name)
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> ClientError {
    move |error| ClientError::Io { what: path.display().to_string(), error }
}

fn damaged(path: &Path) -> ClientError {
    ClientError::Input(format!("{} is damaged", path.display()))
}

/// Returns the summary of a run as JSON.
fn summary(run: &str, manifest: &pb::BackupManifest) -> Value {
    let failures = manifest.entries.iter().filter(|entry| !entry.failure.is_empty()).count();
    json!({
        "run": run,
        "state": if failures == 0 { "complete" } else { "incomplete" },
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
        vec![text("run"), text("state"), groups, versions, bytes(number("bytes"))]
    };
    let rows: Vec<Vec<String>> = runs.iter().map(row).collect();
    let columns = ["RUN", "STATE", "GROUPS", "VERSIONS", "SIZE"];
    session.output.show_rows(&json!({ "runs": runs }), &columns, &rows, with_commas)
}

fn list_groups(session: &Session, folder: &Folder, run: &str) -> Result<()> {
    let run = folder.find(run)?;
    let mut rows = Vec::new();
    let mut groups = Vec::new();
    for entry in folder.manifest(&run)?.entries {
        let group = Group::of(entry.group.as_ref())?;
        let pb::BackupEntry { versions, failure, .. } = &entry;
        let size = bytes(entry.bytes);
        rows.push(vec![group.noun().into(), group.name.into(), versions.to_string(), size, failure.clone()]);
        groups.push(json!({
            "kind": group.noun(), "name": group.name, "versions": versions, "bytes": entry.bytes, "failure": failure,
        }));
    }
    let columns = ["KIND", "NAME", "VERSIONS", "SIZE", "FAILURE"];
    session.output.show_rows(&json!({ "run": run, "groups": groups }), &columns, &rows, with_commas)
}

/// Counts groups by their kind, as in `2 keyspaces and 1 bucket`. Internal groups are left out.
fn census<'a>(groups: impl Iterator<Item = Group<'a>>) -> String {
    let mut counts: Vec<(&str, u64)> = Vec::new();
    for group in groups.filter(|group| !group.is_internal()) {
        match counts.iter_mut().find(|(noun, _)| *noun == group.noun()) {
            Some((_, count)) => *count += 1,
            None => counts.push((group.noun(), 1)),
        }
    }
    let parts: Vec<String> = counts.into_iter().map(|(noun, count)| counted(count, noun)).collect();
    match parts.split_last() {
        None => "no keyspace, bucket, topic or cache".into(),
        Some((only, [])) => only.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}
