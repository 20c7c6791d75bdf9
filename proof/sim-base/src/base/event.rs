//! Everything that can be in the event queue.
//!
//! These are plain data, so nodes, clients and the nemesis can send each other events without importing each
//! other.

use bytes::Bytes;
use quorate_commit::{Age, Protocol, SiteId, Timestamp, TxnId, Work};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_keyspace::transactions::{self, TxnResult};
use quorate_kv::{
    Command, Error, LeaseId, MemoryStorage, Outcome, Range, RangeOutcome, StreamId, WatchCreate, WatchMessage,
};
use quorate_protocol::{NodeId, Random};

use super::network::{Link, PacketState};

#[derive(Debug)]
pub enum Event {
    Node {
        node: usize,
        /// If given, the event is dropped unless the node is still in this incarnation, that is, has not
        /// gone down since.
        life: Option<u64>,
        event: NodeEvent,
    },
    Client(ClientEvent),
    Watcher(WatcherEvent),
    Nemesis(FaultAction),
    /// The fault phase ends, the recovery phase begins.
    EndFaults,
    /// Check how far the world has recovered.
    CheckRecovery,
    /// A timer is due in the simulation of the object store or of a cache.
    Timer,
}

#[derive(Debug)]
pub enum NodeEvent {
    Start,
    Tick,
    /// Bytes from another node.
    Packet {
        from: usize,
        bytes: Bytes,
        state: PacketState,
    },
    /// The fsync in progress has finished.
    Synced,
    /// Apply the committed entries.
    Apply,
    /// A checkpoint is durable.
    Checkpointed(Box<MemoryStorage>),
    /// Create a snapshot for a peer.
    MakeImage {
        to: usize,
    },
    /// Send the next chunk of a snapshot.
    SendChunk {
        to: usize,
        stream: u64,
    },
    /// The transport has sent a snapshot, or failed to.
    SnapshotSent {
        to: usize,
        ok: bool,
    },
    /// The connection to a peer was lost.
    LinkReset {
        peer: usize,
    },
    Request {
        client: usize,
        number: u64,
        request: Request,
    },
    Watch {
        watcher: usize,
        stream: StreamId,
        create: WatchCreate,
    },
    /// A watcher has consumed a message.
    Consumed {
        stream: StreamId,
    },
    /// A watcher asks for a progress notification.
    RequestProgress {
        stream: StreamId,
    },
    Unwatch {
        stream: StreamId,
    },
    /// An event for a group other than the first.
    InGroup {
        group: GroupId,
        /// If given, the event is dropped unless the node's current replica of the group has this number. A
        /// replica that is removed and created again gets a new number.
        replica: Option<u64>,
        event: Box<NodeEvent>,
    },
}

impl NodeEvent {
    /// Wraps an event from a client or a watcher for delivery to a node's replica of `group`.
    pub fn to(self, node: usize, group: GroupId) -> Event {
        let event = match group {
            FIRST_GROUP => self,
            _ => NodeEvent::InGroup { group, replica: None, event: Box::new(self) },
        };
        Event::Node { node, life: None, event }
    }

    /// Returns the kind of the event and a digest of its content, for the trace hash.
    pub fn digest(&self) -> (u8, u64) {
        match self {
            NodeEvent::InGroup { group, event, .. } => {
                let (kind, content) = event.digest();
                (kind, content ^ u64::from(*group) << 48)
            }
            NodeEvent::Start => (1, 0),
            NodeEvent::Tick => (2, 0),
            NodeEvent::Packet { from, bytes, .. } => (3, quorate_checker::digest(bytes) ^ *from as u64),
            NodeEvent::Synced => (4, 0),
            NodeEvent::Apply => (5, 0),
            NodeEvent::Checkpointed(_) => (6, 0),
            NodeEvent::MakeImage { to } => (7, *to as u64),
            NodeEvent::SnapshotSent { to, ok } => (8, (*to as u64) << 1 | u64::from(*ok)),
            NodeEvent::LinkReset { peer } => (9, *peer as u64),
            NodeEvent::Request { client, number, .. } => (10, (*client as u64) << 32 | number),
            NodeEvent::Watch { stream, create, .. } => (11, stream.0 << 32 | create.start_revision as u64),
            NodeEvent::Consumed { stream } => (12, stream.0),
            NodeEvent::RequestProgress { stream } => (13, stream.0),
            NodeEvent::Unwatch { stream } => (14, stream.0),
            NodeEvent::SendChunk { to, stream } => (15, (*to as u64) << 32 | stream),
        }
    }
}

