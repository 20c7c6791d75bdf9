//! `quorate backup` and `quorate restore`.

mod clusters;
mod folder;
mod options;
mod settings;
mod whole;

use std::path::{Path, PathBuf};
use std::process::Output;

use quorate_harness::{Cluster, Process, TIMEOUT};
use serde_json::Value;

use super::store::Store;
use crate::common::quorate;

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path")
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

fn single() -> Store {
    Store::of(Cluster::start(Store::setup(1, "raft")))
}

/// Starts a cluster that nothing has been written to.
fn blank(members: usize) -> Store {
    Store { cluster: Cluster::start(Store::setup(members, "raft")) }
}

/// Makes a backup in a folder under the cluster's home directory. Returns the folder, and the command's JSON
/// description of the backup.
fn back_up(cluster: &Cluster) -> (PathBuf, Value) {
    let folder = cluster.home().join("backups");
    let run = json(&cluster.retry(&[0], &["backup", text(&folder), "-w", "json"], TIMEOUT));
    (folder, run)
}

/// Runs a command that must fail with exit code 1, and print all of `texts`.
fn fails(cluster: &Cluster, words: &[&str], texts: &[&str]) {
    let output = cluster.run(&[0], words);
    let says_all = texts.iter().all(|text| said(&output).contains(text));
    assert!(output.status.code() == Some(1) && says_all, "{words:?} should say {texts:?}: {output:?}");
}

fn begin(cluster: &Cluster, words: &[&str]) -> Process {
    Process::start(quorate().args(words).args(["--endpoints", &cluster.endpoint(0)]))
}

/// Returns all files below a folder, with their sizes.
fn files_in(folder: &Path) -> Vec<(PathBuf, u64)> {
    let entries = std::fs::read_dir(folder).expect("a folder").flatten();
    let files = entries.flat_map(|entry| match entry.metadata().expect("metadata") {
        folder if folder.is_dir() => files_in(&entry.path()),
        file => vec![(entry.path(), file.len())],
    });
    files.collect()
}
