//! Loading a snapshot into a keyspace of a running cluster, with real processes.

use std::path::Path;

use etcd_client::{Client, Compare, CompareOp, PutOptions, Txn, TxnOp};
use quorate_api::metadata::AWAIT_LOAD;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::quorate::KeyspaceCreateRequest;
use quorate_harness::{Cluster, TIMEOUT, raw, run_async, wait_until};

use crate::common::{free_ports, ok, program, refused, start};

const CLOSED: &str = "closed until its restore or load has finished";

/// Fills a keyspace with history, deletions, a compaction, a lease, and a user. The data takes several
/// megabytes, so that loading a snapshot of it needs several `Load` commands.
async fn fill(client: &mut Client) -> i64 {
    client.lease_grant(600, Some(etcd_client::LeaseGrantOptions::new().with_id(77))).await.expect("a lease");
    client.put("leased", "x", Some(PutOptions::new().with_lease(77))).await.expect("put");
    for round in 0..6 {
        for first in (0..600).step_by(100) {
            let put = |n| TxnOp::put(format!("k/{n:04}"), vec![b'0' + round; 700], None);
            client
                .txn(Txn::new().and_then((first..first + 100).map(put).collect::<Vec<_>>()))
                .await
                .expect("txn");
        }
    }
    client.compact(20, None).await.expect("compact");
    client.user_add("reader", "secret", None).await.expect("a user");
    client.delete("k/0007", None).await.expect("delete").header().expect("a header").revision()
}

fn load(words: &[&str], endpoint: &str) -> String {
    ok(&[words, &["--endpoints", endpoint]].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_becomes_a_keyspace() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("saved.db");
    let saved = file.to_str().expect("text");
    let source = start(1);
    let revision = fill(&mut source.client(0).await).await;
    raw::save_snapshot(&source.endpoint(0), "", &file).await.expect("a snapshot");
    let due = raw::hash_kv(&source.endpoint(0), 0).await;

    let mut cluster = start(3);
    let (endpoint, port) = (cluster.endpoint(1), free_ports(1));
    load(&["keyspace", "create", "t", "--port", &port.to_string()], &endpoint);
    let keyspace = format!("http://127.0.0.1:{port}");
    wait_until!(raw::status(&keyspace).await.is_some(), TIMEOUT, "the keyspace's port is not served");
    let everything =
        pb::WatchCreateRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let mut watching = raw::Watching::open(&raw::at(&keyspace), everything).await.expect("a watch");
    assert!(watching.next().await.expect("an answer").created);
    let loaded = load(&["keyspace", "load", "t", saved, "--keep-history"], &endpoint);
    assert_eq!(loaded, format!("Keyspace t loaded, at revision {revision}\n"));
    let mut client = Client::connect([&keyspace], None).await.expect("a client");
    // The members share one machine, so any of them may have bound the keyspace's port. That member hashes
    // its local state, so make a linearizable read first to let it catch up.
    client.get("leased", None).await.expect("a read");
    assert_eq!(raw::hash_kv(&keyspace, 0).await, due, "every record and revision");
    let seen = watching.next().await.expect("an answer");
    assert!(seen.canceled && seen.compact_revision == 20, "a watcher has missed compacted changes: {seen:?}");
    let lease = client.lease_time_to_live(77, Some(etcd_client::LeaseTimeToLiveOptions::new().with_keys()));
    let lease = lease.await.expect("the lease");
    assert!(
        lease.granted_ttl() == 600 && lease.ttl() > 500 && lease.keys() == [b"leased".to_vec()],
        "{lease:?}"
    );
    assert_eq!(client.user_list().await.expect("users").users(), ["reader"]);
    let next = client.put("next", "", None).await.expect("it goes on");
    assert_eq!(next.header().expect("a header").revision(), revision + 1);
    let again = refused(&["keyspace", "load", "t", saved, "--endpoints", &endpoint], 1);
    assert!(again.contains("has never been written"), "{again}");

    // Load into the default keyspace, and check it on all members and after a restart.
    load(&["keyspace", "load", "default", saved, "--keep-history"], &endpoint);
    for at in 0..3 {
        cluster.stop(at);
        cluster.restart(at);
        cluster.client(at).await.get("leased", None).await.expect("it serves");
        assert_eq!(raw::hash_kv(&cluster.endpoint(at), 0).await, due, "member {at}");
    }
    load(
        &["keyspace", "create", "u", "--snapshot", saved, "--keep-history", "--replicas", "1"],
        &cluster.endpoint(0),
    );
    let shown = load(&["keyspace", "show", "u", "-w", "json"], &cluster.endpoint(2));
    assert!(shown.contains(&format!("\"revision\":{revision}")), "{shown}");
}

/// A failed load of a snapshot leaves the keyspace closed. It then accepts another load.
#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_loaded_leaves_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let (file, bad) = (directory.path().join("saved.db"), directory.path().join("bad.db"));
    let cluster = start(1);
    let endpoint = cluster.endpoint(0);
    fill(&mut cluster.client(0).await).await;
    raw::save_snapshot(&endpoint, "", &file).await.expect("a snapshot");
    let mut damaged = std::fs::read(&file).expect("the file");
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    std::fs::write(&bad, damaged).expect("written");
    let try_load = |name: &str, path: &Path, due: &str| {
        let words = ["keyspace", "load", name, path.to_str().expect("text"), "--endpoints", &endpoint];
        let said = refused(&words, 1);
        assert!(said.contains(due), "{said}");
    };
    load(&["keyspace", "create", "t", "--quota", "1000000"], &endpoint);
    try_load("t", &bad, "does not have the SHA-256 at its end");
    try_load("t", &directory.path().join("none.db"), "No such file");
    try_load("t", Path::new(program()), "quorate: ");
    try_load("t", &file, "database space exceeded");
    try_load("nobody", &file, "keyspace not found");
    let in_t = |words: &[&str]| load(&[words, &["--keyspace", "t"]].concat(), &endpoint);
    assert!(refused(&["get", "k/0001", "--keyspace", "t", "--endpoints", &endpoint], 1).contains(CLOSED));
    load(&["keyspace", "set", "t", "--quota", "100000000"], &endpoint);
    load(&["keyspace", "load", "t", file.to_str().expect("text")], &endpoint);
    let first = TxnOp::get("k/0001", None);
    let txn = Txn::new().when([Compare::version("k/0001", CompareOp::Greater, 0)]).and_then([first]);
    assert!(cluster.client(0).await.txn(txn).await.expect("a read").succeeded());
    assert!(in_t(&["get", "k/0001"]).len() > 700);
}

