//! Three nodes and a network, as a [`System`].
//!
//! # State
//!
//! A state consists of six numbers: one for each of the three nodes, one for the set of messages sent, one
//! for the [history](crate::history) that is needed to check the properties, and one that says how much of
//! the search's limits has been used up. The parts themselves are interned: each distinct value is stored
//! once, and is identified by its number.
//!
//! # Network
//!
//! A message that was sent can be delivered at any later time, any number of times, or never. This covers
//! loss, delay, reordering and duplication at once, and has fewer states than tracking which messages are in
//! flight.
//!
//! # Steps
//!
//! A step is one of these: any node ticks; any message is delivered; pending writes become durable; a leader
//! receives a proposal or a new target membership; a node crashes with any prefix of its pending writes on
//! disk, and restarts. Timeouts are short and not random: a tick lasts one minimum election timeout. At each
//! tick a leader checks that it still hears from a quorum (CheckQuorum), and sends heartbeats. A follower
//! campaigns after two ticks without a message from a leader. Since any node can tick at any time, timeouts
//! expire in every possible order.
//!
//! The reaction of a node depends only on its state and the event, so it is computed once and cached: tens of
//! millions of steps need only tens of thousands of distinct reactions.
//!
//! # Symmetry
//!
//! Nodes that begin in the same state differ only in their ids, so up to six states are equal apart from a
//! renaming of nodes. It is enough to visit one of these states, since renaming the nodes does not change
//! whether a property is violated. To that end, a node takes no step until the node with the next lower id
//! has taken a step. This restriction is disabled if nodes begin in different states, and for protocols that
//! compare node ids to order ballots or to break ties.

use std::hash::{Hash, Hasher};

use bytes::Bytes;
use quorate_protocol::codec::Writer;
use quorate_protocol::{Ballot, Config, Entry, EntryKind, Index, LogId, Membership, NodeId};

use crate::history::{History, View, ballots_agree, logs_match};
use crate::intern::Interner;
use crate::node::{Core, Disk, HostBugs, Input, Node, Output, describe_entry};
use crate::search::System;
use crate::view::{entry_number, view_of};

/// The limit on `Core::repetitions`, a counter that a node could otherwise raise without bound.
const MAX_REPETITIONS: u64 = 3;

pub(crate) const NODES: usize = 3;

/// The limits and the initial state of a world.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub rounds: u64,
    pub proposals: u32,
    pub crashes: u32,
    /// The maximum number of ticks of leaders. Ticks of other nodes are limited indirectly, by `rounds`.
    pub leader_ticks: u32,
    /// The maximum number of membership changes.
    pub changes: u32,
    /// The maximum number of campaigns, that is, of ticks at which a follower or candidate requests votes.
    pub campaigns: u32,
    /// Whether a message can still arrive after its receiver has moved on to a later round.
    pub stale: bool,
    /// Whether writes become durable in a separate step instead of at once.
    pub syncs: bool,
    pub voters: &'static [u64],
    /// The sets of voters to which a leader may be asked to change the membership.
    pub targets: &'static [&'static [u64]],
    /// The initial contents of the disks, if they are not empty. They must be a state that
    /// the protocol can reach.
    pub past: Option<[Past; NODES]>,
}

/// The initial contents of a disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Past {
    pub round: u64,
    /// The node for which this node has voted in `round`; 0 for none.
    pub vote: u64,
    /// The log, as the round and the leader's id of each entry. All entries are no-ops.
    pub log: &'static [(u64, u64)],
}

impl Past {
    fn disk(&self) -> Disk {
        let entry = |(at, &(round, node)): (usize, &(u64, u64))| {
            let ballot = Ballot { round, node: NodeId(node) };
            let id = LogId { ballot, index: Index(at as u64 + 1) };
            Entry { id, kind: EntryKind::Noop, data: Bytes::new() }
        };
        let promised = Ballot { round: self.round, node: NodeId(self.vote) };
        Disk {
            promised,
            joined: Ballot::default(),
            entries: self.log.iter().enumerate().map(entry).collect(),
        }
    }
}

/// A state of the world. The nodes, the set of sent messages and the history are interned, so the fields hold
/// only their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct State {
    nodes: [u32; NODES],
    network: u32,
    history: u32,
    spent: Spent,
}

/// Packs the state into few 64-bit words for hashing, because millions of states are looked up per second.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let pair = |a: u32, b: u32| u64::from(a) << 32 | u64::from(b);
        let Spent { proposals, crashes, leader_ticks, changes, campaigns } = self.spent;
        hasher.write_u64(pair(self.nodes[0], self.nodes[1]));
        hasher.write_u64(pair(self.nodes[2], self.network));
        hasher.write_u64(pair(self.history, u32::from_le_bytes([proposals, crashes, leader_ticks, changes])));
        hasher.write_u64(u64::from(campaigns));
    }
}

