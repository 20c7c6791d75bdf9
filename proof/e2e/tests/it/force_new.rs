//! `--force-new-cluster`: one member continues with its data, without the others.

use etcd_client::{GetOptions, PutOptions};
use quorate_api::proto::mvccpb::KeyValue;
use quorate_harness::{Cluster, TIMEOUT, raw, wait_until};

use crate::common::{copy, setup, start};

quorate_harness::under_each_protocol!(
    async the_last_member_goes_on_alone_with_all_its_data,
    a_crash_between_the_state_and_the_log_is_harmless
);

/// Returns the keys that begin with `k`, with their revisions and leases.
async fn keys(cluster: &Cluster, at: usize) -> Vec<KeyValue> {
    cluster.raw(at).call(raw::range("k", "l")).await.expect("the keys").kvs
}

async fn the_last_member_goes_on_alone_with_all_its_data(protocol: &str) {
    let setup = setup(3).protocol(protocol);
    let mut cluster = Cluster::start(setup);
    let mut client = cluster.client(0).await;
    let lease = client.lease_grant(1000, None).await.expect("a lease").id();
    for n in 0..100 {
        let options = PutOptions::new().with_lease(if n % 2 == 0 { lease } else { 0 });
        client.put(format!("k{n}"), n.to_string(), Some(options)).await.expect("put");
    }
    client.user_add("root", "secret", None).await.expect("a user");
    cluster.agree().await;
    let before = keys(&cluster, 0).await;
    // Kill all at once, so that the newest data is only in the log.
    (0..3).for_each(|at| cluster.kill(at));

    cluster.launch_with(2, &["--force-new-cluster"]);
    cluster.await_ready(2);
    for _ in 0..2 {
        assert_eq!(keys(&cluster, 2).await, before, "the data differs: {}", cluster.post_mortem());
        let mut client = cluster.client(2).await;
        assert_eq!(client.member_list().await.expect("members").members().len(), 1);
        assert_eq!(client.user_list().await.expect("users").users(), ["root"]);
        assert_eq!(client.leases().await.expect("leases").leases().len(), 1);
        client.put("more", "1", None).await.expect("it needs nobody for a write");
        let all = client.get("k", Some(GetOptions::new().with_prefix())).await.expect("get");
        assert_eq!(all.count(), 100);
        // Restart the member, this time without `--force-new-cluster`.
        cluster.kill(2);
        cluster.restart(2);
    }

    // A former member learns that it was removed, and does not disturb the new cluster.
    cluster.launch(0);
    assert_eq!(cluster.member_mut(0).ends().code(), Some(0), "{}", cluster.post_mortem());
    wait_until!(cluster.log(0).contains("removed"), TIMEOUT, "{}", cluster.post_mortem());
    cluster.client(2).await.put("last", "1", None).await.expect("put");
}

/// `--force-new-cluster` rewrites the member's state first and its log afterwards, so a crash can leave the
/// new state with the old log.
async fn a_crash_between_the_state_and_the_log_is_harmless(protocol: &str) {
    let setup = setup(3).protocol(protocol);
    let mut cluster = Cluster::start(setup);
    let mut client = cluster.client(0).await;
    for n in 0..20 {
        client.put(format!("k{n}"), "v", None).await.expect("put");
    }
    cluster.agree().await;
    let before = keys(&cluster, 0).await;
    (0..3).for_each(|at| cluster.kill(at));
    let (log, old) = (cluster.data_dir(1).join("wal"), cluster.home().join("old"));
    copy(&log, &old);
    for flags in [&["--force-new-cluster"][..], &["--force-new-cluster"], &[]] {
        cluster.launch_with(1, flags);
        cluster.await_ready(1);
        assert_eq!(keys(&cluster, 1).await, before, "{flags:?}: the data differs: {}", cluster.post_mortem());
        cluster.client(1).await.put("more", "1", None).await.expect("it needs nobody for a write");
        cluster.stop(1);
        std::fs::remove_dir_all(&log).expect("removed");
        copy(&old, &log);
        // A start that crashes so early has not recorded the flag.
        _ = std::fs::remove_file(cluster.data_dir(1).join("used-force-new-cluster"));
    }
}