fn run(cluster: &Cluster, line: &str) -> String {
    cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT)
}

#[track_caller]
fn assert_refused(cluster: &Cluster, line: &str, why: &str) {
    let output = cluster.run(&[0], &Vec::from_iter(line.split(' ')));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(why), "{line}: {output:?}");
}

/// Starts a cluster that has saved and then deleted the keyspace `t`. Returns the folder of the backup.
fn with_backup() -> (Cluster, String) {
    let cluster = start(1);
    let folder = cluster.home().join("backups").display().to_string();
    let backup = format!("backup {folder}");
    for line in ["keyspace create t", "put config saved --keyspace=t", &backup, "keyspace delete t"] {
        run(&cluster, line);
    }
    (cluster, folder)
}

#[test]
fn no_client_finds_a_keyspace_empty_that_is_created_for_a_load() {
    let (cluster, folder) = with_backup();
    let get = |name| cluster.raw(0).with_keyspace(name).call(raw::range("config", ""));
    run_async(async {
        let request = KeyspaceCreateRequest { name: "u".into(), ..Default::default() };
        cluster.raw(0).with(AWAIT_LOAD, "true").call(request).await.expect("created");
        assert!(get("u").await.expect_err("no load has begun").message().contains(CLOSED));
    });
    std::thread::scope(|scope| {
        let restore = scope.spawn(|| run(&cluster, &format!("restore {folder} --only keyspace/t")));
        run_async(async {
            while !restore.is_finished() {
                assert!(!get("t").await.is_ok_and(|answer| answer.kvs.is_empty()), "the key is absent");
            }
        });
    });
    assert_eq!(run(&cluster, "get config --keyspace=t"), "config\nsaved\n");
}

#[test]
fn an_unfinished_keyspace_stays_closed_until_it_is_restored_or_given_up() {
    let (mut cluster, folder) = with_backup();
    let bad = cluster.home().join("bad.db").display().to_string();
    std::fs::write(&bad, "no snapshot").expect("written");
    assert_refused(&cluster, &format!("keyspace create t --snapshot {bad}"), "awaits");
    assert_refused(&cluster, &format!("keyspace load default {bad}"), "quorate: ");
    cluster.kill(0);
    cluster.restart(0);
    let save = format!("snapshot save {bad}.saved");
    for keyspace in ["t", "default"] {
        run(&cluster, &format!("alarm list --keyspace={keyspace}"));
        for line in [
            "get config",
            "get config --consistency=s",
            "put config defaults",
            "lease grant 60",
            "role add early",
            "alarm disarm",
            &save,
        ] {
            assert_refused(&cluster, &format!("{line} --keyspace={keyspace}"), CLOSED);
        }
    }
    assert_refused(&cluster, &format!("backup {folder}-meanwhile"), "keyspace t");
    let status = || String::from_utf8_lossy(&cluster.run(&[0], &["status"]).stderr).into_owned();
    wait_until!(status().contains("an import ends: keyspace default, keyspace t"), TIMEOUT, "{}", status());

    run(&cluster, "alarm disarm --reopen");
    run(&cluster, "put config new");
    run(&cluster, &format!("restore {folder} --only keyspace/t"));
    assert_eq!(run(&cluster, "get config --keyspace=t"), "config\nsaved\n");
    run(&cluster, "put config new --keyspace=t");
}
