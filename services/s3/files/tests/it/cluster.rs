//! A test cluster. Its members share a single copy of each bucket's state, but each member has its own clock.
//! An operation that need not wait completes immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn, ready};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use quorate_files::{
    Answer, BlockId, Call, Command, Error, FreeSpace, Host, Info, MemberState, ObjectStore, Options, Outcome,
    Query, Request, Severity, Task,
};
use quorate_group::Now;
use quorate_kv::{Directory, DirectoryChange, DirectoryEntry, GroupKind, Member, Members};

use crate::common::{Bucket, START_MS};

#[derive(Default)]
pub struct World {
    pub level: u32,
    pub elapsed_ms: u64,
    /// How far each member's clock is ahead.
    pub ahead_ms: BTreeMap<u64, i64>,
    pub down: BTreeSet<u64>,
    /// Members that are connected but never answer.
    pub hanging: BTreeSet<u64>,
    pub buckets: BTreeMap<u32, Bucket>,
    /// Commands that are applied just before a member's next command. They simulate changes that happen after
    /// the member has prepared its command.
    pub overtaking: Vec<Command>,
    /// The number of requests between members.
    pub calls: usize,
    /// The number of queries that buckets have received. Each is linearizable, so it would wake a real group.
    pub queries: usize,
    /// If true, every change of the directory fails.
    pub is_directory_stuck: bool,
    pub log: Vec<String>,
    directory: BTreeMap<String, DirectoryEntry>,
    shared: BTreeMap<u64, Arc<Mutex<MemberState>>>,
}

impl World {
    fn replicas(&self, bucket: u32) -> Vec<u64> {
        self.directory.values().filter(|group| group.id == bucket).flat_map(|group| group.serving()).collect()
    }
}

/// A cluster whose members have ids from 1 on.
#[derive(Clone)]
pub struct Cluster(Arc<Mutex<World>>);

impl Cluster {
    /// Creates a cluster with a member for each clock offset in `ahead_ms`, and the bucket `b` on all
    /// members.
    pub fn new(ahead_ms: &[i64]) -> Self {
        let ahead_ms: BTreeMap<u64, i64> = (1..).zip(ahead_ms.iter().copied()).collect();
        let replicas: Vec<u64> = ahead_ms.keys().copied().collect();
        let cluster = Cluster(Arc::new(Mutex::new(World { level: 6, ahead_ms, ..World::default() })));
        cluster.add_bucket("b", &replicas);
        cluster
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap()
    }

    /// Adds a bucket, and returns its id.
    pub fn add_bucket(&self, name: &str, replicas: &[u64]) -> u32 {
        let mut world = self.world();
        let id = world.buckets.len() as u32 + 2;
        world.buckets.insert(id, Bucket::new());
        let group = DirectoryEntry { id, replicas: replicas.into(), ..DirectoryEntry::default() };
        world.directory.insert(GroupKind::Bucket.name(name), group);
        id
    }

    pub fn member(&self, id: u64) -> ObjectStore {
        let shared = self.world().shared.entry(id).or_default().clone();
        ObjectStore::new(Arc::new(Process { cluster: self.clone(), id, shared }), Options::default())
    }

    /// Runs a future to completion. Time passes while it waits.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = std::pin::pin!(future);
        for _ in 0..10_000 {
            match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(value) => return value,
                Poll::Pending => self.world().elapsed_ms += 10,
            }
        }
        panic!("it does not end");
    }

    /// Runs a member's background tasks for a time.
    pub fn run_tasks(&self, member: u64, ms: u64) {
        let (mut tasks, until) = (self.member(member).tasks(), self.world().elapsed_ms + ms);
        self.run(poll_fn(|context| {
            assert!(tasks.iter_mut().all(|task| task.as_mut().poll(context).is_pending()));
            if self.world().elapsed_ms < until { Poll::Pending } else { Poll::Ready(()) }
        }));
    }

    /// Executes a command on the bucket `b`, through a member.
    pub fn execute(&self, member: u64, command: Command) -> Result<Outcome, Error> {
        self.run(async { self.member(member).bucket("b").await?.execute(command).await })
    }

    /// Queries the bucket `b`.
    pub fn query(&self, query: Query) -> Result<Answer, Error> {
        self.world().buckets[&2].query(query)
    }
}

struct Process {
    cluster: Cluster,
    id: u64,
    shared: Arc<Mutex<MemberState>>,
}

fn at_once<T: Send + 'static>(value: T) -> Task<'static, T> {
    Box::pin(ready(value))
}