/// How many actions of each kind have been taken. They count against the `Limits`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spent {
    proposals: u8,
    crashes: u8,
    leader_ticks: u8,
    changes: u8,
    campaigns: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Tick,
    Deliver(u32),
    Sync,
    /// Proposes the command with this number.
    Propose(u8),
    /// Requests the membership with this index in `Limits::targets`.
    Change(u8),
    /// Crashes and restarts the node. This many of its pending writes survive.
    Crash(u8),
}

impl Action {
    /// Returns the cache key for the reaction to this action. `node` is the interned state of the reacting
    /// node.
    fn key(self, node: u32) -> u64 {
        let (kind, which) = match self {
            Action::Tick => (0, 0),
            Action::Deliver(packet) => (1, packet),
            Action::Sync => (2, 0),
            Action::Propose(which) => (3, u32::from(which)),
            Action::Change(target) => (4, u32::from(target)),
            Action::Crash(kept) => (5, u32::from(kept)),
        };
        u64::from(node) << 32 | u64::from(which) << 3 | kind
    }
}

/// A message on the network.
struct Packet<M> {
    from: NodeId,
    to: NodeId,
    round: u64,
    message: M,
}

/// The result of an action at a node: its next state and the messages that it sends, as interned numbers.
#[derive(Debug)]
struct Reaction {
    node: u32,
    sent: Box<[u32]>,
    /// The node's outputs that matter to the property checks, such as commits, in order.
    outputs: Box<[Noted]>,
    /// Whether the reaction exceeds the world's `Limits`.
    exceeds_limits: bool,
    /// Whether the node campaigns.
    campaigns: bool,
}

/// An output of a node, in the compact form in which it is cached: an entry is replaced by its interned
/// number.
#[derive(Clone, Debug)]
enum Noted {
    Leads(u64),
    Committed(u64, u32),
    Violation(String),
}

struct InternedNode<C: Core> {
    node: Node<C>,
    view: View,
}

pub(crate) struct World<C: Core> {
    limits: Limits,
    targets: Vec<Membership>,
    nodes: Interner<(u64, u128), InternedNode<C>>,
    entries: Interner<Bytes, Entry>,
    packets: Interner<(NodeId, NodeId, Bytes), Packet<C::Message>>,
    networks: Interner<std::rc::Rc<[u32]>, std::rc::Rc<[u32]>>,
    histories: Interner<History, History>,
    reactions: Interner<u64, Reaction>,
    first: [u32; NODES],
    bugs: HostBugs,
}

impl<C: Core> World<C> {
    pub fn new(limits: Limits, bugs: HostBugs) -> Self {
        let of = |ids: &[u64]| Membership::new(ids.iter().copied().map(NodeId), []);
        let targets = limits.targets.iter().map(|ids| of(ids)).collect();
        let mut world = World {
            targets,
            nodes: Interner::new(),
            entries: Interner::new(),
            packets: Interner::new(),
            networks: Interner::new(),
            histories: Interner::new(),
            reactions: Interner::new(),
            first: [0; NODES],
            bugs,
            limits,
        };
        for at in 0..NODES {
            let id = at as u64 + 1;
            let voters: Vec<NodeId> = world.limits.voters.iter().copied().map(NodeId).collect();
            // A node that is not an initial voter waits until a leader contacts it.
            let voters = if world.limits.voters.contains(&id) { voters } else { Vec::new() };
            let mut config = Config::new(NodeId(id), voters);
            (config.election_ticks, config.heartbeat_ticks) = (1, 1);
            // One entry per message, so that parts of a log arrive separately.
            config.max_message_bytes = 1;
            let disk = world.limits.past.map_or_else(Disk::default, |past| past[at].disk());
            world.first[at] = world.known(Node::start(config, disk), id);
        }
        world
    }

    fn known(&mut self, node: Node<C>, id: u64) -> u32 {
        let key = (id, node.digest());
        let entries = &mut self.entries;
        self.nodes.number(key, || {
            let view = view_of(&node, id, entries);
            InternedNode { node, view }
        })
    }

