//! Tests that the failure detector keeps a hung member, a broken link or a full disk from harming the others.

use std::io::Read;
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_harness::proxy::Proxies;
use quorate_harness::tmpfs::Tmpfs;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_kafka::Code;
use serde_json::Value;

use crate::caches::client::retry;
use crate::common::setup;
use crate::files::monitoring::metric;
use crate::files::outages::said;
use crate::http::get;
use crate::topics::client::{Client, batch, production};

/// A disk of this size has the least reserve, 16 MiB.
pub const DISK_BYTES: u64 = 320 << 20;

fn ids(cluster: &Cluster) -> Vec<u64> {
    (0..cluster.len()).map(|at| u64::from_str_radix(&cluster.id(at, 0), 16).expect("an id")).collect()
}

pub fn has_fault(cluster: &Cluster, at: usize, fault: &str) -> bool {
    metric(cluster, at, &format!("quorate_member_fault{{fault=\"{fault}\"}}")) == 1
}

fn leads(cluster: &Cluster, at: usize) -> bool {
    metric(cluster, at, "etcd_server_is_leader") == 1
}

pub fn leave_free(cluster: &Cluster, at: usize, disk: &Tmpfs, bytes: u64) {
    let space = rustix::fs::statvfs(cluster.data_dir(at)).expect("a file system");
    disk.resize((space.f_blocks - space.f_bfree) * space.f_frsize + bytes);
}

fn connect(port: u16) -> TcpStream {
    TcpStream::connect(("127.0.0.1", port)).expect("it listens")
}

fn assert_closed(mut connection: TcpStream) {
    // The member closes an idle connection, too, but later than this.
    connection.set_read_timeout(Some(Duration::from_secs(8))).expect("a socket");
    assert_eq!(connection.read(&mut [0]).ok(), Some(0), "the connection stays open");
}

#[test]
fn requests_are_not_relayed_to_a_replica_that_hangs() {
    let cluster = Cluster::start(setup(4));
    cluster.ok(0, &["keyspace", "create", "t"]);
    let ids = ids(&cluster);
    let shown = cluster.ok(0, &["keyspace", "show", "t", "-w", "json"]);
    let shown: Value = serde_json::from_str(&shown).expect("JSON");
    let replicas = shown["keyspaces"][0]["replicas"].as_array().expect("a list");
    let relay = ids.iter().position(|id| !replicas.contains(&(*id).into())).expect("one of four");
    let put = || cluster.retry(&[relay], &["put", "k", "v", "--keyspace=t", "--command-timeout=2s"], TIMEOUT);
    put();
    for hung in (0..4).filter(|at| *at != relay) {
        let labels = format!("Local=\"{:x}\",Remote=\"{:x}\"", ids[relay], ids[hung]);
        let active = || metric(&cluster, relay, &format!("etcd_network_active_peers{{{labels}}}"));
        cluster.hang(hung, true);
        put();
        wait_until!(active() == 0, TIMEOUT, "m{hung} counts as connected");
        cluster.hang(hung, false);
        wait_until!(active() == 1, TIMEOUT, "m{hung} does not return");
    }
}

#[test]
fn a_leader_with_a_broken_link_hands_over_despite_its_priority() {
    let mut cluster = Cluster::prepare(setup(3).proxied());
    let proxies = Proxies::start(&cluster).expect("proxies");
    cluster.start_all();
    cluster.await_level();
    cluster.stop(0);
    cluster.launch_with(0, &["--election-priority=9"]);
    cluster.await_ready(0);
    wait_until!(leads(&cluster, 0), TIMEOUT, "the priority has no effect");
    proxies.set((ids(&cluster)[0], 1), |rule| rule.cut = true);
    cluster.await_write(&[1]);
    wait_until!(has_fault(&cluster, 0, "broken_link") && leads(&cluster, 2), TIMEOUT, "m2 does not lead");
    let handovers = || cluster.log(0).matches("is healthier").count();
    let before = handovers();
    // A leader looks for a voter of higher priority once in each election timeout.
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(handovers(), before, "{}", cluster.log(0));
    (0..3).for_each(|at| cluster.await_write(&[at]));
    proxies.heal();
    wait_until!(leads(&cluster, 0), TIMEOUT, "the priority does not return");
}

