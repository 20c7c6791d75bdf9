//! Tests that the data directory and the backup of release 0.4 are read whole, and take new writes.

use std::fs::File;
use std::path::Path;

use quorate_harness::Cluster;
use quorate_protocol::Levels;

use super::archives::{folder, unpack, unpack_files};
use super::content::assert_whole;
use super::member::{Entries, Member};
use super::with_all_services;
use crate::common::{Process, ok, quorate, setup};

/// The ports with which the data were written. The caches' ports are part of the data, so the test cannot
/// choose free ones. `free_ports` never returns these.
const CLIENT_PORT: u16 = 21_500;
const CACHE_PORT: u16 = 21_560;

/// Returns a member of `quorate dev`, whose members share one Kafka port.
fn member(at: u16) -> Member {
    let client_port = CLIENT_PORT + 10 * at;
    Member {
        client_port,
        s3_port: client_port + 7,
        kafka_port: CLIENT_PORT + 8,
        cache_port: CACHE_PORT + 10 * at,
    }
}

fn start_dev(directory: &Path) -> Process {
    let words = ["dev", "--client-port", &CLIENT_PORT.to_string(), "--data-dir"];
    let mut dev = Process::start(quorate().args(words).arg(directory));
    dev.prints("Ctrl-C ends it");
    dev
}

#[test]
fn the_data_of_release_0_4_open_whole() {
    let Some(release) = folder("-0.4") else { return };
    // Concurrent runs of this test take turns at the fixed ports.
    let turn = File::open(release.join("raft.tar.zst")).expect("raft.tar.zst");
    turn.lock().expect("a lock");
    let directory = tempfile::tempdir().expect("a directory");
    unpack(&release, "raft", directory.path());

    let mut dev = start_dev(directory.path());
    assert_whole(&release, &member(0));
    (0..3).for_each(|at| member(at).await_level(Levels::OWN.max));
    dev.stop(rustix::process::Signal::INT);

    // This start reads what the current build has saved at the new level.
    dev = start_dev(directory.path());
    assert_whole(&release, &member(1));
    let mut entries = Entries::new(&member(0));
    (0..3).for_each(|at| entries.add(&member(at)));
    (0..3).for_each(|at| entries.assert_served_by(&member(at)));
    dev.kill();
}

#[test]
fn the_backup_of_release_0_4_is_restored_whole() {
    let Some(release) = folder("-0.4") else { return };
    let backup = tempfile::tempdir().expect("a directory");
    unpack(&release, "backup", backup.path());
    let backup = backup.path().to_str().expect("a path");
    let verdict = ok(&["backup", "verify", backup]);
    assert!(verdict.contains("Verified 1 run") && verdict.contains("nothing is damaged"), "{verdict}");

    let keys = tempfile::tempdir().expect("a directory");
    unpack_files(&release, "raft", &["./master.key"], keys.path());
    let cluster = Cluster::start(with_all_services(setup(1), &keys.path().join("master.key")));
    let jobs = format!("--cache-port=jobs={}", cluster.cache_port(0));
    let default = format!("--cache-port=default={}", cluster.proxy_port(0));
    cluster.ok(0, &["restore", backup, &jobs, &default, "--command-timeout=50s"]);

    let member = Member::of(&cluster, 0);
    assert_whole(&release, &member);
    let mut entries = Entries::new(&member);
    (0..2).for_each(|_| entries.add(&member));
    entries.assert_served_by(&member);
}
