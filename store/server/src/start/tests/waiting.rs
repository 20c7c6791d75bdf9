//! Tests that a member keeps working on a call for as long as the client waits for it, and no longer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::ApiError;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::Raw;
use quorate_kv::{AuthChange, Command, Principal, Put, Storage};

use super::{await_founding, config, free_ports, wait_until};
use crate::start::running::Node;
use quorate_config::Config;
use quorate_etcd_host::grpc;
use quorate_etcd_host::keyspace::KeyspaceReplica;
use quorate_node::replica::checkpoint::{checkpoint, has_unsaved_changes};
use quorate_node::replica::conditions::Deadline;

/// Starts a member with a short request timeout, so that the tests need not wait long.
fn single(directory: &tempfile::TempDir) -> Node {
    let config = Config {
        request_timeout: Duration::from_millis(1_300),
        election_timeout_ms: 100,
        heartbeat_interval_ms: 10,
        ..config(0, &free_ports(2), directory.path())
    };
    let node = Node::start(config).expect("a node");
    await_founding([&node]);
    node
}

const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a duration that is a little longer than the member's request timeout.
fn long(group: &KeyspaceReplica) -> Duration {
    group.node.request_timeout() + Duration::from_millis(300)
}

#[test]
fn a_change_is_unsaved_until_the_next_checkpoint() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = single(&directory);
    let group = node.first();
    let files = group.replica.files_lock.lock();
    let put = Command::Put(Put { key: "k".into(), ..Put::default() });
    let deadline = Deadline { at: tokio::time::Instant::now() + CLIENT_TIMEOUT, is_clients: true };
    node.node.runtime.block_on(group.propose_by(&Principal::Anonymous, &put, deadline)).expect("written");
    assert!(has_unsaved_changes(&group.replica));
    drop(files);
    wait_until("changes remain", || {
        checkpoint(&group.replica).is_ok() && !has_unsaved_changes(&group.replica)
    });
    node.shutdown();
}

#[test]
fn a_failed_checkpoint_stops_the_member_and_the_next_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = single(&directory);
    let replica = Arc::clone(&node.first().replica);
    // For a small state, redb is closed after each checkpoint. So the next checkpoint must reopen it, and
    // notices the damage that is done below.
    checkpoint(&replica).expect("a checkpoint");
    let files = replica.files_lock.lock();
    for file in std::fs::read_dir(&replica.files.directory).expect("a directory").flatten() {
        std::fs::write(file.path(), [0xff; 4096]).expect("written");
    }
    drop(files);
    assert!(checkpoint(&replica).is_err());
    assert!(replica.node.stop_signal.has_failed());
    assert!(checkpoint(&replica).is_err());
    node.shutdown();
}

#[test]
fn a_physical_compaction_is_awaited() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = single(&directory);
    let (group, runtime) = (&node.first(), &node.node.runtime);
    // Block the checkpoint task, which also advances compactions: hold the lock on the state's files, and
    // write enough to make a checkpoint due.
    let files = group.replica.files_lock.lock();
    for _ in 0..10 {
        let put = Put { key: "k".into(), value: vec![0; 1 << 20].into(), ..Put::default() };
        let deadline = Deadline { at: tokio::time::Instant::now() + CLIENT_TIMEOUT, is_clients: true };
        let put = Command::Put(put);
        runtime.block_on(group.propose_by(&Principal::Anonymous, &put, deadline)).expect("written");
    }
    std::thread::sleep(Duration::from_millis(500));
    let patient = Raw::new(grpc::routes(group)).with_timeout(CLIENT_TIMEOUT);
    let request = pb::CompactionRequest { revision: 5, physical: true };
    let compaction = runtime.spawn(patient.call(request));
    std::thread::sleep(long(group));
    assert!(!compaction.is_finished(), "{:?}", runtime.block_on(compaction));
    drop(files);
    let begun = Instant::now();
    runtime.block_on(compaction).expect("a task").expect("compacted");
    assert!(begun.elapsed() < Duration::from_secs(10), "it has waited for another entry");
    assert_eq!(group.state.read().meta().finished_compaction, 5);
    // The space of the removed records must be freed without any further write.
    while group.state.read().storage().size().in_use > 8 << 20 {
        assert!(begun.elapsed() < Duration::from_secs(10), "its space is not given back");
        std::thread::sleep(Duration::from_millis(10));
    }
    node.shutdown();
}

#[test]
fn a_login_waits_for_its_turn() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = single(&directory);
    let (group, runtime) = (&node.first(), &node.node.runtime);
    let change = |change| {
        let applied =
            runtime.block_on(group.propose_as_node(&Command::Auth(Box::new(change)))).expect("applied");
        applied.outcome.expect("changed");
    };
    let hash = runtime.block_on(group.authenticator.passwords.hash("root", "root".into())).expect("a hash");
    change(AuthChange::UserAdd { name: "root".into(), password: Some(hash) });
    change(AuthChange::UserGrantRole { user: "root".into(), role: "root".into() });
    change(AuthChange::Enable);
    // Take all of the semaphore's permits for hashing passwords, as other callers would.
    let other = || async {
        tokio::time::timeout(Duration::from_millis(50), group.authenticator.passwords.turns.wait("other"))
            .await
    };
    let turns: Vec<_> = std::iter::from_fn(|| runtime.block_on(other()).ok()).collect();
    let patient = Raw::new(grpc::routes(group)).with_timeout(CLIENT_TIMEOUT);
    let request = pb::AuthenticateRequest { name: "root".into(), password: "root".into() };
    let login = runtime.spawn(patient.call(request));
    std::thread::sleep(long(group));
    assert!(!turns.is_empty() && !login.is_finished());
    drop(turns);
    runtime.block_on(login).expect("a task").expect("a token");
    node.shutdown();
}

#[test]
fn a_wait_ends_with_its_condition_its_deadline_or_the_node() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = single(&directory);
    let (group, runtime) = (Arc::clone(&node.first()), &node.node.runtime);
    let wait_for = |revision: i64, timeout: Duration| {
        let group = Arc::clone(&group);
        let deadline = group.replica.deadline(Some(timeout));
        runtime.spawn(async move { group.wait_until(deadline, || group.revision() >= revision).await })
    };
    let revision = group.revision() + 1;
    let awaited = wait_for(revision, Duration::from_secs(4));
    let expired = wait_for(i64::MAX, Duration::from_millis(50));
    assert_eq!(runtime.block_on(expired).expect("a task"), Err(ApiError::DeadlineExceeded));
    assert!(!awaited.is_finished());
    runtime.block_on(group.propose_as_node(&Command::Put(Put::default()))).expect("written");
    assert_eq!(runtime.block_on(awaited).expect("a task"), Ok(()));
    let stopped = wait_for(i64::MAX, Duration::from_secs(4));
    group.replica.fail_requests();
    assert_eq!(runtime.block_on(stopped).expect("a task"), Err(ApiError::Stopped));
    node.shutdown();
}
