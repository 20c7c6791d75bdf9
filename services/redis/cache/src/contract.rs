//! The inputs and outputs of a [`Cache`](crate::Cache).

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commands::{ClientId, Response, ShardRole, UnixTime};
use quorate_protocol::codec::Malformed;
use quorate_protocol::layout;
use quorate_table::Garbage;

use crate::journal::{Chunk, Event};

/// How long a call waits for a leader that can execute it.
pub(crate) const LEADER_TIMEOUT_MS: u64 = 7_000;

/// The host's clocks. They must be read *after* the input that they accompany has arrived.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// A clock that keeps running while the process or the machine is suspended.
    pub monotonic_ms: u64,
    /// `None` while the member does not know the cluster's time. No call is executed meanwhile.
    pub unix: Option<UnixTime>,
}

/// Identifies the connection that a request comes from, or that a response goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// The host's number for the link to the connection's member. A link delivers in order until it closes.
    pub link: u64,
    pub client: ClientId,
    /// Counts the times that the connection has attached, that is, sent its session to a leader. Messages
    /// with an older count are ignored.
    pub attachment: u32,
}

/// A batch of requests. A connection has at most one call in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The client's encoded session. Only the call that attaches the connection to a leader carries it.
    pub session: Option<Bytes>,
    pub requests: Bytes,
    /// How long the first request has waited so far. It shortens the timeout of a blocking command.
    pub waited_ms: u64,
}

/// A message from a connection to a cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Call(Call),
    Detach,
    /// Ends a call that waits, and then the connection. An answer that exists already is still sent.
    Cancel,
}

layout!(struct Call { session, requests, waited_ms });
layout!(enum Request "cache request" { 0 => Call(call), 1 => Detach, 2 => Cancel });

/// The limits of a cache. The host may change them at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub memory_bytes: u64,
    pub shard_role: ShardRole,
    /// Writes wait while this many bytes are uncommitted. So 0 makes all writes wait.
    pub window_bytes: usize,
    /// Calls wait while the responses that the host has not taken yet have this size.
    pub response_bytes: usize,
    /// Slow calls, which include all with large replies, leave this much of `response_bytes` to the others.
    pub quick_response_bytes: usize,
    pub is_disk_full: bool,
    /// See [`Conditions::is_congested`](quorate_commands::Conditions::is_congested).
    pub is_congested: bool,
    /// See [`Conditions::has_field_expiry`](quorate_commands::Conditions::has_field_expiry).
    pub has_field_expiry: bool,
    /// A batch of mutations larger than this is cut into pieces.
    pub entry_bytes: usize,
    /// A journal smaller than this is not rewritten.
    pub min_rewrite_bytes: u64,
    /// The pace of a rewrite while no client writes.
    pub rewrite_bytes_per_ms: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            memory_bytes: 256 << 20,
            shard_role: ShardRole::default(),
            window_bytes: 2 << 20,
            response_bytes: 64 << 20,
            quick_response_bytes: 0,
            is_disk_full: false,
            is_congested: false,
            has_field_expiry: false,
            entry_bytes: 256 << 10,
            min_rewrite_bytes: 16 << 20,
            rewrite_bytes_per_ms: 10_000,
        }
    }
}

/// Shows how current a follower is: all entries that were committed by the monotonic time `requested_ms` lie
/// before the journal offset `end`.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    pub requested_ms: u64,
    pub end: u64,
}

#[derive(Debug)]
pub enum Input {
    Request(Address, Request),
    /// The call that attaches this connection was [answered during a script](quorate_commands::WaitingCalls).
    Attached(Address),
    /// The connections behind this link are gone.
    LinkClosed(u64),
    Journal(Event),
    /// The answer to [`Output::Read`], with the offset that was requested.
    Chunk(u64, Chunk),
    /// The journal was restored from a checkpoint or a snapshot. This is the first input of every cache.
    Restored,
    /// The outcome of a leader's [`Output::Confirm`]. It must not overtake an [`Event::Role`].
    Confirmed {
        id: u64,
        is_confirmed: bool,
    },
    /// The outcome of a follower's [`Output::Confirm`].
    Marked(Option<Mark>),
}

/// An action for the host, which must carry out the outputs in the order in which they are emitted.
#[derive(Debug)]
pub enum Output {
    Respond(Address, Response),
    /// Propose these entries, or forward them to the leader.
    Propose(Vec<Bytes>),
    /// Propose this entry only if the replica still leads in this round.
    ProposeAsLeader {
        round: u64,
        entry: Bytes,
    },
    /// Confirm a linearizable read in the group. The id is never 0, which the orderer uses itself.
    Confirm(u64),
    /// [Read](crate::JournalState::read) the journal from this offset.
    Read(u64),
    /// Drop this garbage on a thread that can afford the time to free it.
    Free(Garbage),
    /// The journal cannot be replayed. The cache serves nothing until it is restored.
    Damaged(Malformed),
}
