//! Stops two of five members. Tests what `quorate status` reports, which commands are refused as unsafe, and
//! which groups keep serving.

use std::collections::BTreeSet;
use std::process::Output;

use quorate_harness::{Cluster, Process, TIMEOUT, wait_until};
use serde_json::Value;

use super::store::{BUCKET, Store, small_blobs};
use crate::common::{quorate, start};
use crate::http::get;

const KEYSPACES: [&str; 4] = ["k0", "k1", "k2", "k3"];

fn five_members() -> Store {
    let store = Store::of(Cluster::start(Store::setup(5, "raft")));
    KEYSPACES.iter().for_each(|name| _ = store.cluster.ok(0, &["keyspace", "create", name]));
    store
}

pub fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns the output of `quorate status --groups`, whatever its exit code.
pub fn status(cluster: &Cluster, at: usize) -> Value {
    let output = cluster.run(&[at], &["status", "--groups", "-w", "json"]);
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

pub fn groups(status: &Value) -> impl Iterator<Item = &Value> {
    status["groups"].as_array().into_iter().flatten()
}

/// Waits until every group has as many replicas as it should, and the status reports that the cluster
/// tolerates the loss of `tolerance` members. Returns that status.
pub fn await_health(cluster: &Cluster, tolerance: i64) -> Value {
    let is_healthy = |status: &Value| {
        let is_settled = |group: &Value| {
            group["current"].as_array().map(Vec::len) == group["wanted"].as_u64().map(|it| it as usize)
        };
        status["tolerance"] == tolerance && groups(status).all(is_settled)
    };
    let mut now = Value::Null;
    let mut check = || {
        now = status(cluster, 0);
        is_healthy(&now)
            && cluster.ok(0, &["node", "list", "-w", "json"]).matches("\"moving\":0").count() == cluster.len()
    };
    wait_until!(check(), TIMEOUT, "{}", status(cluster, 0));
    now
}

/// Returns the indexes of the members that have the current replicas of a group.
pub fn holders(status: &Value, group: &Value) -> Vec<usize> {
    let members = status["members"].as_array().expect("members");
    let index = |id: &Value| {
        let member = members.iter().find(|member| member["id"] == *id).expect("a member");
        member["name"].as_str().and_then(|name| name[1..].parse().ok()).expect("a name such as m3")
    };
    group["current"].as_array().expect("replicas").iter().map(index).collect()
}

pub fn names<'a>(groups: impl Iterator<Item = &'a Value>) -> BTreeSet<String> {
    let named = groups.filter(|group| group["kind"] != "volume");
    named.map(|group| group["name"].as_str().expect("a name").to_owned()).collect()
}

/// The loss of two of the three members that hold a keyspace.
#[derive(Debug, PartialEq)]
struct Outage {
    stopped: [usize; 2],
    left: usize,
    /// The groups that lose their majority.
    lost: BTreeSet<String>,
}

impl Outage {
    fn of_k0(cluster: &Cluster) -> Outage {
        let status = await_health(cluster, 1);
        let victim = groups(&status).find(|group| group["name"] == "k0").expect("it is listed");
        let [a, b, left] = holders(&status, victim)[..] else { panic!("{victim}") };
        let has_both = |group: &&Value| {
            let holders = holders(&status, group);
            holders.len() == 3 && holders.contains(&a) && holders.contains(&b)
        };
        Outage { stopped: [a, b], left, lost: names(groups(&status).filter(has_both)) }
    }

    /// Asks `quorate node can-stop` about the two members. Returns the groups that it names in its refusal.
    fn predicted(&self, cluster: &Cluster) -> BTreeSet<String> {
        let [a, b] = self.stopped.map(|at| format!("m{at}"));
        let asked = cluster.run(&[self.left], &["node", "can-stop", &a, &b, "-w", "json"]);
        let answer: Value = serde_json::from_slice(&asked.stdout).unwrap_or_default();
        names(answer["blocking"].as_array().into_iter().flatten().filter(|_| asked.status.code() == Some(1)))
    }
}

