//! Tests `quorate serve` as operators run it. Invalid settings are refused before any file is touched, a
//! cluster of three survives the loss of any one process, and an operator's mistakes do not harm the data.

use std::path::Path;

use crate::common::{Process, ok, program, quorate, refused, setup};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use rustix::process::Signal;

#[test]
fn refusals_say_why_and_touch_nothing() {
    let directory = tempfile::tempdir().expect("directory");
    let data = directory.path().join("d");
    let data = data.to_str().expect("text");
    for (words, code, text) in [
        (&["--foo"][..], 2, "flag provided but not defined: --foo"),
        (&["--foo"], 2, "Usage: quorate serve"),
        (&["--heartbeat-interval", "fast"], 2, "invalid value \"fast\" for --heartbeat-interval"),
        (&["stray"], 2, "\"stray\" is not a flag"),
        (&["--heartbeat-interval", "500"], 1, "--election-timeout 1000 ms is shorter"),
        (&["--cert-file", "a"], 1, "--cert-file: a certificate needs its key"),
        (&["--name", "x", "--initial-cluster", "a=http://127.0.0.1:1"], 1, "is not in --initial-cluster"),
        (&["--config-file", "a"], 1, "--config-file=a"),
    ] {
        let said = refused(&[&["serve", "--data-dir", data], words].concat(), code);
        assert!(said.contains(text), "{words:?}: {said}");
    }
    assert!(!Path::new(data).exists());
    let output = quorate().arg("serve").env("ETCD_ELECTION_TIMEOUT", "0").output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

/// A member that is killed early in its first start leaves an empty `wal` folder and no identity. The next
/// start must succeed with that directory.
#[test]
fn an_interrupted_first_start_is_taken_up_again() {
    let mut cluster = Cluster::prepare(setup(1));
    std::fs::create_dir_all(cluster.data_dir(0).join("wal")).expect("a directory");
    cluster.launch_among(0, &[0], &[]);
    cluster.await_ready(0);
}

#[test]
fn version_help_and_the_other_name() {
    for words in [&["--version"][..], &["serve", "--version"], &["serve", "-version"]] {
        let text = ok(words);
        assert!(text.starts_with("etcd Version: 3.") && text.lines().count() == 4, "{text}");
    }
    assert!(ok(&["serve", "--help"]).contains("--initial-cluster"));
    assert!(ok(&["--help"]).contains("serve"));
    let directory = tempfile::tempdir().expect("directory");
    let etcd = directory.path().join("etcd");
    std::os::unix::fs::symlink(program(), &etcd).expect("a link");
    let output = std::process::Command::new(etcd).arg("--nonsense").output().expect("the link runs");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("not defined: --nonsense"));
}

#[test]
fn three_processes_survive_the_loss_of_any_and_of_all() {
    // As in Go, a flag may be written with a single dash.
    let (mut cluster, all) = (Cluster::start(setup(3).flag("-wal-segment-bytes=4194304")), [0, 1, 2]);
    let endpoints = cluster.endpoints_of(&all);
    let first = || ok(&["get", "first", "--endpoints", &endpoints]);
    cluster.retry(&all, &["put", "first", "1"], TIMEOUT);

    let status = || ok(&["status", "--endpoints", &endpoints]);
    let leader = || status().lines().skip(1).position(|row| row.contains(" leader "));
    wait_until!(leader().is_some(), TIMEOUT, "nobody leads: {}", status());
    let leader = leader().expect("it still leads");
    cluster.kill(leader);
    cluster.retry(&all, &["put", "second", "2"], TIMEOUT);
    assert_eq!(first(), "first\n1\n");
    cluster.restart(leader);
    assert_eq!(cluster.ok(leader, &["get", "second"]), "second\n2\n");

    (0..3).for_each(|at| cluster.kill(at));
    cluster.start_all();
    for at in all {
        assert_eq!(cluster.ok(at, &["get", "", "--prefix"]), "first\n1\nsecond\n2\n", "member {at}");
    }

    // Make two mistakes while the members run: start member 0 a second time on the same ports, and start a
    // member of another cluster with member 0's data directory.
    Process::start(quorate().args(cluster.words(0))).ends_with(1, &["--listen-client-urls", "in use"]);
    let mut other = Cluster::prepare(setup(3));
    other.launch_with(0, &[&format!("--data-dir={}", cluster.data_dir(0).display())]);
    other.member_mut(0).ends_with(1, &["m0"]);
    assert_eq!(first(), "first\n1\n");

    (0..3).for_each(|at| cluster.member(at).signal(Signal::TERM));
    (0..3).for_each(|at| cluster.member_mut(at).ends_with(0, &[]));
}
