//! Runs `quorate snapshot save` while other clients write. Snapshots are taken from each member and from a
//! keyspace, and are restored by Quorate and by a genuine etcd.
//!
//! The test looks for a genuine etcd in `$ETCD_BIN` and on PATH. If there is none, it prints a note and
//! restores with Quorate only.

use std::path::PathBuf;

use quorate_harness::Cluster;
use quorate_harness::etcd::{self, Etcd};

use crate::common::{Process, ok, quorate, start};
use crate::snapshots::restored;

/// The keyspaces whose snapshots are taken; the first is the default one.
const KEYSPACES: [&str; 2] = ["", "shop"];

/// Starts a process that writes to a keyspace through all members. Dropping the `Process` ends it.
fn write(cluster: &Cluster, keyspace: &str) -> Process {
    let endpoints = cluster.endpoints().join(",");
    let mut command = quorate();
    command.args(["bench", "put", "--clients=4", "--total=100000000", "--endpoints", &endpoints]);
    Process::start(command.args(flags(keyspace)))
}

fn flags(keyspace: &str) -> Vec<&str> {
    if keyspace.is_empty() { Vec::new() } else { vec!["--keyspace", keyspace] }
}

mod long {
    use super::*;

    #[test]
    fn each_member_and_each_keyspace_is_saved_under_load() {
        let (cluster, directory) = (start(3), tempfile::tempdir().expect("a directory"));
        cluster.ok(0, &["keyspace", "create", "shop"]);
        let genuine = etcd::find();
        for keyspace in KEYSPACES {
            let value = format!("of {keyspace}");
            ok(&[&["put", "first", &value, "--endpoints", &cluster.endpoint(0)], &flags(keyspace)[..]]
                .concat());
            let mut load = write(&cluster, keyspace);
            for (at, endpoint) in cluster.endpoints().iter().enumerate() {
                let file: PathBuf = directory.path().join(format!("{keyspace}{at}.db"));
                let mut command = quorate();
                command.args(["snapshot", "save", "--endpoints", endpoint]).arg(&file).args(flags(keyspace));
                let mut save = Process::start(&mut command);
                assert!(save.ends().success(), "member {at}, {keyspace}: {}", save.everything());
                assert!(load.ended().is_none(), "the load has ended: {}", load.everything());
                assert_eq!(restored(1, &file).ok(0, &["get", "first"]), format!("first\n{value}\n"));
                for binary in &genuine {
                    let theirs = Etcd::start_restored(binary, Some(&file));
                    let got = ok(&["get", "first", "--endpoints", &theirs.endpoint()]);
                    assert_eq!(got, format!("first\n{value}\n"), "etcd {}", theirs.version);
                }
            }
        }
    }
}