#[test]
fn an_outage_is_predicted_named_and_not_made_permanent() {
    let mut store = five_members();
    let cluster = &mut store.cluster;
    await_health(cluster, 1);
    let findings = || said(&cluster.run(&[0], &["status"]));
    let advice = "loss of 1 member; the default keyspace survives that of 2. `quorate replicas 5`";
    wait_until!(findings().contains(advice), TIMEOUT, "{}", findings());
    wait_until!(get(&cluster.endpoint(0), "/health/cluster").status == 200, TIMEOUT, "it is unhealthy");

    // Replicas can still move or lag after the status has become healthy. So read the status before and after
    // the prediction of `can-stop`, and retry until all three agree.
    let mut outage = Outage::of_k0(cluster);
    let mut is_predicted = || {
        outage = Outage::of_k0(cluster);
        outage.predicted(cluster) == outage.lost && Outage::of_k0(cluster) == outage
    };
    wait_until!(is_predicted(), TIMEOUT, "{:?} for {outage:?}", outage.predicted(cluster));
    let Outage { stopped: [a, b], left, lost } = outage;
    assert!(!lost.contains(".keys"), "the access keys have a replica on every member");
    let stopped = [a, b].map(|at| format!("m{at}"));
    cluster.retry(&[left], &["node", "can-stop", &stopped[0]], TIMEOUT);

    cluster.kill(a);
    cluster.kill(b);
    cluster.await_write(&[left]);
    let is_unavailable = |group: &&Value| group["state"].as_str().is_some_and(|it| it.starts_with("no-"));
    let unavailable = || names(groups(&status(cluster, left)).filter(is_unavailable));
    wait_until!(unavailable() == lost, TIMEOUT, "{:?} instead of {lost:?}", unavailable());
    let output = cluster.run(&[left], &["status"]);
    assert!(output.status.code() == Some(1) && said(&output).contains("keyspace k0"), "{output:?}");
    wait_until!(get(&cluster.endpoint(left), "/health/cluster").status == 503, TIMEOUT, "it is healthy");
    cluster.shows(left, "quorate_cluster_fault_tolerance -1");
    let count = lost.iter().filter(|name| KEYSPACES.contains(&name.as_str())).count();
    cluster.shows(left, &format!("quorate_cluster_groups{{kind=\"keyspace\",state=\"no-quorum\"}} {count}"));

    let refusal = said(&cluster.run(&[left], &["member", "remove", &stopped[0], "--command-timeout=30s"]));
    assert!(
        refusal.contains("etcdserver: unhealthy cluster") && refusal.contains("keyspace k0"),
        "{refusal}"
    );
    cluster.restart(b);
    cluster.retry(&[left], &["member", "remove", &stopped[0], "--command-timeout=30s"], TIMEOUT);
    cluster.retry(&[left], &["put", "a", "b", "--keyspace", "k0"], TIMEOUT);
}

#[test]
fn with_five_replicas_everything_survives_two_members() {
    let mut store = five_members();
    let mut objects = small_blobs("before", 20);
    store.fill(BUCKET, &objects);
    store.cluster.ok(0, &["replicas", "5"]);
    await_health(&store.cluster, 2);
    store.cluster.retry(&[0], &["node", "can-stop", "m3", "m4"], TIMEOUT);
    store.cluster.kill(3);
    store.cluster.kill(4);
    let later = small_blobs("after", 20);
    store.fill(BUCKET, &later);
    objects.extend(later);
    store.verify(0, BUCKET, &objects);
    for keyspace in KEYSPACES {
        store.cluster.retry(&[1], &["put", "a", "b", "--keyspace", keyspace], TIMEOUT);
    }
    wait_until!(get(&store.cluster.endpoint(0), "/health/cluster").status == 200, TIMEOUT, "it is unhealthy");
    let refusal = said(&store.cluster.run(&[0], &["replicas", "3", "--command-timeout=30s"]));
    assert!(refusal.contains("are not current"), "{refusal}");
    assert_eq!(store.cluster.ok(0, &["replicas"]), "5\n");
}

