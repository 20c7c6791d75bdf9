//! Tests `quorate follow` with real processes. The command moves the data from one cluster to another while
//! clients write, watch and keep leases alive. Some tests use a genuine etcd as the source or the target.
//! They look for it in `$ETCD_BIN` and on PATH. If there is none, they print a note and pass.

mod limits;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use etcd_client::{LeaseGrantOptions, PutOptions, Txn, TxnOp};
use quorate_api::proto::etcdserverpb::StatusResponse;
use quorate_harness::cluster::connect;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::follow::{self, Watcher};
use quorate_harness::{Cluster, Process, TIMEOUT, raw, wait_until};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::common::{free_ports, ok, quorate, refused, run, setup, start};

/// The environment variable that sets how many keys are written before the data first moves to another
/// cluster. With 50000 keys the test takes a minute.
const KEYS: &str = "QUORATE_TEST_MOVED_KEYS";

/// The longest time allowed between two acknowledged writes of one writer. It includes a margin for busy
/// machines.
const MAX_PAUSE: Duration = Duration::from_secs(5);

const WRITERS: usize = 4;

/// The lease that a client keeps alive through all moves of the data between clusters.
const KEPT: i64 = 7;

/// A writer's result: a map from the revision of each acknowledged put to its key, and the longest time
/// between two acknowledgements.
type Written = (BTreeMap<i64, String>, Duration);

/// Puts and deletes keys, one after the other, at the endpoint in `place`. Ends when `place` becomes empty.
async fn write(number: usize, mut place: watch::Receiver<String>) -> Written {
    let (mut written, mut pause, mut last) = (BTreeMap::new(), Duration::ZERO, Instant::now());
    for count in 0.. {
        let at = place.borrow_and_update().clone();
        if at.is_empty() {
            break;
        }
        let mut client = connect(&at).await;
        for step in 0.. {
            if place.has_changed().expect("the test goes on") {
                break;
            }
            let key = format!("w/{number}/{}", (count + step) % 50);
            let answer = if step % 10 == 9 {
                client
                    .delete(key.as_str(), None)
                    .await
                    .map(|answer| answer.header().map(|header| header.revision()))
            } else {
                let options = (step % 7 == 0).then(|| PutOptions::new().with_lease(KEPT));
                let put = client.put(key.as_str(), format!("{number} {count} {step}"), options).await;
                put.map(|answer| answer.header().map(|header| header.revision()))
            };
            match answer {
                Ok(revision) => {
                    // Deletions are not recorded, because a deletion that finds no key creates no revision.
                    if step % 10 != 9 {
                        written.insert(revision.expect("a header"), key);
                    }
                    pause = pause.max(last.elapsed());
                    last = Instant::now();
                }
                Err(error) => {
                    assert!(error.to_string().contains("corrupt cluster"), "{error}");
                    place.changed().await.expect("the test goes on");
                    break;
                }
            }
        }
    }
    (written, pause)
}

