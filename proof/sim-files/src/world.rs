//! The state of a world, which all its tasks share. It is never locked across an `await`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use quorate_checker::{Violation, objects, topics};
use quorate_files::folder::Origin;
use quorate_files::{Answer, BlockId, Error, ObjectStore, Outcome, Proposal, Query, Response, Rule};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::Random;
use quorate_sim_nodes::node::call::Call;
use quorate_sim_nodes::node::shard::ShardRequest;
use quorate_streams::{self as streams, PartitionId, Streams};

use super::executor::{End, Runtime, lock};
use super::member::Member;
use super::records::Records;
use super::requests::Progress;
use super::settings::Settings;
use super::topics::mirror::Mirror;
use crate::base::event::{Reply, Request};
use crate::base::notice::View;
use crate::faults::Fault;
use crate::plant::Plant;

pub use quorate_sim_base::settings::files::LATE_MS;

/// The true time (as opposed to a member's clock) at which a run begins, in milliseconds since 1970.
const BEGIN_MS: u64 = 1_800_000_000_000;

/// Adds a note to the trace: `note!(world, "member {id} crashes")`.
macro_rules! note {
    ($world:expr, $($text:tt)*) => {
        if $world.is_recording {
            let text = format!($($text)*);
            $world.orders.push($crate::world::Order::Note(text));
        }
    };
}
pub(super) use note;

/// An action that a task requests from the simulated nodes. The driver (the main loop of this world) carries
/// it out before polling the next task.
pub enum Order {
    Note(String),
    /// A request to a member's replica of the first group.
    Request {
        member: u64,
        number: u64,
        request: Box<Request>,
    },
    Execute {
        group: u32,
        proposal: Box<Proposal>,
    },
    Query {
        member: u64,
        group: u32,
        number: u64,
        query: Query,
    },
    /// A request to a member's replica of a shard.
    Shard {
        member: u64,
        group: u32,
        number: u64,
        request: Box<ShardRequest>,
    },
    Send {
        from: u64,
        to: u64,
        call: Box<Call>,
    },
    /// Ends a member's process and starts it again at once.
    Restart {
        member: u64,
        power: bool,
    },
    /// Ends a member's process, and starts it again after this time.
    Stop {
        member: u64,
        for_ms: u64,
    },
    Pause {
        member: u64,
        until_ms: u64,
    },
    Add,
    Remove(u64),
    /// Destroys a member's node, so that the operator replaces it.
    Destroy(u64),
}

/// The tasks that are waiting for an answer from a simulated node, by request number.
#[derive(Default)]
pub struct Waiting {
    pub requests: BTreeMap<u64, End<Reply>>,
    pub commands: BTreeMap<u64, End<Result<Outcome, Error>>>,
    pub queries: BTreeMap<u64, End<Result<Answer, Error>>>,
    pub calls: BTreeMap<u64, End<Result<Response, Error>>>,
    /// The requests about topics, both to the member's own replicas and to other members.
    pub shards: BTreeMap<u64, End<Result<streams::Response, streams::Error>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// The logical timestamp; see [`World::stamp`].
    pub stamp: u64,
    /// The virtual time.
    pub ms: u64,
}

pub struct BucketGroup {
    pub name: String,
    /// The state of the replica with the highest applied index. Only the checks and planted bugs read it.
    pub state: State<MemoryStorage>,
    /// The [logical timestamp](World::stamp) of the bucket's creation; `None` once it is closed.
    pub open_since: Option<u64>,
    pub records: Records,
    /// The lifecycle rules, as clients have set them.
    pub rules: Vec<Rule>,
    pub default_retention: Option<quorate_files::DefaultRetention>,
    /// The blocks that the bucket's records refer to, each with the moment of the first such reference.
    pub named: BTreeMap<BlockId, Moment>,
    /// Under [`Plant::CommitWithoutFence`], the number of `Sweep` commands that were reported as done but
    /// never proposed.
    pub hidden_sweeps: u32,
}

/// What the checks remember about the commands that a shard has committed.
#[derive(Default)]
pub struct ShardGroup {
    /// The partitions to which batches were sent.
    pub partitions: BTreeSet<PartitionId>,
    /// The blocks of the shard's segments, each with the moment at which the shard first referred to it.
    pub named: BTreeMap<BlockId, Moment>,
    /// Under [`Plant::FencedBlobListed`], the number of `Sweep` commands that were never proposed; compare
    /// [`BucketGroup::hidden_sweeps`].
    pub hidden_sweeps: u32,
}

#[derive(Default)]
pub struct Topics {
    /// The running replicas, by member and group.
    pub replicas: BTreeMap<(u64, u32), Mirror>,
    pub shards: BTreeMap<u32, ShardGroup>,
    pub transactional_ids: BTreeSet<String>,
    pub history: topics::History,
}

/// What the checks of erasure coding remember.
#[derive(Default)]
pub struct Coding {
    /// The bytes of each block, as they were uploaded.
    pub contents: BTreeMap<BlockId, Bytes>,
    /// The fragments that a fault has made wrong, with their wrong bytes.
    pub wrong: BTreeMap<BlockId, Bytes>,
    /// The number of copies and fragments that members have written.
    pub writes: u64,
}

