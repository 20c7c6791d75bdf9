//! Questions that members ask each other directly, not through the log.
//!
//! Only the leader renews leases, in memory, as in etcd: a follower forwards a client's request and returns
//! the answer. Likewise, only the leader knows whether a learner has caught up. A process that joins knows
//! neither its own id nor the cluster's; it connects as a [stranger](crate::Hello::stranger), and may ask
//! only the questions that [`PeerRequest::is_for_strangers`] allows.
//!
//! A question may be lost if its connection breaks; asking again is harmless. Questions and answers are
//! encoded as a tag byte followed by the fields.

use bytes::Bytes;
use quorate_kv::Member;
use quorate_protocol::codec::{Malformed, Reader};
use quorate_protocol::{Levels, layout};

use crate::Span;

/// A request that is sent to a member's peer port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerRequest {
    LeaseRenew {
        id: i64,
    },
    /// Asks for the remaining time of a lease.
    LeaseRemaining {
        id: i64,
    },
    /// Asks for the member's release version.
    Probe,
    /// Asks for the members of the cluster.
    Members,
    /// Asks the leader whether a learner has caught up, so that it may be promoted.
    InSync {
        id: u64,
    },
    /// Requests a new member id for the sender, which was the member `old` and has lost its disk. If `old` is
    /// no longer a member or has other URLs, the member that has `peer_urls` is replaced instead. So a
    /// repeated request replaces the id that the first request created. The request is refused while the
    /// member to be replaced is connected: that member is still running, so the request must be a mistake.
    ReplaceLost {
        old: u64,
        /// The member's peer URLs, as a safeguard against mistakes, not as authentication.
        peer_urls: Vec<String>,
    },
    /// Announces that the leader quiesces its group: no heartbeats are sent until there is work. A receiver
    /// whose log differs from the leader's ignores this.
    Rest {
        leader: u64,
        round: u64,
        /// The index of the leader's last entry. A leader quiesces only once that entry is committed.
        /// With 0, the orderer's `WAKE_INDEX`, the sender is an observer that asks the receiver to wake.
        last: u64,
    },
    /// A message between leaders about transactions across keyspaces.
    Commit {
        /// The encoded message, opaque to this crate.
        message: Bytes,
        /// If true, the receiver must forward the message to the group's leader. The sender has no replica of
        /// the group, and so does not know the leader.
        to_leader: bool,
    },
    /// Asks for the status of a keyspace. The receiver must have a replica of it.
    Keyspace,
    /// Asks for the hash of all key-value records up to `revision`, which can take a long time. The receiver
    /// answers `NotFound` if it has not yet applied the entry with index `applied`.
    HashKv {
        applied: u64,
        revision: i64,
    },
    /// Asks which cluster levels the member supports. Releases of level 3 do not know the question.
    Levels,
    /// Asks whether the member has enough file descriptors and threads for one more replica. Needs cluster
    /// level 6.
    Room,
    /// Asks where the member's log of the first group ends. Needs cluster level 6.
    Progress,
    /// Tells a keyspace to refuse new transactions across groups, before its deletion. Needs cluster level 6.
    Retire,
    /// Tells a keyspace in the trash to raise its revision to `to`. The answer is that of
    /// [`Keyspace`](Self::Keyspace). Needs cluster level 8.
    SkipRevisions {
        to: i64,
    },
    /// Announces what the sender's failure detector has found. Needs cluster level 7.
    Condition {
        /// The encoded condition, opaque to this crate.
        condition: Bytes,
    },
    /// Announces how far the sender's log is durable. Needs cluster level 8.
    Written {
        span: Span,
    },
    /// Asks how far the member's state has come, before it is sent a snapshot. Needs cluster level 7.
    Position,
    /// Addresses the request `ask` to a group other than the first. `ask` must not be an `InGroup` itself.
    InGroup {
        group: u32,
        ask: Box<PeerRequest>,
    },
}

impl PeerRequest {
    /// Returns true if this request is also answered for a process that is not a member.
    pub fn is_for_strangers(&self) -> bool {
        matches!(
            self,
            PeerRequest::Probe
                | PeerRequest::Members
                | PeerRequest::ReplaceLost { .. }
                | PeerRequest::Progress
        )
    }

