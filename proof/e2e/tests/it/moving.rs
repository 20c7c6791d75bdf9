//! Tests `quorate follow` with real processes. The command moves the data from one cluster to another while
//! clients write, watch and keep leases alive. Some tests use a genuine etcd as the source or the target.
//! They look for it in `$ETCD_BIN` and on PATH. If there is none, they print a note and pass.

mod busy;
mod closed;
mod limits;
mod long;
mod refusals;
mod silent;
mod target;

use std::time::{Duration, Instant};

use etcd_client::{GetOptions, LeaseGrantOptions, PutOptions, Txn, TxnOp};
use quorate_api::proto::etcdserverpb::{LeaseLeasesRequest, StatusResponse};
use quorate_harness::cluster::connect;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::{Cluster, Process, TIMEOUT, raw, wait_until};
use tokio::sync::watch;

use crate::common::{free_ports, ok, quorate, refused, run, setup, start};

/// The number of revisions by which writers may be ahead of the target. Writers without any limit can be
/// faster than the target, which then never catches up.
const MAX_AHEAD: i64 = 200;

/// The lease that a client keeps alive through all moves of the data between clusters.
const KEPT: i64 = 7;

/// Keeps renewing the lease `KEPT` at the endpoint in `place`, until `place` becomes empty.
async fn keep_alive(mut place: watch::Receiver<String>) {
    loop {
        let at = place.borrow_and_update().clone();
        if at.is_empty() {
            return;
        }
        let mut client = connect(&at).await;
        while !place.has_changed().expect("the test goes on") {
            let renew = async {
                let (mut keeper, mut answers) = client.lease_keep_alive(KEPT).await?;
                keeper.keep_alive().await.expect("sent");
                answers.message().await
            };
            match renew.await {
                Ok(answer) => assert_eq!(answer.expect("an answer").ttl(), 5, "the lease is there, at {at}"),
                Err(error) => assert_moved(&error, &place),
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
}

/// Asserts that a cluster is closed, or that the client was sent away from it before it stopped.
fn assert_moved(error: &etcd_client::Error, place: &watch::Receiver<String>) {
    let has_left = place.has_changed().expect("the test goes on");
    assert!(has_left || error.to_string().contains("corrupt cluster"), "{error}");
}

/// Grants the lease [`KEPT`]. It expires in five seconds, so [`keep_alive`] must be started right away.
async fn grant_kept(endpoint: &str) {
    let options = LeaseGrantOptions::new().with_id(KEPT);
    connect(endpoint).await.lease_grant(5, Some(options)).await.expect("a lease");
}

/// Writes keys in several revisions, a role, a user, and a lease without keys.
async fn fill(endpoint: &str, keys: usize) {
    let mut client = connect(endpoint).await;
    client.lease_grant(600, Some(LeaseGrantOptions::new().with_id(8))).await.expect("a lease");
    for first in (0..keys).step_by(100) {
        let put = |number| TxnOp::put(format!("k/{number:06}"), format!("value {number}"), None);
        client
            .txn(Txn::new().and_then((first..first + 100).map(put).collect::<Vec<_>>()))
            .await
            .expect("txn");
    }
    client.role_add("r").await.expect("a role");
    client.user_add("u", "secret", None).await.expect("a user");
}

/// A `quorate follow` process without `--switch`, which runs until it is stopped.
struct Follower(Process);

impl Follower {
    fn start(from: &str, to: &str) -> Follower {
        let mut process = Process::start(quorate().args(["follow", "--from", from, "--to", to]));
        process.says("has caught up with the source");
        Follower(process)
    }

    fn stop(mut self) {
        self.0.signal(rustix::process::Signal::TERM);
        self.0.says("the same command goes on from there");
        assert!(self.0.ends().success(), "{}", self.0.everything());
    }

    /// Asserts that the command exits by itself with this message.
    fn fails(mut self, why: &str) {
        self.0.says(why);
        assert_eq!(self.0.ends().code(), Some(1), "{}", self.0.everything());
    }
}

/// Waits until both clusters have the same history.
async fn level(from: &str, to: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let [theirs, ours] = [raw::hash_kv(from, 0).await, raw::hash_kv(to, 0).await];
        if theirs.is_some() && theirs.map(|hash| (hash.0, hash.1)) == ours.map(|hash| (hash.0, hash.1)) {
            return;
        }
        assert!(Instant::now() < deadline, "{theirs:?} {ours:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the revision of a member, or 0 if it does not answer.
async fn revision(endpoint: &str) -> i64 {
    raw::status(endpoint).await.and_then(|status| status.header).map_or(0, |header| header.revision)
}

/// Returns the ids of the leases.
async fn leases(endpoint: &str) -> Vec<i64> {
    let forced = raw::at(endpoint).with(quorate_api::metadata::FORCE, "true");
    let leases = forced.call(LeaseLeasesRequest {}).await.expect("leases").leases;
    let mut ids: Vec<i64> = leases.iter().map(|lease| lease.id).collect();
    ids.sort_unstable();
    ids
}

/// Makes changes that are hard to copy: revisions with many operations, a very large value, and lease changes
/// that create no revision.
async fn unusual_changes(endpoint: &str) {
    let mut client = connect(endpoint).await;
    // The keys are so long that one request cannot list them all.
    let key = |number: usize| format!("many/{number:05}{}", "x".repeat(600));
    let put = |number: usize| TxnOp::put(key(number), "x", None);
    for first in (0..3000).step_by(100) {
        client
            .txn(Txn::new().and_then((first..first + 100).map(put).collect::<Vec<_>>()))
            .await
            .expect("txn");
    }
    // Make three kinds of deletion: of many keys in one revision; of two keys in one transaction, with a put
    // between them; and of a key that was put in the previous revision.
    client.put("many/000500", "stays", Some(PutOptions::new().with_lease(8))).await.expect("put");
    let prefix = || Some(etcd_client::DeleteOptions::new().with_range("many/1"));
    client.delete("many/00100", prefix()).await.expect("delete");
    let both = [TxnOp::delete(key(1), None), TxnOp::put("many/x", "", None), TxnOp::delete(key(2), None)];
    client.txn(Txn::new().and_then(both)).await.expect("txn");
    client.put("short", "", None).await.expect("put");
    client.delete("short", None).await.expect("delete");
    client.put("large", vec![b'x'; (3 << 19) - 200], None).await.expect("put");
    client.put("large", "", None).await.expect("put");
    // When a lease ends, its keys are deleted.
    client.lease_grant(600, Some(LeaseGrantOptions::new().with_id(9))).await.expect("a lease");
    for key in ["z", "a", "m"] {
        client.put(key, "", Some(PutOptions::new().with_lease(9))).await.expect("put");
    }
    client.lease_revoke(9).await.expect("revoked");
    client.lease_grant(600, Some(LeaseGrantOptions::new().with_id(10))).await.expect("a lease");
    client.lease_revoke(10).await.expect("revoked");
    client.lease_grant(600, Some(LeaseGrantOptions::new().with_id(11))).await.expect("a lease");
}

/// While changes are copied, `quorate follow` is restarted and a member of the target cluster is killed. Then
/// the test switches to the target, and back to the source.
#[tokio::test(flavor = "multi_thread")]
async fn every_change_comes_along_and_back() {
    let old = start(1);
    let mut new = start(3);
    let (from, to) = (old.endpoint(0), new.endpoint(0));
    fill(&from, 500).await;
    let follower = Follower::start(&from, &to);
    unusual_changes(&from).await;
    level(&from, &to).await;
    assert_eq!(leases(&from).await, [8, 11]);
    follower.stop();

    let follower = Follower::start(&from, &new.endpoints().join(","));
    connect(&from).await.put("before", "", None).await.expect("put");
    new.kill(0);
    connect(&from).await.put("meanwhile", "", None).await.expect("put");
    level(&from, &new.endpoint(1)).await;
    new.restart(0);
    follower.stop();

    let said = run(&["follow", "--from", &from, "--to", &to, "--switch"]);
    assert!(said.status.success(), "{said:?}");
    assert_eq!(leases(&to).await, [8, 11]);
    let closed = connect(&from).await.delete("many/", None).await.expect_err("it is closed").to_string();
    assert!(closed.contains("corrupt cluster"), "{closed}");
    connect(&to).await.put("new", "", None).await.expect("put");
    ok(&["follow", "--from", &to, "--to", &from, "--switch"]);
    level(&to, &from).await;
    connect(&from).await.put("it goes on", "", None).await.expect("put");
}

/// A client keeps renewing the lease at the source cluster of `quorate follow`, so the lease must not expire
/// at the target either.
#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_kept_alive_does_not_expire_at_the_target() {
    let [old, new] = [0, 1].map(|_| start(1));
    let (from, to) = (old.endpoint(0), new.endpoint(0));
    fill(&from, 100).await;
    grant_kept(&from).await;
    connect(&from).await.put("kept", "", Some(PutOptions::new().with_lease(KEPT))).await.expect("put");
    let place = watch::Sender::new(from.clone());
    let keeper = tokio::spawn(keep_alive(place.subscribe()));
    let follower = Follower::start(&from, &to);
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(leases(&to).await, [KEPT, 8]);
    // Once the client stops renewing the lease, it expires in both clusters, and its key is deleted.
    place.send_replace(String::new());
    keeper.await.expect("it was there");
    wait_until!(leases(&to).await == [8], Duration::from_secs(20), "the lease is still at the target");
    level(&from, &to).await;
    let stale = Some(GetOptions::new().with_serializable());
    assert_eq!(connect(&to).await.get("kept", stale).await.expect("get").count(), 0);
    follower.stop();
}

/// A client may have renewed its lease just before the source was closed.
#[test]
fn leases_are_renewed_once_more_when_the_clients_move() {
    let [old, new] = [0, 1].map(|_| start(1));
    old.ok(0, &["lease", "grant", "600"]);
    old.ok(0, &["put", "k", "v"]);
    ok(&["follow", "--from", &old.endpoint(0), "--to", &new.endpoint(0), "--switch"]);
    let metrics = quorate_harness::cluster::metrics(&new.endpoint(0)).expect("metrics");
    // The first renewal follows the load of the snapshot.
    assert!(metrics.contains("etcd_debugging_lease_renewed_total 2\n"), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_granted_again_does_not_expire_too_early_at_the_target() {
    let [old, new] = [0, 1].map(|_| start(1));
    let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
    let mut source = connect(&from).await;
    let with_id = || Some(LeaseGrantOptions::new().with_id(9));
    source.lease_grant(300, with_id()).await.expect("a lease");
    source.put("k", "", None).await.expect("put");
    Follower::start(&from, &to).stop();
    source.lease_revoke(9).await.expect("revoked");
    source.lease_grant(600, with_id()).await.expect("a lease");
    source.put("k", "", Some(PutOptions::new().with_lease(9))).await.expect("put");
    let switch = ["follow", "--from", &from, "--to", &to, "--switch"];
    let said = refused(&switch, 1);
    assert!(said.contains("600 s at the source, but of 300 s at the target"), "{said}");

    // The source is open. Without keys, the lease can be replaced.
    source.put("k", "", None).await.expect("put");
    ok(&switch);
    let lease = connect(&to).await.lease_time_to_live(9, None).await.expect("a lease");
    assert_eq!(lease.granted_ttl(), 600);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_move_although_the_first_endpoint_of_the_source_hangs() {
    let old = Cluster::start(setup(3).with_stable_leader());
    let new = start(1);
    let to = new.endpoint(0);
    let leader = old.leader().await;
    let hung = (leader + 1) % 3;
    let serving = old.endpoint(leader);
    let from = format!("{},{serving}", old.endpoint(hung));
    grant_kept(&serving).await;
    let place = watch::Sender::new(serving.clone());
    let keeper = tokio::spawn(keep_alive(place.subscribe()));
    connect(&serving).await.put("kept", "", Some(PutOptions::new().with_lease(KEPT))).await.expect("put");
    old.hang(hung, true);
    ok(&["follow", "--from", &from, "--to", &to, "--switch"]);
    assert_eq!(connect(&to).await.get("kept", None).await.expect("get").count(), 1);
    place.send_replace(String::new());
    keeper.await.expect("the lease was always there");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_come_along_is_said() {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
    let from = cluster.endpoint(0);
    fill(&from, 100).await;
    let ports = free_ports(2);
    let target = |number: u16| {
        let port = ports + number;
        let (name, port) = (format!("t{number}"), port.to_string());
        ok(&["keyspace", "create", &name, "--port", &port, "--endpoints", &from]);
        let url = format!("http://127.0.0.1:{port}");
        wait_until!(run(&["get", "k", "--endpoints", &url]).status.success(), TIMEOUT, "{url} is not served");
        url
    };
    let switch = |to: &str| refused(&["follow", "--from", &from, "--to", to, "--switch"], 1);

    // `quorate follow --switch` from a cluster to itself is refused, and the source accepts writes
    // afterwards.
    let said = switch(&from);
    assert!(said.contains("the same cluster"), "{said}");
    connect(&from).await.put("k", "", None).await.expect("put");

    // `quorate follow` refuses a target keyspace whose history differs from the source's.
    let other = target(0);
    connect(&other).await.put("k/000001", "", None).await.expect("put");
    let said = switch(&other);
    assert!(said.contains("another history") && said.contains("k/0000"), "{said}");

    // `quorate follow --switch` is refused because a user was added at the source.
    let to = target(1);
    Follower::start(&from, &to).stop();
    connect(&from).await.user_add("late", "secret", None).await.expect("a user");
    let said = switch(&to);
    assert!(said.contains("users or roles have changed"), "{said}");
    connect(&from).await.put("it is open", "", None).await.expect("put");

    // The source has compacted changes that the target lacks.
    let last = connect(&from).await.put("compacted", "", None).await.expect("put");
    let last = last.header().expect("a header").revision();
    connect(&from).await.compact(last, None).await.expect("compacted");
    let said = switch(&to);
    assert!(said.contains("must be filled again"), "{said}");
}

/// Tests `quorate follow` with a source and a target that both require authentication. Also tests that an
/// empty etcd is refused as the target, with advice on what to do.
#[tokio::test(flavor = "multi_thread")]
async fn users_come_along_and_an_empty_etcd_is_explained() {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
    let (from, port) = (cluster.endpoint(0), free_ports(1));
    let user = ["--user", "root:secret"];
    let source = ["--endpoints", &from];
    ok(&["keyspace", "create", "t", "--port", &port.to_string(), "--endpoints", &from]);
    ok(&[&["put", "k", "v"], &source[..]].concat());
    ok(&[&["user", "add", "root:secret"], &source[..]].concat());
    ok(&[&["auth", "enable"], &source[..]].concat());
    let to = format!("http://127.0.0.1:{port}");
    let nobody = refused(&["follow", "--from", &from, "--to", &to, "--switch"], 1);
    assert!(nobody.contains("user name is empty"), "{nobody}");
    let users = ["--from-user", "root:secret", "--to-user", "root:secret"];
    ok(&[&["follow", "--from", &from, "--to", &to, "--switch"], &users[..]].concat());
    assert_eq!(ok(&[&["get", "k", "--endpoints", &to], &user[..]].concat()), "k\nv\n");
    refused(&["get", "k", "--endpoints", &to], 1);
    let Some(binary) = etcd::find().into_iter().next() else { return };
    let etcd = Etcd::start(&binary);
    let words = ["follow", "--user", "root:secret", "--from", &from, "--to", &etcd.endpoint()];
    let said = refused(&words, 1);
    assert!(said.contains("etcdutl snapshot restore"), "{said}");
}

/// After Ctrl-C in the middle of `quorate follow --switch`, the source cluster accepts writes again, so its
/// clients can go on using it.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_move_opens_the_source_again() {
    let (source, target) = (start(1), start(1));
    let (from, to) = (source.endpoint(0), target.endpoint(0));
    ok(&["put", "key", "value", "--endpoints", &from]);
    for _ in 0..20 {
        let words = ["follow", "--from", &from, "--to", &to, "--switch"];
        let mut moving = Process::start(quorate().args(words));
        let is_closed = |status: StatusResponse| status.errors.iter().any(|error| error.contains("CORRUPT"));
        while moving.ended().is_none() && !raw::status(&from).await.is_some_and(is_closed) {}
        if moving.ended().is_none() {
            moving.signal(rustix::process::Signal::INT);
        }
        let status = moving.ends();
        moving.await_output();
        if !moving.said().contains("moved at revision") {
            assert!(!status.success(), "a script would redirect the clients");
            ok(&["put", "key", "again", "--endpoints", &from]);
            return;
        }
        // `quorate follow --switch` ended before the interrupt, so the source is closed to writes. Reopen it,
        // and try again.
        refused(&["put", "key", "again", "--endpoints", &from], 1);
        ok(&["alarm", "disarm", "--reopen", "--keep-history", "--endpoints", &from]);
    }
    panic!("no move was interrupted");
}
