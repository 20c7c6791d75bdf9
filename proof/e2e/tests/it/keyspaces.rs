//! Keyspaces, which are independent etcds in one cluster, tested with real processes.

use std::time::{Duration, Instant};

use ::etcd_client::Client;
use quorate_harness::proxy::Proxies;
use quorate_harness::{Cluster, wait_until};

use crate::common::{free_ports, ok, refused, run, setup, start};
use crate::etcd_client::every_call_on_data;

quorate_harness::under_each_protocol!(
    async every_call_in_a_keyspace,
    a_keyspace_survives_its_leader_and_follows_the_members
);

const DOMAIN: &str = "keyspaces.test";

/// Returns a client that connects to `endpoint`, and sends `host` as the host name of its requests.
async fn client_of(endpoint: &str, host: &str) -> Client {
    let origin = format!("http://{host}").parse().expect("a URL");
    let endpoint =
        tonic::transport::Endpoint::from_shared(endpoint.to_owned()).expect("a URL").origin(origin);
    let channel = endpoint.connect().await.expect("a connection");
    Client::from_channel(etcd_client::Channel::Tonic(channel), None).await.expect("a client")
}

/// Makes every call of the data API at each member, in a keyspace that is selected by host name. The default
/// keyspace must stay unchanged.
async fn every_call_in_a_keyspace(protocol: &str) {
    let domain = format!("--keyspace-domain={DOMAIN}");
    let setup = setup(3).protocol(protocol).flag(&domain);
    let cluster = Cluster::start(setup.flag("--watch-progress-notify-interval=300ms"));
    cluster.ok(1, &["keyspace", "create", "tenant"]);
    // The keyspace `single` gets one replica, so two of the members have none.
    cluster.ok(1, &["keyspace", "create", "single", "--replicas", "1"]);
    let mut clients = Vec::new();
    for tenant in ["single", "tenant"] {
        clients.clear();
        for endpoint in cluster.endpoints() {
            clients.push(client_of(&endpoint, &format!("{tenant}.{DOMAIN}")).await);
        }
        every_call_on_data(&mut clients).await;
    }
    // The member list must have URLs with the keyspace's host name, so that a client that switches to these
    // URLs stays in the keyspace.
    let members = clients[0].member_list().await.expect("members");
    for member in members.members() {
        assert!(member.client_urls()[0].starts_with(&format!("http://tenant.{DOMAIN}:")), "{member:?}");
    }
    let mut other = client_of(&cluster.endpoint(0), &format!("default.{DOMAIN}")).await;
    assert_eq!(other.status().await.expect("status").header().expect("header").revision(), 1);
    let unknown = client_of(&cluster.endpoint(0), &format!("nobody.{DOMAIN}")).await.get("k", None).await;
    let unknown = unknown.expect_err("there is none").to_string();
    assert!(unknown.contains("quorate: keyspace not found"), "{unknown}");
}

/// Runs a command in a keyspace until it succeeds.
fn ok_in(cluster: &Cluster, keyspace: &str, members: &[usize], words: &[&str]) -> String {
    cluster.retry(members, &[words, &["--keyspace", keyspace]].concat(), Duration::from_secs(40))
}