impl Host for Process {
    fn member(&self) -> u64 {
        self.id
    }
    fn members(&self) -> Arc<Members> {
        let member = |id: &u64| Member { id: *id, ..Member::default() };
        Members::founding(self.cluster.world().ahead_ms.keys().map(member)).into()
    }
    fn directory(&self) -> Arc<Directory> {
        let world = self.cluster.world();
        let last_id = world.buckets.len() as u32 + 1;
        Directory::from_parts(last_id, world.directory.clone(), BTreeMap::new()).unwrap().into()
    }
    fn confirm_directory(&self) -> Task<'_, Result<(), Error>> {
        at_once(Ok(()))
    }
    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), Error>> {
        let DirectoryChange::Remove { id } = change else { panic!("{change:?}") };
        if self.cluster.world().is_directory_stuck {
            return at_once(Err(Error::Unavailable));
        }
        self.cluster.world().directory.retain(|_, group| group.id != id);
        at_once(Ok(()))
    }
    fn level(&self) -> u32 {
        self.cluster.world().level
    }
    fn write_quorum(&self) -> u32 {
        0
    }
    fn leads(&self, group: u32) -> bool {
        self.directory().iter().any(|(_, bucket)| bucket.id == group && bucket.replicas[0] == self.id)
    }
    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>> {
        let mut world = self.cluster.world();
        world.queries += 1;
        let replicas = world.replicas(bucket);
        // In this mock, a bucket with replicas on all members answers even if most members are down. So a
        // test can read the bucket while too few members are up to cross-check their clocks.
        let is_stuck = replicas.len() < world.ahead_ms.len()
            && 2 * replicas.iter().filter(|member| world.down.contains(member)).count() > replicas.len();
        if is_stuck { Box::pin(pending()) } else { at_once(world.buckets[&bucket].query(query)) }
    }
    fn local_info(&self, bucket: u32) -> Option<Info> {
        let world = self.cluster.world();
        match world.buckets[&bucket].query(Query::Info) {
            Ok(Answer::Info(info)) if world.replicas(bucket).contains(&self.id) => Some(info),
            _ => None,
        }
    }
    fn execute(&self, bucket: u32, command: Command) -> Task<'_, Result<Outcome, Error>> {
        self.execute_at(bucket, command, self.now().wall_us / 1000)
    }
    fn execute_at(&self, bucket: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        let mut world = self.cluster.world();
        let (overtaking, now_ms) = (std::mem::take(&mut world.overtaking), START_MS + world.elapsed_ms);
        let bucket = world.buckets.get_mut(&bucket).unwrap();
        overtaking.into_iter().for_each(|command| drop(bucket.apply_at(command, now_ms).unwrap()));
        at_once(bucket.apply_at(command, time_ms))
    }
    fn is_connected(&self, member: u64) -> bool {
        !self.cluster.world().down.contains(&member)
    }
    fn call(&self, member: u64, request: Request) -> Call {
        self.cluster.world().calls += 1;
        let is_for_blocks = matches!(request, Request::Repair | Request::Report);
        if is_for_blocks || !self.is_connected(member) {
            return at_once(Err(Error::Unavailable));
        }
        if self.cluster.world().hanging.contains(&member) {
            return Box::pin(pending());
        }
        assert!(self.level() >= 6 || matches!(request, Request::Query { .. }), "{request:?}");
        let files = self.cluster.member(member);
        Box::pin(async move { files.serve(request).await })
    }
    fn write_block(&self, _: BlockId, _: Bytes) -> Task<'_, Result<(), Error>> {
        at_once(Err(Error::Unavailable))
    }
    fn read_block(&self, _: BlockId, _: u32, _: u32) -> Task<'_, Result<Bytes, Error>> {
        at_once(Err(Error::NotHere))
    }
    fn remove_blocks(&self, _: Vec<BlockId>) -> Task<'_, Result<(), Error>> {
        at_once(Ok(()))
    }
    fn has_block(&self, _: BlockId) -> bool {
        false
    }
    fn blocks(&self, _: BlockId, _: usize) -> Vec<BlockId> {
        Vec::new()
    }
    fn usage(&self) -> (u64, u64) {
        (0, 0)
    }
    fn room(&self) -> FreeSpace {
        FreeSpace { for_records: true, for_blocks: true }
    }
    fn log(&self, _: Severity, message: std::fmt::Arguments<'_>) {
        self.cluster.world().log.push(message.to_string());
    }
    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        let (cluster, until) = (self.cluster.clone(), self.cluster.world().elapsed_ms + ms);
        Box::pin(poll_fn(
            move |_| {
                if cluster.world().elapsed_ms < until { Poll::Pending } else { Poll::Ready(()) }
            },
        ))
    }
    fn now(&self) -> Now {
        let world = self.cluster.world();
        let wall_ms = (START_MS + world.elapsed_ms).saturating_add_signed(world.ahead_ms[&self.id]);
        Now { monotonic_ms: world.elapsed_ms, wall_us: wall_ms * 1000 }
    }
    fn nonce(&self) -> u64 {
        0
    }
    fn with_shared(&self, change: &mut dyn FnMut(&mut MemberState)) {
        change(&mut self.shared.lock().unwrap());
    }
}