#[test]
fn the_flag_is_refused_while_a_majority_runs() {
    let mut cluster = start(3);
    cluster.stop(2);
    cluster.retry(&[0], &["put", "k", "acknowledged"], TIMEOUT);
    cluster.launch_with(2, &["--force-new-cluster"]);
    cluster.member_mut(2).ends_with(1, &["a majority is left", "nothing has changed"]);
    cluster.restart(2);
    assert_eq!(cluster.retry(&[2], &["get", "k"], TIMEOUT), "k\nacknowledged\n");
}

#[test]
fn a_forgotten_flag_does_not_force_again() {
    let mut cluster = Cluster::found(setup(3), 1);
    cluster.ok(0, &["put", "k", "old"]);
    cluster.stop(0);
    cluster.launch_among(0, &[0], &["--force-new-cluster"]);
    cluster.await_ready(0);
    cluster.grow(1, 0, &[0, 1]);
    cluster.retry(&[0], &["member", "add", "m2", "--peer-urls", &cluster.peer_url(2)], TIMEOUT);
    cluster.launch_with(2, &["--initial-cluster-state=existing"]);
    cluster.await_ready(2);
    cluster.stop(0);
    cluster.retry(&[1], &["put", "k", "acknowledged"], TIMEOUT);
    (1..3).for_each(|at| cluster.kill(at));
    // A service manager tries again.
    for _ in 0..2 {
        cluster.launch_with(0, &["--force-new-cluster"]);
        cluster.member_mut(0).ends_with(1, &["the last start had it", "nothing has changed"]);
        cluster.bury(0);
    }
    cluster.start_all();
    assert_eq!(cluster.retry(&[0], &["get", "k"], TIMEOUT), "k\nacknowledged\n");

    (0..3).for_each(|at| cluster.kill(at));
    cluster.launch_with(0, &["--force-new-cluster"]);
    cluster.await_ready(0);
}

#[test]
fn keyspaces_that_the_member_has_go_on_with_it() {
    let mut cluster = start(3);

    cluster.ok(1, &["keyspace", "create", "everywhere"]);
    cluster.ok(1, &["put", "k", "v", "--keyspace", "everywhere"]);
    for (name, at) in [("here", 1), ("elsewhere", 2)] {
        cluster.ok(1, &["keyspace", "create", name, "--replicas", "1"]);
        cluster.ok(1, &["put", "k", name, "--keyspace", name]);
        cluster.ok(1, &["keyspace", "move", name, &cluster.id(at, 1)]);
    }
    (0..3).for_each(|at| cluster.kill(at));
    cluster.launch_with(1, &["--force-new-cluster"]);
    cluster.member_mut(1).ends_with(1, &["no replica of keyspace elsewhere", "--surviving-members=m1"]);
    cluster.bury(1);
    cluster.launch_with(1, &["--force-new-cluster", "--surviving-members=m1"]);
    cluster.await_ready(1);
    assert!(cluster.log(1).contains("it is lost"), "{}", cluster.post_mortem());
    for (name, value) in [("everywhere", "v"), ("here", "here")] {
        assert_eq!(cluster.ok(1, &["get", "k", "--print-value-only", "--keyspace", name]).trim(), value);
        cluster.ok(1, &["put", "k", "more", "--keyspace", name]);
    }
    assert!(cluster.ok(1, &["recover"]).contains("needs a backup: keyspace elsewhere"));
    cluster.ok(1, &["keyspace", "delete", "elsewhere"]);
    cluster.retry(&[1], &["status"], TIMEOUT);
}

/// As in etcd, a member without data ignores `--force-new-cluster`, and starts as its other flags say.
#[test]
fn a_new_member_ignores_the_flag_and_refuses_it_at_its_second_start() {
    let mut cluster = Cluster::start(setup(2).flag("--force-new-cluster"));
    let members = cluster.ok(0, &["member", "list"]);
    assert_eq!(members.matches("started").count(), 2, "{members}");
    (0..2).for_each(|at| cluster.kill(at));
    cluster.launch(0);
    cluster.member_mut(0).ends_with(1, &["the last start had it"]);
}
