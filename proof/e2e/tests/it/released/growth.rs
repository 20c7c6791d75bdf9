//! Tests that a cluster of release 0.4 is upgraded and grows from three members to nine, while a client
//! writes to all four services.

use std::time::Duration;

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_protocol::Levels;
use serde_json::Value;

use super::archives::{Release, program_of};
use super::member::Member;
use super::rolling::{Writer, provision, stop};
use super::{generate_master_key, with_all_services};
use crate::common::program;

const MEMBERS: usize = 9;
const MOVE_TIMEOUT: Duration = Duration::from_secs(240);

fn rows(cluster: &Cluster, line: &str, field: &str) -> Vec<Value> {
    let printed = cluster.retry(&[0], &Vec::from_iter(line.split(' ').chain(["-w", "json"])), TIMEOUT);
    serde_json::from_str::<Value>(&printed).expect("JSON")[field].as_array().expect("a list").clone()
}

fn upgrade(cluster: &mut Cluster, writer: &Writer) {
    (0..MEMBERS).for_each(|at| cluster.set_binary(at, program().as_ref()));
    for at in 0..3 {
        writer.turn_to(Member::of(cluster, (at + 1) % 3));
        writer.write();
        stop(cluster, at);
        writer.write();
        cluster.launch_among(at, &[0, 1, 2], &[]);
        cluster.await_ready(at);
    }
    (0..3).for_each(|at| Member::of(cluster, at).await_level(Levels::OWN.max));
}

fn grow(cluster: &mut Cluster, writer: &Writer) {
    for at in 3..MEMBERS {
        cluster.retry(
            &[0],
            &["member", "add", &format!("m{at}"), "--peer-urls", &cluster.peer_url(at)],
            TIMEOUT,
        );
        cluster.launch_among(at, &Vec::from_iter(0..=at), &["--initial-cluster-state=existing"]);
        cluster.await_ready(at);
        writer.turn_to(Member::of(cluster, at));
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
        let Some(release) = Release::v0_4() else { return };
        let directory = tempfile::tempdir().expect("a directory");
        let old = &*program_of(&release.folder, directory.path());
        let setup = Setup { level: Some(release.level), replicas: Some(3), ..Setup::new(old, MEMBERS) };
        let mut cluster = Cluster::found(with_all_services(setup, &generate_master_key(old)), 3);
        provision(&cluster);
        let entries = Writer::during(Member::of(&cluster, 0), |writer| {
            upgrade(&mut cluster, writer);
            grow(&mut cluster, writer);
        });
        let voters = || rows(&cluster, "voters", "members").iter().filter(|it| it["role"] == "voter").count();
        wait_until!(voters() == 5, MOVE_TIMEOUT, "{} members vote", voters());
        cluster.kill(0);
        (1..MEMBERS).for_each(|at| entries.assert_served_by(&Member::of(&cluster, at)));
    }
}
