//! What goes into an [`Engine`](crate::Engine), and what comes out of it.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
pub use quorate_data::conditions::{ClientId, Conditions, UnixTime};
use quorate_protocol::layout;

/// Why requests have not been executed. They can be repeated under other [`Conditions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Postponed {
    Throttled,
    Slow,
}

/// Requests that are offered to the follower on the client's own member.
#[derive(Clone, Copy, Debug)]
pub struct LocalCall<'a> {
    pub client: ClientId,
    pub session: &'a [u8],
    pub requests: &'a [u8],
    /// The member can reach a leader.
    pub has_leader: bool,
}

/// A call that waits while a script runs.
#[derive(Clone, Copy, Debug)]
pub struct WaitingCall<'a> {
    pub client: ClientId,
    /// The host's number for the link to the connection's member.
    pub link: u64,
    /// The number of times that the connection has presented its session to a leader.
    pub attachment: u32,
    /// Only the call that attaches the client has its session.
    pub session: Option<&'a Bytes>,
    pub requests: &'a [u8],
}

/// The result of executing the first requests of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The length of the executed requests. The connection submits the rest again.
    pub consumed: u32,
    pub replies: Bytes,
    pub session: SessionUpdate,
    pub is_authenticated: bool,
    /// The client has subscriptions, so it must not miss a message without noticing.
    pub is_subscribed: bool,
    /// The client takes part in client-side caching (`CLIENT TRACKING`), or has subscribed only to Sentinel's
    /// events, so it must attach to each new leader.
    pub is_tracking: bool,
    /// The connection ends after these replies.
    pub closes: bool,
    /// A follower may answer the client's reads.
    pub reads_locally: bool,
    /// The replies are large, and their call has written nothing. Only level 7 has this flag.
    pub is_large_read: bool,
    /// The call has popped from a key with a time of expiry. Only level 8 has this flag.
    pub has_expiring_pop: bool,
}

layout!(struct Answer {
    consumed, replies, session;
    flags is_authenticated, is_subscribed, is_tracking, closes, reads_locally, is_large_read,
        has_expiring_pop
});

/// A change of the encoded session, which a connection keeps in order to present it to the next leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SessionUpdate {
    #[default]
    Keep,
    Append(Bytes),
    Replace(Bytes),
}

layout!(enum SessionUpdate "session update" { 0 => Keep, 1 => Append(bytes), 2 => Replace(bytes) });

/// A message from a cache to a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Answer(Answer),
    /// Bytes that answer no request, such as a published message.
    Push(Bytes),
    /// The cache has forgotten the client. An unanswered call has certainly had no effect.
    Detached(Reason),
    /// The connection must be closed. The outcome of an unanswered call is unknown.
    Closed,
    /// The connection must close if it has been idle this long. It needs level 7.
    Idle {
        timeout_ms: u64,
    },
    /// The call's first request was not executed, because the shard does not serve its slot, or not now. The
    /// session is unchanged. It needs level 7.
    Declined {
        /// If the request was a blocked `XREAD`, the same with `$` resolved to ids.
        rewritten: Option<Bytes>,
    },
}

impl Response {
    /// Returns the memory that the response takes.
    pub fn size(&self) -> usize {
        let content = match self {
            Response::Answer(Answer { replies, session, .. }) => match session {
                SessionUpdate::Keep => replies.len(),
                SessionUpdate::Append(bytes) | SessionUpdate::Replace(bytes) => replies.len() + bytes.len(),
            },
            Response::Push(bytes) => bytes.len(),
            Response::Declined { rewritten } => rewritten.as_ref().map_or(0, Bytes::len),
            Response::Detached(_) | Response::Closed | Response::Idle { .. } => 0,
        };
        size_of::<Response>() + content
    }
}

layout!(enum Response "response" {
    0 => Answer(answer), 1 => Push(bytes), 2 => Detached(reason), 3 => Closed, 4 => Idle { timeout_ms },
    70 => Declined { rewritten }
});

/// Why a replica detaches a client, which must then look for the leader again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The client was attached, and the replica's epoch has ended.
    SteppedDown,
    NotServing,
    Loading,
}

layout!(enum Reason "reason" { 0 => SteppedDown, 1 => NotServing, 2 => Loading });

/// A response that may be sent once the table's mutations are committed up to the position `needs`.
#[derive(Debug)]
pub struct Outgoing {
    pub client: ClientId,
    pub needs: u64,
    /// True if the requests that caused the response have changed the table.
    pub has_written: bool,
    pub response: Response,
}

const _: () = assert!(size_of::<Outgoing>() <= crate::channels::BYTES_PER_RECEIVER);

/// What only the host knows about a cache. `INFO` and similar commands report it.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub name: String,
    /// The host and port at which clients reach this member's replica.
    pub address: (String, u16),
    /// The hosts and ports at which clients reach the other replicas.
    pub replicas: Vec<(String, u16)>,
    /// Those of `replicas` that do not answer this member, or do not listen on the cache's port.
    pub unreachable: Vec<(String, u16)>,
    /// The names of the running members that do not listen on the cache's port.
    pub not_listening: Vec<String>,
    /// The maximum number of connections that this member accepts, over all its caches.
    pub max_clients: usize,
    pub process_id: u32,
    pub resident_bytes: u64,
    /// The operating system and the processor's architecture.
    pub system: String,
    /// The member's processor time in user mode and in the kernel, if the system reports them.
    pub processor_ms: Option<[u64; 2]>,
    /// The connections to any cache that this member has refused.
    pub rejected_connections: u64,
    /// A member of release 0.4 may be present, which would ignore the newer settings.
    pub has_old_members: bool,
}
