//! What a backup knows of its cluster: its identity and its settings. Also the defaults of every cluster.

use std::time::Duration;

use quorate_api::proto::quorate::{KeyspaceCreateRequest, KeyspaceDeleteRequest};
use quorate_harness::{Cluster, Setup, TIMEOUT, run_async, wait_until};
use serde_json::Value;

use super::{back_up, blank, fails, files_in, json, said, single, text};
use crate::common::{ok, refused, setup};
use crate::files::store::{BUCKET, Store, small_blobs};

fn ask(cluster: &Cluster, line: &str) -> Value {
    json(&cluster.retry(&[0], &Vec::from_iter(line.split(' ').chain(["-w=json"])), TIMEOUT))
}

fn shown(cluster: &Cluster, line: &str) -> String {
    cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT)
}

#[test]
fn an_empty_cluster_neither_hides_nor_displaces_the_run_of_a_lost_one() {
    let lost = &blank(1).cluster;
    lost.ok(0, &["put", "k", "v"]);
    let (folder, real) = back_up(lost);
    let dir = text(&folder);
    let new = &blank(1).cluster;
    for _ in 0..2 {
        new.ok(0, &["backup", dir]);
    }
    assert!(ok(&["backup", "prune", dir, "--keep=1"]).starts_with("Deleted 1 run "));
    let run = real["run"].as_str().expect("a name");
    fails(new, &["restore", dir], &["several clusters", run, "--run"]);
    fails(new, &["restore", dir, "--run=latest", "--only=default"], &["several clusters"]);
    new.ok(0, &["restore", dir, "--run", run]);
    assert_eq!(new.ok(0, &["get", "k"]), "k\nv\n");
}

#[test]
fn a_prune_spares_the_objects_while_the_runs_are_away() {
    let store = single();
    store.fill(BUCKET, &small_blobs("object", 2));
    let (folder, _) = back_up(&store.cluster);
    std::fs::rename(folder.join("runs"), folder.join("aside")).expect("moved");
    assert!(refused(&["backup", "prune", text(&folder), "--keep=1"], 1).contains("nothing is deleted"));
    assert_eq!(files_in(&folder.join("blobs")).len(), 2);
}

#[test]
fn a_restore_applies_the_settings_that_fit_and_names_the_others() {
    let source = &blank(4).cluster;
    let settings =
        ["files erasure 2+2 --rate 5MB", "balance off --rate 7MB", "voters all", "trash retention off"];
    for line in settings.into_iter().chain(["keyspace create pinned --replicas=1", "keyspace move pinned m3"])
    {
        shown(source, line);
    }
    let describe = |cluster: &Cluster| {
        let erasure = ask(cluster, "files erasure");
        let others = ["balance", "trash retention"].map(|line| shown(cluster, line));
        format!(
            "{} {} {others:?} {}",
            erasure["code"],
            erasure["rate_bytes"],
            ask(cluster, "voters")["policy"]
        )
    };
    let (folder, _) = back_up(source);

    let same = &blank(4).cluster;
    let answer = ask(same, &format!("restore {}", text(&folder)));
    assert_eq!(describe(same), describe(source));
    assert_eq!(answer["settings_left_out"], Value::Array(Vec::new()));
    let holder = || ask(same, "keyspace show pinned")["keyspaces"][0].clone();
    let id = u64::from_str_radix(&same.id(3, 0), 16).expect("an id");
    wait_until!(holder()["replicas"][0] == id && holder()["pinned"] == true, TIMEOUT, "{}", holder());

    let small = &blank(1).cluster;
    shown(small, "trash retention 1h");
    let output = small.run(&[0], &["restore", text(&folder)]);
    for setting in ["files erasure 2+2", "trash retention off", "pin of keyspace pinned to m3"] {
        assert!(output.status.success() && said(&output).contains(setting), "{setting}: {output:?}");
    }
    assert_eq!(shown(small, "balance"), shown(source, "balance"));
    assert_eq!(shown(small, "trash retention"), "1h\n");
}

#[test]
fn a_cluster_that_is_founded_with_flags_has_a_trash_until_it_is_turned_off() {
    let mut cluster = Cluster::start(Store::setup(1, "raft"));
    for line in ["keyspace create k", "put a b --keyspace=k", "keyspace delete k", "trash restore keyspace/k"]
    {
        cluster.ok(0, &Vec::from_iter(line.split(' ')));
    }
    assert_eq!(shown(&cluster, "get a --keyspace=k"), "a\nb\n");
    shown(&cluster, "trash retention off");
    cluster.kill(0);
    cluster.restart(0);
    back_up(&cluster);
    assert_eq!(shown(&cluster, "trash retention"), "off\n");
}

#[test]
fn no_deletion_is_final_while_a_cluster_is_being_founded() {
    let cluster = Cluster::found_without_last(setup(3));
    shown(&cluster, "keyspace create k");
    fails(&cluster, &["keyspace", "delete", "k"], &["would be final", "--force"]);

    let hasty = Cluster::start(Setup { level: None, ..setup(1) });
    run_async(async {
        let raw = hasty.raw(0);
        raw.call(KeyspaceCreateRequest { name: "k".into(), ..Default::default() }).await.expect("created");
        raw.call(KeyspaceDeleteRequest { name: "k".into() }).await.expect("deleted");
    });
    hasty.ok(0, &["trash", "restore", "keyspace/k"]);
}

mod long {
    use super::*;

    /// Two rounds of the task that raises the number of replicas.
    const UPKEEP: Duration = Duration::from_secs(11);

    fn unchosen() -> Setup {
        Setup { replicas: None, ..Store::setup(5, "raft") }
    }

    #[test]
    fn five_members_raise_their_replicas_unless_that_ends_erasure_coding() {
        let mut coded = Cluster::found(unchosen(), 4);
        shown(&coded, "files erasure 2+2");
        let (folder, _) = back_up(&coded);
        let add = ["member", "add", "m4", "--peer-urls", &coded.peer_url(4)];
        coded.retry(&[0], &add, TIMEOUT);
        coded.launch_among(4, &[0, 1, 2, 3, 4], &["--initial-cluster-state=existing"]);
        coded.await_ready(4);
        let plain = &Cluster::start(unchosen());
        std::thread::sleep(UPKEEP);
        wait_until!(ask(plain, "replicas")["replicas"] == 5, TIMEOUT, "the replicas stay at three");
        assert_eq!(ask(&coded, "replicas")["replicas"], 3);

        fails(plain, &["files", "erasure", "2+2"], &["`quorate replicas 3`"]);
        plain.ok(0, &["restore", text(&folder)]);
        assert_eq!(ask(plain, "files erasure")["code"], "2+2");
    }
}
