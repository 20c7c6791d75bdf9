//! The contract between a consensus core and its host: the core takes events and emits effects.
//!
//! A core's state changes only in [`Consensus::step`]. The core has no clock (ticks are events), no socket,
//! no disk, no thread, and its only randomness is a seed. The host carries the effects out, **in the order
//! they were emitted**, and reports back with events.
//!
//! # Durability
//!
//! The core numbers its writes ([`Seq`]). Every [`Effect::Send`] carries the number of the write that must be
//! durable before the message is sent; 0 means none. A host may sync as many writes together as it likes, but
//! must report completion in order: `Durable(n)` means that every write up to `n` is on disk. An
//! [`Outbox`](crate::Outbox) holds the messages until then. A failed write is fatal: the host must not report
//! or send anything more for that replica.
//!
//! # Snapshots
//!
//! The core never sees the state machine's bytes. When a peer needs entries that are compacted, the core
//! emits [`Effect::SendSnapshot`]. The host prepares a snapshot of its state, and replies with
//! [`Event::SnapshotReady`], which names the last entry in the snapshot. The core then sends a message, to
//! which the transport attaches the snapshot. The transport recognises that message by
//! [`Consensus::carries_snapshot`]. The receiving host delivers the message only once the whole snapshot is
//! staged (received, but not installed yet). If the receiving core needs the snapshot, it emits
//! [`Effect::InstallSnapshot`], and then an ordinary write that resets the log.

use alloc::vec::Vec;
use bytes::Bytes;
use core::fmt::Debug;

use crate::codec::{Decode, Encode};
use crate::entry::{Entry, Recovered, WriteOp};
use crate::ids::{Ballot, Index, LogId, NodeId, ReadId, Seq};
use crate::membership::Membership;
use crate::random::Random;

/// The settings of a replica. The host decides how long a tick lasts.
#[derive(Clone, Debug)]
pub struct Config {
    pub id: NodeId,
    /// The group's initial voters, in force if no membership was recorded. Empty for a node that joins an
    /// existing group: it waits until it learns the membership.
    pub voters: Vec<NodeId>,
    /// The minimum election timeout: the ticks without hearing from a leader before a follower may campaign.
    /// Each actual timeout is drawn at random from `election_ticks..2*election_ticks`.
    pub election_ticks: u32,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
    /// The maximum total size of the entries in one message, in bytes. A single entry is sent even if it is
    /// larger.
    pub max_message_bytes: usize,
    /// The maximum number of messages with entries in flight to one peer.
    pub max_inflight: usize,
    /// The maximum bytes of entries that are proposed but not committed. Further proposals are dropped.
    pub max_uncommitted_bytes: usize,
    /// This replica's priority as leader; 0 means no preference. A leader transfers its leadership to a voter
    /// of higher priority once that voter has caught up.
    pub priority: u8,
    /// Enables reads by lease, provided that the tick rates of any two replicas differ by at most this
    /// percentage. Must be the same in the whole group. The host must then deliver all overdue ticks before
    /// any other event, even after the process was suspended for a while.
    pub lease_drift_percent: Option<u8>,
}

impl Config {
    /// Returns the default settings for a group of `voters`: a heartbeat every ten ticks, and an election
    /// timeout of ten heartbeats.
    pub fn new(id: NodeId, voters: Vec<NodeId>) -> Self {
        Config {
            id,
            voters,
            election_ticks: 100,
            heartbeat_ticks: 10,
            max_message_bytes: 1 << 20,
            max_inflight: 64,
            max_uncommitted_bytes: 64 << 20,
            priority: 0,
            lease_drift_percent: None,
        }
    }

    /// Returns the membership recorded on disk, or that of the initial voters if none was recorded.
    pub fn membership(&self, recorded: Membership) -> Membership {
        match recorded.is_empty() {
            true => Membership::new(self.voters.iter().copied(), []),
            false => recorded,
        }
    }
}

#[derive(Clone, Debug)]
pub enum Event<M> {
    Tick,
    /// A peer's message has arrived.
    Receive {
        /// The sender, as the transport knows it.
        from: NodeId,
        message: M,
    },
    /// The connection to a peer was lost: messages in flight may be gone.
    LinkReset(NodeId),
    /// Every write with a sequence number up to and including this one is on disk.
    Durable(Seq),
    /// Replicate these commands, in this order.
    Propose(Vec<Bytes>),
    /// Asks for the index at which the state machine can serve this read linearizably.
    Read(ReadId),
    /// A snapshot of the state machine covers the log up to `id` and is ready to be sent.
    SnapshotReady {
        /// The peer that needs the snapshot.
        to: NodeId,
        id: LogId,
        /// The membership recorded in the snapshot.
        membership: Membership,
    },
    /// The transport has delivered a snapshot, or failed to.
    SnapshotSent {
        to: NodeId,
        /// The whole snapshot was delivered.
        ok: bool,
    },
    /// The state machine's checkpoint covers the entries up to this index, so the core may drop them.
    Compact(Index),
    /// Requests this membership, which must not be joint. A leader begins the change if it has committed an
    /// entry of its own round, provided that no other change is under way. Other replicas ignore the request.
    /// There is no answer: the host repeats the request until [`Status::membership`] is the requested one.
    Change(Membership),
    /// Requests a leadership transfer to this voter. Ignored unless this replica leads. The leader takes no
    /// proposals meanwhile, and aborts the transfer after an election timeout.
    Transfer(NodeId),
}

