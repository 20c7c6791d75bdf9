//! Tests that the data of earlier releases is fully readable, and that members running those releases can be
//! upgraded one by one.
//!
//! Most tests in this file run the releases before 0.3. For each protocol, such a release has the data
//! directories of three members, the hash of their history, and the content of one of their keyspaces. The
//! submodules test 0.4 and 0.5, and [`crate::files::released`] tests 0.3. [`archives`] finds their files.

mod archives;
mod commands;
mod content;
mod data;
mod growth;
mod member;
mod rights;
mod rolling;

use std::path::{Path, PathBuf};

use quorate_harness::cluster::bare;
use quorate_harness::{Cluster, Setup, TIMEOUT, process, records, upgrade, wait_until};

use self::archives::Release;
pub use self::archives::{folder, program_of, releases, unpack};
use crate::common::{Process, free_ports, ok, program, quorate, refused};

quorate_harness::under_each_protocol!(always the_data_of_a_release_open_whole);

/// Returns the level of each member, taken from the table that `quorate upgrade` prints.
pub fn levels(table: &str) -> Vec<u32> {
    let rows = table.lines().filter(|line| line.contains("127.0.0.1:"));
    rows.filter_map(|row| row.split_whitespace().nth_back(1)?.parse().ok()).collect()
}

fn with_all_services(setup: Setup, master_key: &Path) -> Setup {
    setup.with_s3().with_kafka().with_caches().flag(&format!("--s3-master-key-file={}", master_key.display()))
}

/// Has an unpacked program generate a master key in its own folder.
fn generate_master_key(program: &Path) -> PathBuf {
    let file = program.with_file_name("master.key");
    let output = process::output(bare(program).args(["files", "master-key", "generate"]).arg(&file));
    assert!(output.status.success(), "{output:?}");
    file
}

fn members_are_upgraded_one_by_one_and_back(protocol: &str) {
    let Some(release) = Release::v0_5() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let (old, new) = (program_of(&release.folder, directory.path()), program());
    let mut cluster = Cluster::start(Setup::new(&old, 3).protocol(protocol));
    let records = records::below(Path::new("/usr"), 20_000);
    match upgrade::run(&mut cluster, &old, new.as_ref(), records) {
        Ok(verdict) => println!("{verdict:?}"),
        Err(violation) => panic!("{violation}\n{}", cluster.post_mortem()),
    }
}

#[test]
fn an_older_member_and_a_held_level_are_named_as_such() {
    for release in releases() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut cluster = Cluster::start(Setup::new(program_of(&release, directory.path()), 2));
        let upgrade = |cluster: &mut Cluster, at: usize| {
            cluster.stop(at);
            cluster.set_binary(at, program().as_ref());
            cluster.restart(at);
        };
        upgrade(&mut cluster, 0);
        cluster.retry(&[0], &["upgrade", "hold"], TIMEOUT);
        let status = || cluster.retry(&[0], &["files", "status"], TIMEOUT);
        wait_until!(status().contains("older release"), TIMEOUT, "{}", status());
        upgrade(&mut cluster, 1);
        cluster.await_write(&[0]);
        for line in
            ["files bucket create new", "files bucket create new --replicas 1", "auth keyspaces closed"]
        {
            let words: Vec<&str> = line.split(' ').chain(["--command-timeout=30s"]).collect();
            let output = cluster.run(&[0], &words);
            assert!(String::from_utf8_lossy(&output.stderr).contains("quorate upgrade resume"), "{output:?}");
        }
    }
}

#[test]
fn the_first_step_of_an_upgrade_saves_older_members_with_the_new_program() {
    let page = include_str!("../../../../docs/operate/upgrading.md");
    let step = page.lines().find(|line| line.starts_with("1. ")).expect("a first step");
    assert!(step.contains("with the program of the new release"), "{step}");
    for release in releases() {
        let directory = tempfile::tempdir().expect("a directory");
        let cluster = Cluster::start(Setup::new(program_of(&release, directory.path()), 1));
        let file = directory.path().join("saved");
        let file = file.to_str().expect("a path");
        ok(&["snapshot", "save", file, "--endpoints", &cluster.endpoint(0)]);
        assert!(std::fs::metadata(file).expect("a snapshot").len() > 0);
    }
}

/// Returns the hashes in the output of `endpoint hashkv`.
fn hashes(table: &str) -> Vec<&str> {
    table.lines().skip(1).filter_map(|line| line.split_whitespace().last()).collect()
}

/// Starts the current build on the data of each earlier release. Checks that keys, leases, users, rights and
/// keyspaces are intact, and that revisions are unchanged. Then restarts and repeats the checks, this time on
/// data that the current build has written.
fn the_data_of_a_release_open_whole(protocol: &str) {
    for release in releases() {
        let directory = tempfile::tempdir().expect("a directory");
        unpack(&release, protocol, directory.path());
        let saved =
            |what: &str| std::fs::read_to_string(release.join(format!("{protocol}.{what}.txt"))).expect(what);
        for _ in 0..2 {
            let port = free_ports(3);
            let words = ["dev", "--protocol", protocol, "--client-port", &port.to_string(), "--data-dir"];
            let mut dev = Process::start(quorate().args(words).arg(directory.path()));
            dev.prints("Ctrl-C ends it");
            let endpoints = [0, 10, 20].map(|far| format!("127.0.0.1:{}", port + far)).join(",");
            let root =
                |words: &[&str]| ok(&[words, &["--endpoints", &endpoints, "--user", "root:secret"]].concat());
            let (hash, now) = (saved("hashkv"), root(&["endpoint", "hashkv"]));
            assert_eq!(hashes(&now), [hashes(&hash)[0]; 3]);
            assert_eq!(root(&["get", "", "--prefix", "--keyspace", "tenant"]), saved("tenant"));
            assert!(root(&["lease", "list"]).starts_with("found 1 leases"));
            let ann = ["--endpoints", &endpoints, "--user", "ann:pw"];
            assert!(ok(&[&["get", "/app/k1"], &ann[..]].concat()).contains("value 1"));
            refused(&[&["get", "other"], &ann[..]].concat(), 1);
            dev.stop(rustix::process::Signal::INT);
        }
    }
}

mod long {
    use super::*;

    quorate_harness::under_each_protocol!(members_are_upgraded_one_by_one_and_back);
}
