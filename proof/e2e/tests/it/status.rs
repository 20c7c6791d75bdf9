//! What the status and the guards say while all members run: of partitions, full disks and refusals.

use std::process::Output;

use quorate_harness::proxy::Proxies;
use quorate_harness::s3::Request;
use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::{Value, json};

use crate::caches::client::Redis;
use crate::common::setup;
use crate::detection::leave_free;
use crate::files::outages::said;
use crate::http::get;

const DISK_BYTES: u64 = 1 << 30;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn succeeds(cluster: &Cluster, line: &str) {
    // An attempt to create something may have failed after it took effect.
    let is_done = |output: Output| output.status.success() || said(&output).contains("exists");
    let run = || cluster.run(&[0], &words(line));
    wait_until!(is_done(run()), TIMEOUT, "`{line}` fails: {:?}", run());
}

/// Repeats a command until it exits with `code` and says `text`.
fn says(cluster: &Cluster, at: &[usize], line: &str, code: i32, text: &str) -> Output {
    let mut last = None;
    let mut is_right = || {
        let output = last.insert(cluster.run(at, &words(line)));
        output.status.code() == Some(code) && said(output).contains(text)
    };
    wait_until!(is_right(), TIMEOUT, "`{line}` does not say {text:?}: {:?}", cluster.run(at, &words(line)));
    last.expect("it has run")
}

fn assert_no_loss(output: &Output) {
    for text in ["Down", "is left", "quorate recover", "reset-lost", "--force-new-cluster"] {
        assert!(!said(output).contains(text), "{output:?}");
    }
}

struct Network {
    cluster: Cluster,
    proxies: Proxies,
    ids: [u64; 3],
}

impl Network {
    /// Starts three members, with the keyspace `k` on the last one only.
    fn start() -> Network {
        let mut cluster = Cluster::prepare(setup(3).proxied());
        let proxies = Proxies::start(&cluster).expect("free ports");
        cluster.start_all();
        cluster.await_level();
        for line in ["keyspace create k --replicas=1", "keyspace move k m2", "node can-stop m1"] {
            succeeds(&cluster, line);
        }
        let ids = [0, 1, 2].map(|at| u64::from_str_radix(&cluster.id(at, at), 16).expect("an id"));
        Network { cluster, proxies, ids }
    }

    fn cut(&self, from: usize, to: usize) {
        self.proxies.set((self.ids[from], to), |rule| rule.cut = true);
    }
}

#[test]
fn a_broken_link_is_named_and_keeps_the_third_member_running() {
    let network = Network::start();
    let cluster = &network.cluster;
    succeeds(cluster, "keyspace create wide");
    succeeds(cluster, "node can-stop m1");
    network.cut(0, 2);
    let link = "The link between m0 and m2 is broken.";
    for at in [1, 0, 2] {
        assert_no_loss(&says(cluster, &[at], "node can-stop m1", 1, link));
    }
    assert_no_loss(&says(cluster, &[0], "status", 1, link));
    says(cluster, &[1], "keyspace set wide --replicas=2", 1, "while the link between");
    cluster.shows(0, "quorate_cluster_broken_links 1");
    network.proxies.heal();
    succeeds(cluster, "node can-stop m1");
    succeeds(cluster, "status");
}

#[test]
fn a_member_that_is_cut_off_does_not_speak_for_the_cluster() {
    let network = Network::start();
    let cluster = &network.cluster;
    network.cut(1, 0);
    network.cut(2, 0);
    let cut_off = "Running, but cut off from the majority: m0.";
    assert_no_loss(&says(cluster, &[0, 1, 2], "status", 1, cut_off));
    for at in [0, 1] {
        let output = says(cluster, &[at], "status --groups -w json", 1, cut_off);
        let status: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!([&status["minority"], &status["cut_off"]], [&json!(false), &json!([network.ids[0]])]);
    }
    says(cluster, &[0], "node can-stop m0", 0, cut_off);
    says(cluster, &[0], "node can-stop m1", 1, cut_off);
    says(cluster, &[0, 1, 2], "recover m1 m2", 1, "member m1 runs, so it is not lost");
    says(cluster, &[1], "recover m0", 1, "member m0 runs, so it is not lost");
    cluster.shows(0, "quorate_cluster_in_minority 1");
    cluster.shows(1, "quorate_cluster_in_minority 0");
}

#[test]
fn a_member_that_is_cut_off_keeps_no_user_from_the_status() {
    let network = Network::start();
    let cluster = &network.cluster;
    succeeds(cluster, "user add root:secret");
    succeeds(cluster, "auth enable");
    network.cut(1, 0);
    network.cut(2, 0);
    let output = says(cluster, &[0, 1, 2], "status --user=root:secret", 1, "cut off");
    assert!(said(&output).contains(": m0.") && !said(&output).contains("recover"), "{output:?}");
}

#[test]
fn a_minority_advises_no_recovery() {
    let mut network = Network::start();
    let cluster = &mut network.cluster;
    cluster.kill(2);
    says(cluster, &[0], "node can-stop m2", 1, "a restart of m2 does no further harm");
    cluster.kill(1);
    for line in ["status", "recover m1 m2"] {
        assert_no_loss(&says(cluster, &[0], line, 1, "This is only the view of m0"));
    }
}