    /// Returns the interned number of a node's reaction to `action`. `number` is the interned state of the
    /// node. The reaction is computed on first use, and then cached.
    fn reaction(&mut self, number: u32, action: Action) -> u32 {
        if let Some(known) = self.reactions.find(&action.key(number)) {
            return known;
        }
        let node = &self.nodes.get(number).node;
        let id = self.nodes.get(number).view.id;
        let input = match action {
            Action::Tick => Input::Tick,
            Action::Deliver(packet) => {
                let packet = self.packets.get(packet);
                Input::Deliver(packet.from, packet.message.clone())
            }
            Action::Sync => Input::Sync,
            Action::Propose(which) => Input::Propose(Bytes::copy_from_slice(&[b'a' + which])),
            Action::Change(target) => Input::Change(self.targets[target as usize].clone()),
            Action::Crash(kept) => Input::Crash(kept as usize),
        };
        let (next, outputs) = node.react(input, !self.limits.syncs, self.bugs);
        let node = self.known(next, id);
        let mut exceeds_limits = self.nodes.get(node).view.round_number > self.limits.rounds;
        let (mut sent, mut noted) = (Vec::new(), Vec::new());
        for output in outputs {
            match output {
                Output::Sent(to, message) => {
                    exceeds_limits |= C::round(&message) > self.limits.rounds;
                    exceeds_limits |= C::repetitions(&message) > MAX_REPETITIONS;
                    if to.0 as usize <= NODES {
                        sent.push(self.packet(NodeId(id), to, message));
                    }
                }
                Output::Leads(round) => noted.push(Noted::Leads(round)),
                Output::Committed(entry) => {
                    let number = entry_number::<C>(&mut self.entries, &entry);
                    noted.push(Noted::Committed(entry.id.index.0, number));
                }
                Output::Violation(what) => noted.push(Noted::Violation(format!("{what} (at {id})"))),
            }
        }
        sent.sort_unstable();
        sent.dedup();
        let campaigns = !self.nodes.get(number).view.acts_as_leader
            && (!sent.is_empty() || self.nodes.get(node).view.round > self.nodes.get(number).view.round);
        let reaction = Reaction { node, sent: sent.into(), outputs: noted.into(), exceeds_limits, campaigns };
        self.reactions.number(action.key(number), || reaction)
    }

    fn packet(&mut self, from: NodeId, to: NodeId, message: C::Message) -> u32 {
        self.packets.number((from, to, Writer::whole(&message)), || {
            let round = C::round(&message);
            Packet { from, to, round, message }
        })
    }

    /// Returns the state after an action at a node, or `None` if it exceeds the limits or changes nothing.
    fn follow(&mut self, state: &State, at: usize, action: Action, spent: Spent) -> Option<State> {
        let number = self.reaction(state.nodes[at], action);
        let reaction = self.reactions.get(number);
        let mut next = State { spent, ..*state };
        if action == Action::Tick && reaction.campaigns {
            next.spent.campaigns += 1;
        }
        if reaction.exceeds_limits || u32::from(next.spent.campaigns) > self.limits.campaigns {
            return None;
        }
        next.nodes[at] = reaction.node;
        let old = self.networks.get(state.network);
        if reaction.sent.iter().any(|packet| old.binary_search(packet).is_err()) {
            let mut all: Vec<u32> = old.iter().chain(&reaction.sent).copied().collect();
            all.sort_unstable();
            all.dedup();
            let all: std::rc::Rc<[u32]> = all.into();
            next.network = self.networks.number(all.clone(), || all);
        }
        if !self.reactions.get(number).outputs.is_empty() {
            next.history = self.extend_history(&next, at, number);
        }
        (next != *state).then_some(next)
    }

    /// Adds the outputs of a reaction of node `at` to the history, and returns the new history's interned
    /// number.
    fn extend_history(&mut self, next: &State, at: usize, reaction: u32) -> u32 {
        let mut history = self.histories.get(next.history).clone();
        let nodes = next.nodes.map(|number| &self.nodes.get(number).view);
        let name = |entry: u32| describe_entry(self.entries.get(entry));
        for output in &self.reactions.get(reaction).outputs {
            match output {
                Noted::Leads(round) => history.leads(nodes[at], *round, name),
                Noted::Committed(index, entry) => history.commits(at, *index, *entry, &nodes, name),
                Noted::Violation(what) => history.violate(what.clone()),
            }
        }
        self.histories.number(history.clone(), || history)
    }

    /// Returns true if the node with index `at` may take a step; see "Symmetry" in the module's
    /// documentation.
    fn may_act(&self, state: &State, at: usize) -> bool {
        let alike = C::SYMMETRIC && self.limits.voters.len() == NODES && self.limits.past.is_none();
        if !alike || at == 0 {
            return true;
        }
        let before = at - 1;
        let spoke = |&packet: &u32| self.packets.get(packet).from.0 as usize == before + 1;
        state.nodes[before] != self.first[before] || self.networks.get(state.network).iter().any(spoke)
    }