#[test]
fn a_forced_removal_is_not_refused() {
    let mut cluster = start(3);
    cluster.ok(0, &["keyspace", "create", "t", "--replicas=2"]);
    let before = await_health(&cluster, 0);
    let [lost, left] = holders(&before, groups(&before).last().expect("the keyspace"))[..] else {
        panic!("{before}")
    };
    cluster.kill(lost);
    cluster.await_write(&[left]);
    let remove = ["member", "remove", &format!("m{lost}"), "--command-timeout=30s"];
    assert!(said(&cluster.run(&[left], &remove)).contains("no majority for keyspace t"));
    cluster.ok(left, &[&remove[..], &["--force"]].concat());
    // The cluster's directory lists one replica of `t` now, but its group still needs the vote of the removed
    // member.
    let output = cluster.run(&[left], &["status"]);
    assert!(said(&output).contains("no majority of the replicas is left: keyspace t."), "{output:?}");
}

#[test]
fn a_drain_without_a_place_for_the_replicas_needs_force() {
    let cluster = start(3);
    cluster.ok(0, &["keyspace", "create", "t"]);
    let refusal = said(&cluster.run(&[0], &["node", "drain", "m2"]));
    assert!(refusal.contains("replica of keyspace t") && refusal.contains("--force"), "{refusal}");
    cluster.ok(0, &["node", "drain", "m2", "--force"]);
    let findings = || said(&cluster.run(&[0], &["status"]));
    wait_until!(findings().contains("Too few current replicas: keyspace t."), TIMEOUT, "{}", findings());
    cluster.shows(0, "quorate_cluster_groups{kind=\"keyspace\",state=\"under-replicated\"} 1");
    cluster.ok(0, &["node", "undrain", "m2"]);
    await_health(&cluster, 1);
}

#[test]
fn the_status_of_one_endpoint_shows_that_another_member_is_down() {
    let mut cluster = start(3);
    cluster.kill(2);
    cluster.await_write(&[0]);
    let fails = || {
        let output = cluster.run(&[0], &["status"]);
        output.status.code() == Some(1) && said(&output).contains("Down: m2.")
    };
    wait_until!(fails(), TIMEOUT, "{:?}", cluster.run(&[0], &["status"]));
}

#[test]
fn the_metrics_show_a_keyspace_that_nears_its_quota() {
    let cluster = Cluster::start(Store::setup(1, "raft"));
    cluster.ok(0, &["keyspace", "create", "tenant", "--quota=100000"]);
    cluster.retry(&[0], &["put", "k", &"v".repeat(90_300), "--keyspace=tenant"], TIMEOUT);
    cluster.shows(0, "quorate_keyspace_quota_used_percent{keyspace=\"tenant\"} 90");
}

#[test]
fn the_status_wakes_no_quiescent_group() {
    let cluster = start(3);
    KEYSPACES.iter().for_each(|name| _ = cluster.ok(0, &["keyspace", "create", name]));
    await_health(&cluster, 1);
    let quiescent = || -> usize {
        let of_member = |at| {
            let metrics = get(&cluster.endpoint(at), "/metrics").body;
            let count = metrics.lines().find_map(|line| line.strip_prefix("quorate_replicas_quiescent "));
            count.and_then(|count| count.parse::<usize>().ok()).expect("the metric")
        };
        (0..3).map(of_member).sum()
    };
    let all = 3 * KEYSPACES.len();
    // Runs a command, and returns how many replicas are still quiescent; a woken group stays awake for two
    // seconds. On a busy machine, late answers to pings also wake groups, so each command gets five attempts.
    let after = |words: &[&str]| {
        wait_until!(quiescent() == all, TIMEOUT, "{} replicas are quiescent", quiescent());
        cluster.retry(&[0], words, TIMEOUT);
        quiescent()
    };
    for words in [&["status"][..], &["status", "--groups"], &["node", "can-stop", "m1"]] {
        assert!((0..5).any(|_| after(words) == all), "{words:?} wakes a group");
    }
    assert!((0..5).any(|_| after(&["get", "k", "--keyspace=k0"]) < all), "a read wakes its group");
}

