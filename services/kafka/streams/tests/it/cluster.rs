//! A cluster of four members in memory, with real [`Streams`] and [`Volumes`].
//!
//! There is no consensus: a shard's log commits each command at once. Each replica applies that log at its
//! own pace. A member that is *down* is cut off but keeps running, and restarts when it comes back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use quorate_kv::application::Applications;
use quorate_kv::{Directory, DirectoryEntry};
use quorate_protocol::Random;
use quorate_streams::settings::{Edit, Settings};
use quorate_streams::{Command, NewTopic, Options, Outcome, Streams, Task, Topic};
use quorate_volumes::{BlockId, Volumes};

use crate::common::Shard;
use crate::host::Process;

pub const MEMBERS: [u64; 4] = [1, 2, 3, 4];
pub const SWEEP_MS: u64 = 2_000;
const TICK_MS: u64 = 20;

/// A bug that can be planted in the test's host.
#[derive(Clone, Copy, PartialEq)]
pub enum Plant {
    AcknowledgesWithoutCommit,
    TakesLostAnswersForRefusals,
    ReordersAppends,
    ReadsFromStaleReplicas,
    CallsAllBlobsUnlisted,
    ReadsItsOwnClockForAll,
    CommitsInOneShardOnly,
    CommitsWhatIsAborted,
    DropsTombstonesFirst,
}

/// The committed commands of a group with their times, and the state to which they lead.
pub struct Log {
    entries: Vec<(u64, Command)>,
    pub shard: Shard,
}

pub struct World {
    pub random: Random,
    pub plant: Option<Plant>,
    pub level: u32,
    /// A level that the members have applied, and may not have recorded in `level` yet.
    pub applied_level: u32,
    /// How long compaction takes for each segment.
    pub clean_ms: u64,
    /// The share of the commands and calls whose answer is lost.
    pub loss_percent: u64,
    /// How far each member's clock is ahead.
    pub ahead_ms: BTreeMap<u64, u64>,
    pub down: BTreeSet<u64>,
    pub directory: Arc<Directory>,
    /// The directories of the members that cannot reach the group that stores the current one.
    pub stale_directories: BTreeMap<u64, Arc<Directory>>,
    pub applications: Arc<Applications>,
    pub disks: BTreeMap<u64, BTreeMap<BlockId, Bytes>>,
    pub removed_blocks: usize,
    /// The commands that are committed some time after their proposer has given up.
    pub delayed: Vec<(u32, u64, Command)>,
    logs: BTreeMap<u32, Log>,
    /// The replicas, by member and group.
    replicas: BTreeMap<(u64, u32), Shard>,
    members: BTreeMap<u64, Streams>,
    /// The tasks started in this tick. A member's background worker is paired with the member's id, others
    /// with 0.
    started: Vec<(u64, Task<'static, ()>)>,
}

impl World {
    pub fn entry(&self, group: u32) -> Option<&DirectoryEntry> {
        self.directory.iter().map(|(_, entry)| entry).find(|entry| entry.id == group)
    }

    pub fn log(&mut self, group: u32) -> &mut Log {
        self.logs.entry(group).or_insert_with(|| Log { entries: Vec::new(), shard: Shard::new() })
    }

    pub fn commit(&mut self, group: u32, time_ms: u64, command: Command) -> Outcome {
        let log = self.log(group);
        log.entries.push((time_ms, command.clone()));
        log.shard.apply(time_ms, command)
    }

    pub fn replica(&mut self, member: u64, group: u32) -> &mut Shard {
        self.replicas.entry((member, group)).or_insert_with(Shard::new)
    }

    pub fn catch_up(&mut self, member: u64, group: u32) {
        let applied = self.replica(member, group).applied as usize;
        for (time_ms, command) in self.log(group).entries.split_at(applied).1.to_vec() {
            self.replica(member, group).apply(time_ms, command);
        }
    }

    /// Checks that each group's state equals the state that a restart would load from its store.
    pub fn check_restores(&self) {
        assert!(self.logs.values().all(|log| *log.shard.restored().state == *log.shard.state));
    }

    pub fn is_lost(&mut self) -> bool {
        self.random.percent(self.loss_percent)
    }

    /// Commits some delayed commands, and lets some replicas catch up.
    fn tick(&mut self) {
        if !self.delayed.is_empty() && self.random.percent(5) {
            let (group, time_ms, command) = self.delayed.remove(0);
            self.commit(group, time_ms, command);
        }
        for (member, group) in Vec::from_iter(self.replicas.keys().copied()) {
            if !self.down.contains(&member) && self.random.percent(5) {
                self.catch_up(member, group);
            }
        }
    }
}

/// What the hosts of all members share.
#[derive(Clone)]
pub struct Cluster {
    world: Arc<Mutex<World>>,
    elapsed_ms: Arc<AtomicU64>,
}

impl Cluster {
    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    pub fn elapsed_ms(&self) -> u64 {
        self.elapsed_ms.load(Ordering::Relaxed)
    }