/// Keeps renewing the lease `KEPT` at the endpoint in `place`, until `place` becomes empty.
async fn keep_alive(mut place: watch::Receiver<String>) {
    loop {
        let at = place.borrow_and_update().clone();
        if at.is_empty() {
            return;
        }
        let mut client = connect(&at).await;
        while !place.has_changed().expect("the test goes on") {
            let (mut keeper, mut answers) = client.lease_keep_alive(KEPT).await.expect("a stream");
            keeper.keep_alive().await.expect("sent");
            let ttl = answers.message().await.expect("an answer").expect("an answer").ttl();
            assert_eq!(ttl, 5, "the lease is there, at {at}");
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
}

struct Clients {
    place: watch::Sender<String>,
    writers: Vec<JoinHandle<Written>>,
    keeper: JoinHandle<()>,
}

impl Clients {
    fn start(endpoint: &str) -> Clients {
        let place = watch::Sender::new(endpoint.to_owned());
        let writers = (0..WRITERS).map(|number| tokio::spawn(write(number, place.subscribe()))).collect();
        let keeper = tokio::spawn(keep_alive(place.subscribe()));
        Clients { place, writers, keeper }
    }

    /// Stops the clients. Returns all acknowledged puts, and the longest pause of any writer.
    async fn end(self) -> Written {
        self.place.send_replace(String::new());
        self.keeper.await.expect("the lease was always there");
        let mut all = (BTreeMap::new(), Duration::ZERO);
        for writer in self.writers {
            let (written, pause) = writer.await.expect("a writer");
            all.0.extend(written);
            all.1 = all.1.max(pause);
        }
        all
    }

    /// Runs `quorate follow --switch` while the clients work, and then redirects the clients from the
    /// endpoint `from` to the endpoint `to`. Asserts that both clusters have the same history up to the last
    /// revision of `from`.
    async fn go(&self, from: &str, to: &str) {
        let due = self.place.borrow().clone();
        assert_eq!(due, from);
        ok(&["follow", "--from", from, "--to", to, "--switch"]);
        self.place.send_replace(to.to_owned());
        let (_, revision, compacted) = raw::hash_kv(from, 0).await.expect("a hash");
        let [theirs, ours] = [raw::hash_kv(from, revision).await, raw::hash_kv(to, revision).await];
        let [theirs, ours] = [theirs, ours].map(|hash| hash.expect("a hash"));
        assert_eq!((theirs.0, compacted), (ours.0, ours.2), "revision {revision} of {from} and {to}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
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

/// Returns the ids of the leases.
async fn leases(endpoint: &str) -> Vec<i64> {
    let leases = connect(endpoint).await.leases().await.expect("leases");
    let mut ids: Vec<i64> = leases.leases().iter().map(|lease| lease.id()).collect();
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
    let mut old = start(1);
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
    old.stop(0);
    old.restart(0);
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
    assert_eq!(connect(&to).await.get("kept", None).await.expect("get").count(), 0);
    follower.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_come_along_is_said() {
    let cluster = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
    let from = cluster.endpoint(0);
    fill(&from, 100).await;
    let ports = free_ports(3);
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

    // Another client writes to the keyspace into which `quorate follow` copies.
    let shared = target(1);
    let follower = Follower::start(&from, &shared);
    connect(&shared).await.put("mine", "", None).await.expect("put");
    connect(&from).await.put("k", "", None).await.expect("put");
    follower.fails("somebody else writes to the target");

    // `quorate follow --switch` is refused because a user was added at the source. Then that user is added at
    // the target too.
    let to = target(2);
    Follower::start(&from, &to).stop();
    connect(&from).await.user_add("late", "secret", None).await.expect("a user");
    let said = switch(&to);
    assert!(said.contains("users or roles have changed"), "{said}");
    connect(&from).await.put("it is open", "", None).await.expect("put");
    connect(&to).await.user_add("late", "secret", None).await.expect("a user");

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
        moving.ends();
        moving.await_output();
        if !moving.said().contains("moved at revision") {
            ok(&["put", "key", "again", "--endpoints", &from]);
            return;
        }
        // `quorate follow --switch` ended before the interrupt, so the source is closed to writes. Reopen it,
        // and try again.
        refused(&["put", "key", "again", "--endpoints", &from], 1);
        ok(&["alarm", "disarm", "--endpoints", &from]);
    }
    panic!("no move was interrupted");
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn clients_move_from_etcd_to_a_cluster_to_a_keyspace_and_back() {
        let Some(binary) = etcd::find().into_iter().next() else { return };
        let keys = std::env::var(KEYS).map_or(2000, |keys| keys.parse().expect("a number"));
        let old = Etcd::start(&binary);
        fill(&old.endpoint(), keys).await;
        // Keep the leader stable, since an election would make writes fail. The writers tolerate only one
        // error: that the source is closed to writes.
        let cluster = Cluster::start(setup(3).with_stable_leader());
        let keyspace = free_ports(1);
        grant_kept(&old.endpoint()).await;
        let clients = Clients::start(&old.endpoint());
        let port = keyspace.to_string();
        cluster.ok(0, &["keyspace", "create", "t", "--port", &port]);
        let keyspace = format!("http://127.0.0.1:{keyspace}");

        // The watcher moves on to the next endpoint at each call of `cut`.
        let (first, second) = (old.endpoint(), cluster.endpoint(1));
        let places = vec![first.clone(), second.clone(), keyspace.clone()];
        let mut watcher = Watcher::start(&Handle::current(), places, 0, 1);
        clients.go(&first, &second).await;
        watcher.cut();
        clients.go(&second, &keyspace).await;
        watcher.cut();
        tokio::time::sleep(Duration::from_millis(500)).await;

        let saved = tempfile::NamedTempFile::new().expect("a file");
        raw::save_snapshot(&keyspace, "", saved.path()).await.expect("a snapshot");
        let back = Etcd::start_restored(&binary, Some(saved.path()));
        clients.go(&keyspace, &back.endpoint()).await;
        let (written, pause) = clients.end().await;
        let last = connect(&back.endpoint()).await.get("w", None).await.expect("get");
        let last = last.header().expect("a header").revision();

        // The events that the watcher has seen at all endpoints form one history.
        let stream = watcher.finish(1).await.expect("a watcher");
        let seen_until = follow::events(&stream).last().expect("some").revision as i64;
        let mut changes: Vec<(i64, Vec<u8>)> =
            follow::events(&stream).iter().map(|event| (event.revision as i64, event.key.to_vec())).collect();
        let mut client = connect(&back.endpoint()).await;
        let options = etcd_client::WatchOptions::new().with_all_keys().with_start_revision(seen_until + 1);
        let mut rest = client.watch("", Some(options)).await.expect("a watch");
        while changes.last().expect("some").0 < last {
            let response = rest.message().await.expect("a message").expect("a message");
            let of = |event: &etcd_client::Event| event.kv().map(|kv| (kv.mod_revision(), kv.key().to_vec()));
            changes.extend(response.events().iter().filter_map(of));
        }
        assert!(changes.is_sorted_by_key(|(revision, _)| *revision), "in order");
        let mut revisions: Vec<i64> = changes.iter().map(|(revision, _)| *revision).collect();
        revisions.dedup();
        assert!(revisions.into_iter().eq(2..=last), "each revision once");
        let changes: BTreeSet<(i64, Vec<u8>)> = changes.into_iter().collect();
        for (revision, key) in &written {
            let is_there = changes.contains(&(*revision, key.clone().into_bytes()));
            assert!(is_there, "{key} was acknowledged at revision {revision}");
        }
        let users = client.user_list().await.expect("users");
        assert_eq!(users.users(), ["u"]);
        println!("{} writes, {last} revisions, longest pause {pause:?}", written.len());
        assert!(pause < MAX_PAUSE, "{pause:?}");
    }
}