#[test]
fn a_backup_saves_a_group_whose_majority_returns_during_the_run() {
    let cluster = start(3);
    cluster.ok(0, &["keyspace", "create", "pair", "--replicas=2"]);
    cluster.ok(0, &["keyspace", "create", "whole"]);
    let before = await_health(&cluster, 0);
    let pair = groups(&before).find(|group| group["name"] == "pair").expect("it is listed");
    let [away, left] = holders(&before, pair)[..] else { panic!("{before}") };
    // Pause the member instead of killing it, so that it can come back at once even on a slow machine.
    cluster.hang(away, true);
    cluster.await_write(&[left]);
    let folder = cluster.home().join("backups");
    let mut backup =
        Process::start(quorate().arg("backup").arg(folder).args(["--endpoints", &cluster.endpoint(left)]));
    backup.says("for a majority of keyspace pair");
    cluster.hang(away, false);
    backup.ends_with(0, &[]);
    assert!(backup.output().contains("3 keyspaces"), "{}", backup.everything());
}

mod long {
    use super::*;

    #[test]
    fn what_has_no_majority_can_be_read_and_saved_and_does_not_hold_up_a_backup() {
        let mut cluster = Cluster::start(Store::setup(3, "raft").flag("--bcrypt-cost=4"));
        let words = |line: &'static str| Vec::from_iter(line.split(' '));
        for line in
            ["keyspace create stuck --replicas=2", "keyspace create whole", "put k v --keyspace=stuck"]
        {
            cluster.retry(&[0], &words(line), TIMEOUT);
        }
        let before = await_health(&cluster, 0);
        let stuck = groups(&before).find(|group| group["name"] == "stuck").expect("it is listed");
        let [lost, left] = holders(&before, stuck)[..] else { panic!("{before}") };
        cluster.retry(&[left], &words("get k --keyspace=stuck"), TIMEOUT);
        cluster.ok(0, &words("user add root:secret"));
        cluster.ok(0, &words("auth enable --all-keyspaces"));
        cluster.kill(lost);
        let root = "--user=root:secret";
        let findings = || said(&cluster.run(&[left], &["status", root]));
        wait_until!(findings().contains("is left: keyspace stuck."), TIMEOUT, "{}", findings());

        let read = words("get k --keyspace=stuck --consistency=s --print-value-only");
        assert_eq!(cluster.retry(&[left], &[&read[..], &[root]].concat(), TIMEOUT).trim(), "v");
        assert!(!cluster.run(&[left], &[&read[..], &["--user=root:wrong"]].concat()).status.success());
        let [file, folder] =
            ["stuck.db", "backups"].map(|name| cluster.home().join(name).display().to_string());
        let save = ["snapshot", "save", &file, "--keyspace=stuck", "--consistency=any", root];
        cluster.retry(&[left], &save, TIMEOUT);

        let backup = said(&cluster.run(&[left], &["backup", &folder, root]));
        assert!(backup.contains("keyspace stuck: no majority of its replicas is left"), "{backup}");
        assert!(backup.contains("all is saved but keyspace stuck\n"), "{backup}");

        cluster.kill(3 - lost - left);
        let refusal = said(&cluster.run(&[left], &["status", root, "--command-timeout=2s"]));
        assert!(refusal.contains("a login with a password needs a majority"), "{refusal}");
    }
}