    pub fn member(&self, id: u64) -> Streams {
        self.world().members[&id].clone()
    }

    pub fn any_member(&self) -> Streams {
        let id = self.world().random.between(1, MEMBERS.len() as u64);
        self.member(id)
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.world().started.push((0, Box::pin(task)));
    }

    pub fn sleep(&self, ms: u64) -> Task<'static, ()> {
        let elapsed_ms = self.elapsed_ms.clone();
        let until_ms = self.elapsed_ms() + ms;
        Box::pin(std::future::poll_fn(move |_| {
            if elapsed_ms.load(Ordering::Relaxed) < until_ms { Poll::Pending } else { Poll::Ready(()) }
        }))
    }
}

/// Polls all tasks of a cluster once in each tick.
pub struct Runner {
    pub cluster: Cluster,
    tasks: Vec<(u64, Task<'static, ()>)>,
}

impl Runner {
    pub fn new(seed: u64, plant: Option<Plant>) -> Self {
        let world = World {
            random: Random::new(seed),
            plant,
            level: 6,
            applied_level: 6,
            clean_ms: 0,
            loss_percent: 0,
            ahead_ms: MEMBERS.map(|id| (id, 0)).into(),
            down: BTreeSet::new(),
            directory: Arc::default(),
            stale_directories: BTreeMap::new(),
            applications: Arc::default(),
            disks: MEMBERS.map(|id| (id, BTreeMap::new())).into(),
            removed_blocks: 0,
            delayed: Vec::new(),
            logs: BTreeMap::new(),
            replicas: BTreeMap::new(),
            members: BTreeMap::new(),
            started: Vec::new(),
        };
        let cluster = Cluster { world: Arc::new(Mutex::new(world)), elapsed_ms: Arc::default() };
        let mut runner = Runner { cluster, tasks: Vec::new() };
        MEMBERS.into_iter().for_each(|id| runner.restart(id));
        runner
    }

    /// Starts a member with what is on its disk.
    pub fn restart(&mut self, id: u64) {
        let process = Arc::new(Process::new(self.cluster.clone(), id));
        let options = quorate_volumes::Options {
            block_bytes: 400,
            volumes: 4,
            sweep_ms: SWEEP_MS,
            repair_ms: SWEEP_MS,
            ..quorate_volumes::Options::default()
        };
        let volumes = Volumes::new(process.clone(), options);
        let options = Options {
            segment_bytes: 1_000,
            cache_bytes: 2_000,
            compaction_bytes: 1_000,
            sweep_ms: SWEEP_MS,
            ..Options::default()
        };
        let streams = Streams::new(volumes.clone(), process, options);
        self.tasks.retain(|(member, _)| *member != id);
        self.tasks.extend(volumes.workers().into_iter().chain(streams.workers()).map(|(_, task)| (id, task)));
        let mut world = self.cluster.world();
        world.down.remove(&id);
        world.members.insert(id, streams);
        for (_, replica) in world.replicas.range_mut((id, 0)..(id + 1, 0)) {
            *replica = replica.restored();
        }
    }

    /// Runs a future to completion. Time passes while it waits.
    pub fn run<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = std::pin::pin!(future);
        let context = &mut Context::from_waker(Waker::noop());
        for _ in 0..10_000 {
            if let Poll::Ready(value) = future.as_mut().poll(context) {
                return value;
            }
            self.tasks.append(&mut self.cluster.world().started);
            self.tasks.retain_mut(|(_, task)| task.as_mut().poll(context).is_pending());
            self.cluster.world().tick();
            self.cluster.elapsed_ms.fetch_add(TICK_MS, Ordering::Relaxed);
        }
        panic!("it does not end");
    }

    /// Creates a topic.
    pub fn create(&mut self, name: &str, partitions: u32, settings: &[(&str, &str)]) -> Arc<Topic> {
        let mut topic = NewTopic { name: name.into(), partitions, settings: Settings::default() };
        settings.iter().for_each(|(name, value)| topic.settings.edit(name, &Edit::Set((*value).into())));
        let streams = self.cluster.member(2);
        self.run(streams.create_topics(vec![topic])).remove(0).unwrap();
        self.run(streams.catalog()).unwrap().topic(name).unwrap().clone()
    }

    /// Lets time pass, while one member after the other is down for a while and a tenth of the answers is
    /// lost.
    pub fn suffer(&mut self, outages: u64) {
        let cluster = self.cluster.clone();
        cluster.world().loss_percent = 10;
        for _ in 0..outages {
            self.pass(2 * SWEEP_MS);
            let member = cluster.world().random.between(1, MEMBERS.len() as u64);
            let down_ms = cluster.world().random.below(4 * SWEEP_MS);
            cluster.world().down.insert(member);
            self.pass(down_ms);
            self.restart(member);
        }
        cluster.world().loss_percent = 0;
    }

    pub fn pass(&mut self, ms: u64) {
        self.run(self.cluster.sleep(ms));
    }
}
