//! Tests that a member with a new disk, or with an older copy of its disk, never votes under its former id.

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};

use crate::common::{copy, program};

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

/// Only member 0 can tell the two empty founders from a new cluster.
#[test]
fn two_empty_founders_wait_for_the_third_and_begin_no_second_history() {
    let mut cluster = Cluster::start(Setup::new(program(), 3));
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.data_dir(2)).expect("as if it had never started");
    lose_disk(&mut cluster);
    cluster.launch(2);
    let write = cluster.run(&[1, 2], &["put", "k", "second", "--command-timeout=5s", "--dial-timeout=5s"]);
    assert!(!write.status.success(), "{write:?}");

    cluster.launch(0);
    [1, 2].into_iter().for_each(|at| cluster.member_mut(at).ends_with(1, &["with another disk"]));
    cluster.kill(0);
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

#[test]
fn the_status_warns_until_every_founder_has_started() {
    let mut cluster = Cluster::found_without_last(Setup::new(program(), 3));
    let warning = format!("{} has never started", cluster.peer_url(2));
    let warns = |cluster: &Cluster| {
        String::from_utf8_lossy(&cluster.run(&[0], &["status"]).stderr).contains(&warning)
    };
    wait_until!(warns(&cluster), TIMEOUT, "{:?}", cluster.run(&[0], &["status"]));
    cluster.restart(2);
    cluster.retry(&[0], &["status"], TIMEOUT);
    assert!(!warns(&cluster));
}

/// Copies the directory of member 1, which then runs on.
fn take_image(cluster: &mut Cluster) {
    cluster.stop(1);
    copy(&cluster.data_dir(1), &cluster.home().join("image"));
    cluster.restart(1);
}

/// The members 0 and 1 take a put, and then all are down and member 1 is rolled back.
fn roll_back(cluster: &mut Cluster) {
    cluster.retry(&[0], &["put", "k", "acknowledged"], TIMEOUT);
    // The handshake tells member 0 of that put, so the test need not wait for an announcement.
    cluster.stop(0);
    cluster.restart(0);
    [0, 1].into_iter().for_each(|at| cluster.stop(at));
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("a directory");
    copy(&cluster.home().join("image"), &cluster.data_dir(1));
}

#[test]
fn an_older_copy_of_a_disk_elects_nobody_and_is_replaced() {
    let mut cluster = Cluster::start(Setup::new(program(), 3).at_highest_level());
    take_image(&mut cluster);
    cluster.stop(2);
    cluster.restart(2);
    cluster.stop(2);
    roll_back(&mut cluster);
    [1, 2].into_iter().for_each(|at| cluster.launch(at));
    cluster.member_mut(1).ends_with(1, &["an older copy", "--replace-lost-disk"]);

    cluster.stop(2);
    cluster.launch(1);
    cluster.member_mut(1).ends_with(1, &["an older copy", "--replace-lost-disk"]);
    [0, 2].into_iter().for_each(|at| cluster.launch(at));
    assert_kept(&cluster, 2);
    cluster.launch_with(1, &["--replace-lost-disk"]);
    cluster.await_ready(1);
    assert_kept(&cluster, 1);
}

#[test]
fn a_running_peer_remembers_how_far_a_log_has_come() {
    let mut cluster = Cluster::start(Setup::new(program(), 3).at_highest_level());
    take_image(&mut cluster);
    // The first save may have only what the handshake has told.
    for _ in 0..2 {
        let saved = || std::fs::read(cluster.data_dir(2).join("spans")).ok();
        let before = saved();
        let has_saved = || {
            cluster.await_write(&[1]);
            saved() != before
        };
        wait_until!(has_saved(), TIMEOUT, "m2 saves nothing");
    }
    (0..3).for_each(|at| cluster.kill(at));
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("a directory");
    copy(&cluster.home().join("image"), &cluster.data_dir(1));
    [1, 2].into_iter().for_each(|at| cluster.launch(at));
    cluster.member_mut(1).ends_with(1, &["an older copy"]);
}

/// Member 2 is down from before the copy is made, so it cannot know of the rollback.
#[test]
fn a_history_that_an_older_copy_has_begun_does_not_overwrite_the_first() {
    let mut cluster = Cluster::start(Setup::new(program(), 3).at_highest_level());
    cluster.stop(2);
    take_image(&mut cluster);
    roll_back(&mut cluster);
    cluster.launch(1);
    cluster.restart(2);
    (0..20).for_each(|_| cluster.await_write(&[2]));
    cluster.stop(2);
    cluster.restart(2);

    cluster.launch(0);
    cluster.member_mut(1).ends_with(1, &["an older copy"]);
    cluster.member_mut(0).says("different histories");
    [0, 2].into_iter().for_each(|at| cluster.kill(at));
    cluster.launch_with(0, &["--force-new-cluster"]);
    assert_kept(&cluster, 0);
}

#[test]
fn a_cluster_starts_from_copies_of_different_moments_once_the_spans_are_deleted() {
    let mut cluster = Cluster::start(Setup::new(program(), 3).at_highest_level());
    take_image(&mut cluster);
    cluster.stop(2);
    roll_back(&mut cluster);
    (0..3).for_each(|at| std::fs::remove_file(cluster.data_dir(at).join("spans")).expect("a file"));
    [0, 1].into_iter().for_each(|at| cluster.launch(at));
    assert_kept(&cluster, 1);
}
