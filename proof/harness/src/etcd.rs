//! A genuine etcd to compare with, if this machine has one.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Process, cluster, ports};

/// A single etcd member. Dropping this value ends its process.
pub struct Etcd {
    _process: Process,
    port: u16,
    /// The first line of `--version`.
    pub version: String,
    _home: tempfile::TempDir,
}

/// Finds etcd binaries: first in `$ETCD_BIN` (paths separated by colons), then as `etcd` on `PATH`. Prints a
/// message if none is found. A binary must not be a wrapper script that starts etcd as a child, since the
/// harness would kill only the script.
pub fn find() -> Vec<PathBuf> {
    let named = std::env::var_os("ETCD_BIN");
    let named = named.iter().flat_map(std::env::split_paths).collect::<Vec<_>>();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|directory| directory.join("etcd"));
    let mut found: Vec<PathBuf> = Vec::new();
    for candidate in named.into_iter().chain(on_path) {
        // Resolve links, so that no binary is listed twice: directories of PATH may link to each other.
        let Ok(candidate) = candidate.canonicalize() else { continue };
        if version(&candidate).is_some() && !found.contains(&candidate) {
            found.push(candidate);
        }
    }
    if found.is_empty() {
        crate::skip("there is no genuine etcd to compare with, on PATH or in ETCD_BIN");
    }
    found
}

/// Returns the version of a genuine etcd. Returns `None` for any other binary, such as Quorate installed
/// under the name `etcd`.
fn version(binary: &Path) -> Option<String> {
    let output = Command::new(binary).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let genuine = text.contains("Git SHA") && !text.to_lowercase().contains("quorate");
    let version = text.lines().next()?.strip_prefix("etcd Version: ")?;
    genuine.then(|| version.to_owned())
}

/// Returns the `snapshot` command of the tool that comes with this etcd binary: `etcdutl`, or `etcdctl`
/// before release 3.5.
pub fn snapshot_tool(binary: &Path) -> Command {
    let own = ["etcdutl", "etcdctl"].map(|name| binary.with_file_name(name));
    let tool = own.iter().find(|tool| tool.exists());
    let mut command = cluster::bare(tool.map_or(Path::new("etcdctl"), PathBuf::as_path));
    command.env("ETCDCTL_API", "3").arg("snapshot");
    command
}

impl Etcd {
    /// Starts a single member.
    pub fn start(binary: &Path) -> Etcd {
        Etcd::start_restored(binary, None)
    }

    /// Starts a single member whose data is restored from `snapshot`, if that is given.
    pub fn start_restored(binary: &Path, snapshot: Option<&Path>) -> Etcd {
        Etcd::start_with(binary, snapshot, &[])
    }

    /// Like [`start_restored`](Self::start_restored), with flags that override the usual ones.
    pub fn start_with(binary: &Path, snapshot: Option<&Path>, flags: &[&str]) -> Etcd {
        let home = tempfile::Builder::new().prefix("quorate-etcd-").tempdir().expect("directory");
        let port = ports::free_pairs(1);
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let founding = [
            format!("--data-dir={}", home.path().join("data").display()),
            format!("--initial-advertise-peer-urls={}", url(port + 1)),
            format!("--initial-cluster=default={}", url(port + 1)),
        ];
        if let Some(snapshot) = snapshot {
            let mut restore = snapshot_tool(binary);
            let output = restore.arg("restore").arg(snapshot).args(&founding).output().expect("it runs");
            assert!(output.status.success(), "{output:?}");
        }
        let mut command = cluster::bare(binary);
        command.args(&founding);
        command.args(["--listen-client-urls", &url(port), "--advertise-client-urls", &url(port)]);
        command.args(["--listen-peer-urls", &url(port + 1)]).args(flags);
        let mut process = Process::start(&mut command);
        process.says("ready to serve client requests");
        let version = version(binary).expect("looked at before");
        Etcd { _process: process, port, version, _home: home }
    }

    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}
