//! Questions between nodes that do not go through the log.
//!
//! Only the leader renews leases, in memory, as in etcd: a follower forwards a client's request and returns the answer.
//! Only the leader knows, too, whether a learner has caught up. A node that joins knows neither its own id nor the
//! cluster's; it asks as a [stranger](crate::Hello::stranger), with the questions that [`PeerRequest::is_for_strangers`]
//! allows.
//!
//! A question may be lost with its connection; repeating it is harmless. Layout: a tag byte, then the fields.

use bytes::Bytes;
use quorate_kv::Member;
use quorate_protocol::codec::{Malformed, Reader};
use quorate_protocol::{Levels, layout};

/// A question to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerRequest {
    LeaseRenew {
        id: i64,
    },
    /// The remaining time of a lease.
    LeaseRemaining {
        id: i64,
    },
    /// The node's release.
    Probe,
    /// The members of the cluster.
    Members,
    /// Asks the leader whether a learner has caught up, so that it may be promoted.
    InSync {
        id: u64,
    },
    /// The sender was this member and lost its disk: requests a new identity. A repeated request gets the same identity
    /// as before, as long as that has the URLs. Refused while the member is connected: then it is running, and the
    /// request is a mistake.
    ReplaceLost {
        old: u64,
        /// Its peer URLs, as a safeguard against mistakes, not as authentication.
        peer_urls: Vec<String>,
    },
    /// The leader lets its group rest: nobody sends heartbeats until there is something to do. Ignored by a member that does not
    /// have the same log.
    Rest {
        leader: u64,
        round: u64,
        /// The last entry, which is committed.
        last: u64,
    },
    /// A message between leaders about transactions across keyspaces.
    Commit {
        /// Opaque here.
        message: Bytes,
        /// The sender has no replica of the group, and so does not know its leader: pass it on.
        to_leader: bool,
    },
    /// How a keyspace is, as a member knows that has a replica.
    Keyspace,
    /// The hash of all records up to a revision, once everything up to an entry is applied. It takes time.
    HashKv {
        applied: u64,
        revision: i64,
    },
    /// The levels that the node can do. Releases of level 3 do not know the question.
    Levels,
    /// Whether the node could start the replica of a new group. From level 6 on.
    Room,
    /// A question to another group than the first. Not nested.
    InGroup {
        group: u32,
        ask: Box<PeerRequest>,
    },
}

impl PeerRequest {
    /// Returns true if nodes that are not (yet) members get an answer.
    pub fn is_for_strangers(&self) -> bool {
        matches!(self, PeerRequest::Probe | PeerRequest::Members | PeerRequest::ReplaceLost { .. })
    }

    /// Returns true if the peer's other messages cannot wait for the answer.
    pub fn is_long(&self) -> bool {
        match self {
            PeerRequest::InGroup { ask, .. } => ask.is_long(),
            ask => matches!(ask, PeerRequest::HashKv { .. }),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerResponse {
    /// To [`PeerRequest::LeaseRenew`].
    Renewed {
        /// The granted time to live in seconds.
        ttl: i64,
    },
    /// To [`PeerRequest::LeaseRemaining`].
    Remaining { remaining: i64, granted: i64 },
    /// There is no such lease, or no such member.
    NotFound,
    /// Only the leader can answer, and this node is not the leader.
    NotLeader,
    /// To [`PeerRequest::Probe`].
    Version {
        /// The release, as `1.2.3`.
        version: String,
    },
    /// This release does not know the question.
    Unsupported,
    /// To [`PeerRequest::Members`].
    Members(Roster),
    /// To [`PeerRequest::InSync`], [`PeerRequest::Rest`] and [`PeerRequest::Commit`].
    InSync { ready: bool },
    /// To [`PeerRequest::ReplaceLost`].
    Replaced {
        cluster: u64,
        /// The node's new id.
        id: u64,
    },
    /// To [`PeerRequest::Keyspace`].
    Keyspace {
        /// 0 if unknown.
        leader: u64,
        revision: i64,
        in_use_bytes: u64,
        /// Its quota is used up.
        is_full: bool,
    },
    /// To [`PeerRequest::HashKv`].
    HashKv(StateHash),
    /// To [`PeerRequest::Levels`].
    Levels(Levels),
    /// To [`PeerRequest::Room`].
    Room { lacks_descriptors: bool, lacks_threads: bool },
    /// The request is refused.
    Refused {
        /// For the operator.
        why: String,
    },
}

/// The hash of a member's data, for comparison with those of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// The last entry that was applied when the hash was begun.
    pub applied: u64,
    /// The last revision then. The hash has no later ones, and none after the revision that was asked for.
    pub revision: i64,
    pub compact_revision: i64,
    /// As etcd's `HashKV` has it.
    pub hash: u32,
}

/// A cluster and its members, as known to the answering node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    pub cluster: u64,
    /// The name of the consensus protocol.
    pub protocol: String,
    /// 0 if unknown.
    pub leader: u64,
    /// In order of id.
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
});
layout!(struct StateHash { applied, revision, compact_revision, hash });
layout!(struct Roster { cluster, protocol, leader, members, removed });
