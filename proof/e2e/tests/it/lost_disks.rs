//! Tests that a member with a new disk never votes under its former id.

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};

use crate::common::program;

/// The members 0 and 1 take a put, and then all are down and member 1 has lost its disk.
fn lose_disk(cluster: &mut Cluster) {
    cluster.retry(&[0], &["put", "k", "acknowledged"], TIMEOUT);
    [0, 1].into_iter().for_each(|at| cluster.kill(at));
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("the disk is lost");
    cluster.launch(1);
    cluster.member_mut(1).says("no connection to a peer");
}

fn assert_kept(cluster: &Cluster, at: usize) {
    assert_eq!(cluster.retry(&[at], &["get", "k"], TIMEOUT), "k\nacknowledged\n");
}

#[test]
fn a_founder_that_starts_empty_before_the_others_elects_nobody() {
    let mut cluster = Cluster::start(Setup::new(program(), 3));
    (0..3).for_each(|at| cluster.await_write(&[at]));
    cluster.kill(2);
    lose_disk(&mut cluster);
    cluster.launch(2);
    cluster.member_mut(1).ends_with(1, &["with another disk", "--replace-lost-disk"]);

    cluster.restart(0);
    assert_kept(&cluster, 2);
    cluster.launch_with(1, &["--replace-lost-disk"]);
    cluster.await_ready(1);
    assert_kept(&cluster, 1);
}

/// No member can tell two empty founders from a new cluster, until one returns that knows better.
#[test]
fn a_second_history_stops_when_it_meets_the_first_and_does_not_overwrite_it() {
    let mut cluster = Cluster::prepare(Setup::new(program(), 3));
    [0, 1].into_iter().for_each(|at| cluster.launch(at));
    lose_disk(&mut cluster);
    cluster.launch(2);
    (0..5).for_each(|_| cluster.await_write(&[2]));

    cluster.launch(0);
    cluster.member_mut(1).ends_with(1, &["with another disk"]);
    wait_until!(cluster.log(0).contains("different histories"), TIMEOUT, "{}", cluster.log(0));
    [0, 2].into_iter().for_each(|at| cluster.kill(at));
    cluster.launch_with(0, &["--force-new-cluster"]);
    assert_kept(&cluster, 0);
}

#[test]
fn a_member_that_alone_is_restored_from_a_snapshot_does_not_serve() {
    let mut cluster = Cluster::start(Setup::new(program(), 3));
    let snapshot = cluster.home().join("saved");
    cluster.retry(&[0], &["snapshot", "save", snapshot.to_str().expect("a path")], TIMEOUT);
    cluster.retry(&[0], &["put", "k", "acknowledged"], TIMEOUT);
    cluster.stop(2);
    std::fs::remove_dir_all(cluster.data_dir(2)).expect("a directory");
    assert!(cluster.restore(2, &snapshot, &[]).status.success());
    cluster.launch(2);
    cluster.member_mut(2).ends_with(1, &["with another disk"]);
    assert_kept(&cluster, 0);
}

#[test]
fn a_directory_from_before_a_restore_does_not_stop_the_restored_cluster() {
    let mut cluster = Cluster::start(Setup::new(program(), 3));
    let snapshot = cluster.home().join("saved");
    let aside = |cluster: &Cluster, at: usize| cluster.home().join(format!("former-{at}"));
    cluster.retry(&[0], &["put", "k", "acknowledged"], TIMEOUT);
    cluster.retry(&[0], &["snapshot", "save", snapshot.to_str().expect("a path")], TIMEOUT);
    for at in 0..3 {
        cluster.kill(at);
        std::fs::rename(cluster.data_dir(at), aside(&cluster, at)).expect("a directory");
        assert!(cluster.restore(at, &snapshot, &[]).status.success());
    }
    cluster.start_all();

    cluster.kill(2);
    std::fs::remove_dir_all(cluster.data_dir(2)).expect("a directory");
    std::fs::rename(aside(&cluster, 2), cluster.data_dir(2)).expect("a directory");
    cluster.launch(2);
    (0..3).for_each(|at| cluster.member_mut(at).says("different histories"));
    cluster.await_write(&[0]);
    assert_kept(&cluster, 1);
}