#[test]
fn a_write_that_failed_with_its_leader_is_not_proposed_when_that_leader_returns() {
    let mut cluster = Cluster::prepare(setup(3).proxied());
    let proxies = Proxies::start(&cluster).expect("proxies");
    cluster.start_all();
    cluster.await_level();
    let ids = ids(&cluster);
    // On a busy machine, the election may end before the write arrives, which then succeeds.
    let fails_with_its_leader = |_| {
        proxies.heal();
        cluster.retry(&[0, 1, 2], &["move-leader", "m2"], TIMEOUT);
        cluster.await_write(&[0]);
        for link in [(ids[0], 2), (ids[1], 2), (ids[2], 0), (ids[2], 1)] {
            proxies.set(link, |rule| rule.cut = true);
        }
        let put = cluster.run(&[0], &["put", "k", "old", "--command-timeout=30s"]);
        String::from_utf8_lossy(&put.stderr).contains("previous leader failure")
    };
    assert!((0..5).any(fails_with_its_leader));
    cluster.retry(&[0], &["put", "k", "new"], TIMEOUT);
    proxies.heal();
    cluster.await_write(&[2]);
    // A former leader is asked about forwarded writes at every heartbeat.
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(cluster.retry(&[0], &["get", "k", "--print-value-only"], TIMEOUT).trim(), "new");
}

/// Starts three members, and fills the disk of the last one until it drops out.
fn start_with_dropout(setup: Setup) -> Option<(Cluster, Tmpfs)> {
    let mut cluster = Cluster::prepare(setup);
    let disk = Tmpfs::mount(&cluster.data_dir(2), DISK_BYTES)?;
    cluster.start_all();
    cluster.await_level();
    leave_free(&cluster, 2, &disk, 3_900 << 10);
    wait_until!(has_fault(&cluster, 2, "full_disk"), TIMEOUT, "m2 does not drop out");
    cluster.await_write(&[0]);
    Some((cluster, disk))
}

fn await_answer(cluster: &Cluster, words: &[&str], text: &str) {
    let answer = || said(&cluster.run(&[0, 1], words));
    wait_until!(answer().contains(text), TIMEOUT, "{}", answer());
}