/// Why proposals were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// No leader is known; the proposals were not replicated.
    NoLeader,
    /// Too much is proposed and not yet committed; the proposals were not replicated.
    Overloaded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader or waits for one.
    Follower,
    Candidate,
    Leader,
}

#[derive(Clone, Debug)]
pub enum Effect<M> {
    /// Make these operations durable, in order, then report [`Event::Durable`].
    Write { seq: Seq, ops: Vec<WriteOp> },
    /// Send a message once the write `after` is durable. The message may be lost, delayed or duplicated.
    Send {
        to: NodeId,
        message: M,
        /// The write that the message must wait for; 0 for none.
        after: Seq,
    },
    /// The entries up to this index are committed, and the host must apply them. It must read them with
    /// [`Consensus::entries`] before the next step.
    Commit(Index),
    /// The read may be served once the state machine has applied up to `index`.
    ReadReady { id: ReadId, index: Index },
    /// The read cannot be confirmed now; the host may retry it.
    ReadFailed(ReadId),
    /// These proposals were not replicated.
    Dropped {
        /// The commands, in order.
        proposals: Vec<Bytes>,
        reason: DropReason,
    },
    /// A peer needs a snapshot of the state machine.
    SendSnapshot(NodeId),
    /// Replace the state machine with the staged snapshot that ends at `id`. The installation must be durable
    /// before the host carries out the effects that follow.
    InstallSnapshot(LogId),
    /// This replica's role, round or known leader changed. While a leader transfers its leadership, it
    /// reports that no leader is known.
    Role {
        role: Role,
        round: u64,
        /// The leader, if known.
        leader: Option<NodeId>,
    },
}

/// The effects of a step, in order.
pub type Effects<M> = Vec<Effect<M>>;

/// A peer's progress, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub node: NodeId,
    /// The peer's log agrees with the leader's up to here.
    pub matched: Index,
    /// The index of the next entry to send to the peer.
    pub next: Index,
    /// The leader has heard from the peer recently.
    pub active: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub id: NodeId,
    pub role: Role,
    pub promised: Ballot,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The entry just before the first one in the log.
    pub base: LogId,
    pub last: LogId,
    /// The commit index: entries up to here are chosen.
    pub commit: Index,
    /// The membership in force, committed or not.
    pub membership: Membership,
    /// The last entry that the replica is known to have ever held. If the disk has lost entries that are not
    /// restored yet, this entry lies beyond `last`.
    pub held: LogId,
    /// The replica's disk has lost entries, and it does not campaign until they are restored.
    pub repairing: bool,
    /// The peers' progress, if this replica leads.
    pub peers: Vec<PeerStatus>,
    /// The election timer: the ticks that the replica has waited for a leader, and the timeout at which it
    /// campaigns.
    pub timer: (u32, u32),
}

/// An invariant that does not hold. It indicates a bug, and the replica must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Violation(pub &'static str);

impl Violation {
    /// Fails with the first invariant that does not hold. Each item is a condition and its description.
    pub fn check_all(invariants: impl IntoIterator<Item = (bool, &'static str)>) -> Result<(), Violation> {
        match invariants.into_iter().find(|(holds, _)| !holds) {
            Some((_, invariant)) => Err(Violation(invariant)),
            None => Ok(()),
        }
    }
}

/// Differences between protocols that checkers and other observers must know about. Hosts can ignore them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    /// True if slots may be filled out of order and an entry's ballot is rewritten in place, as in Paxos.
    /// Logs can then have holes, and the same entry can have different ballots at different replicas. A round
    /// may also have several leaders, each with its own ballot.
    ///
    /// If false, an entry's id determines its content and all earlier entries, and a round has one leader.
    pub sparse_log: bool,
}

/// One replica of a consensus protocol: a deterministic state machine that does no I/O itself.
pub trait Consensus: Sized {
    type Message: Clone + Debug + Encode + Decode;

    /// The protocol's name. It is recorded on disk and sent in handshakes, so that a group never mixes
    /// replicas of two protocols.
    const NAME: &'static str;

    const CAPS: Caps;

    /// Creates a replica from the state found on its disk. The seed must differ each time a replica starts.
    fn recover(config: Config, durable: Recovered, random: Random) -> Self;

    fn step(&mut self, event: Event<Self::Message>, effects: &mut Effects<Self::Message>);

    /// Returns the entries in `from..=upto`, which must be in the log.
    fn entries(&self, from: Index, upto: Index) -> Vec<Entry>;

    /// If the message carries a snapshot, returns the id of the last entry that the snapshot must cover.
    fn carries_snapshot(message: &Self::Message) -> Option<LogId>;

    fn status(&self) -> Status;

    /// Returns the replica's settings.
    fn config(&self) -> &Config;

    /// Changes [`Config::priority`]. The default does nothing, which suits a core that ignores priorities.
    fn set_priority(&mut self, _priority: u8) {}

    /// Sets the priority to 0, so that leaders stop preferring this replica. A host calls this before a
    /// graceful stop.
    fn withdraw_priority(&mut self) {
        self.set_priority(0);
    }

    /// Gives up the proposals that were forwarded to leaders other than `successor` and the current one. The
    /// default does nothing, which suits a core that never forwards a proposal twice.
    fn abandon_forwards(&mut self, _successor: NodeId) {}

    /// Returns the violation of the protocol that a step has detected, if any. The call is cheap: a host
    /// makes it after every step, and stops the replica on a violation.
    fn broken(&self) -> Option<Violation>;

    /// Checks all invariants of the replica. Tests and the simulator call it after every step.
    fn check(&self) -> Result<(), Violation>;
}
