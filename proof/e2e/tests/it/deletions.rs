//! Tests the deletion of keyspaces that take part in transactions across keyspaces.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_api::proto::etcdserverpb::RequestOp;
use quorate_api::proto::etcdserverpb::request_op::Request as Op;
use quorate_api::proto::quorate::{TransactionCommitRequest, TransactionListRequest, TransactionPart};
use quorate_api::proto::v3electionpb::LeaderRequest;
use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use crate::common::run;

/// Starts a cluster in which deletions are final.
fn start(members: usize) -> Cluster {
    let cluster = crate::common::start(members);
    cluster.retry(&[0], &["trash", "retention", "off"], TIMEOUT);
    cluster
}

/// Returns a transaction that puts a key into each of the keyspaces.
pub fn puts(keyspaces: &[&str], key: &str, protocol: usize) -> TransactionCommitRequest {
    let part = |keyspace: &&str| TransactionPart {
        keyspace: (*keyspace).into(),
        success: vec![RequestOp { request: Some(Op::RequestPut(raw::put(key, ""))) }],
        ..Default::default()
    };
    TransactionCommitRequest {
        parts: keyspaces.iter().map(part).collect(),
        protocol: protocol as i32,
        outcome_only: true,
    }
}

/// Commits transactions until the keyspace `doomed` is deleted. Returns the keys of the acknowledged ones.
async fn write(member: Raw, round: usize, writer: usize, count: Arc<AtomicUsize>) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for number in 0..100_000 {
        let key = format!("{round}/{writer}/{number}");
        match member.call(puts(&["doomed", "a", "b"], &key, writer / 3)).await {
            Ok(_) => {
                acknowledged.push(key);
                count.fetch_add(1, Ordering::Relaxed);
            }
            Err(status) if status.code() == tonic::Code::NotFound => break,
            Err(_) => {}
        }
    }
    acknowledged
}

async fn doubts(cluster: &Cluster, at: usize) -> usize {
    cluster.raw(at).call(TransactionListRequest {}).await.expect("a list").transactions.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_for_which_a_transaction_waits_is_deleted_only_by_force() {
    let mut cluster = start(3);
    // The keyspace `down` has two replicas, so it loses its majority when the member m2 is down.
    for line in ["keyspace create up", "keyspace create down --replicas=2", "keyspace move down m0 m2"] {
        cluster.ok(0, &Vec::from_iter(line.split(' ')));
    }
    cluster.kill(2);
    cluster.await_write(&[0]);
    let is_in_doubt = async || {
        let member = cluster.raw(0).with_timeout(Duration::from_secs(1));
        assert!(member.call(puts(&["up", "default", "down"], "e/1", 0)).await.is_err());
        doubts(&cluster, 0).await >= 2
    };
    wait_until!(is_in_doubt().await, TIMEOUT, "no transaction is prepared");
    // If the transaction commits, its locked key `e/1` becomes the leader of the election `e`. So a request
    // for that leader must wait for the lock, as any read does.
    let member = cluster.raw(0).with_timeout(Duration::from_secs(1));
    let waited = member.call(LeaderRequest { name: "e".into() }).await.expect_err("the key is locked");
    assert!(!waited.message().contains("election: no leader"), "{waited}");
    for (name, why) in [("down", "start m2 first"), ("up", "unfinished transactions")] {
        let output = cluster.run(&[0], &["keyspace", "delete", name, "--command-timeout=30s"]);
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why),
            "{output:?}"
        );
    }
    cluster.ok(0, &["keyspace", "delete", "down", "--force", "--command-timeout=30s"]);
    wait_until!(doubts(&cluster, 0).await == 0, TIMEOUT, "transactions stay in doubt");
    assert_eq!(cluster.ok(0, &["get", "e/1"]), "");
    let is_refused = async || {
        let answer = cluster.raw(0).call(puts(&["up"], "k", 0)).await;
        answer.expect_err("it takes no transactions").message().contains("is being deleted")
    };
    wait_until!(is_refused().await, TIMEOUT, "a transaction is not told why it fails");
    cluster.retry(&[0], &["keyspace", "delete", "up"], TIMEOUT);
}

#[test]
fn a_deletion_that_has_waited_spares_a_new_keyspace_of_the_same_name() {
    let mut cluster = start(3);
    cluster.ok(0, &["keyspace", "create", "k", "--replicas=1"]);
    cluster.ok(0, &["keyspace", "move", "k", "m2"]);
    cluster.kill(2);
    cluster.await_write(&[0]);
    let endpoint = cluster.endpoint(0);
    let delete = || run(&["keyspace", "delete", "k", "--command-timeout=30s", "--endpoints", &endpoint]);
    std::thread::scope(|scope| {
        let first = scope.spawn(delete);
        // Each deletion waits three seconds for the unreachable keyspace. Start the second deletion a second
        // later, so that it is still waiting when the keyspace is created again.
        std::thread::sleep(Duration::from_secs(1));
        scope.spawn(delete);
        let said = first.join().expect("it has run").stderr;
        assert!(String::from_utf8_lossy(&said).contains("the change is made, but is not yet in effect"));
        cluster.ok(0, &["keyspace", "create", "k", "--command-timeout=30s"]);
    });
    cluster.ok(0, &["keyspace", "show", "k"]);
}

#[test]
fn a_forced_deletion_fails_while_the_keyspace_may_still_take_writes() {
    let mut cluster = crate::common::start(3);
    cluster.ok(0, &["keyspace", "create", "k", "--replicas=1"]);
    cluster.ok(0, &["keyspace", "move", "k", "m2"]);
    cluster.kill(2);
    cluster.await_write(&[0]);
    let output = cluster.run(&[0], &["keyspace", "delete", "k", "--force", "--command-timeout=30s"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("is not yet in effect for k"), "{output:?}");
    assert!(cluster.ok(0, &["trash", "list"]).contains("keyspace/k"));
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_deletion_under_load_leaves_no_key_locked_and_aborts_nothing_that_was_acknowledged() {
        let cluster = start(3);
        let ok = |line: &str| cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT);
        ok("keyspace create a");
        ok("keyspace create b");
        for round in 0..3 {
            ok("keyspace create doomed");
            let count = Arc::new(AtomicUsize::new(0));
            let member = |writer: usize| cluster.raw(writer % 3);
            let writers = Vec::from_iter(
                (0..9).map(|writer| tokio::spawn(write(member(writer), round, writer, Arc::clone(&count)))),
            );
            // Measure progress by acknowledgements. A range read would block while any of its keys is locked.
            wait_until!(count.load(Ordering::Relaxed) > 50, TIMEOUT, "nothing commits");
            ok("keyspace delete doomed --command-timeout=30s");
            let mut acknowledged = Vec::new();
            for writer in writers {
                acknowledged.extend(writer.await.expect("a writer"));
            }
            wait_until!(doubts(&cluster, 0).await == 0, TIMEOUT, "transactions stay in doubt");
            let [a, b] =
                ["a", "b"].map(|name| ok(&format!("get {round}/ --prefix --keys-only --keyspace={name}")));
            assert_eq!(a, b);
            assert!(
                !acknowledged.is_empty() && acknowledged.iter().all(|key| a.lines().any(|line| line == key))
            );
        }
    }
}
