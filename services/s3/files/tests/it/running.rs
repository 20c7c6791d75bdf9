//! A test cluster that runs its members' background tasks in one thread and in virtual time. Instead of
//! running consensus, the members share one copy of each group's state. Their disks are in-memory maps.
//!
//! The simulator checks that nothing is lost under random faults. The scripted tests on this cluster instead
//! check the cost of one specific fault, and how that fault is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn, ready};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use quorate_files::*;
use quorate_group::{FIRST_GROUP, Now};
use quorate_kv::{self as kv, Directory, DirectoryChange, Member, Members, MemoryStorage, Principal, State};

/// Every task is polled this often.
const STEP_MS: u64 = 5;

/// The time after which an unanswered call fails.
const CALL_TIMEOUT_MS: u64 = 12_000;

/// Tasks, each with the id of the member that runs it.
type Tasks = Vec<(u64, Task<'static, ()>)>;

pub const OPTIONS: Options = Options {
    inline_bytes: 0,
    block_bytes: 4,
    read_blocks: 1,
    volumes: 4,
    sweep_ms: 30_000,
    repair_ms: 20_000,
    expiry_ms: 1 << 40,
    scrub_ms: 1 << 40,
};

/// The state that outlives a member's process, and the member's faults.
#[derive(Default)]
pub struct Machine {
    pub files: Option<ObjectStore>,
    pub blocks: BTreeMap<BlockId, Bytes>,
    pub in_doubt: BTreeSet<BlockId>,
    /// Blocks that fail their checksum when they are read.
    pub damaged: BTreeSet<BlockId>,
    pub scrub: Option<ScrubPosition>,
    pub log: String,
    pub reads: Vec<BlockId>,
    /// The member's process is frozen.
    pub hangs: bool,
    /// If set, the member sees this directory until it confirms the current one.
    pub stale_directory: Option<Arc<Directory>>,
    pub is_full: bool,
    pub has_unlisted: bool,
    pub disk_failure: Option<String>,
    /// The member's replicas of buckets refuse all requests.
    pub has_withdrawn: bool,
    /// Lookups and reads fail until this time.
    pub index_rebuilt_ms: u64,
    pub fails_reads: bool,
    pub fails_writes: bool,
    pub stalls_writes: bool,
}

pub struct World {
    pub now_ms: u64,
    pub level: u32,
    pub machines: BTreeMap<u64, Machine>,
    /// The ids of the buckets that do not answer, as if they had lost their majority.
    pub silent: BTreeSet<u32>,
    /// The number of queries that buckets have received. Each is linearizable, so it would wake a real group.
    pub queries: u64,
    /// How long the answer to a query takes.
    pub query_ms: u64,
    pub fails_directory: bool,
    pub heartbeats: u64,
    /// If set, `Command::Close` removes the bucket from the directory and fails with `OutcomeUnknown`. This
    /// simulates another member that removes the closed bucket before the replica has answered.
    pub overtakes_close: bool,
    /// If set, the next command fails with `OutcomeUnknown`, and takes effect this many milliseconds later.
    pub late_ms: Option<u64>,
    first: State<MemoryStorage>,
    pub buckets: BTreeMap<u32, State<MemoryStorage>>,
    spawned: Tasks,
    nonces: u64,
}

#[derive(Clone)]
pub struct Cluster {
    world: Arc<Mutex<World>>,
    tasks: Arc<Mutex<Tasks>>,
    options: Options,
}

impl Cluster {
    /// Starts members with ids from 1 on, and creates the bucket `b`.
    pub fn start(members: u64, options: Options) -> Cluster {
        let member = |id: u64| Member { id, name: format!("m{id}"), ..Member::default() };
        let mut first = State::found(MemoryStorage::default(), (1..=members).map(member), Bytes::new());
        first.execute_by(&Principal::Node, 0, &kv::Command::Level(6));
        let machines = (1..=members).map(|id| (id, Machine::default())).collect();
        let (silent, buckets, spawned) = Default::default();
        let world = World {
            now_ms: 0,
            level: 6,
            machines,
            silent,
            queries: 0,
            query_ms: 0,
            fails_directory: false,
            heartbeats: 0,
            overtakes_close: false,
            late_ms: None,
            first,
            buckets,
            spawned,
            nonces: 0,
        };
        let cluster = Cluster { world: Arc::new(Mutex::new(world)), tasks: Arc::default(), options };
        (1..=members).for_each(|id| cluster.restart(id));
        cluster.run(cluster.files(1).create_bucket("b")).expect("a bucket");
        cluster.pass(2_000);
        cluster
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().expect("no panic")
    }

    pub fn machine<T>(&self, id: u64, act: impl FnOnce(&mut Machine) -> T) -> T {
        act(self.world().machines.get_mut(&id).expect("a member"))
    }

    pub fn files(&self, id: u64) -> ObjectStore {
        self.machine(id, |machine| machine.files.clone()).expect("it runs")
    }

    pub fn kill(&self, id: u64) {
        self.machine(id, |machine| machine.files = None);
        self.world().spawned.retain(|(of, _)| *of != id);
        self.tasks.lock().expect("no panic").retain(|(of, _)| *of != id);
    }

    pub fn restart(&self, id: u64) {
        self.kill(id);
        let files = ObjectStore::new(
            Arc::new(Process { cluster: self.clone(), id, shared: Mutex::default() }),
            self.options,
        );
        self.world().spawned.extend(files.tasks().into_iter().map(|task| (id, task)));
        self.machine(id, |machine| machine.files = Some(files));
    }

    pub fn directory(&self) -> Arc<Directory> {
        self.world().first.meta().directory.clone().unwrap_or_default()
    }

    pub fn commit(&self, command: kv::Command) {
        self.world().first.execute_by(&Principal::Node, 0, &command).outcome.expect("it is taken");
        let running: Vec<ObjectStore> =
            self.world().machines.values().filter_map(|it| it.files.clone()).collect();
        running.iter().for_each(ObjectStore::on_directory);
    }

    pub fn pass(&self, ms: u64) {
        self.run(self.sleep(ms));
    }

    /// Runs the members' tasks until `future` has completed.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let (mut future, context) = (std::pin::pin!(future), &mut Context::from_waker(Waker::noop()));
        for _ in 0..600_000 / STEP_MS {
            if let Poll::Ready(result) = future.as_mut().poll(context) {
                return result;
            }
            let mut tasks = self.tasks.lock().expect("no panic");
            tasks.append(&mut self.world().spawned);
            tasks.retain_mut(|(id, task)| {
                self.machine(*id, |machine| machine.hangs) || task.as_mut().poll(context).is_pending()
            });
            self.world().now_ms += STEP_MS;
        }
        panic!("it has not ended in ten minutes")
    }

    /// Stores the blocks of an object, and returns the operation that commits it.
    pub async fn upload(&self, at: u64, key: &str, data: &[u8]) -> Result<(Bucket, Operation), Error> {
        let mut writer = self.files(at).bucket("b").await?.writer(0);
        writer.write(data).await?;
        let (bucket, content) = writer.finish().await?;
        let object = NewObject { etag: "e".into(), attributes: Attributes::default(), content };
        Ok((bucket, Operation::Put { key: key.into(), object, condition: Condition::Always }))
    }

    /// Writes an object, and returns how long that took.
    pub fn put(&self, at: u64, key: &str, data: &[u8]) -> Result<u64, Error> {
        let begun = self.world().now_ms;
        let (mut bucket, put) = self.run(self.upload(at, key, data))?;
        self.run(bucket.change(put))?;
        Ok(self.world().now_ms - begun)
    }

    pub fn download(&self, at: u64, key: &str) -> Download {
        let mut bucket = self.run(self.files(at).bucket("b")).expect("a bucket");
        let object = self.run(bucket.object(key, None)).expect("an object");
        bucket.download(&object.content, 0..u64::MAX)
    }

    pub fn get(&self, at: u64, key: &str) -> Result<Vec<u8>, Error> {
        let (mut download, mut data) = (self.download(at, key), Vec::new());
        while let Some(bytes) = self.run(download.next())? {
            data.extend(bytes);
        }
        Ok(data)
    }

    pub fn block_count(&self, id: u64) -> usize {
        self.machine(id, |machine| machine.blocks.len())
    }

    pub fn has_logged(&self, id: u64, text: &str) -> bool {
        self.machine(id, |machine| machine.log.contains(text))
    }

    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        let (cluster, end) = (self.clone(), self.world().now_ms + ms);
        Box::pin(poll_fn(
            move |_| if cluster.world().now_ms >= end { Poll::Ready(()) } else { Poll::Pending },
        ))
    }
}

