//! The state of a world, which all its tasks share. It is never locked across an `await`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_checker::{Violation, objects};
use quorate_files::folder::Origin;
use quorate_files::{BlockId, Files, Rule};
use quorate_kv::{Command, Directory, Keyspace, Members, MemoryStorage, Principal, State};
use quorate_protocol::Random;
use quorate_protocol::level::Levels;

use super::executor::{Runtime, lock};
use super::member::Member;
use super::plant::Plant;
use super::records::Records;
use super::settings::{Fault, Options, Settings};
use crate::story::trace::Trace;

/// The longest delay of anything that is late.
pub const LATE_MS: u64 = 4_000;

/// The true time at which a run begins, in milliseconds since 1970.
const BEGIN_MS: u64 = 1_800_000_000_000;

/// Records a remark: `note!(world, "member {id} crashes")`.
macro_rules! note {
    ($world:expr, $($text:tt)*) => {
        if $world.trace.is_recording() {
            let (at, text) = ($world.runtime.now() * 1000, format!($($text)*));
            $world.trace.record(at, $crate::story::event::TraceEvent::Log { text });
        }
    };
}
pub(super) use note;

/// The first group's state after one of its commands.
#[derive(Clone)]
pub struct View {
    pub members: Arc<Members>,
    pub directory: Arc<Directory>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// See [`World::stamp`].
    pub stamp: u64,
    /// The virtual time.
    pub ms: u64,
}

pub struct BucketGroup {
    pub name: String,
    pub state: State<MemoryStorage>,
    pub index: u64,
    /// The [stamp](World::stamp) of the bucket's creation; `None` once it is closed.
    pub open_since: Option<u64>,
    pub records: Records,
    /// The lifecycle rules, as clients have set them.
    pub rules: Vec<Rule>,
    /// The blocks that the bucket's records name, each with the moment since which it is named.
    pub named: BTreeMap<BlockId, Moment>,
    /// Sweeps that [`Plant::CommitWithoutFence`] has kept from the state.
    pub hidden_sweeps: u32,
}

/// The history of the clients' requests. Each request has a number; a version is known by the number of the
/// request that wrote it.
#[derive(Default)]
pub struct History {
    /// The answered operations, by bucket name.
    pub answered: BTreeMap<String, Vec<objects::Operation>>,
    /// Changes without an answer: bucket, stamp of the invocation, and what they do.
    pub unanswered: BTreeMap<u64, (&'static str, u64, Vec<objects::Change>)>,
    /// Changes whose clients were told that nothing has changed.
    pub failed: BTreeSet<u64>,
    /// Changes that a bucket has made, with the stamp.
    pub applied: BTreeMap<u64, u64>,
    pub contents: BTreeMap<u64, Bytes>,
    /// Multipart uploads that their clients have aborted, and those that have expired: by the name of the
    /// bucket and their id.
    pub aborted: BTreeSet<(String, u64)>,
    pub expired: BTreeSet<(String, u64)>,
}

pub struct World {
    pub runtime: Runtime,
    pub settings: Settings,
    pub random: Random,
    /// The members whose disks exist, by id.
    pub members: BTreeMap<u64, Member>,
    pub last_member: u64,
    /// The cut links, the lower id first. The value is true if both ends know of the cut.
    pub cuts: BTreeMap<(u64, u64), bool>,
    pub first_group: State<MemoryStorage>,
    pub views: Vec<View>,
    pub buckets: BTreeMap<u32, BucketGroup>,
    /// How many copies of a block faults have destroyed.
    pub losses: BTreeMap<BlockId, usize>,
    /// The fewest replicas that each volume has ever had.
    pub fewest_replicas: BTreeMap<u32, usize>,
    /// The stamp at which a member last began to join a volume, by volume and member.
    pub joined: BTreeMap<(u32, u64), u64>,
    /// The stamp at which a replica last refused a block because it was still handing over a volume that had
    /// returned to it.
    pub refused_at: u64,
    /// How far true time has leapt.
    pub leapt_ms: u64,
    /// Members whose clocks have been wrong at some time.
    pub wrong_clocks: BTreeSet<u64>,
    /// Members whose disks have been full or read-only, or have failed reads, at some time.
    pub troubled_disks: BTreeSet<u64>,
    /// The stamp at which a process last ended.
    pub crashed_at: u64,
    pub history: History,
    /// True while there are faults.
    pub is_faulty: bool,
    /// The time by which everything that is delayed has arrived.
    pub late_until: u64,
    pub has_recovered: bool,
    pub violation: Option<Violation>,
    pub counts: BTreeMap<&'static str, u64>,
    pub trace: Trace,
    stamp: u64,
}

impl World {
    pub fn fail(&mut self, property: &'static str, detail: impl Into<String>) {
        self.violation.get_or_insert_with(|| Violation::new(property, detail));
    }

    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Returns a logical timestamp that increases with every call.
    pub fn stamp(&mut self) -> u64 {
        self.stamp += 1;
        self.stamp
    }

    /// Returns the true time, in milliseconds since 1970.
    pub fn true_ms(&self) -> u64 {
        BEGIN_MS + self.leapt_ms + self.runtime.now()
    }

    /// Decides whether a fault hits a message or a transfer.
    pub fn strikes(&mut self, fault: Fault) -> bool {
        let percent = self.settings.mishap_percent * if fault == Fault::Stall { 2 } else { 1 };
        let strikes = self.is_faulty && self.settings.faults.contains(&fault) && self.random.percent(percent);
        if strikes {
            self.count(fault.name());
        }
        strikes
    }

