//! A node of the searched world: a consensus core and a minimal host, together as one value.
//!
//! The host keeps what must survive a crash (the promised ballot and the log), the writes that are not
//! durable yet, and the messages that wait for them. An event takes a node to its next state and produces
//! messages and other outputs. The result depends only on the node's state and the event, so it is computed
//! only once for each such pair (see `world`).
//!
//! Two nodes are equal if their cores, disks, pending writes and waiting messages are equal. Nodes are
//! compared by a 128-bit digest, so a core's `Hash` must cover everything that its behaviour depends on. A
//! field that is missing from a core's `Hash` hides states from the search. Conversely, `Hash` should leave
//! out a field that only counts past events, such as the sequence number of a write, because such a field
//! makes equivalent states look different.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use quorate_protocol::codec::{Encode, Writer};
use quorate_protocol::{
    Ballot, Config, Consensus, Effect, Entry, EntryKind, Event, Index, LogId, Membership, NodeId, Random,
    Recovered, Role, Seq, WriteOp,
};

/// A consensus core whose states the exhaustive search can explore.
pub trait Core: Consensus + Clone + Hash {
    /// True if swapping node ids turns a state into an equivalent state. This holds if no rule of the
    /// protocol compares ids.
    const SYMMETRIC: bool;

    /// Returns the round of a message. For a request for votes, that is the round in which the sender wants
    /// to lead.
    fn round(message: &Self::Message) -> u64;

    /// Returns the value of any counter in the message that could grow without bound, such as the number of
    /// Zab's synchronization session. To keep the state space finite, the search skips steps in which this
    /// value exceeds a small limit.
    fn repetitions(_message: &Self::Message) -> u64 {
        0
    }

    /// Describes a message for display.
    fn describe(message: &Self::Message) -> String;
}

/// Describes an entry for display: its id and its content.
pub(crate) fn describe_entry(entry: &Entry) -> String {
    match entry.kind {
        EntryKind::Noop => entry.id.to_string(),
        EntryKind::Command => format!("{}={}", entry.id, String::from_utf8_lossy(&entry.data)),
        EntryKind::Config => format!("{}=membership", entry.id),
    }
}

/// Returns a sort key for ballots. In Raft and Zab, `ballot.round` is enough. In Paxos, several nodes may
/// lead with the same `ballot.round`, so the key also includes the node id.
pub(crate) fn rank<C: Consensus>(ballot: Ballot) -> u64 {
    if C::CAPS.sparse_log { ballot.round << 4 | ballot.node.0 } else { ballot.round }
}

/// Planted bugs of the host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostBugs {
    /// Messages are sent before the write that they wait for is durable.
    pub sends_early: bool,
    /// A node forgets its vote when it restarts.
    pub forgets_vote: bool,
}

impl HostBugs {
    pub const NONE: HostBugs = HostBugs { sends_early: false, forgets_vote: false };
}

/// The state that survives a crash.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub promised: Ballot,
    pub joined: Ballot,
    /// The entries from index 1 on, in ascending order. The search never compacts a log.
    pub entries: Vec<Entry>,
}

