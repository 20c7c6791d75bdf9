//! `quorate snapshot save` while others write: from each member and from a keyspace, restored here and by a genuine etcd.
//!
//! A genuine etcd is looked for in `$ETCD_BIN` and on PATH; without one the test says so and restores here only.

use std::path::{Path, PathBuf};

use quorate_harness::etcd::{self, Etcd};
use quorate_harness::{Cluster, Setup};

use crate::common::{Process, ok, quorate};

/// The keyspaces whose snapshots are taken; the first is the default one.
const KEYSPACES: [&str; 2] = ["", "shop"];

fn setup(members: usize) -> Setup {
    Setup::new(env!("CARGO_BIN_EXE_quorate"), members)
}

/// Writes to a keyspace through all members until it is dropped.
fn write(cluster: &Cluster, keyspace: &str) -> Process {
    let endpoints = cluster.endpoints().join(",");
    let mut command = quorate();
    command.args(["bench", "put", "--clients=4", "--total=100000000", "--endpoints", &endpoints]);
    Process::start(command.args(flags(keyspace)))
}

fn flags(keyspace: &str) -> Vec<&str> {
    if keyspace.is_empty() { Vec::new() } else { vec!["--keyspace", keyspace] }
}

/// Restores a snapshot here, and demands what was put before it.
fn restored_here(snapshot: &Path, value: &str) {
    let mut cluster = Cluster::prepare(setup(1));
    let words = cluster.words(0);
    let founding = ["--name=", "--data-dir=", "--initial-cluster=", "--initial-advertise-peer-urls="];
    let is_founding = |word: &&String| founding.iter().any(|flag| word.starts_with(flag));
    let flags: Vec<&str> = words.iter().filter(is_founding).map(String::as_str).collect();
    ok(&[&["snapshot", "restore", snapshot.to_str().expect("text")], &flags[..]].concat());
    cluster.start_all();
    assert_eq!(ok(&["get", "first", "--endpoints", &cluster.endpoint(0)]), format!("first\n{value}\n"));
}

#[test]
fn each_member_and_each_keyspace_is_saved_under_load() {
    let (cluster, directory) = (Cluster::start(setup(3)), tempfile::tempdir().expect("a directory"));
    ok(&["keyspace", "create", "shop", "--endpoints", &cluster.endpoint(0)]);
    let genuine = etcd::find();
    if genuine.is_empty() {
        println!("SKIPPED: no genuine etcd on PATH and none named in ETCD_BIN, none read a snapshot");
    }
    for keyspace in KEYSPACES {
        let value = format!("of {keyspace}");
        ok(&[&["put", "first", &value, "--endpoints", &cluster.endpoint(0)], &flags(keyspace)[..]].concat());
        let mut load = write(&cluster, keyspace);
        for (at, endpoint) in cluster.endpoints().iter().enumerate() {
            let file: PathBuf = directory.path().join(format!("{keyspace}{at}.db"));
            let mut command = quorate();
            command.args(["snapshot", "save", "--endpoints", endpoint]).arg(&file).args(flags(keyspace));
            let mut save = Process::start(&mut command);
            assert!(save.ends().success(), "member {at}, {keyspace}: {}", save.everything());
            assert!(load.ended().is_none(), "the load has ended: {}", load.everything());
            restored_here(&file, &value);
            for binary in &genuine {
                let theirs = Etcd::start_restored(binary, Some(&file));
                let got = ok(&["get", "first", "--endpoints", &theirs.endpoint()]);
                assert_eq!(got, format!("first\n{value}\n"), "etcd {}", theirs.version);
            }
        }
    }
}