    /// Returns the faults that have struck in this run.
    pub fn faults_so_far(&self) -> impl Iterator<Item = Fault> {
        Fault::ALL.iter().copied().filter(|fault| self.counts.contains_key(fault.name()))
    }

    /// Draws how long something takes: up to `usual_ms`, unless it is late.
    pub fn delay(&mut self, usual_ms: u64) -> u64 {
        let most = if self.strikes(Fault::Late) { LATE_MS } else { usual_ms };
        let ms = self.random.below(most + 1);
        if self.is_faulty {
            self.late_until = self.late_until.max(self.runtime.now() + ms);
        }
        ms
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(self.random.below(choices.len() as u64) as usize).cloned()
    }

    pub fn member(&mut self, id: u64) -> &mut Member {
        self.members.get_mut(&id).expect("a member's tasks end before its disk does")
    }

    pub fn files(&self, id: u64) -> Option<Files> {
        self.members.get(&id)?.files.clone()
    }

    pub fn is_up(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|member| member.files.is_some())
    }

    pub fn up(&self) -> Vec<u64> {
        self.members.keys().copied().filter(|id| self.is_up(*id)).collect()
    }

    pub fn cut(&self, a: u64, b: u64) -> Option<bool> {
        self.cuts.get(&(a.min(b), a.max(b))).copied()
    }

    pub fn can_reach(&self, from: u64, to: u64) -> bool {
        self.is_up(to)
            && self.cut(from, to).is_none()
            && !self.members[&to].hang.contains(&self.runtime.now())
    }

    /// Returns the committed state of the first group.
    pub fn view(&self) -> &View {
        self.views.last().expect("the founding is a view")
    }

    pub fn view_of(&self, member: u64) -> &View {
        &self.views[self.members[&member].applied]
    }
}

impl View {
    pub fn group(&self, id: u32) -> Option<&Keyspace> {
        self.groups().find(|group| group.id == id)
    }

    /// Returns the buckets and volumes.
    pub fn groups(&self) -> impl Iterator<Item = &Keyspace> {
        self.directory.iter().map(|(_, group)| group)
    }
}

pub fn published(id: u64) -> quorate_kv::Member {
    let (peer_urls, client_urls) = (vec![format!("peer-{id}")], vec![format!("client-{id}")]);
    quorate_kv::Member { id, name: id.to_string(), peer_urls, client_urls, ..Default::default() }
}

/// A handle to the world.
#[derive(Clone)]
pub struct Sim {
    pub runtime: Runtime,
    pub settings: Arc<Settings>,
    pub plant: Option<Plant>,
    world: Arc<Mutex<World>>,
}

impl Sim {
    pub fn new(options: &Options, is_recording: bool) -> Self {
        let mut random = Random::new(options.seed);
        let (settings, runtime) = (Settings::draw(options, &mut random.fork()), Runtime::new(random.fork()));
        let sim = Sim::found(runtime, settings, options.plant, random, 1);
        sim.world().trace = Trace::new(is_recording, |_| None);
        sim
    }

    /// Creates a cluster whose members are not started yet. Their ids begin with `first`.
    pub fn found(
        runtime: Runtime,
        settings: Settings,
        plant: Option<Plant>,
        random: Random,
        first: u64,
    ) -> Self {
        let founders = first..first + settings.founders;
        let mut first_group =
            State::found(MemoryStorage::default(), founders.clone().map(published), Bytes::new());
        first_group.execute_by(&Principal::Node, 0, &Command::Level(Levels::OWN.max));
        let world = World {
            runtime: runtime.clone(),
            settings: settings.clone(),
            random,
            last_member: founders.end - 1,
            members: founders.map(|id| (id, Member::new(0, Origin::Founded))).collect(),
            cuts: BTreeMap::new(),
            views: vec![View { members: first_group.meta().members.clone(), directory: Arc::default() }],
            first_group,
            buckets: BTreeMap::new(),
            losses: BTreeMap::new(),
            fewest_replicas: BTreeMap::new(),
            joined: BTreeMap::new(),
            leapt_ms: 0,
            wrong_clocks: BTreeSet::new(),
            troubled_disks: BTreeSet::new(),
            crashed_at: 0,
            refused_at: 0,
            history: History::default(),
            is_faulty: true,
            late_until: 0,
            has_recovered: false,
            violation: None,
            counts: BTreeMap::new(),
            trace: Trace::new(false, |_| None),
            stamp: 0,
        };
        Sim { runtime, settings: Arc::new(settings), plant, world: Arc::new(Mutex::new(world)) }
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        lock(&self.world)
    }

    /// Calls `act` on the locked world. Unlike [`Sim::world`], this can be used in an expression that also
    /// awaits.
    pub fn with<T>(&self, act: impl FnOnce(&mut World) -> T) -> T {
        act(&mut self.world())
    }

    pub fn has(&self, plant: Plant) -> bool {
        self.plant == Some(plant)
    }

    /// Waits for a [`World::delay`].
    pub fn delay(&self, usual_ms: u64) -> impl Future<Output = ()> + use<> {
        self.runtime.sleep(self.world().delay(usual_ms))
    }

    /// Waits for up to `most_ms`.
    pub fn idle(&self, most_ms: u64) -> impl Future<Output = ()> + use<> {
        self.runtime.sleep(self.world().random.below(most_ms + 1))
    }
}