#[derive(Clone, Debug)]
pub enum Request {
    Write(Command),
    Read(Range),
    KeepAlive(LeaseId),
    /// A request of the user `guest`, who has few permissions.
    AsGuest(Box<Request>),
    /// A transaction across keyspaces.
    Transact(Box<transactions::Begin>),
    /// Begins a transaction over several sites, or asks for its outcome.
    Begin(Box<Begin>),
    /// Reads the state of one site as of a timestamp.
    SnapshotRead {
        at: Timestamp,
        payload: Bytes,
    },
}

/// A transaction over several sites.
#[derive(Clone, Debug)]
pub struct Begin {
    pub txn: TxnId,
    pub age: Age,
    pub protocol: Protocol,
    pub works: Vec<(SiteId, Work)>,
}

/// A client that waits for the reply to one of its requests.
#[derive(Clone, Copy, Debug)]
pub struct Waiter {
    pub client: usize,
    pub number: u64,
}

#[derive(Debug)]
pub enum ClientEvent {
    NextRequest { client: usize },
    Timeout { client: usize, number: u64 },
    Reply { client: usize, number: u64, reply: Reply },
}

#[derive(Debug)]
pub enum Reply {
    /// The state machine executed the command, or rejected it.
    Applied {
        outcome: Result<Outcome, Error>,
        revision: i64,
    },
    Range {
        found: RangeOutcome,
        revision: i64,
    },
    /// The time to live of a lease in seconds; `None` if there is no such lease.
    Ttl(Option<i64>),
    /// The outcome of a transaction over several sites.
    Outcome(quorate_commit::Outcome),
    /// The outcome of a transaction across keyspaces.
    Transaction(TxnResult),
    /// The result of a snapshot read.
    Snapshot {
        site: usize,
        result: Bytes,
    },
    /// The request was not executed and will not be.
    Refused,
    /// The connection was lost or the request timed out: the outcome is unknown.
    Lost,
}

#[derive(Debug)]
pub enum WatcherEvent {
    Connect {
        watcher: usize,
    },
    Message {
        watcher: usize,
        stream: StreamId,
        message: WatchMessage,
    },
    ConnectionLost {
        watcher: usize,
        stream: StreamId,
    },
    /// The watcher closes the connection.
    Disconnect {
        watcher: usize,
        stream: StreamId,
    },
}

/// A connection to a watcher.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    pub watcher: usize,
    /// When the last message sent on this connection arrives. Later messages are scheduled after it.
    pub arrives: u64,
}

/// A scheduled action of the nemesis (the fault injector) or of the simulated operator.
#[derive(Clone, Debug)]
pub enum FaultAction {
    /// Choose a fault, inject it, and schedule the next.
    Next,
    /// Repair the cut links. `cuts` is the value that the counter `Network::cuts` had when they were cut. If
    /// the counter has changed since, the cut has been repaired or replaced, and nothing happens.
    RepairLinks {
        cuts: u64,
    },
    AttackLeader {
        node: usize,
        life: u64,
        random: Random,
    },
    Crash {
        node: usize,
        life: u64,
        random: Random,
    },
    /// Cut or restore a flapping link, and toggle it `left` more times afterwards.
    Flap {
        link: Link,
        cut: bool,
        left: u64,
        every_us: u64,
    },
    /// Pause a slow node for a moment, and repeat this `left` more times.
    Stutter {
        node: usize,
        left: u64,
        random: Random,
    },
    /// Crash a node that has restarted, and repeat this `left` more times.
    CrashAgain {
        node: usize,
        left: u64,
        random: Random,
    },
    /// A full disk has free space again.
    FreeDisk {
        node: usize,
    },
    /// Isolate the leader and restart a voter. This is the second step of the fault `FaultClass::Depose`.
    Depose {
        leader: usize,
        voter: usize,
        random: Random,
    },
    /// During a membership change, partition the leader and the new voters away from all other nodes.
    SeparateVoters {
        new: Vec<NodeId>,
        random: Random,
    },
    /// Damage the log of `victim`, and isolate `holders`, the only other nodes with the latest entries.
    DamageLog {
        victim: usize,
        holders: Vec<usize>,
        random: Random,
    },
    Isolate {
        node: usize,
        random: Random,
    },
    /// The simulated operator does its periodic work on the cluster.
    Operate,
}
