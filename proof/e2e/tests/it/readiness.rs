//! A member that restarts or joins must not serve clients until it has caught up with everything that clients
//! may already have seen.
//!
//! Observer tasks keep opening new connections to a member, and check that the revision it reports never goes
//! backwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT};
use tokio::task::JoinHandle;
use tonic::Status;

use crate::common::setup;

const KILLS: usize = 50;

/// How long an observer waits for the first event of a new watch.
const EVENT_TIMEOUT: Duration = Duration::from_millis(10);

/// Tracks the highest revision that one member has shown to clients, for one keyspace.
struct Shown {
    endpoint: String,
    /// The keyspace's name; empty for the default keyspace.
    keyspace: &'static str,
    revision: AtomicI64,
    reads: AtomicUsize,
    watches: AtomicUsize,
    is_over: AtomicBool,
}

impl Shown {
    /// Begins to track a keyspace at a member. The member must never show a revision below `revision`.
    fn after(revision: i64, endpoint: String, keyspace: &'static str) -> Arc<Shown> {
        let (reads, watches) = Default::default();
        Arc::new(Shown {
            endpoint,
            keyspace,
            revision: revision.into(),
            reads,
            watches,
            is_over: false.into(),
        })
    }

    fn connect(&self) -> Raw {
        raw::at(&self.endpoint).with_keyspace(self.keyspace)
    }

    /// Records a revision that was shown to a client, and asserts that it is not below `before`, which the
    /// client had already seen.
    fn show(&self, before: i64, revision: i64, what: &str) {
        let keyspace = self.keyspace;
        assert!(revision >= before, "{what} of {keyspace:?} at revision {revision}, after {before}");
        self.revision.fetch_max(revision, Ordering::SeqCst);
    }

    /// Makes a serializable read over a new connection.
    async fn read(&self) -> Result<(), Status> {
        let before = self.revision.load(Ordering::SeqCst);
        let range = pb::RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        let answer = self.connect().call(range).await?;
        self.show(before, answer.header.expect("a header").revision, "a read");
        self.reads.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// Opens a watch from the current revision, over a new connection.
    async fn watch(&self) -> Result<(), Status> {
        let before = self.revision.load(Ordering::SeqCst);
        let all =
            pb::WatchCreateRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
        let mut answers = self.connect().converse(&raw::create(all)).await?;
        let created = answers.next().await?.and_then(|created| created.header).expect("a header").revision;
        self.show(before, created, "a watch");
        if let Ok(Ok(Some(response))) = tokio::time::timeout(EVENT_TIMEOUT, answers.next()).await {
            let first = response.events[0].kv.as_ref().expect("a key").mod_revision;
            assert!(first > created, "an event of revision {first} is new to a watch created at {created}");
        }
        self.watches.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    async fn put(&self, client: &Raw) -> Result<(), Status> {
        let before = self.revision.load(Ordering::SeqCst);
        let answer = client.call(raw::put("k", "v")).await?;
        self.show(before, answer.header.expect("a header").revision, "a put");
        Ok(())
    }

    /// Starts readers, watchers and a writer, which run until the observation ends.
    fn observe(self: &Arc<Self>) -> Vec<JoinHandle<()>> {
        let mut observers = Vec::new();
        for turn in 0..4 {
            let shown = Arc::clone(self);
            observers.push(tokio::spawn(async move {
                while !shown.is_over.load(Ordering::SeqCst) {
                    // Ignore errors: they only mean that the member is not running.
                    let _ = if turn % 2 == 0 { shown.read().await } else { shown.watch().await };
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            }));
        }
        let shown = Arc::clone(self);
        observers.push(tokio::spawn(async move {
            let client = shown.connect();
            while !shown.is_over.load(Ordering::SeqCst) {
                if shown.put(&client).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            }
        }));
        observers
    }

    /// Waits until `count` more reads and `count` more watches have been served.
    async fn goes_on(&self, count: usize) {
        let begun = Instant::now();
        for counted in [&self.reads, &self.watches] {
            let before = counted.load(Ordering::SeqCst);
            while counted.load(Ordering::SeqCst) < before + count {
                assert!(begun.elapsed() < TIMEOUT, "nobody is served any more");
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        }
    }
}

/// Stops the tasks that observe the members' revisions, and fails if one of them has failed.
async fn end(shown: &[Arc<Shown>], observers: Vec<JoinHandle<()>>) {
    shown.iter().for_each(|shown| shown.is_over.store(true, Ordering::SeqCst));
    for observer in observers {
        observer.await.expect("nothing was seen out of order");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joins_serves_nobody_before_it_has_the_state() {
    let mut cluster = Cluster::found(setup(2), 1);
    let client = cluster.raw(0);
    let mut revision = 0;
    for number in 0..100 {
        let value = vec![b'v'; 1 << 20].into();
        let put = pb::PutRequest { key: format!("large/{number}").into(), value, ..Default::default() };
        let answer = client.call(put).await.expect("a put");
        revision = answer.header.expect("a header").revision;
    }
    let shown = [Shown::after(revision, cluster.endpoint(1), "")];
    let observers = shown[0].observe();
    cluster.grow(1, 0, &[0, 1]);
    shown[0].goes_on(3).await;
    end(&shown, observers).await;
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_member_that_is_killed_and_started_again_shows_nothing_older_than_before() {
        let mut cluster =
            Cluster::start(setup(1).flag("--election-timeout=100").flag("--heartbeat-interval=10"));
        cluster.ok(0, &["keyspace", "create", "tenant"]);
        let shown = ["", "tenant"].map(|keyspace| Shown::after(1, cluster.endpoint(0), keyspace));
        let observers: Vec<_> = shown.iter().flat_map(Shown::observe).collect();
        for _ in 0..KILLS {
            shown[0].goes_on(3).await;
            shown[1].goes_on(3).await;
            cluster.kill(0);
            cluster.launch_among(0, &[0], &[]);
        }
        shown[0].goes_on(3).await;
        end(&shown, observers).await;
    }
}