struct Process {
    cluster: Cluster,
    id: u64,
    shared: Mutex<MemberState>,
}

impl Process {
    fn own<T>(&self, act: impl FnOnce(&mut Machine) -> T) -> T {
        self.cluster.machine(self.id, act)
    }

    fn in_bucket<T: Send + 'static>(
        &self,
        id: u32,
        act: impl FnOnce(&mut State<MemoryStorage>) -> Result<T, Error>,
    ) -> Task<'_, Result<T, Error>> {
        if self.own(|machine| machine.has_withdrawn) {
            return Box::pin(ready(Err(Error::NotHere)));
        }
        let mut world = self.cluster.world();
        let is_silent = world.silent.contains(&id);
        let state = world.buckets.entry(id).or_insert_with(|| State::restore(MemoryStorage::default()));
        Box::pin(ready(if is_silent { Err(Error::Unavailable) } else { act(state) }))
    }
}

impl Host for Process {
    fn member(&self) -> u64 {
        self.id
    }
    fn members(&self) -> Arc<Members> {
        self.cluster.world().first.meta().members.clone()
    }
    fn directory(&self) -> Arc<Directory> {
        self.own(|machine| machine.stale_directory.clone()).unwrap_or_else(|| self.cluster.directory())
    }
    fn confirm_directory(&self) -> Task<'_, Result<(), Error>> {
        if self.cluster.world().fails_directory {
            return Box::pin(ready(Err(Error::Unavailable)));
        }
        self.own(|machine| machine.stale_directory = None);
        Box::pin(ready(Ok(())))
    }
    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), Error>> {
        self.cluster.commit(kv::Command::Keyspace(change));
        Box::pin(ready(Ok(())))
    }
    fn level(&self) -> u32 {
        self.cluster.world().level
    }
    fn write_quorum(&self) -> u32 {
        0
    }
    /// No member leads a bucket, so a bucket is swept only when a test starts the sweep.
    fn leads(&self, group: u32) -> bool {
        group == FIRST_GROUP && self.id == 1
    }
    fn query(&self, id: u32, query: Query) -> Task<'_, Result<Answer, Error>> {
        self.cluster.world().queries += 1;
        let answer = self.in_bucket(id, |state| bucket::query(state, &query));
        let query_ms = self.cluster.world().query_ms;
        let delay = self.cluster.sleep(query_ms);
        Box::pin(async {
            delay.await;
            answer.await
        })
    }
    fn execute(&self, id: u32, command: Command) -> Task<'_, Result<Outcome, Error>> {
        if command == Command::Close && self.cluster.world().overtakes_close {
            self.cluster.commit(kv::Command::Keyspace(DirectoryChange::Remove { id }));
            return Box::pin(ready(Err(Error::OutcomeUnknown)));
        }
        let late_ms = self.cluster.world().late_ms.take();
        if let Some(ms) = late_ms {
            let cluster = self.cluster.clone();
            let delay = self.cluster.sleep(ms);
            let apply = async move {
                delay.await;
                bucket::apply(cluster.world().buckets.get_mut(&id).expect("a bucket"), 1, 1, command)
                    .expect("applied");
            };
            self.cluster.world().spawned.push((self.id, Box::pin(apply)));
            return Box::pin(ready(Err(Error::OutcomeUnknown)));
        }
        self.in_bucket(id, |state| bucket::apply(state, 1, 1, command))
    }
    fn local_changes(&self, id: u32) -> Option<u64> {
        match bucket::query(self.cluster.world().buckets.get(&id)?, &Query::Changes) {
            Ok(Answer::Changes { changes, .. }) => Some(changes),
            _ => None,
        }
    }
    fn is_connected(&self, member: u64) -> bool {
        self.cluster.machine(member, |machine| machine.files.is_some())
    }
    fn call(&self, member: u64, request: Request) -> Call {
        self.cluster.world().heartbeats += u64::from(matches!(request, Request::Heartbeat { .. }));
        let Some(files) = self.cluster.machine(member, |machine| machine.files.clone()) else {
            return Box::pin(ready(Err(Error::Unavailable)));
        };
        let (reply, mut timeout) = (Arc::new(Mutex::new(None)), self.cluster.sleep(CALL_TIMEOUT_MS));
        let sender = reply.clone();
        let serve = async move {
            let result = files.serve(request).await;
            *sender.lock().expect("no panic") = Some(result);
        };
        self.cluster.world().spawned.push((member, Box::pin(serve)));
        Box::pin(poll_fn(move |context| match reply.lock().expect("no panic").take() {
            Some(result) => Poll::Ready(result),
            None => timeout.as_mut().poll(context).map(|()| Err(Error::OutcomeUnknown)),
        }))
    }
    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        self.own(|machine| -> Task<'_, _> {
            match machine {
                Machine { stalls_writes: true, .. } => Box::pin(pending()),
                Machine { is_full: true, .. } => Box::pin(ready(Err(Error::Full))),
                Machine { fails_writes: true, .. } => Box::pin(ready(Err(Error::Unavailable))),
                _ => {
                    machine.blocks.insert(block, data);
                    machine.in_doubt.remove(&block);
                    machine.damaged.remove(&block);
                    Box::pin(ready(Ok(())))
                }
            }
        })
    }
    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>> {
        if self.is_index_damaged() {
            return Box::pin(ready(Err(Error::Damaged)));
        }
        Box::pin(ready(self.own(|machine| {
            let data = machine.blocks.get(&block).ok_or(Error::NotHere)?;
            machine.reads.push(block);
            if machine.fails_reads {
                machine.in_doubt.insert(block);
                return Err(Error::Unavailable);
            }
            if machine.damaged.contains(&block) {
                machine.in_doubt.insert(block);
                return Err(Error::Damaged);
            }
            Ok(data.iter().copied().skip(offset as usize).take(length as usize).collect())
        })))
    }
    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>> {
        self.own(|machine| machine.blocks.retain(|block, _| !blocks.contains(block)));
        Box::pin(ready(Ok(())))
    }
    fn has_block(&self, block: BlockId) -> bool {
        self.own(|machine| machine.blocks.contains_key(&block) && !machine.in_doubt.contains(&block))
    }
    fn try_has_block(&self, block: BlockId) -> Result<bool, Error> {
        if self.is_index_damaged() { Err(Error::IndexDamaged) } else { Ok(self.has_block(block)) }
    }
    fn is_index_damaged(&self) -> bool {
        let now_ms = self.cluster.world().now_ms;
        self.own(|machine| now_ms < machine.index_rebuilt_ms)
    }
    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        self.own(|machine| machine.blocks.range(from..).map(|(block, _)| *block).take(limit).collect())
    }
    fn usage(&self) -> (u64, u64) {
        (self.cluster.block_count(self.id) as u64, 0)
    }
    fn room(&self) -> FreeSpace {
        self.own(|machine| FreeSpace { for_records: !machine.is_full, for_blocks: !machine.is_full })
    }
    fn disk(&self) -> DiskState {
        self.own(|it| DiskState {
            failure: it.disk_failure.clone(),
            used_bytes: 0,
            has_unlisted: it.has_unlisted,
        })
    }
    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        Box::pin(ready(self.own(|machine| machine.scrub)))
    }
    fn save_scrub_position(&self, position: ScrubPosition) -> Task<'_, ()> {
        self.own(|machine| machine.scrub = Some(position));
        Box::pin(ready(()))
    }
    fn log(&self, _: Severity, message: std::fmt::Arguments<'_>) {
        self.own(|machine| machine.log += &format!("{message}\n"));
    }
    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        self.cluster.sleep(ms)
    }
    fn now(&self) -> Now {
        let now_ms = self.cluster.world().now_ms;
        Now { monotonic_ms: now_ms, wall_us: now_ms * 1000 }
    }
    fn nonce(&self) -> u64 {
        let mut world = self.cluster.world();
        world.nonces += 1;
        world.nonces
    }
    fn with_shared(&self, change: &mut dyn FnMut(&mut MemberState)) {
        change(&mut self.shared.lock().expect("no panic"));
    }
}
