//! The replicas and the network, and what a script can do to them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::{
    Config, Consensus, Effect, Event, Index, Membership, NodeId, Outbox, Random, ReadId, Role, Status,
};

use crate::disk::Image;
use crate::network::{Network, Packet};
use crate::node::{Node, ReadState};
use crate::observer::Observer;
use crate::report::{Detail, show_op};
use crate::{CoreAdapter, Disk};

/// The message type of an adapter's core.
pub(crate) type MessageOf<D> = <<D as CoreAdapter>::Core as Consensus>::Message;

/// The number of deliveries after which a cluster that is still busy is considered to be in a loop.
const QUIET_WITHIN: usize = 20_000;

/// The maximum number of ticks that `campaign` waits for a replica's election timer to run out.
const CAMPAIGN_WITHIN: usize = 10_000;

/// A bug planted in the host, to prove that the checks notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// Messages are sent without waiting until the writes that they depend on are durable.
    SendsEarly,
    /// A restarted replica forgets its vote or promise.
    ForgetsPromise,
}

#[derive(Clone, Debug)]
pub struct Settings {
    /// The number of replicas that are the group's first voters. They are numbered from 1.
    pub nodes: u64,
    /// The number of additional replicas, which are not members of the group at first.
    pub spares: u64,
    /// Seeds the replicas' randomness.
    pub seed: u64,
    pub detail: Detail,
    /// The minimum election timeout, as in [`Config`].
    pub election_ticks: u32,
    /// The interval between a leader's heartbeats, as in [`Config`].
    pub heartbeat_ticks: u32,
    /// The maximum total size of the entries in one message, as in [`Config`].
    pub max_message_bytes: usize,
    /// The maximum number of messages with entries in flight to one peer, as in [`Config`].
    pub max_inflight: usize,
    /// The maximum total size of the entries that are proposed but not committed, as in [`Config`].
    pub max_uncommitted_bytes: usize,
    /// If set, enables reads by lease with this bound on clock drift, as in [`Config`].
    pub lease_drift_percent: Option<u8>,
    /// The replicas' priorities for leadership, as in [`Config`]. A replica that is not listed has 0.
    pub priority: BTreeMap<NodeId, u8>,
    pub planted: Option<Planted>,
}

impl Settings {
    /// Creates settings with a short election timeout and no tight limits.
    pub fn new(nodes: u64, seed: u64, detail: Detail) -> Self {
        Settings {
            nodes,
            seed,
            detail,
            election_ticks: 10,
            heartbeat_ticks: 2,
            max_message_bytes: 1 << 20,
            max_inflight: 64,
            max_uncommitted_bytes: 1 << 20,
            spares: 0,
            lease_drift_percent: None,
            priority: BTreeMap::new(),
            planted: None,
        }
    }

    /// Returns the membership that a group begins with.
    pub fn bootstrap(&self) -> Membership {
        Membership::new((1..=self.nodes).map(NodeId), [])
    }

    fn config(&self, id: NodeId) -> Config {
        let first = id.0 <= self.nodes;
        Config {
            lease_drift_percent: self.lease_drift_percent,
            priority: self.priority.get(&id).copied().unwrap_or(0),
            election_ticks: self.election_ticks,
            heartbeat_ticks: self.heartbeat_ticks,
            max_message_bytes: self.max_message_bytes,
            max_inflight: self.max_inflight,
            max_uncommitted_bytes: self.max_uncommitted_bytes,
            ..Config::new(id, (1..=self.nodes).map(NodeId).filter(|_| first).collect())
        }
    }
}

pub struct Cluster<D: CoreAdapter> {
    pub(crate) settings: Settings,
    pub nodes: BTreeMap<NodeId, Node<D::Core>>,
    pub network: Network<MessageOf<D>>,
    pub observer: Observer,
    /// The number of messages sent, by sender, receiver and kind.
    pub sent: BTreeMap<(NodeId, NodeId, &'static str), usize>,
    /// The number of snapshots sent.
    pub images: usize,
    /// The first violated property; the cluster stops there.
    pub violation: Option<String>,
    pub(crate) random: Random,
    pub(crate) traffic: bool,
    pub(crate) lines: Vec<String>,
}

impl<D: CoreAdapter> Cluster<D> {
    /// Creates and starts replicas that have never run.
    pub fn new(settings: Settings) -> Self {
        let mut cluster = Cluster {
            nodes: (1..=settings.nodes + settings.spares).map(|id| (NodeId(id), Node::new())).collect(),
            network: Network::default(),
            observer: Observer::new(D::Core::CAPS.sparse_log),
            sent: BTreeMap::new(),
            images: 0,
            violation: None,
            random: Random::new(settings.seed),
            traffic: true,
            lines: Vec::new(),
            settings,
        };
        cluster.ids().into_iter().for_each(|id| cluster.restart(id));
        cluster
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the running replicas.
    pub fn live(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, node)| node.core.is_some()).map(|(&id, _)| id).collect()
    }