    /// Returns true if the answer takes so long that the peer's other messages must not wait for it.
    pub fn is_long(&self) -> bool {
        match self {
            PeerRequest::InGroup { ask, .. } => ask.is_long(),
            ask => matches!(ask, PeerRequest::HashKv { .. } | PeerRequest::Position),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerResponse {
    /// The answer to [`PeerRequest::LeaseRenew`].
    Renewed {
        /// The granted time to live in seconds.
        ttl: i64,
    },
    /// The answer to [`PeerRequest::LeaseRemaining`]: the remaining and the granted time to live in seconds.
    Remaining { remaining: i64, granted: i64 },
    /// There is no such lease, or no such member.
    NotFound,
    /// Only the leader can answer, and this member is not the leader.
    NotLeader,
    /// The answer to [`PeerRequest::Probe`].
    Version {
        /// The release, as `1.2.3`.
        version: String,
    },
    /// The answering member's release does not know this kind of request.
    Unsupported,
    /// The answer to [`PeerRequest::Members`].
    Members(Roster),
    /// The answer to [`PeerRequest::InSync`]: `ready` is true if the learner has caught up. It also serves as
    /// the acknowledgement of [`PeerRequest::Rest`] and [`PeerRequest::Commit`].
    InSync { ready: bool },
    /// The answer to [`PeerRequest::ReplaceLost`].
    Replaced {
        cluster: u64,
        /// The member's new id.
        id: u64,
    },
    /// The answer to [`PeerRequest::Keyspace`].
    Keyspace {
        /// The leader's id; 0 if unknown.
        leader: u64,
        revision: i64,
        in_use_bytes: u64,
        /// The keyspace's quota is used up.
        is_full: bool,
    },
    /// The answer to [`PeerRequest::HashKv`].
    HashKv(StateHash),
    /// The answer to [`PeerRequest::Levels`].
    Levels(Levels),
    /// The answer to [`PeerRequest::Room`].
    Room { lacks_descriptors: bool, lacks_threads: bool },
    /// The answer to [`PeerRequest::Progress`].
    Progress {
        cluster: u64,
        member: u64,
        /// The commit index if the protocol's log can have holes (Paxos); 0 in the other protocols.
        chosen: u64,
        /// The round of the last entry's ballot (in Raft, its term).
        round: u64,
        /// The index of the last entry.
        last: u64,
        has_leader: bool,
    },
    /// The answer to [`PeerRequest::Retire`], once the keyspace refuses new transactions. Until then the
    /// answer is `NotLeader`.
    Retiring {
        /// True if the keyspace has finished all transactions that began before it started to refuse new
        /// ones.
        is_complete: bool,
    },
    /// The answer to [`PeerRequest::Position`].
    Position { applied_index: u64, revision: i64 },
    /// The request is refused.
    Refused {
        /// The reason, as a message for the operator.
        why: String,
    },
}

/// The hash of a member's data, for comparison with those of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// The index of the last applied entry when hashing began.
    pub applied: u64,
    /// The store's revision when hashing began. The hash covers the revisions up to this one or up to the
    /// requested one, whichever is lower.
    pub revision: i64,
    pub compact_revision: i64,
    /// The hash, as etcd's `HashKV` computes it.
    pub hash: u32,
}

/// A cluster and its members, as known to the answering member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    pub cluster: u64,
    /// The name of the consensus protocol.
    pub protocol: String,
    /// The leader's id; 0 if unknown.
    pub leader: u64,
    /// The members, ordered by id.
    pub members: Vec<Member>,
    /// The ids of former members.
    pub removed: Vec<u64>,
}

layout!(enum PeerRequest "question: unknown kind" {
    1 => LeaseRenew { id },
    2 => LeaseRemaining { id },
    3 => Probe,
    4 => Members,
    5 => InSync { id },
    6 => ReplaceLost { old, peer_urls },
    7 => InGroup { group, ask <- take_inner },
    8 => Rest { leader, round, last },
    9 => Commit { message, to_leader },
    10 => Keyspace,
    11 => HashKv { applied, revision },
    12 => Levels,
    13 => Room,
    14 => Progress,
    15 => Retire,
    80 => SkipRevisions { to },
    16 => Condition { condition },
    17 => Position,
    88 => Written { span },
});

fn take_inner(input: &mut Reader) -> Result<Box<PeerRequest>, Malformed> {
    input.nested(1, Malformed("question: nested"))
}

layout!(enum PeerResponse "answer: unknown kind" {
    1 => Renewed { ttl },
    2 => Remaining { remaining, granted },
    3 => NotFound,
    4 => NotLeader,
    5 => Version { version },
    6 => Unsupported,
    7 => Members(roster),
    8 => InSync { ready },
    9 => Replaced { cluster, id },
    10 => Refused { why },
    11 => Keyspace { leader, revision, in_use_bytes, is_full },
    12 => HashKv(hash),
    13 => Levels(levels),
    14 => Room { lacks_descriptors, lacks_threads },
    15 => Progress { cluster, member, chosen, round, last, has_leader },
    16 => Retiring { is_complete },
    17 => Position { applied_index, revision },
});
layout!(struct StateHash { applied, revision, compact_revision, hash });
layout!(struct Roster { cluster, protocol, leader, members, removed });
