//! Helpers for the tests of the object store. They start a cluster with a bucket, send requests to the
//! members in turn, and kill and restart one member after another.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_harness::s3::{Client, Failure, List};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_protocol::Random;
use serde_json::Value;

use super::packs::{self, Key};
use crate::common::setup;

pub const BUCKET: &str = "bucket";

/// The size of the largest object that is stored inline, in its metadata record and not in blocks.
pub const INLINE_BYTES: usize = 8 << 10;
pub const BLOCK_BYTES: usize = 1 << 20;

/// The size of each object, by key. [`content`] computes an object's bytes from its key and size.
pub type Objects = BTreeMap<String, usize>;

pub fn scaled<T>(small: T, full: T) -> T {
    if std::env::var_os("QUORATE_TEST_FULL_SIZE").is_some() { full } else { small }
}

/// Returns `size` bytes of deterministic test data for the object `key`. The data differs between keys, and
/// between consecutive blocks of one object.
pub fn content(key: &str, size: usize) -> Vec<u8> {
    // The bytes repeat with this period. It is a prime, so that consecutive blocks begin at different points
    // of the pattern.
    const PERIOD_WORDS: usize = 251;
    let mut random = Random::new(quorate_checker::digest(key.as_bytes()));
    let period: Vec<u8> = (0..PERIOD_WORDS).flat_map(|_| random.next_u64().to_le_bytes()).collect();
    let mut bytes = period.repeat(size.div_ceil(period.len()));
    bytes.truncate(size);
    bytes
}

/// Returns `count` objects of one small block each.
pub fn small_blobs(prefix: &str, count: usize) -> Objects {
    (0..count).map(|number| (format!("{prefix}{number:05}"), INLINE_BYTES + 1 + number % 100)).collect()
}

pub fn block_count(objects: &Objects) -> usize {
    objects.values().filter(|size| **size > INLINE_BYTES).map(|size| size.div_ceil(BLOCK_BYTES)).sum()
}

/// An S3 client that sends its requests to the members in turn (round-robin).
pub struct Roaming {
    clients: Vec<Client>,
    turn: usize,
    successes: Arc<AtomicUsize>,
}

impl Roaming {
    pub fn once<T>(&mut self, request: impl FnOnce(&mut Client) -> Result<T, Failure>) -> Result<T, Failure> {
        self.turn = (self.turn + 1) % self.clients.len();
        let result = request(&mut self.clients[self.turn]);
        match &result {
            Ok(_) => _ = self.successes.fetch_add(1, Ordering::SeqCst),
            Err(failure) if failure.is_transient() => std::thread::sleep(Duration::from_millis(5)),
            Err(_) => {}
        }
        result
    }

    /// Repeats a request until it succeeds. Panics at a failure that is not transient, or after `TIMEOUT`.
    pub fn retry<T>(&mut self, mut request: impl FnMut(&mut Client) -> Result<T, Failure>) -> T {
        let begun = Instant::now();
        loop {
            match self.once(&mut request) {
                Ok(answer) => return answer,
                Err(failure) => assert!(failure.is_transient() && begun.elapsed() < TIMEOUT, "{failure}"),
            }
        }
    }
}

/// A cluster with a bucket. If a test fails, dropping it prints the members' last log lines.
pub struct Store {
    pub cluster: Cluster,
}

impl Store {
    pub fn start(protocol: &str) -> Store {
        Store::of(Cluster::start(Store::setup(3, protocol)))
    }

    /// Returns the setup of a cluster with S3. For `raft` it sets no protocol, so that
    /// `QUORATE_TEST_PROTOCOL` can choose another.
    pub fn setup(members: usize, protocol: &str) -> Setup {
        let setup = setup(members).with_s3();
        if protocol == "raft" { setup } else { setup.protocol(protocol) }
    }

    /// Wraps a running cluster, after creating the tests' S3 access key and [`BUCKET`] in it.
    pub fn of(cluster: Cluster) -> Store {
        let store = Store { cluster };
        store.cluster.create_s3_key(0);
        store.create_bucket(BUCKET);
        store
    }