    /// Returns the running replicas that believe they lead.
    pub fn leaders(&self) -> Vec<NodeId> {
        let leads = |id: &NodeId| self.status(*id).is_some_and(|status| status.role == Role::Leader);
        self.live().into_iter().filter(leads).collect()
    }

    pub fn status(&self, id: NodeId) -> Option<Status> {
        self.nodes.get(&id)?.core.as_ref().map(Consensus::status)
    }

    pub(crate) fn node(&mut self, id: NodeId) -> &mut Node<D::Core> {
        self.nodes.get_mut(&id).expect("the cluster has this node")
    }

    /// Returns the transcript since it was last taken.
    pub fn take_lines(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    pub(crate) fn violate(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub fn tick(&mut self, id: NodeId) {
        self.step(id, Event::Tick);
    }

    /// Lets ticks pass at one replica until its election timer runs out.
    pub fn campaign(&mut self, id: NodeId) {
        let before = self.node(id).effects;
        for _ in 0..CAMPAIGN_WITHIN {
            if self.nodes[&id].effects != before || self.violation.is_some() {
                return;
            }
            self.tick(id);
        }
        self.violate(format!("{id} never campaigns"));
    }

    /// Submits clients' commands to a replica.
    pub fn propose(&mut self, id: NodeId, commands: Vec<Bytes>) {
        self.step(id, Event::Propose(commands));
    }

    /// Submits a client's read to a replica.
    pub fn read(&mut self, id: NodeId, read: ReadId) {
        if self.nodes[&id].core.is_none() {
            return;
        }
        let life = self.nodes[&id].life;
        self.observer.asked(id, life, read);
        self.node(id).reads.insert(read, ReadState::Waiting);
        self.step(id, Event::Read(read));
    }

    /// Makes the state machine durable, and compacts the log up to `index`.
    pub fn compact(&mut self, id: NodeId, index: Index) {
        let node = self.node(id);
        node.disk.checkpoint = node.state.clone();
        let index = index.min(node.state.id.index);
        self.step(id, Event::Compact(index));
    }

    /// Delivers a packet. Returns false if there is no such packet. If the receiver has crashed, the packet
    /// is lost, along with any snapshot in it. The sender is nevertheless told that the snapshot was
    /// delivered.
    pub fn deliver(&mut self, from: NodeId, to: NodeId, at: usize) -> bool {
        let Some(packet) = self.network.take(from, to, at) else { return false };
        let shown = self.shown(&packet.message);
        let Packet { message, image, life } = packet;
        let carried = image.is_some();
        let found = self.nodes[&to].core.is_some();
        self.say_traffic(format!("{from} > {to} {shown}{}", if found { "" } else { " (finds nobody)" }));
        self.step_with(to, Event::Receive { from, message }, image);
        if carried {
            self.snapshot_sent(from, life, to, true);
        }
        true
    }

    /// Drops a packet in flight. Returns false if there is no such packet.
    pub fn lose(&mut self, from: NodeId, to: NodeId, at: usize) -> bool {
        let Some(packet) = self.network.take(from, to, at) else { return false };
        let shown = self.shown(&packet.message);
        self.say_traffic(format!("{from} > {to} {shown} (lost)"));
        if packet.image.is_some() {
            self.snapshot_sent(from, packet.life, to, false);
        }
        true
    }

    /// Breaks and restores the connection between two replicas: messages in flight are lost.
    pub fn reset_link(&mut self, a: NodeId, b: NodeId) {
        self.network.clear(a, b);
        self.step(a, Event::LinkReset(b));
        self.step(b, Event::LinkReset(a));
    }

    /// Cuts all links of a node.
    pub fn isolate(&mut self, id: NodeId) {
        for other in self.ids() {
            self.network.cut(id, other);
            self.network.cut(other, id);
        }
    }

    fn snapshot_sent(&mut self, from: NodeId, life: u64, to: NodeId, ok: bool) {
        if self.nodes[&from].life == life {
            self.step(from, Event::SnapshotSent { to, ok });
        }
    }

    /// Makes the snapshot that replica `id` has requested for its peer `to`. Returns false if there is no
    /// such request.
    pub fn make_image(&mut self, id: NodeId, to: NodeId) -> bool {
        let node = self.node(id);
        if !node.wanted.remove(&to) {
            return false;
        }
        node.images.insert(to, node.state.clone());
        let event = self.snapshot_ready(id, to);
        self.step(id, event);
        true
    }

    pub(crate) fn snapshot_ready(&self, id: NodeId, to: NodeId) -> Event<MessageOf<D>> {
        let state = &self.nodes[&id].state;
        let membership = match state.membership() {
            none if none.is_empty() => self.settings.bootstrap(),
            membership => membership,
        };
        Event::SnapshotReady { to, id: state.id, membership }
    }

    /// Crashes a replica, damages its log after the first `keep` entries, and restarts the replica.
    pub fn damage(&mut self, id: NodeId, keep: usize) {
        self.crash(id);
        self.node(id).disk.damage(keep);
        self.restart(id);
    }

    pub fn crash(&mut self, id: NodeId) {
        self.node(id).crash();
    }

    pub fn restart(&mut self, id: NodeId) {
        self.crash(id);
        let random = self.random.fork();
        let config = self.settings.config(id);
        let forgets = self.settings.planted == Some(Planted::ForgetsPromise);
        let rank = |ballot| self.observer.rank(ballot);
        let node = self.nodes.get_mut(&id).expect("the cluster has this node");
        node.life += 1;
        if forgets {
            node.disk.log.promised = Default::default();
        }
        node.believed = node.disk.log.clone();
        node.state = node.disk.checkpoint.clone();
        node.outbox = Outbox::default();
        node.shown = (rank(node.disk.log.promised), node.state.id.index);
        node.core = Some(D::Core::recover(config, node.disk.recovered(), random));
    }

    /// Replaces a replica's disk by a prepared one, as if the replica had run before.
    pub fn preset(&mut self, id: NodeId, mut disk: Disk) {
        disk.log.sparse = D::Core::CAPS.sparse_log;
        let (base, entries) = (disk.log.base, disk.log.entries.clone());
        self.node(id).disk = disk;
        let observed = match D::Core::CAPS.sparse_log {
            true => self.observer.puts(id, Default::default(), &entries),
            false => self.observer.writes(base, &entries),
        };
        if let Err(what) = observed {
            self.violate(what);
        }
        self.observer.durable(id, &entries);
        self.restart(id);
    }

    /// Makes the first `n` pending writes durable. Returns false if there are none.
    pub fn sync(&mut self, id: NodeId, n: usize) -> bool {
        match self.write_out(id, n) {
            Some(seq) => {
                self.step(id, Event::Durable(seq));
                true
            }
            None => false,
        }
    }

    /// Delivers messages and syncs writes among these replicas until nothing is left to do.
    pub fn stabilize(&mut self, among: &[NodeId]) {
        for _ in 0..QUIET_WITHIN {
            let mut moved = false;
            for &id in among {
                moved |= self.sync(id, usize::MAX);
            }
            for (from, to) in self.network.busy() {
                if among.contains(&from) && among.contains(&to) {
                    moved |= self.deliver(from, to, 0);
                }
            }
            if !moved || self.violation.is_some() {
                return;
            }
        }
        self.violate(format!("Quiet: messages never cease among {among:?}"));
    }

    /// Formats a message on one line; empty if the transcript does not show messages.
    pub(crate) fn shown(&self, message: &MessageOf<D>) -> String {
        match self.settings.detail {
            Detail::Full => D::show(message),
            _ => String::new(),
        }
    }

    pub(crate) fn say_traffic(&mut self, line: String) {
        if self.traffic && self.settings.detail == Detail::Full {
            self.lines.push(line);
        }
    }

    /// Adds a line to the transcript. The configured level of detail decides whether that line is `neutral`
    /// or `full`, or is omitted.
    pub(crate) fn say(&mut self, neutral: Option<String>, full: Option<String>) {
        match self.settings.detail {
            Detail::Silent => {}
            Detail::Neutral => self.lines.extend(neutral),
            Detail::Full => self.lines.extend(full),
        }
    }

    /// Adds an effect's writes to the transcript, unless they become durable at once.
    pub(crate) fn say_write(&mut self, id: NodeId, effect: &Effect<MessageOf<D>>) {
        if let Effect::Write { seq, ops } = effect
            && !self.nodes[&id].autosync
        {
            let ops: Vec<String> = ops.iter().map(show_op).collect();
            self.say(None, Some(format!("  {id} writes #{}: {}", seq.0, ops.join(", "))));
        }
    }

    /// If a message carries a snapshot, returns the snapshot that the sender has made for the receiver.
    pub(crate) fn image_for(
        &self,
        from: NodeId,
        to: NodeId,
        message: &MessageOf<D>,
    ) -> Result<Option<Image>, String> {
        let Some(id) = D::Core::carries_snapshot(message) else { return Ok(None) };
        match self.nodes[&from].images.get(&to) {
            Some(image) if image.id == id => Ok(Some(image.clone())),
            _ => Err(format!("{from} sends {to} an image at {id} that was never made")),
        }
    }
}