/// Waits until a keyspace has `count` replicas, and no further replica is joining.
fn has_replicas(count: usize, keyspace: &str, endpoint: &str) {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let shown = ok(&["keyspace", "show", keyspace, "-w", "json", "--endpoints", endpoint]);
        let shown: serde_json::Value = serde_json::from_str(&shown).expect("JSON");
        let members = |what| shown["keyspaces"][0][what].as_array().expect("a list").len();
        if (members("replicas"), members("joining")) == (count, 0) {
            return;
        }
        assert!(Instant::now() < deadline, "{shown}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Returns the index of the member that leads a keyspace.
fn leader(cluster: &Cluster, keyspace: &str, of: &[usize]) -> usize {
    let asked = cluster.endpoints_of(of);
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let shown = ok(&["keyspace", "show", keyspace, "-w", "json", "--endpoints", &asked]);
        let shown: serde_json::Value = serde_json::from_str(&shown).expect("JSON");
        let id = shown["keyspaces"][0]["leader"].as_u64().expect("an id");
        if let Some(at) = of.iter().find(|at| cluster.id(**at, of[0]) == format!("{id:x}")) {
            return *at;
        }
        assert!(Instant::now() < deadline, "{id:x} leads");
        std::thread::sleep(Duration::from_millis(50));
    }
}

async fn a_keyspace_survives_its_leader_and_follows_the_members(protocol: &str) {
    let mut cluster = Cluster::found(setup(4).protocol(protocol).flag("--strict-reconfig-check=false"), 1);
    cluster.ok(0, &["keyspace", "create", "t"]);
    ok_in(&cluster, "t", &[0], &["put", "first", "1"]);
    cluster.grow(1, 0, &[0, 1]);
    cluster.grow(2, 0, &[0, 1, 2]);
    ok_in(&cluster, "t", &[2], &["put", "second", "2"]);
    has_replicas(3, "t", &cluster.endpoint(0));

    // The keyspace must keep working after its leader is killed. It must also survive the removal of member
    // 0, which had its only replica at the beginning.
    let led = leader(&cluster, "t", &[0, 1, 2]);
    cluster.kill(led);
    let others: Vec<usize> = (0..3).filter(|at| *at != led).collect();
    ok_in(&cluster, "t", &others, &["put", "third", "3"]);
    cluster.launch_among(led, &[0, 1, 2], &[]);
    cluster.await_ready(led);
    let all = ok_in(&cluster, "t", &[led], &["get", "", "--prefix", "--print-value-only"]);
    assert_eq!(all, "1\n2\n3\n");
    cluster.ok(1, &["member", "remove", &cluster.id(0, 1)]);
    cluster.ends_as_removed(0);
    ok_in(&cluster, "t", &[1], &["put", "fourth", "4"]);
    cluster.ok(2, &["member", "remove", &cluster.id(1, 2)]);
    cluster.ends_as_removed(1);
    // The only remaining member is a majority by itself.
    let all = ok_in(&cluster, "t", &[2], &["get", "", "--prefix", "--print-value-only"]);
    assert_eq!(all, "1\n4\n2\n3\n");
}

#[test]
fn a_port_of_its_own() {
    let cluster = start(1);
    let (port, endpoint) = (free_ports(1), cluster.endpoint(0));
    let own = format!("http://127.0.0.1:{port}");
    ok(&["keyspace", "create", "t", "--port", &port.to_string(), "--endpoints", &endpoint]);
    let put = ["put", "k", "v", "--endpoints", &own];
    wait_until!(run(&put).status.success(), Duration::from_secs(40), "it is not served");
    let other = refused(&["put", "k", "lost", "--keyspace", "other", "--endpoints", &own], 1);
    assert!(other.contains("serves another keyspace"), "{other}");
    assert_eq!(ok(&["get", "k", "--keyspace", "t", "--endpoints", &endpoint]), "k\nv\n");
    assert!(ok(&["member", "list", "-w", "simple", "--endpoints", &own]).contains(&own));

    // The keyspace's users may not make requests that concern the whole cluster.
    for words in [&["keyspace", "list"][..], &["member", "add", "x", "--peer-urls", "http://127.0.0.1:1"]] {
        let error = refused(&[words, &["--endpoints", &own]].concat(), 1);
        assert!(error.contains("quorate: only the default keyspace serves this"), "{words:?}: {error}");
    }

    // The quota applies only to this keyspace.
    ok(&["keyspace", "set", "t", "--quota", "100", "--endpoints", &endpoint]);
    let full = refused(&["put", "k", &"x".repeat(200), "--endpoints", &own], 1);
    assert!(full.contains("database space exceeded"), "{full}");
    let status = ok(&["status", "-w", "json", "--endpoints", &own]);
    assert!(status.contains(r#""dbSizeQuota":100}"#), "{status}");
    ok(&["put", "k", &"x".repeat(200), "--endpoints", &endpoint]);

    ok(&["keyspace", "delete", "t", "--endpoints", &endpoint]);
    wait_until!(
        !run(&["get", "k", "--endpoints", &own]).status.success(),
        Duration::from_secs(20),
        "it is still served"
    );
}

#[test]
fn users_of_a_keyspace_are_nobody_elsewhere() {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
    let endpoint = cluster.endpoint(0);
    for (name, root) in [("a", "root:secret"), ("b", "root:other")] {
        ok(&["keyspace", "create", name, "--endpoints", &endpoint]);
        ok_in(&cluster, name, &[0], &["user", "add", root]);
        ok_in(&cluster, name, &[0], &["user", "grant-role", "root", "root"]);
        ok_in(&cluster, name, &[0], &["auth", "enable"]);
    }
    let put = |keyspace, user| {
        run(&["put", "k", "v", "--keyspace", keyspace, "--user", user, "--endpoints", &endpoint])
            .status
            .success()
    };
    assert!(put("a", "root:secret") && put("b", "root:other"));
    assert!(!put("a", "root:other") && !put("b", "root:secret"));
    // The default keyspace has no users yet, so it requires no credentials.
    ok(&["put", "k", "v", "--endpoints", &endpoint]);
}

/// One member receives everything late, so the new keyspace has a leader before that member knows of it.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_keyspace_is_served_by_a_slow_member_too() {
    let mut cluster = Cluster::prepare(setup(3).proxied());
    // `Proxies::start` blocks on a runtime of its own, so it needs `block_in_place`.
    let proxies = tokio::task::block_in_place(|| Proxies::start(&cluster)).expect("free ports");
    cluster.start_all();
    let leader = cluster.leader().await;
    let (creator, slow) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = u64::from_str_radix(&cluster.id(leader, leader), 16).expect("an id");
    proxies.set((id, slow), |rule| rule.delay = Duration::from_millis(400));
    for name in ["a", "b", "c"] {
        cluster.ok(creator, &["keyspace", "create", name]);
        cluster.ok(slow, &["put", "k", "v", "--keyspace", name]);
    }
    tokio::task::block_in_place(|| drop(proxies));
}
