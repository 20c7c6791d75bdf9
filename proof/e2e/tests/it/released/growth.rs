//! Tests that a cluster of release 0.4 is upgraded and grows from three members to nine, while a client
//! writes to all four services.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_protocol::Levels;
use serde_json::Value;

use super::archives::{folder, program_of};
use super::member::{Entries, Member};
use super::rolling::{OLD_LEVEL, provision, stop};
use super::{generate_master_key, with_all_services};
use crate::common::program;

const MEMBERS: usize = 9;
const WRITE_PAUSE: Duration = Duration::from_millis(300);
const MOVE_TIMEOUT: Duration = Duration::from_secs(240);

fn rows(cluster: &Cluster, line: &str, field: &str) -> Vec<Value> {
    let printed = cluster.retry(&[0], &Vec::from_iter(line.split(' ').chain(["-w", "json"])), TIMEOUT);
    serde_json::from_str::<Value>(&printed).expect("JSON")[field].as_array().expect("a list").clone()
}

fn upgrade(cluster: &mut Cluster, written: &AtomicUsize, entrance: &AtomicUsize) {
    let await_writes = || {
        let wanted = written.load(Ordering::SeqCst) + 2;
        wait_until!(written.load(Ordering::SeqCst) >= wanted, TIMEOUT, "the client does not write");
    };
    (0..MEMBERS).for_each(|at| cluster.set_binary(at, program().as_ref()));
    for at in 0..3 {
        entrance.store((at + 1) % 3, Ordering::SeqCst);
        await_writes();
        stop(cluster, at);
        await_writes();
        cluster.launch_among(at, &[0, 1, 2], &[]);
        cluster.await_ready(at);
    }
    (0..3).for_each(|at| Member::of(cluster, at).await_level(Levels::OWN.max));
}

fn grow(cluster: &mut Cluster, entrance: &AtomicUsize) {
    for at in 3..MEMBERS {
        cluster.retry(
            &[0],
            &["member", "add", &format!("m{at}"), "--peer-urls", &cluster.peer_url(at)],
            TIMEOUT,
        );
        cluster.launch_among(at, &Vec::from_iter(0..=at), &["--initial-cluster-state=existing"]);
        cluster.await_ready(at);
        entrance.store(at, Ordering::SeqCst);
    }
    cluster.retry(&[0], &["cache", "set", "jobs", "--memory=48MB", "--shards=3", "--proxy"], MOVE_TIMEOUT);
    let nodes = || rows(cluster, "node list", "nodes");
    // A member's share is 30 replicas of volumes, and about seven of groups.
    let has_share = |node: &Value| node["moving"] == 0 && matches!(node["replicas"].as_u64(), Some(33..=43));
    wait_until!(nodes().iter().all(has_share), MOVE_TIMEOUT, "{:?}", nodes());
}

mod long {
    use super::*;

    #[test]
    fn a_cluster_of_release_0_4_is_upgraded_and_grows_to_nine_members_under_load() {
        let Some(release) = folder("-0.4") else { return };
        let directory = tempfile::tempdir().expect("a directory");
        let old = &*program_of(&release, directory.path());
        let setup = Setup { level: Some(OLD_LEVEL), replicas: Some(3), ..Setup::new(old, MEMBERS) };
        let mut cluster = Cluster::found(with_all_services(setup, &generate_master_key(old)), 3);
        provision(&cluster);
        let members = Vec::from_iter((0..MEMBERS).map(|at| Member::of(&cluster, at)));
        let mut entries = Entries::new(&members[0]);
        // The number of entries so far, and the member through which the next one is written.
        let (written, entrance) = (AtomicUsize::new(0), AtomicUsize::new(0));
        std::thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            let (entries, members, written, entrance) = (&mut entries, &members, &written, &entrance);
            scope.spawn(move || {
                while ended.recv_timeout(WRITE_PAUSE) == Err(RecvTimeoutError::Timeout) {
                    entries.add(&members[entrance.load(Ordering::SeqCst)]);
                    written.fetch_add(1, Ordering::SeqCst);
                }
            });
            upgrade(&mut cluster, written, entrance);
            grow(&mut cluster, entrance);
        });
        let voters = || rows(&cluster, "voters", "members").iter().filter(|it| it["role"] == "voter").count();
        wait_until!(voters() == 5, MOVE_TIMEOUT, "{} members vote", voters());
        cluster.kill(0);
        members[1..].iter().for_each(|member| entries.assert_served_by(member));
    }
}
