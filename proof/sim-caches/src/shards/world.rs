//! The state of a run, and its queue of events.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use quorate_cache::{Address, Cache, Input, JournalState};
use quorate_commands::{ClientId, Response};
use quorate_kv::{MemoryStorage, MigrationStep, ShardMap};
use quorate_protocol::Random;
use quorate_redis_cluster::Router;
use quorate_resharding::{Resharder, Sharing, Sizes};
use quorate_resp::Frame;
use quorate_sim_base::draw::one_of;
use quorate_sim_base::settings::options::Options;
use quorate_sim_base::settings::swarm::Swarm;
use quorate_sim_base::story::event::TraceEvent;
use quorate_sim_base::story::trace::Trace;
use quorate_sim_base::verdict::report::Stats;

use crate::rules::Planted;

pub const FIRST: u32 = 1;

/// The load and the faults begin and end at these times.
pub const START_MS: u64 = 200;
pub const STOP_MS: u64 = 5_000;

/// Each replica is on a member of its own, whose number begins with that of the shard.
pub fn members_of(shard: u32) -> [u64; 2] {
    [1, 2].map(|place| u64::from(shard) * 10 + place)
}

pub fn shard_of(member: u64) -> u32 {
    (member / 10) as u32
}

pub enum Event {
    /// Without an input, the replica's timer has fired.
    Replica {
        member: u64,
        life: u64,
        input: Option<Input>,
    },
    Commit {
        member: u64,
        round: Option<u64>,
        entry: Bytes,
    },
    Response {
        member: u64,
        address: Address,
        response: Response,
    },
    Lost(u64),
    Topology,
    Poll(ClientId),
    Send(ClientId),
    Change {
        worker: u64,
        step: MigrationStep,
    },
    Resume(u64),
    Tick,
}

pub struct Group {
    pub journal: JournalState<MemoryStorage>,
    pub leader: u64,
    pub round: u64,
    /// When the last proposal is committed.
    pub commit_ms: u64,
}

pub struct Replica {
    pub cache: Cache<Planted>,
    pub life: u64,
    /// The round in which the replica believes that it leads.
    pub round: Option<u64>,
    /// When the last message of its group arrives.
    pub informed_ms: u64,
    pub wake_ms: Option<u64>,
}

pub enum Worker {
    /// One that is deposed ends at its next wait.
    Resharding {
        resharder: Box<Resharder>,
        is_deposed: bool,
    },
    Sharing(u32, Option<Sharing>),
}

/// The two lists of one hash tag.
pub type Lists = [Vec<u64>; 2];

/// The only writer of some hash tags.
pub struct Client {
    pub router: Router,
    /// For each shard, the member to which the session was last presented.
    pub attached: BTreeMap<u32, u64>,
    /// For each tag, the states that its lists may have.
    pub tags: Vec<(u64, Vec<Lists>)>,
    pub pending: Option<Transaction>,
    pub poll_ms: Option<u64>,
    /// The number of tags that were read after the last migration.
    pub verified: usize,
}

pub struct Transaction {
    pub tag: usize,
    /// The possible states if it takes effect.
    pub outcomes: Vec<Lists>,
    pub sent_ms: u64,
    pub replies: Vec<Frame>,
}

pub struct World {
    pub now_ms: u64,
    pub random: Random,
    pub swarm: Swarm,
    pub durability: &'static str,
    pub sizes: Sizes,
    /// All states of the directory so far.
    pub maps: Vec<ShardMap>,
    pub groups: BTreeMap<u32, Group>,
    pub replicas: BTreeMap<u64, Replica>,
    /// The key is the number of the action whose outcome the worker awaits.
    pub workers: BTreeMap<u64, Worker>,
    pub clients: BTreeMap<ClientId, Client>,
    pub events: BTreeMap<(u64, u64), Event>,
    pub last_shard: u32,
    pub has_had_faults: bool,
    /// A leader has changed under a durability that may then lose writes.
    pub may_have_lost: bool,
    /// The time since which the faults are over, and the map is final.
    pub settled_ms: Option<u64>,
    pub has_ended: bool,
    pub trace: Trace,
    pub stats: Stats,
    pub failure: Option<(&'static str, String)>,
    numbers: u64,
}

impl World {
    pub fn new(options: &Options, is_recording: bool) -> World {
        let mut random = options.random();
        World {
            now_ms: 1,
            swarm: options.swarm(),
            durability: one_of(&mut random, &["sync", "sync", "sync", "async", "none"]),
            sizes: Sizes {
                slots: one_of(&mut random, &[2_048, 8_192]),
                piece_bytes: one_of(&mut random, &[700, 3_000, 100_000]),
                shards_per_migration: one_of(&mut random, &[1, 8]),
            },
            random,
            maps: Vec::new(),
            groups: BTreeMap::new(),
            replicas: BTreeMap::new(),
            workers: BTreeMap::new(),
            clients: BTreeMap::new(),
            events: BTreeMap::new(),
            last_shard: 0,
            has_had_faults: false,
            may_have_lost: false,
            settled_ms: None,
            has_ended: false,
            trace: Trace::new(is_recording, |_| None),
            stats: Stats { runs: 1, ..Stats::default() },
            failure: None,
            numbers: 0,
        }
    }

    pub fn map(&self) -> &ShardMap {
        self.maps.last().expect("the cache exists")
    }

    pub fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub fn schedule(&mut self, delay_ms: u64, event: Event) {
        let number = self.next_number();
        self.events.insert((self.now_ms + delay_ms, number), event);
    }

    pub fn fail(&mut self, property: &'static str, detail: String) {
        self.failure.get_or_insert((property, detail));
    }

    pub fn count(&mut self, name: &'static str) {
        self.stats.count_named(name, 1);
    }

    pub fn log(&mut self, text: fmt::Arguments<'_>) {
        if self.trace.is_recording() {
            self.trace.record(self.now_ms * 1000, TraceEvent::Log { text: text.to_string() });
        }
    }
}
