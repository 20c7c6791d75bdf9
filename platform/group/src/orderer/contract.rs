//! The limits, inputs and outputs of an [`Orderer`](super::Orderer).

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::{Effect, Entry, Event, Index, NodeId, ReadId};

use super::quiescence::Resting;
use crate::target::Target;

/// The limits and timeouts of an orderer. If read leases are enabled, the orderer ignores
/// `single_voter_ticks`, `first_leader_ticks` and `resting`.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Ticks after which a proposal or read that finds no leader fails.
    pub request_ticks: u64,
    /// Ticks to wait before retrying linearizable reads that the core has failed to confirm.
    pub retry_ticks: u64,
    /// Lets the only voter of a group campaign at startup, without waiting for the election timeout. At the
    /// first tick, the core gets a burst of extra ticks, which makes the timeout expire at once. This value
    /// is the maximum length of the burst, so it must exceed the election timeout; 0 disables the extra
    /// ticks.
    pub single_voter_ticks: u32,
    /// Makes this replica the first leader of a new group. At the first tick, the core gets a burst of extra
    /// ticks, which makes it campaign at once. The burst is repeated at growing intervals until a leader is
    /// known. This value is the maximum length of a burst, so it must exceed the election timeout; 0 disables
    /// the extra ticks.
    pub first_leader_ticks: u32,
    /// The maximum number of proposals that wait for a leader.
    pub max_proposals: usize,
    pub max_reads: usize,
    /// The maximum number of applied entries that are retained for lagging followers.
    pub retain_entries: usize,
    pub retain_bytes: usize,
    /// The bytes beyond `retain_bytes` that a leader retains for a follower that lacks them, while no replica
    /// is away. It needs `retain_unneeded_ticks`.
    pub retain_extra_bytes: usize,
    /// Ticks for which entries are retained although no replica is known to lack them. Only the leader knows
    /// who lags, so a new leader must still have the entries of this period. With `None`, they stay as long
    /// as `retain_entries` and `retain_bytes` allow.
    pub retain_unneeded_ticks: Option<u64>,
    /// Ticks between two checks of whether the group's membership matches the desired one (`Input::Target`).
    /// The orderer lowers it to half an election timeout.
    pub reconcile_ticks: u64,
    /// Ticks for which a leader that is being removed tries to transfer its leadership.
    pub transfer_ticks: u64,
    /// The timing of quiescence; `None` if the group never quiesces.
    pub resting: Option<Resting>,
}

impl Default for Limits {
    /// Returns the defaults for ticks of 10 ms: 7 s for a request, as in etcd, and half a heartbeat interval
    /// between attempts at a read.
    fn default() -> Self {
        Limits {
            request_ticks: 700,
            retry_ticks: 5,
            single_voter_ticks: 0,
            first_leader_ticks: 0,
            max_proposals: 5_000,
            max_reads: 100_000,
            retain_entries: 5_000,
            retain_bytes: 16 << 20,
            retain_extra_bytes: 0,
            retain_unneeded_ticks: None,
            reconcile_ticks: 10,
            transfer_ticks: 300,
            resting: None,
        }
    }
}

#[derive(Debug)]
pub enum Input<M> {
    /// An event for the core. The orderer holds back proposals and reads until a leader is known. `Compact`
    /// gives the index of the durable checkpoint; the orderer still keeps some entries before that index.
    Core(Event<M>),
    /// Linearizable reads that arrive together. Id 0 is reserved for the orderer.
    Reads(Vec<ReadId>),
    /// Commands to propose only if this replica is still the leader of `round` (Raft's term).
    LeaderCommands { round: u64, commands: Vec<Bytes> },
    /// The members that the group ought to have. `at` is the log index that this replica had applied when the
    /// target was determined.
    Target { target: Target, at: Index },
    /// The leader of `round` announces that the group quiesces. `last` is the last index of the leader's log.
    /// If it is [`WAKE_INDEX`], the sender is an observer that asks this replica to wake, in any round.
    Rest { leader: NodeId, round: u64, last: Index },
    /// The state machine starts or stops needing ticks. The group does not quiesce while it needs them.
    MachineActive(bool),
    /// While it is [suspended](crate::cluster::Action::Suspend), a replica ignores its peers.
    Suspend(bool),
    /// Retains at most this many bytes of applied entries from now on, and never more than
    /// the [`Limits`] allow.
    Retain(usize),
    /// Stops retaining the extra entries for lagging followers, and the oldest three quarters of the others,
    /// because the log is short of space. The limits for future entries stay the same.
    Shed,
}

impl<M> From<Event<M>> for Input<M> {
    fn from(event: Event<M>) -> Self {
        Input::Core(event)
    }
}

/// An action that the host must carry out. The host must keep the order in which the orderer emits the
/// actions.
#[derive(Debug)]
pub enum Output<M> {
    /// An effect of the core, but never `Commit` or `ReadReady`. After `Dropped` or `ReadFailed`, the orderer
    /// does not retry the request.
    Core(Effect<M>),
    /// Apply these entries, in order.
    Apply(Vec<Entry>),
    /// These reads may be served once the state machine has applied up to `index`.
    ReadsConfirmed { ids: Vec<ReadId>, index: Index },
    /// Tell follower `to` that the group quiesces, by delivering an [`Input::Rest`] to it. With
    /// [`WAKE_INDEX`], an observer asks `to` to wake instead.
    Rest { to: NodeId, round: u64, last: Index },
}

/// In a notice of quiescence, this index asks the receiver to wake. No leader quiesces with an empty log.
pub const WAKE_INDEX: Index = Index(0);