impl Disk {
    fn apply(&mut self, op: &WriteOp) -> Result<(), &'static str> {
        match op {
            WriteOp::Meta { promised, joined } => (self.promised, self.joined) = (*promised, *joined),
            WriteOp::Append(entries) => {
                let first = entries.first().ok_or("an append without entries")?.id.index.0 as usize;
                if first == 0 || first > self.entries.len() + 1 {
                    return Err("an append after a hole");
                }
                self.entries.truncate(first - 1);
                self.entries.extend(entries.iter().cloned());
            }
            WriteOp::Truncate(index) => self.entries.truncate(index.0 as usize),
            WriteOp::Put(entries) => entries.iter().for_each(|entry| self.put(entry)),
            WriteOp::Reset { .. } | WriteOp::Purge { .. } => return Err("a reset or purged log"),
        }
        Ok(())
    }

    fn put(&mut self, entry: &Entry) {
        match self.entries.binary_search_by_key(&entry.id.index, |held| held.id.index) {
            Ok(at) => self.entries[at] = entry.clone(),
            Err(at) => self.entries.insert(at, entry.clone()),
        }
    }

    fn holds(&self, sparse: bool) -> Recovered {
        let last = self.entries.last().map_or_else(Default::default, |entry| entry.id);
        Recovered {
            promised: self.promised,
            joined: self.joined,
            entries: self.entries.clone(),
            // `held` is the last entry that the log is known to have held. In a log with holes it is set only
            // after damage, which the search does not model.
            held: if sparse { LogId::default() } else { last },
            ..Recovered::default()
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Input<M> {
    Tick,
    Deliver(NodeId, M),
    /// All pending writes are durable.
    Sync,
    /// A command is proposed.
    Propose(Bytes),
    /// Change the membership to this one.
    Change(Membership),
    /// The process crashes and restarts. This many of its pending writes reach the disk; the rest are lost.
    Crash(usize),
}

/// An output that a node produces when it handles an input.
#[derive(Clone, Debug)]
pub(crate) enum Output<M> {
    Sent(NodeId, M),
    /// The node has become a leader. The number is the `rank` of its ballot, by which ballots are ordered.
    Leads(u64),
    Committed(Entry),
    Violation(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Node<C: Consensus> {
    config: Config,
    pub core: C,
    pub disk: Disk,
    pending: Vec<(Seq, Vec<WriteOp>)>,
    durable: Seq,
    /// The messages that wait for a write. They are kept sorted and without duplicates, because the search
    /// models the network as a set of messages.
    waiting: BTreeMap<(Seq, NodeId, Bytes), C::Message>,
    applied: Index,
}

impl<C: Core> Node<C> {
    pub fn start(config: Config, disk: Disk) -> Self {
        // Every start uses the same seed, because the protocol rules under test use no randomness.
        let core = C::recover(config.clone(), disk.holds(C::CAPS.sparse_log), Random::new(1));
        Node {
            config,
            core,
            disk,
            pending: Vec::new(),
            durable: Seq(0),
            waiting: BTreeMap::new(),
            applied: Index(0),
        }
    }

    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the `rank` of the node's ballot (a number that orders ballots) if the node is a leader, and
    /// `None` otherwise.
    pub fn leads(&self) -> Option<u64> {
        let status = self.core.status();
        (status.role == Role::Leader).then_some(rank::<C>(status.promised))
    }

    pub fn digest(&self) -> u128 {
        let half = |salt: u64| {
            let mut hasher = DefaultHasher::new();
            salt.hash(&mut hasher);
            self.feed(&mut hasher);
            u128::from(hasher.finish())
        };
        (half(1) << 64) | half(2)
    }

    fn feed(&self, hasher: &mut DefaultHasher) {
        (self.config.id, &self.core, self.disk.promised, self.disk.joined, self.applied).hash(hasher);
        let mut out = Writer::new();
        out.list(&self.disk.entries);
        // Hash the pending writes in order, and for each message the number of writes that it waits for.
        // Leave out the writes' sequence numbers, which would make equivalent states differ.
        for (_, ops) in &self.pending {
            out.list(ops);
        }
        for (after, to, message) in self.waiting.keys() {
            out.u64(after.0 - self.durable.0);
            to.encode(&mut out);
            out.bytes(message);
        }
        (self.pending.len(), self.waiting.len(), out.into_bytes()).hash(hasher);
    }

    pub fn react(
        &self,
        input: Input<C::Message>,
        sync_at_once: bool,
        bugs: HostBugs,
    ) -> (Self, Vec<Output<C::Message>>) {
        let mut node = self.clone();
        let mut outputs = Vec::new();
        match input {
            Input::Tick => node.step(Event::Tick, bugs, &mut outputs),
            Input::Deliver(from, message) => {
                node.step(Event::Receive { from, message }, bugs, &mut outputs);
            }
            Input::Sync => node.sync(bugs, &mut outputs),
            Input::Propose(data) => node.step(Event::Propose(vec![data]), bugs, &mut outputs),
            Input::Change(target) => node.step(Event::Change(target), bugs, &mut outputs),
            Input::Crash(kept) => node = self.restarted(kept, bugs),
        }
        while sync_at_once && !node.pending.is_empty() {
            node.sync(bugs, &mut outputs);
        }
        if let Some(round) = node.leads().filter(|_| node.leads() != self.leads()) {
            outputs.push(Output::Leads(round));
        }
        if let Err(violation) = node.core.check() {
            outputs.push(Output::Violation(format!("CoreInvariant: {}", violation.0)));
        }
        (node, outputs)
    }

    fn restarted(&self, kept: usize, bugs: HostBugs) -> Self {
        let mut disk = self.disk.clone();
        for op in self.pending.iter().take(kept).flat_map(|(_, ops)| ops) {
            disk.apply(op).expect("writes are applied in order");
        }
        if bugs.forgets_vote {
            disk.promised = if C::CAPS.sparse_log {
                Ballot::default()
            } else {
                Ballot { node: NodeId(0), ..disk.promised }
            };
        }
        Node::start(self.config.clone(), disk)
    }

    fn step(&mut self, event: Event<C::Message>, bugs: HostBugs, outputs: &mut Vec<Output<C::Message>>) {
        let mut effects = Vec::new();
        self.core.step(event, &mut effects);
        for effect in effects {
            self.carry_out(effect, bugs, outputs);
        }
    }

    fn carry_out(
        &mut self,
        effect: Effect<C::Message>,
        bugs: HostBugs,
        outputs: &mut Vec<Output<C::Message>>,
    ) {
        match effect {
            Effect::Write { seq, ops } => self.pending.push((seq, ops)),
            Effect::Send { to, message, after } => match after <= self.durable || bugs.sends_early {
                true => outputs.push(Output::Sent(to, message)),
                false => {
                    let mut bytes = Writer::new();
                    message.encode(&mut bytes);
                    self.waiting.insert((after, to, bytes.into_bytes()), message);
                }
            },
            Effect::Commit(upto) => {
                let entries = self.core.entries(self.applied.next(), upto);
                if entries.len() as u64 != upto.0.saturating_sub(self.applied.0) {
                    outputs.push(Output::Violation(format!(
                        "it commits up to {upto} without having the entries"
                    )));
                }
                outputs.extend(entries.into_iter().map(Output::Committed));
                self.applied = upto;
            }
            Effect::SendSnapshot(_) | Effect::InstallSnapshot(_) => {
                outputs.push(Output::Violation("it requests an image, although no log was compacted".into()));
            }
            Effect::Role { .. }
            | Effect::ReadReady { .. }
            | Effect::ReadFailed(_)
            | Effect::Dropped { .. } => {}
        }
    }

    fn sync(&mut self, bugs: HostBugs, outputs: &mut Vec<Output<C::Message>>) {
        for (seq, ops) in std::mem::take(&mut self.pending) {
            for op in &ops {
                if let Err(what) = self.disk.apply(op) {
                    outputs.push(Output::Violation(format!("invalid write: {what}")));
                }
            }
            self.durable = seq;
        }
        // A sync covers all pending writes, so all waiting messages are released.
        let released = std::mem::take(&mut self.waiting);
        outputs.extend(released.into_iter().map(|((_, to, _), message)| Output::Sent(to, message)));
        self.step(Event::Durable(self.durable), bugs, outputs);
    }
}