#[test]
fn a_missing_master_key_fails_the_status_and_allows_the_restart() {
    let mut cluster = Cluster::prepare(setup(3).with_s3());
    let file = cluster.home().join("master.key");
    std::fs::write(&file, "A".repeat(43) + "=\n").expect("written");
    let flag = format!("--s3-master-key-file={}", file.display());
    (0..2).for_each(|at| cluster.launch_with(at, &[&flag]));
    cluster.start_all();
    cluster.await_level();
    cluster.create_s3_key(0);
    succeeds(&cluster, "files bucket create secrets");
    succeeds(&cluster, "status");
    let put = Request::new("PUT", "/secrets/a").header("x-amz-server-side-encryption", "AES256").body(b"a");
    wait_until!(cluster.s3(0).send(&put).is_ok(), TIMEOUT, "the upload fails");
    says(&cluster, &[0], "status", 1, "for lack of the master key on m2: bucket secrets.");
    succeeds(&cluster, "node can-stop m2");
    cluster.launch_with(2, &[&flag]);
    cluster.await_ready(2);
    succeeds(&cluster, "status");

    let folder = cluster.home().join("backup").display().to_string();
    cluster.retry(&[0], &["backup", &folder], TIMEOUT);
    let keyless = Cluster::start(setup(1).with_s3());
    says(&keyless, &[0], &format!("restore {folder}"), 0, "m0 lacks the master key");
}

#[test]
fn an_alarm_fails_the_checks_and_a_full_bucket_is_only_named() {
    let cluster = Cluster::start(setup(1).with_s3());
    cluster.create_s3_key(0);
    succeeds(&cluster, "files bucket create small");
    succeeds(&cluster, "files bucket quota small 1000");
    wait_until!(cluster.s3(0).put("small", "a", &[0; 960]).is_ok(), TIMEOUT, "the upload fails");
    says(&cluster, &[0], "status", 0, "Full, and may refuse new data: bucket small.");
    let health = || get(&cluster.endpoint(0), "/health/cluster").status;
    wait_until!(health() == 200, TIMEOUT, "it is unhealthy");

    succeeds(&cluster, "keyspace create tenant --quota=10000");
    says(&cluster, &[0], &format!("put k {} --keyspace=tenant", "v".repeat(6000)), 1, "space exceeded");
    let output = says(&cluster, &[0], "status --groups", 1, "with the alarm NOSPACE: keyspace tenant.");
    assert!(String::from_utf8_lossy(&output.stdout).contains("refusing"), "{output:?}");
    wait_until!(health() == 503, TIMEOUT, "it is healthy");
    cluster.shows(0, "quorate_cluster_refusing_groups{cause=\"alarm-nospace\"} 1");
    succeeds(&cluster, "keyspace set tenant --quota=1000000");
    succeeds(&cluster, "status");
}

#[test]
fn topics_and_caches_that_lack_disk_space_fail_the_status() {
    let mut cluster = Cluster::prepare(setup(1).with_kafka().with_caches());
    let Some(disk) = Tmpfs::mount(&cluster.data_dir(0), DISK_BYTES) else { return };
    cluster.start_all();
    cluster.await_level();
    let cache = format!("cache create jobs --memory 64MB --no-password --port {}", cluster.cache_port(0));
    for line in [&cache, "topic create t", "topic write t one", "status"] {
        succeeds(&cluster, line);
    }
    leave_free(&cluster, 0, &disk, 12 << 20);
    wait_until!(Redis::at(&cluster, 0).call("SET a 1").starts_with("-MISCONF"), TIMEOUT, "it takes data");
    let output =
        says(&cluster, &[0], "status", 1, "for lack of disk space: cache jobs, 12 shards of topics.");
    assert!(!said(&output).contains("quorate recover"), "{output:?}");
    disk.resize(DISK_BYTES);
    succeeds(&cluster, "status");
    cluster.kill(0);
}

#[test]
fn a_keyspace_whose_clients_have_moved_fails_no_check() {
    let cluster = Cluster::start(setup(1));
    succeeds(&cluster, "keyspace create old");
    succeeds(&cluster, "keyspace create new");
    let at = cluster.endpoint(0);
    let line = format!("follow --from {at} --from-keyspace old --to {at} --to-keyspace new --switch");
    crate::common::ok(&words(&line));
    says(&cluster, &[0], "status", 0, "Closed by `quorate follow --switch`: keyspace old.");
}

mod long {
    use super::*;

    #[test]
    fn a_member_with_a_full_disk_is_named_and_no_other_may_stop() {
        let mut cluster = Cluster::prepare(setup(3).with_caches());
        let Some(disk) = Tmpfs::mount(&cluster.data_dir(0), DISK_BYTES) else { return };
        cluster.start_all();
        cluster.await_level();
        succeeds(&cluster, &format!("cache create jobs --memory 64MB --port {}", cluster.cache_port(0)));
        succeeds(&cluster, "node can-stop m1");
        leave_free(&cluster, 0, &disk, 12 << 20);
        says(&cluster, &[1], "node can-stop m1", 1, "do not stop m1");
        says(&cluster, &[1], "status", 0, "Too few current replicas: cache jobs.");

        leave_free(&cluster, 0, &disk, 3 << 20);
        let dropout = "m0 has dropped out: its disk is full.";
        assert_no_loss(&says(&cluster, &[1], "status", 1, dropout));
        says(&cluster, &[0], "node can-stop m1", 1, dropout);
        says(&cluster, &[0], "node can-stop m0", 0, dropout);
        says(&cluster, &[0], "recover m0", 1, "member m0 runs, so it is not lost");
        cluster.shows(1, "quorate_cluster_dropouts{cause=\"disk-full\"} 1");
        cluster.kill(0);
    }
}