    pub fn create_bucket(&self, name: &str) {
        self.roaming(0).retry(|client| match client.create_bucket(name) {
            // The bucket exists already, so an earlier attempt has succeeded.
            Err(failure) if failure.status() == Some(409) => Ok(()),
            result => result,
        });
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.cluster.len()).filter(|at| self.cluster.runs(*at))
    }

    /// Returns a client that rotates among the members that are running now.
    pub fn roaming(&self, turn: usize) -> Roaming {
        let clients = self.running().map(|at| self.cluster.s3(at)).collect();
        Roaming { clients, turn, successes: Arc::default() }
    }

    pub fn fill(&self, bucket: &str, objects: &Objects) {
        const WRITERS: usize = 8;
        std::thread::scope(|scope| {
            for writer in 0..WRITERS {
                let mut roaming = self.roaming(writer);
                scope.spawn(move || {
                    for (key, size) in objects.iter().skip(writer).step_by(WRITERS) {
                        roaming.retry(|client| client.put(bucket, key, &content(key, *size)));
                    }
                });
            }
        });
    }

    /// Asserts that member `at` lists exactly these objects, and that a GET of each succeeds there without a
    /// retry.
    pub fn verify(&self, at: usize, bucket: &str, objects: &Objects) {
        let mut member = Roaming { clients: vec![self.cluster.s3(at)], ..self.roaming(0) };
        let listed = member.retry(|client| client.list_all(bucket, List::default()));
        assert_eq!(
            Vec::from_iter(listed.iter().map(|(key, _)| key)),
            Vec::from_iter(objects.keys()),
            "m{at}"
        );
        for (key, size) in objects {
            let read = member.once(|client| client.get(bucket, key));
            let read = read.unwrap_or_else(|failure| panic!("{key} at m{at}: {failure}"));
            assert!(read.is_some_and(|read| read.body == content(key, *size)), "{key} is wrong at m{at}");
        }
    }

    pub fn files_dir(&self, at: usize) -> PathBuf {
        self.cluster.data_dir(at).join("files")
    }

    /// Returns the keys of the blocks on a member's disk, in ascending order.
    pub fn blocks(&self, at: usize) -> Vec<Key> {
        packs::blocks(&self.files_dir(at)).into_iter().map(|block| block.key).collect()
    }

    /// Waits until a member's disk has exactly these blocks. Returns how long that took.
    pub fn await_blocks(&self, at: usize, blocks: &[Key]) -> Duration {
        let begun = Instant::now();
        wait_until!(
            self.blocks(at) == blocks,
            TIMEOUT,
            "m{at} has {} of {}",
            self.blocks(at).len(),
            blocks.len()
        );
        begun.elapsed()
    }

    /// Waits until all three members have the same blocks, at least `count` of them. Returns these blocks.
    pub fn await_copies(&self, count: usize) -> Vec<Key> {
        wait_until!(self.blocks(0).len() >= count, TIMEOUT, "{} of {count} blocks", self.blocks(0).len());
        let blocks = self.blocks(0);
        (1..3).for_each(|at| _ = self.await_blocks(at, &blocks));
        blocks
    }

    /// Returns the output of `quorate files status`.
    pub fn status(&self, at: usize) -> Value {
        let shown = self.cluster.retry(&[at], &["files", "status", "-w", "json"], TIMEOUT);
        serde_json::from_str(&shown).expect("JSON")
    }

    /// Returns a member's row in the output of `quorate files status`.
    pub fn report(&self, at: usize) -> Value {
        let status = self.status(at);
        let rows = status["members"].as_array().expect("a list");
        rows.iter().find(|row| row["name"] == format!("m{at}")).expect("a row").clone()
    }

    /// Runs `work` in several threads, and kills and restarts the members in turn until all threads have
    /// returned. `work` gets its thread's number, a client, and a flag that is set once every member has been
    /// killed. Requests must succeed while a member is down, and again after it is back.
    pub fn under_kills<T: Send>(
        &mut self,
        threads: usize,
        work: impl Fn(usize, Roaming, &AtomicBool) -> T + Sync,
    ) -> Vec<T> {
        let (is_enough, work, successes) = (&AtomicBool::new(false), &work, Arc::new(AtomicUsize::new(0)));
        std::thread::scope(|scope| {
            let _also_after_a_panic = SetOnDrop(is_enough);
            let spawn = |number| {
                let roaming = Roaming { successes: successes.clone(), ..self.roaming(number) };
                scope.spawn(move || work(number, roaming, is_enough))
            };
            let workers: Vec<_> = (0..threads).map(spawn).collect();
            // Waits for `least_ms` or longer, until more requests succeed. Returns false if all threads have
            // ended.
            let let_work = |least_ms: u64| {
                let (end, before) =
                    (Instant::now() + Duration::from_millis(least_ms), successes.load(Ordering::SeqCst));
                let has_progress =
                    || successes.load(Ordering::SeqCst) > before + 3 * threads && Instant::now() > end;
                let is_done = || workers.iter().all(|worker| worker.is_finished());
                wait_until!(has_progress() || is_done(), TIMEOUT, "no request succeeds");
                !is_done()
            };
            let mut kills = 0;
            while let_work(scaled(300, 7_000)) {
                let at = kills % self.cluster.len();
                assert_eq!(self.cluster.member_mut(at).ended(), None, "m{at} has ended by itself");
                self.cluster.kill(at);
                kills += 1;
                let_work(scaled(300, 3_000));
                self.cluster.restart(at);
                is_enough.store(kills >= scaled(1, 2) * self.cluster.len(), Ordering::SeqCst);
            }
            println!("{kills} kills");
            workers.into_iter().map(|worker| worker.join().expect("it succeeds")).collect()
        })
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.cluster.post_mortem());
        }
    }
}

/// Sets a flag when it is dropped. So the threads that watch the flag end even if a panic leaves the scope.
pub struct SetOnDrop<'a>(pub &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}
