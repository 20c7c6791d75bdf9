//! What there is: nodes, their groups, the network, and the log of the first group.

mod directory;
mod links;
mod replicas;
mod story;
mod watchers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_group::Replica;
use quorate_kv::{
    Command, Directory, Keyspace, KeyspaceChange, Member, Members, MemoryStorage, Meta, State, Storage,
};
use quorate_protocol::{Consensus, Index, LogId, Membership, NodeId, Random, Recovered};
use quorate_wal::{Identity, MemoryDisk, Wal};

const NODES: u64 = 5;
const ELECTION: u32 = 20;

/// Ticks without anything to do after which a leader lets its group rest.
const IDLE: u32 = 30;

/// Ticks of a run while something fails, and how long the rest of it may take.
const TROUBLE: u64 = 2_000;
const PATIENCE: u64 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// Groups at rest do not notice that a connection has ended.
    SleepsThroughResets,
    /// Groups at rest do not wake for a member that has missed it and campaigns.
    IgnoresCampaigns,
    /// A watcher whose member loses its replica goes on with what comes next at another one.
    ForgetsPosition,
    /// A node finds the data of a deleted keyspace when one of the same name is created.
    RevivesNames,
}

/// What a replica has applied. Its state, as far as anybody can see.
#[derive(Clone, Debug, Default)]
struct Store {
    applied: LogId,
    membership: Membership,
    commands: Vec<Bytes>,
}

struct Group<C: Consensus> {
    replica: Replica<C>,
    store: Store,
    /// Of the message that is being received.
    image: Option<Store>,
    /// For peers.
    images: BTreeMap<NodeId, Store>,
    /// The members that should vote, and how much the group had applied when the directory said so.
    placed: Option<(Vec<u64>, Index)>,
    idle: u32,
    rests: bool,
    /// Since when.
    rested_at: u64,
}

struct Node<C: Consensus> {
    id: u64,
    disk: MemoryDisk,
    /// `None` while the node is down.
    wal: Option<Wal<MemoryDisk>>,
    groups: BTreeMap<u32, Group<C>>,
    /// Durable: the states of groups, and what replicas have promised that were here.
    saved: BTreeMap<u32, Store>,
    promises: BTreeMap<u32, Recovered>,
    /// By name, for a planted bug.
    left_over: BTreeMap<String, Store>,
    directory: State<MemoryStorage>,
    /// Changes of the directory that it has applied.
    applied: usize,
}

enum Packet<M> {
    Message(M, Option<Store>),
    Rest { last: Index },
}

struct Sent<M> {
    from: u64,
    to: u64,
    group: u32,
    /// The connection's.
    session: u64,
    packet: Packet<M>,
}

/// A client that wants to see every command of a group.
struct Watcher {
    group: u32,
    /// The node that serves it.
    node: u64,
    seen: Vec<Bytes>,
    /// How many commands it has asked for.
    position: usize,
}

pub struct World<C: Consensus> {
    random: Random,
    now: u64,
    planted: Option<Planted>,
    nodes: Vec<Node<C>>,
    /// The log of the first group.
    changes: Vec<Command>,
    /// The directory after all of them.
    latest: State<MemoryStorage>,
    /// By time and number.
    network: BTreeMap<(u64, u64), Sent<C::Message>>,
    sent: u64,
    /// Each pair of nodes has a connection, whose number grows when it is made anew. Broken ones are in `broken`.
    sessions: BTreeMap<(u64, u64), u64>,
    broken: BTreeSet<(u64, u64)>,
    /// What each group has chosen.
    chosen: BTreeMap<u32, Vec<Bytes>>,
    watchers: Vec<Watcher>,
    next: u64,
    /// Moves that were asked for.
    pub moved: usize,
}

fn pair(a: u64, b: u64) -> (u64, u64) {
    (a.min(b), a.max(b))
}

fn founding() -> State<MemoryStorage> {
    let member = |id| Member { id, client_urls: vec!["http://n".into()], ..Member::default() };
    let mut storage = MemoryStorage::default();
    let meta = Meta { members: Members::founding((1..=NODES).map(member)).into(), ..Meta::default() };
    storage.set_meta(&meta);
    State::restore(storage)
}

fn directory(state: &State<MemoryStorage>) -> Arc<Directory> {
    state.meta().directory.clone().unwrap_or_default()
}

impl<C: Consensus> Node<C> {
    fn identity(&self) -> Identity {
        Identity { cluster: 7, node: self.id, protocol: C::NAME.to_owned() }
    }

    fn is_up(&self) -> bool {
        self.wal.is_some()
    }

    fn group(&mut self, id: u32) -> &mut Group<C> {
        self.groups.get_mut(&id).expect("it runs")
    }

    fn find(&self, group: u32) -> Option<(String, Keyspace)> {
        let directory = directory(&self.directory);
        let found = directory.iter().find(|(_, keyspace)| keyspace.id == group);
        found.map(|(name, keyspace)| (name.to_owned(), keyspace.clone()))
    }
}

impl<C: Consensus> World<C> {
    pub fn new(seed: u64, planted: Option<Planted>) -> Self {
        let mut world = World {
            random: Random::new(seed),
            now: 0,
            planted,
            nodes: Vec::new(),
            changes: Vec::new(),
            latest: founding(),
            network: BTreeMap::new(),
            sent: 0,
            sessions: BTreeMap::new(),
            broken: BTreeSet::new(),
            chosen: BTreeMap::new(),
            watchers: Vec::new(),
            next: 0,
            moved: 0,
        };
        for id in 1..=NODES {
            world.nodes.push(Node {
                id,
                disk: MemoryDisk::new(),
                wal: None,
                groups: BTreeMap::new(),
                saved: BTreeMap::new(),
                promises: BTreeMap::new(),
                left_over: BTreeMap::new(),
                directory: founding(),
                applied: 0,
            });
        }
        (1..=NODES).for_each(|id| world.start(id));
        world
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random.below(bound)
    }

    fn node(&mut self, id: u64) -> &mut Node<C> {
        &mut self.nodes[id as usize - 1]
    }

    fn is_up(&self, id: u64) -> bool {
        self.nodes[id as usize - 1].is_up()
    }

    fn is_connected(&self, a: u64, b: u64) -> bool {
        a == b || (self.is_up(a) && self.is_up(b) && !self.broken.contains(&pair(a, b)))
    }

    /// The directory as the first group has it.
    fn latest(&self) -> Arc<Directory> {
        directory(&self.latest)
    }

    fn change(&mut self, change: KeyspaceChange) {
        self.changes.push(Command::Keyspace(change));
        let at = self.changes.len();
        self.latest.apply(at as u64, (0, 0), &self.changes[at - 1]);
    }
}