#[test]
fn etcd_clients_pass_over_a_member_that_has_dropped_out() {
    let Some((mut cluster, _disk)) = start_with_dropout(setup(3).with_stable_leader()) else { return };
    for etcdctl in crate::client::etcdctls() {
        for _ in 0..12 {
            let words =
                ["put", "k", "v", "--command-timeout=30s", "--endpoints", &cluster.endpoints_of(&[2, 0])];
            let output = Command::new(&etcdctl).args(words).output().expect("it starts");
            assert!(output.status.success(), "{output:?}");
        }
    }
    await_answer(&cluster, &["move-leader", "m2"], "bad leader transferee");
    let nodes = || cluster.retry(&[0], &["node", "list", "-w", "table"], TIMEOUT);
    wait_until!(nodes().contains("dropped-out"), TIMEOUT, "{}", nodes());
    cluster.kill(2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_member_that_restarts_and_needs_a_snapshot_drops_out_again() {
    let Some((mut cluster, disk)) = start_with_dropout(setup(3).flag("--snapshot-count=1")) else { return };
    cluster.kill(2);
    leave_free(&cluster, 2, &disk, 2 << 20);
    (0..10).for_each(|_| cluster.await_write(&[0]));
    cluster.await_checkpoint(&[0, 1]).await;
    cluster.await_write(&[0]);
    // The snapshot must not arrive before m2 has measured its disk, on which the start frees some space.
    (0..2).for_each(|at| cluster.hang(at, true));
    cluster.launch(2);
    cluster.member_mut(2).says("the disk is low on space");
    leave_free(&cluster, 2, &disk, 2 << 20);
    tokio::time::sleep(Duration::from_secs(3)).await;
    (0..2).for_each(|at| cluster.hang(at, false));
    await_answer(&cluster, &["status"], "m2 has dropped out");
    assert_closed(connect(cluster.client_port(2)));

    // The group now needs m2, which votes but cannot take entries.
    cluster.kill(1);
    cluster.member_mut(2).says("this is over: this member has dropped out");
    await_answer(&cluster, &["status"], "no majority of the replicas is left");
    disk.resize(DISK_BYTES);
    cluster.await_write(&[2]);
    cluster.kill(2);
}

#[test]
fn a_broker_that_hangs_stays_listed_for_kafkas_session_timeout() {
    let cluster = Cluster::start(setup(3).with_kafka());
    let mut kafka = Client::new(vec![cluster.kafka_port(0)]);
    kafka.create_topic("t", 1, &[]);
    wait_until!(kafka.metadata("t").brokers.len() == 3, TIMEOUT, "not all brokers are listed");
    let hung_at = Instant::now();
    cluster.hang(2, true);
    while kafka.metadata("t").brokers.len() == 3 {
        assert!(hung_at.elapsed() < TIMEOUT, "the broker stays listed");
        std::thread::sleep(Duration::from_millis(200));
    }
    assert!(hung_at.elapsed() >= Duration::from_secs(9), "unlisted after {:?}", hung_at.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_the_alarm_corrupt_names_neither_leads_nor_serves() {
    let cluster = Cluster::start(setup(3));
    let named = cluster.leader().await;
    let other = (named + 1) % 3;
    let member_id = ids(&cluster)[named];
    let alarm = |action: AlarmAction| pb::AlarmRequest {
        action: action as i32,
        member_id,
        alarm: pb::AlarmType::Corrupt as i32,
    };
    let member = cluster.raw(named);
    wait_until!(member.call(alarm(AlarmAction::Activate)).await.is_ok(), TIMEOUT, "it is not raised");
    let refused = cluster.client(named).await.get("k", None).await.expect_err("it is refused");
    assert!(refused.to_string().contains("corrupt cluster"), "{refused}");
    let snapshot = cluster.home().join("snapshot").display().to_string();
    assert!(!cluster.run(&[named], &["snapshot", "save", &snapshot]).status.success());
    wait_until!(!leads(&cluster, named), TIMEOUT, "it keeps the leadership");
    let backup = cluster.home().join("backup").display().to_string();
    for words in [&["get", "k"][..], &["snapshot", "save", &snapshot], &["backup", &backup]] {
        cluster.retry(&[named, other], words, TIMEOUT);
    }
    wait_until!(member.call(alarm(AlarmAction::Deactivate)).await.is_ok(), TIMEOUT, "it is not cleared");
    cluster.await_write(&[named]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_alarm_corrupt_stays_while_its_replica_cannot_be_compared() {
    let mut cluster = Cluster::start(setup(3));
    let leader = cluster.leader().await;
    let named = (leader + 1) % 3;
    let member_id = ids(&cluster)[named];
    cluster.kill(named);
    let member = cluster.raw(leader);
    for member_id in [member_id, 0] {
        let alarm = pb::AlarmType::Corrupt as i32;
        let raise = pb::AlarmRequest { action: AlarmAction::Activate as i32, member_id, alarm };
        wait_until!(member.call(raise).await.is_ok(), TIMEOUT, "it is not raised");
    }
    let said = || String::from_utf8(cluster.run(&[leader], &["alarm", "disarm"]).stderr).expect("text");
    wait_until!(said().contains("the alarm CORRUPT stays"), TIMEOUT, "{}", said());
    // The other replicas agree, so the alarm for all members is cleared.
    cluster.retry(&[leader], &["get", "k"], TIMEOUT);
    assert_eq!(cluster.ok(leader, &["alarm", "list"]), format!("memberID:{member_id} alarm:CORRUPT \n"));
    cluster.retry(&[leader], &["alarm", "disarm", "--force"], TIMEOUT);
    cluster.await_write(&[leader]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_replica_serves_while_it_is_unknown_which_one_differs() {
    let cluster = Cluster::start(setup(3));
    cluster.await_write(&[0]);
    let alarm = pb::AlarmType::Corrupt as i32;
    let raise = pb::AlarmRequest { action: AlarmAction::Activate as i32, member_id: 0, alarm };
    for at in 0..3 {
        wait_until!(cluster.raw(at).call(raise).await.is_ok(), TIMEOUT, "it is not raised");
        let refused = cluster.client(at).await.get("needed", None).await.expect_err("it is refused");
        assert!(refused.to_string().contains("corrupt cluster"), "{refused}");
    }
    cluster.retry(&[0], &["alarm", "disarm"], TIMEOUT);
    (0..3).for_each(|at| cluster.await_write(&[at]));
}

mod long {
    use super::*;

    #[test]
    fn topics_and_caches_go_on_without_a_member_whose_disk_fills_and_it_catches_up() {
        let mut cluster = Cluster::prepare(setup(3).with_kafka().with_caches());
        let Some(disk) = Tmpfs::mount(&cluster.data_dir(2), DISK_BYTES) else { return };
        cluster.start_all();
        cluster.await_level();
        let port = format!("--port={}", cluster.cache_port(0));
        cluster.ok(
            0,
            &["cache", "create", "c", "--memory=16MB", &port, "--no-password", "--command-timeout=30s"],
        );
        let kafka = |at| Client::new(vec![cluster.kafka_port(at)]);
        kafka(0).create_topic("t", 1, &[]);
        let write = |at, value: &str| {
            let request = production("t", 0, batch(&[value], 0, None));
            let produce = || kafka(at).call(12, &request).topics[0].partitions[0].error;
            wait_until!(produce() == Code::NONE, TIMEOUT, "m{at}: {:?}", produce());
            retry(&cluster, at, &format!("SET k {value}"));
            cluster.retry(&[at], &["put", "k", value], TIMEOUT);
        };
        write(2, "ample");

        leave_free(&cluster, 2, &disk, 14 << 20);
        wait_until!(cluster.log(2).contains("the disk is nearly full"), TIMEOUT, "it is not noticed");
        (0..3).for_each(|at| write(at, "low"));
        wait_until!(
            has_fault(&cluster, 2, "withdrawn") && !leads(&cluster, 2),
            TIMEOUT,
            "m2 does not withdraw"
        );
        (0..3).for_each(|at| write(at, "withdrawn"));
        assert!(!cluster.run(&[0], &["node", "can-stop", "m1"]).status.success());

        let earlier = connect(cluster.kafka_port(2));
        leave_free(&cluster, 2, &disk, 3_900 << 10);
        let readiness = || get(&cluster.endpoint(2), "/readyz").body;
        wait_until!(readiness().contains("[-]disk failed: it is full"), TIMEOUT, "{}", readiness());
        [earlier, connect(cluster.kafka_port(2))].into_iter().for_each(assert_closed);
        (0..2).for_each(|at| write(at, "full"));

        disk.resize(DISK_BYTES);
        cluster.retry(&[0], &["node", "can-stop", "m1"], TIMEOUT);
        assert_eq!(kafka(2).values("t", 0).last().map(String::as_str), Some("full"));
        assert_eq!(retry(&cluster, 2, "GET k"), "full");
        assert!(cluster.retry(&[2], &["get", "k"], TIMEOUT).contains("full"));
        cluster.kill(2);
    }
}
