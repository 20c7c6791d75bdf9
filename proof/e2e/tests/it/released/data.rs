//! Tests that the data directory and the backup of a release are read whole, and take new writes.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use quorate_harness::Cluster;
use quorate_protocol::Levels;

use super::archives::{Release, folder, unpack, unpack_files};
use super::content::assert_whole;
use super::member::{Entries, Member};
use super::with_all_services;
use crate::common::{Process, free_ports, ok, quorate, setup};
use crate::topics::AFTER_LOSS;
use crate::topics::client::batch;

/// The ports with which the data were written. The caches' ports are part of the data, so the test cannot
/// choose free ones. `free_ports` never returns these.
const CLIENT_PORT: u16 = 21_500;
const CACHE_PORT: u16 = 21_560;
const WIDE_PORT: u16 = 21_665;

/// A time at which the trash of release 0.5 still has the keyspace `gone`, in libfaketime's syntax.
const GONE_IS_KEPT: &str = "@2027-01-20 00:00:00";

/// Returns a member of `quorate dev`, whose members share one port for Kafka, and one for AMQP.
fn member(at: u16) -> Member {
    let client_port = CLIENT_PORT + 10 * at;
    Member {
        client_port,
        s3_port: client_port + 7,
        kafka_port: CLIENT_PORT + 8,
        cache_port: CACHE_PORT + 10 * at,
        amqp_port: CLIENT_PORT + 6,
    }
}

fn start_dev(mut program: Command, release: &Release, directory: &Path) -> Process {
    let words = ["dev", "--nodes", &release.members.to_string(), "--client-port", &CLIENT_PORT.to_string()];
    let mut dev = Process::start(program.args(words).arg("--data-dir").arg(directory));
    dev.prints("Ctrl-C ends it");
    dev
}

fn assert_queue_takes_a_message(member: &Member) {
    let mut amqp = member.amqp();
    amqp.put("jobs", "new").expect("a confirm");
    assert_eq!(amqp.count("jobs").expect("a count"), 201);
}

/// All releases have the same fixed ports, so their tests take turns, also those of concurrent runs.
fn take_turn() -> Option<File> {
    let turn = File::open(folder("-0.4")?.join("raft.tar.zst")).expect("raft.tar.zst");
    turn.lock().expect("a lock");
    Some(turn)
}

fn data_open_whole(release: Option<Release>) {
    let (Some(release), Some(_turn)) = (release, take_turn()) else { return };
    let directory = tempfile::tempdir().expect("a directory");
    unpack(&release.folder, "raft", directory.path());
    let members = Vec::from_iter((0..release.members).map(member));

    let mut dev = start_dev(quorate(), &release, directory.path());
    assert_whole(&release, &members[0], WIDE_PORT);
    members.iter().for_each(|member| member.await_level(Levels::OWN.max));
    dev.stop(rustix::process::Signal::INT);

    // This start reads what the current build has saved at the new level.
    dev = start_dev(quorate(), &release, directory.path());
    assert_whole(&release, &members[1], WIDE_PORT);
    let mut entries = Entries::new(&members[0]);
    members.iter().for_each(|member| entries.add(member));
    members.iter().for_each(|member| entries.assert_served_by(member));
    if release.has_level_7() {
        assert_queue_takes_a_message(&members[0]);
        let erasure = members[0].command(&["files", "erasure"]);
        assert!(erasure.contains("Erasure coding is 3+2"), "{erasure}");
    }
    // The next test needs the ports, so all members must have ended.
    dev.stop(rustix::process::Signal::INT);
}

fn backup_is_restored_whole(release: Option<Release>) {
    let Some(release) = release else { return };
    let backup = tempfile::tempdir().expect("a directory");
    unpack(&release.folder, "backup", backup.path());
    let backup = backup.path().to_str().expect("a path");
    let verdict = ok(&["backup", "verify", backup]);
    assert!(verdict.contains("Verified 1 run") && verdict.contains("nothing is damaged"), "{verdict}");

    let keys = tempfile::tempdir().expect("a directory");
    unpack_files(&release.folder, "raft", &["./master.key"], keys.path());
    let cluster = Cluster::start(with_all_services(setup(1), &keys.path().join("master.key")).with_amqp());
    let wide_port = free_ports(1);
    let jobs = format!("--cache-port=jobs={}", cluster.cache_port(0));
    let default = format!("--cache-port=default={}", cluster.proxy_port(0));
    let wide = format!("--cache-port=wide={wide_port}");
    let mut words = vec!["restore", backup, &jobs, &default, "--command-timeout=50s"];
    words.extend(release.has_level_7().then_some(&*wide));
    cluster.ok(0, &words);

    let member = Member::of(&cluster, 0);
    assert_whole(&release, &member, wide_port);
    assert!(member.kafka().produce("plain", 0, batch(&["new"], 0, None)).expect("appended") > AFTER_LOSS);
    let mut entries = Entries::new(&member);
    (0..2).for_each(|_| entries.add(&member));
    entries.assert_served_by(&member);
    if release.has_level_7() {
        assert_queue_takes_a_message(&member);
    }
}

#[test]
fn the_data_of_release_0_4_open_whole() {
    data_open_whole(Release::v0_4());
}

#[test]
fn the_data_of_release_0_5_open_whole() {
    data_open_whole(Release::v0_5());
}

#[test]
fn a_keyspace_in_the_trash_of_release_0_5_is_restored() {
    let (Some(release), Some(_turn)) = (Release::v0_5(), take_turn()) else { return };
    let Some(library) = quorate_harness::libfaketime() else {
        return quorate_harness::skip("libfaketime is not installed");
    };
    let directory = tempfile::tempdir().expect("a directory");
    unpack(&release.folder, "raft", directory.path());
    let mut program = quorate();
    program.envs([("LD_PRELOAD", &*library), ("FAKETIME", GONE_IS_KEPT), ("DONT_FAKE_MONOTONIC", "1")]);
    let mut dev = start_dev(program, &release, directory.path());
    let member = member(0);
    member.await_level(Levels::OWN.max);
    assert!(member.command(&["trash", "list"]).contains("keyspace/gone"));
    member.command(&["trash", "restore", "keyspace/gone", "--command-timeout=50s"]);
    member.command(&["put", "new", "1", "--keyspace=gone"]);
    dev.stop(rustix::process::Signal::INT);
}

#[test]
fn the_backup_of_release_0_4_is_restored_whole() {
    backup_is_restored_whole(Release::v0_4());
}

#[test]
fn the_backup_of_release_0_5_is_restored_whole() {
    backup_is_restored_whole(Release::v0_5());
}