    fn actions(&self, state: &State, at: usize) -> Vec<(Action, Spent)> {
        let (limits, spent, view) = (&self.limits, state.spent, &self.nodes.get(state.nodes[at]).view);
        let leads = view.acts_as_leader;
        let mut actions = Vec::new();
        if !leads {
            actions.push((Action::Tick, spent));
        } else if u32::from(spent.leader_ticks) < limits.leader_ticks {
            actions.push((Action::Tick, Spent { leader_ticks: spent.leader_ticks + 1, ..spent }));
        }
        if limits.syncs && view.pending > 0 {
            actions.push((Action::Sync, spent));
        }
        if leads && u32::from(spent.proposals) < limits.proposals {
            let next = Spent { proposals: spent.proposals + 1, ..spent };
            actions.push((Action::Propose(spent.proposals), next));
        }
        if leads && u32::from(spent.changes) < limits.changes {
            let next = Spent { changes: spent.changes + 1, ..spent };
            actions.extend((0..self.targets.len()).map(|target| (Action::Change(target as u8), next)));
        }
        if u32::from(spent.crashes) < limits.crashes {
            let next = Spent { crashes: spent.crashes + 1, ..spent };
            actions.extend((0..=view.pending).map(|kept| (Action::Crash(kept as u8), next)));
        }
        let id = NodeId(at as u64 + 1);
        let packets = self.networks.get(state.network).iter().copied();
        let here = packets.filter(|&packet| {
            let packet = self.packets.get(packet);
            packet.to == id && (limits.stale || packet.round >= view.round_number)
        });
        actions.extend(here.map(|packet| (Action::Deliver(packet), spent)));
        actions
    }
}

impl<C: Core> System for World<C> {
    type State = State;
    type Action = (usize, Action);

    fn start(&mut self) -> Vec<State> {
        let network = self.networks.number([].into(), || [].into());
        let logs = self.limits.past.iter().flatten().flat_map(|past| past.log);
        let history = History::after(logs.copied());
        let history = self.histories.number(history.clone(), || history);
        vec![State { nodes: self.first, network, history, spent: Spent::default() }]
    }

    fn successors(&mut self, state: &State, found: &mut Vec<((usize, Action), State)>) {
        for at in 0..NODES {
            if !self.may_act(state, at) {
                return;
            }
            for (action, spent) in self.actions(state, at) {
                if let Some(next) = self.follow(state, at, action, spent) {
                    // Skip an action that changes nothing but the counters in `spent`.
                    let same = State { spent: state.spent, ..next } == *state;
                    found.extend((!same).then_some(((at, action), next)));
                }
            }
        }
    }

    fn violation(&mut self, state: &State) -> Option<String> {
        if let Some(what) = &self.histories.get(state.history).violation {
            return Some(what.clone());
        }
        let name = |entry| self.entries.get(entry).id;
        for (a, b) in [(0, 1), (0, 2), (1, 2)] {
            let [a, b] = [a, b].map(|at: usize| &self.nodes.get(state.nodes[at]).view);
            if C::CAPS.sparse_log {
                if !ballots_agree(a, b) {
                    return Some(format!(
                        "OneValuePerBallot: {} and {} accepted two values under one ballot",
                        a.id, b.id
                    ));
                }
            } else if !logs_match(&a.log, &b.log, |a, b| name(a) == name(b)) {
                return Some(format!(
                    "LogMatching: {} and {} share an entry but not all before it",
                    a.id, b.id
                ));
            }
        }
        None
    }

    fn describe(&self, from: &State, (at, action): &(usize, Action), to: &State) -> String {
        let id = at + 1;
        let mut lines = vec![match *action {
            Action::Tick => format!("tick {id}"),
            Action::Deliver(packet) => {
                let Packet { from, to, message, .. } = self.packets.get(packet);
                format!("deliver {from} {to} {}", C::describe(message))
            }
            Action::Sync => format!("sync {id}"),
            Action::Propose(which) => format!("propose {id} {}", char::from(b'a' + which)),
            Action::Change(target) => format!("change {id} {:?}", self.limits.targets[target as usize]),
            Action::Crash(kept) => format!("crash {id}, {kept} of its pending writes kept"),
        }];
        let [before, after] = [from, to].map(|state| &self.nodes.get(state.nodes[*at]).view.text);
        if before != after {
            lines.push(format!("  {id}: {after}"));
        }
        let old = self.networks.get(from.network);
        let new = self.networks.get(to.network).iter().filter(|packet| old.binary_search(packet).is_err());
        lines.extend(new.map(|&packet| {
            let Packet { to, message, .. } = self.packets.get(packet);
            format!("  {id} sends {to} {}", C::describe(message))
        }));
        lines.join("\n")
    }
}