/// The history of the clients' requests. Each request has a number, which also identifies the object version
/// that the request writes.
#[derive(Default)]
pub struct History {
    /// The answered operations, by bucket name.
    pub answered: BTreeMap<String, Vec<objects::Operation>>,
    /// The changes without an answer, by request number: the bucket, the logical timestamp of the invocation,
    /// and the changes.
    pub unanswered: BTreeMap<u64, (&'static str, u64, Vec<objects::Change>)>,
    /// The numbers of the requests whose clients were told that nothing has changed.
    pub failed: BTreeSet<u64>,
    /// The logical timestamp at which a bucket applied each request, by request number.
    pub applied: BTreeMap<u64, u64>,
    pub contents: BTreeMap<u64, Bytes>,
    /// The multipart uploads that their clients have aborted, each as a bucket name and an upload id.
    /// `expired` holds the expired uploads in the same form.
    pub aborted: BTreeSet<(String, u64)>,
    pub expired: BTreeSet<(String, u64)>,
}

pub struct World {
    pub runtime: Runtime,
    pub settings: Settings,
    pub random: Random,
    /// The members whose disks exist, by id.
    pub members: BTreeMap<u64, Member>,
    /// The members whose disks are gone. Their nodes may still vote until they are removed.
    pub gone: BTreeSet<u64>,
    /// The members that the operator has asked to drain.
    pub draining: BTreeSet<u64>,
    pub last_member: u64,
    /// True while a member is added, replaced or removed.
    pub is_changing: bool,
    /// The network links that are cut and whose two ends have both noticed it. Each is a pair of member ids,
    /// the lower id first.
    pub noticed_cuts: BTreeSet<(u64, u64)>,
    pub orders: Vec<Order>,
    pub waiting: Waiting,
    /// The time at which each command was proposed, by request number. This is the simulation's true time,
    /// not that of a member's clock.
    pub proposed_ms: BTreeMap<u64, u64>,
    /// The clients' requests in progress, by the number of their task.
    pub requests: BTreeMap<usize, Progress>,
    /// Has an entry, by bucket and member, if the member has ever lost its replica of the bucket. The value
    /// is the logical timestamp at which the member got a new replica, or `u64::MAX` while it has none.
    pub absent_until: BTreeMap<(u32, u64), u64>,
    /// The logical timestamp at which a replica last stopped with a command in progress, by bucket and
    /// member.
    pub ended_at: BTreeMap<(u32, u64), u64>,
    /// The logical timestamp at which a replica last installed a snapshot, by group and member.
    pub snapshot_at: BTreeMap<(u32, u64), u64>,
    /// The commands that buckets have committed, each as its group, its origin and its request number.
    pub committed: BTreeSet<(u32, u64, u64)>,
    /// The number of the last command that a replica has skipped with a snapshot, by group and member.
    pub skipped: BTreeMap<(u32, u64), u64>,
    /// The numbers of the `Execute` calls that have arrived. Duplicates are dropped, since a real connection
    /// never delivers a call twice.
    pub delivered: BTreeSet<u64>,
    /// The committed states of the first group, one for each change of the members or the directory.
    pub views: Vec<View>,
    pub buckets: BTreeMap<u32, BucketGroup>,
    pub topics: Topics,
    pub coding: Coding,
    /// For each block, the number of its copies and fragments that faults have destroyed.
    pub losses: BTreeMap<BlockId, usize>,
    /// The fewest replicas that each volume has ever had.
    pub fewest_replicas: BTreeMap<u32, usize>,
    /// The logical timestamp at which a member last began to join a volume, by volume and member.
    pub joined: BTreeMap<(u32, u64), u64>,
    /// The logical timestamp at which a member last left a volume, by volume and member.
    pub left: BTreeMap<(u32, u64), u64>,
    /// The logical timestamp at which a member last refused a block of one of its own volumes. This happens
    /// if a volume moves away and back while the member is still handing it over.
    pub refused_at: u64,
    /// The total of all forward jumps of the true time, from which all members' clocks are derived. The jumps
    /// let days pass in a short run.
    pub leapt_ms: u64,
    /// Members whose clocks have been wrong at some time.
    pub wrong_clocks: BTreeSet<u64>,
    /// Members whose disks have been full or read-only, or have failed reads, at some time.
    pub troubled_disks: BTreeSet<u64>,
    /// The logical timestamp of the most recent exit of a member's process.
    pub crashed_at: u64,
    pub history: History,
    /// True while the run is in its first phase, in which faults are injected.
    pub is_faulty: bool,
    /// The time by which all delays and pauses that have begun so far are over.
    pub late_until: u64,
    pub has_recovered: bool,
    pub violation: Option<Violation>,
    pub counts: BTreeMap<&'static str, u64>,
    /// How often each `Fault` has been injected so far, as in the statistics of the run.
    pub faults: [u64; Fault::ALL.len()],
    pub is_recording: bool,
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

