//! Log entries, and the disk writes that a core requests from its host.
//!
//! There are two forms of logs, because the protocols differ in what a replica may discard. In Raft and Zab,
//! a follower that replaces an entry discards all later entries, because its leader's log does not have them
//! ([`WriteOp::Append`]). In Paxos, an acceptor keeps a slot's value until it accepts another value for that
//! slot ([`WriteOp::Put`]). If rewriting slot 7 dropped slot 8, a chosen value could be forgotten. For the
//! same reason, installing a snapshot drops the whole log in Raft and Zab ([`WriteOp::Reset`]), but in Paxos
//! it drops only the slots that the snapshot covers ([`WriteOp::Purge`]).

use alloc::vec::Vec;
use bytes::Bytes;

use crate::ids::{Ballot, Index, LogId, NodeId};
use crate::layout;
use crate::membership::Membership;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EntryKind {
    /// Carries no data. A new leader appends a no-op, and Paxos also fills holes in the log with no-ops.
    Noop,
    /// Carries a command of the state machine.
    Command,
    /// Carries a [`Membership`](crate::Membership), in force from here on. The state machine records it too,
    /// so that a checkpoint or a snapshot includes the membership.
    Config,
}

/// One entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub id: LogId,
    pub kind: EntryKind,
    /// The payload, which is opaque to every core.
    pub data: Bytes,
}

impl Entry {
    /// Creates the entries that follow `last`, one for each item of `data`.
    pub fn after(
        last: Index,
        ballot: Ballot,
        kind: EntryKind,
        data: impl IntoIterator<Item = Bytes>,
    ) -> Vec<Entry> {
        let entry = |(index, data)| Entry { id: LogId { ballot, index: Index(index) }, kind, data };
        (last.0 + 1..).zip(data).map(entry).collect()
    }

    /// Returns true if `entries` follow `prev` without a gap, and their rounds never decrease and never
    /// exceed `max_round`.
    pub fn are_dense(prev: LogId, entries: &[Entry], max_round: u64) -> bool {
        let mut last = prev;
        entries.iter().all(|entry| {
            let follows = entry.id.index.0 == last.index.0.wrapping_add(1)
                && entry.id.ballot.round >= last.ballot.round
                && entry.id.ballot.round <= max_round;
            last = entry.id;
            follows
        })
    }

    /// Returns the membership that the entry carries; `None` if it carries none, or one that cannot be
    /// decoded.
    pub fn membership(&self) -> Option<Membership> {
        let config = (self.kind == EntryKind::Config).then(|| self.data.clone())?;
        Membership::from_bytes(config).ok()
    }
}

/// One change to a replica's durable state. A [`Write`](crate::Effect::Write) holds several, to be made
/// durable in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOp {
    Meta {
        /// What the replica has promised. Raft: the term, and the node voted for in that term (0 for none).
        /// Paxos: the greatest ballot promised. Zab: acceptedEpoch.
        promised: Ballot,
        /// Zab's currentEpoch: the epoch of the leader with which the log was last synchronised. Raft and
        /// Paxos do not use it.
        joined: Ballot,
    },
    /// Append these entries, which are dense and ascending. They replace everything that the log holds from
    /// the first one's index on. A replica writes its log either with `Append` and `Truncate` (Raft, Zab) or
    /// with `Put` (Paxos), and never mixes the two ways.
    Append(Vec<Entry>),
    /// Drop the entries after this index.
    Truncate(Index),
    /// Store these entries. Their indexes ascend, but may have gaps. Each entry replaces the content of its
    /// own slot, and nothing else. A slot that has never been written is a hole.
    Put(Vec<Entry>),
    /// A snapshot has brought the state machine to `id`. The whole log is dropped, including any entries
    /// after `id`.
    Reset {
        /// The last entry the snapshot covers.
        id: LogId,
    },
    /// Entries up to and including `id` are no longer needed, whether the log holds them or not; those after
    /// it stay.
    Purge {
        /// The last entry to purge.
        id: LogId,
    },
}

/// The durable state that a replica starts from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    pub promised: Ballot,
    /// Zab's currentEpoch, which Raft and Paxos do not use; see [`WriteOp::Meta`].
    pub joined: Ballot,
    /// The id of the entry just before `entries`. It is the last entry that was purged, or that a snapshot
    /// covers.
    pub base: LogId,
    /// The log entries after `base.index`, in ascending order. Only [`WriteOp::Put`] can leave holes in them.
    pub entries: Vec<Entry>,
    /// The last entry the state machine has applied; at or after `base`, and possibly after the last entry (a
    /// checkpoint may be durable before the log that led to it).
    pub applied: LogId,
    /// The membership at `applied`. It is empty if none was recorded yet; `Config::voters` is then in force.
    pub membership: Membership,
    /// The id of the greatest entry, by (round, index), that is known to have been durable in the log. If
    /// this id is after the last of `entries`, the entries in between are damaged and must be restored by the
    /// peers. Until then the replica does not campaign, and it votes as if its log still reached this id. The
    /// reason is that the replica may have been part of a quorum that committed the damaged entries.
    ///
    /// A log written by [`WriteOp::Put`] (Paxos) uses this field differently. The field is zero unless damage
    /// has been found in the log. After damage it combines the greatest ballot and the greatest index that
    /// the log had held, which may come from different entries. The replica then promises nothing until every
    /// slot up to that index is chosen, or is accepted again under that ballot or a later one.
    pub held: LogId,
}

layout!(struct NodeId { 0 });
layout!(struct Index { 0 });
layout!(struct Ballot { round, node });
layout!(struct LogId { ballot, index });
layout!(struct Entry { id, kind, data });
layout!(enum EntryKind "entry kind" { 0 => Noop, 1 => Command, 2 => Config });
layout!(enum WriteOp "write op" {
    0 => Meta { promised, joined },
    1 => Append(entries),
    2 => Reset { id },
    3 => Purge { id },
    4 => Truncate(index),
    5 => Put(entries),
});
