//! Moves clients from etcd to a cluster, on into a keyspace, and back to etcd, while they write and watch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use etcd_client::PutOptions;
use quorate_harness::cluster::connect;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::follow::{self, Watcher};
use quorate_harness::{Cluster, Process, raw};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{KEPT, MAX_AHEAD, assert_moved, fill, grant_kept, keep_alive, revision};
use crate::common::{free_ports, quorate, setup};

/// The environment variable that sets how many keys are written before the data first moves to another
/// cluster. With 50000 keys the test takes a minute.
const KEYS: &str = "QUORATE_TEST_MOVED_KEYS";

/// The longest time allowed from a writer's first attempt until it is acknowledged. It includes a margin for
/// busy machines.
const MAX_PAUSE: Duration = Duration::from_secs(5);

const WRITERS: usize = 4;

/// The number of revisions that writers may create at the start of a move, wherever the target is.
const BURST: i64 = 1000;

/// A writer's result: a map from the revision of each acknowledged put to its key, and the longest wait
/// for an acknowledgement.
type Written = (BTreeMap<i64, String>, Duration);

/// Puts and deletes keys, one after the other, at the endpoint in `place`. Ends when `place` becomes empty.
/// Waits while its last revision is not below `limit`.
async fn write(
    number: usize,
    mut place: watch::Receiver<String>,
    mut limit: watch::Receiver<i64>,
) -> Written {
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
                    let revision = revision.expect("a header");
                    // Deletions are not recorded, because a deletion that finds no key creates no revision.
                    if step % 10 != 9 {
                        written.insert(revision, key);
                    }
                    pause = pause.max(last.elapsed());
                    limit.wait_for(|limit| revision < *limit).await.expect("the test goes on");
                    last = Instant::now();
                }
                Err(error) => {
                    assert_moved(&error, &place);
                    place.changed().await.expect("the test goes on");
                    break;
                }
            }
        }
    }
    (written, pause)
}

struct Clients {
    place: watch::Sender<String>,
    /// The revision at which the writers wait.
    limit: watch::Sender<i64>,
    writers: Vec<JoinHandle<Written>>,
    keeper: JoinHandle<()>,
}

impl Clients {
    fn start(endpoint: &str) -> Clients {
        let place = watch::Sender::new(endpoint.to_owned());
        let limit = watch::Sender::new(i64::MAX);
        let start = |number| tokio::spawn(write(number, place.subscribe(), limit.subscribe()));
        let writers = (0..WRITERS).map(start).collect();
        let keeper = tokio::spawn(keep_alive(place.subscribe()));
        Clients { place, limit, writers, keeper }
    }

    /// Lets the writers create [`BURST`] more revisions at the source.
    async fn allow_burst(&self, source: &str) {
        self.limit.send_replace(revision(source).await + BURST);
    }

    /// Raises the writers' limit as the target advances, until the task is aborted.
    fn pace_by(&self, target: &str) -> JoinHandle<()> {
        let limit = self.limit.clone();
        let target = target.to_owned();
        tokio::spawn(async move {
            loop {
                let allowed = revision(&target).await + MAX_AHEAD;
                limit.send_modify(|limit| *limit = allowed.max(*limit));
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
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
    /// revision of `from`. `etcd` is the source, if that must be stopped.
    async fn go(&self, from: &str, to: &str, etcd: Option<Etcd>) {
        let due = self.place.borrow().clone();
        assert_eq!(due, from);
        self.allow_burst(from).await;
        let pacing = self.pace_by(to);
        let mut moving = Process::start(quorate().args(["follow", "--from", from, "--to", to, "--switch"]));
        moving.says(if etcd.is_some() { "Stop etcd now" } else { "moved at revision" });
        pacing.abort();
        self.place.send_replace(to.to_owned());
        let (_, revision, compacted) = raw::hash_kv(from, 0).await.expect("a hash");
        let [theirs, ours] = [raw::hash_kv(from, revision).await, raw::hash_kv(to, revision).await];
        drop(etcd);
        moving.ends_with(0, &["moved at revision"]);
        self.place.send_replace(to.to_owned());
        self.limit.send_replace(i64::MAX);
        let [theirs, ours] = [theirs, ours].map(|hash| hash.expect("a hash"));
        assert_eq!((theirs.0, compacted), (ours.0, ours.2), "revision {revision} of {from} and {to}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Returns the revision and the key of each change in these revisions.
async fn watch_range(endpoint: &str, revisions: RangeInclusive<i64>) -> Vec<(i64, Vec<u8>)> {
    let options = etcd_client::WatchOptions::new().with_all_keys().with_start_revision(*revisions.start());
    let mut client = connect(endpoint).await;
    let mut stream = client.watch("", Some(options)).await.expect("a watch");
    let mut changes: Vec<(i64, Vec<u8>)> = Vec::new();
    while changes.last().map_or(revisions.start() - 1, |change| change.0) < *revisions.end() {
        let response = stream.message().await.expect("a message").expect("a message");
        let of = |event: &etcd_client::Event| event.kv().map(|kv| (kv.mod_revision(), kv.key().to_vec()));
        changes.extend(response.events().iter().filter_map(of));
    }
    changes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn clients_move_from_etcd_to_a_cluster_to_a_keyspace_and_back() {
    let Some(binary) = etcd::find().into_iter().next() else { return };
    let keys = std::env::var(KEYS).map_or(2000, |keys| keys.parse().expect("a number"));
    let old = Etcd::start(&binary);
    fill(&old.endpoint(), keys).await;
    // That release can be left only without users.
    if old.version.starts_with("3.4") {
        connect(&old.endpoint()).await.user_delete("u").await.expect("a user");
    }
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
    clients.go(&first, &second, Some(old)).await;
    watcher.cut();
    clients.go(&second, &keyspace, None).await;
    watcher.cut();
    tokio::time::sleep(Duration::from_millis(500)).await;

    clients.allow_burst(&keyspace).await;
    let saved = tempfile::NamedTempFile::new().expect("a file");
    raw::save_snapshot(&keyspace, "", saved.path()).await.expect("a snapshot");
    let back = Etcd::start_restored(&binary, Some(saved.path()));
    clients.go(&keyspace, &back.endpoint(), None).await;
    let (written, pause) = clients.end().await;
    let last = connect(&back.endpoint()).await.get("w", None).await.expect("get");
    let last = last.header().expect("a header").revision();

    // The events that the watcher has seen at all endpoints form one history.
    let stream = watcher.finish(1).await.expect("a watcher");
    let seen_until = follow::events(&stream).last().expect("some").revision as i64;
    let mut changes: Vec<(i64, Vec<u8>)> =
        follow::events(&stream).iter().map(|event| (event.revision as i64, event.key.to_vec())).collect();
    changes.extend(watch_range(&back.endpoint(), seen_until + 1..=last).await);
    assert!(changes.is_sorted_by_key(|(revision, _)| *revision), "in order");
    let mut revisions: Vec<i64> = changes.iter().map(|(revision, _)| *revision).collect();
    revisions.dedup();
    assert!(revisions.into_iter().eq(2..=last), "each revision once");
    let changes: BTreeSet<(i64, Vec<u8>)> = changes.into_iter().collect();
    for (revision, key) in &written {
        let is_there = changes.contains(&(*revision, key.clone().into_bytes()));
        assert!(is_there, "{key} was acknowledged at revision {revision}");
    }
    let users = connect(&back.endpoint()).await.user_list().await.expect("users");
    assert_eq!(users.users(), ["u"]);
    println!("{} writes, {last} revisions, longest pause {pause:?}", written.len());
    assert!(pause < MAX_PAUSE, "{pause:?}");
}