    /// Returns the timestamp that the next call of [`stamp`](Self::stamp) will give.
    pub fn next_stamp(&self) -> u64 {
        self.stamp + 1
    }

    /// Returns the true time (as opposed to a member's clock), in milliseconds since 1970.
    pub fn true_ms(&self) -> u64 {
        BEGIN_MS + self.leapt_ms + self.runtime.now()
    }

    pub fn count_fault(&mut self, fault: Fault) {
        self.faults[fault as usize] += 1;
    }

    /// Decides whether `fault` hits a transfer or a disk operation. During the fault phase it does so with a
    /// probability of `percent`.
    pub fn strikes(&mut self, fault: Fault, percent: u64) -> bool {
        let strikes = self.is_faulty && self.random.percent(percent);
        if strikes {
            self.count_fault(fault);
        }
        strikes
    }

    /// Returns the faults that have struck in this run.
    pub fn faults_so_far(&self) -> impl Iterator<Item = Fault> {
        Fault::ALL.iter().copied().filter(|fault| self.faults[*fault as usize] > 0)
    }

    /// Draws the duration of an operation: up to `usual_ms`, or up to [`LATE_MS`] if `Fault::Slow` is
    /// injected.
    pub fn delay(&mut self, usual_ms: u64) -> u64 {
        let most = if self.strikes(Fault::Slow, self.settings.late_percent) { LATE_MS } else { usual_ms };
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

    pub fn files(&self, id: u64) -> Option<ObjectStore> {
        self.members.get(&id)?.files.clone()
    }

    pub fn streams(&self, id: u64) -> Option<Streams> {
        self.members.get(&id)?.streams.clone()
    }

    /// Returns true if the member `from` believes that it can reach the member `to`.
    pub fn is_connected(&self, from: u64, to: u64) -> bool {
        self.is_up(to) && !self.noticed_cuts.contains(&(from.min(to), from.max(to)))
    }

    pub fn is_up(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|member| member.files.is_some())
    }

    pub fn up(&self) -> Vec<u64> {
        self.members.keys().copied().filter(|id| self.is_up(*id)).collect()
    }

    /// Returns the latest committed state of the first group.
    pub fn view(&self) -> &View {
        self.views.last().expect("the founding is a view")
    }

    pub fn view_of(&self, member: u64) -> &View {
        &self.views[self.members[&member].applied]
    }
}

/// Passes a result to the task that is waiting for it, if there still is such a task.
pub fn complete<T>(waiting: &mut BTreeMap<u64, End<T>>, number: u64, result: T) {
    if let Some(end) = waiting.remove(&number) {
        end.set(result);
    }
}

/// Returns true if the object store must mask this fault: no request is allowed to fail because of it.
pub fn is_masked(fault: Fault) -> bool {
    use Fault::{BlockFlip, Drain, Duplicate, Grow, Move, Reorder, WrongClock};
    matches!(fault, Duplicate | Reorder | BlockFlip | Move | Drain | Grow | WrongClock)
}

/// The handle through which tasks share the simulated `World`, its settings and its runtime.
#[derive(Clone)]
pub struct Sim {
    pub runtime: Runtime,
    pub settings: Arc<Settings>,
    pub plant: Option<Plant>,
    world: Arc<Mutex<World>>,
}

impl Sim {
    /// Creates a world whose founding members have not started yet.
    pub fn new(settings: Settings, plant: Option<Plant>, mut random: Random, founders: Range<u64>) -> Self {
        let runtime = Runtime::new(random.fork());
        let world = World {
            runtime: runtime.clone(),
            settings: settings.clone(),
            random,
            last_member: founders.end - 1,
            members: founders.map(|id| (id, Member::new(Origin::Founded))).collect(),
            gone: BTreeSet::new(),
            draining: BTreeSet::new(),
            is_changing: false,
            noticed_cuts: BTreeSet::new(),
            orders: Vec::new(),
            waiting: Waiting::default(),
            proposed_ms: BTreeMap::new(),
            requests: BTreeMap::new(),
            absent_until: BTreeMap::new(),
            ended_at: BTreeMap::new(),
            snapshot_at: BTreeMap::new(),
            committed: BTreeSet::new(),
            skipped: BTreeMap::new(),
            delivered: BTreeSet::new(),
            views: Vec::new(),
            buckets: BTreeMap::new(),
            topics: Topics::default(),
            coding: Coding::default(),
            losses: BTreeMap::new(),
            fewest_replicas: BTreeMap::new(),
            joined: BTreeMap::new(),
            left: BTreeMap::new(),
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
            faults: [0; Fault::ALL.len()],
            is_recording: false,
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

    /// Sleeps for the duration of an operation: up to `usual_ms`, or longer under a fault ([`World::delay`]).
    pub fn delay(&self, usual_ms: u64) -> impl Future<Output = ()> + use<> {
        self.runtime.sleep(self.world().delay(usual_ms))
    }

    /// Waits for a random time of up to `most_ms`.
    pub fn idle(&self, most_ms: u64) -> impl Future<Output = ()> + use<> {
        self.runtime.sleep(self.world().random.below(most_ms + 1))
    }
}
