//! Log entries, and the writes a core requests.
//!
//! There are two forms of logs, because replicas differ in what they may give up. A follower in Raft or Zab that replaces
//! an entry gives up all that came after it, for its leader's log does not have it ([`WriteOp::Append`]). An acceptor in
//! Paxos keeps what it has accepted in a slot until it accepts something else in that slot ([`WriteOp::Put`]): if
//! rewriting slot 7 dropped slot 8, a chosen value could be forgotten. For the same reason a snapshot resets the former
//! log ([`WriteOp::Reset`]) and only purges the latter ([`WriteOp::Purge`]).

use alloc::vec::Vec;
use bytes::Bytes;

use crate::ids::{Ballot, Index, LogId, NodeId};
use crate::layout;
use crate::membership::Membership;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EntryKind {
    /// Carries nothing: a new leader's first entry.
    Noop,
    /// Carries a command of the state machine.
    Command,
    /// Carries a [`Membership`](crate::Membership), in force from here on. The state machine records it too, so that a
    /// checkpoint or an image includes the membership.
    Config,
}

/// One entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub id: LogId,
    pub kind: EntryKind,
    /// Opaque to every core.
    pub data: Bytes,
}

impl Entry {
    /// Entries that follow `last`, one for each of `data`.
    pub fn after(
        last: Index,
        ballot: Ballot,
        kind: EntryKind,
        data: impl IntoIterator<Item = Bytes>,
    ) -> Vec<Entry> {
        let entry = |(index, data)| Entry { id: LogId { ballot, index: Index(index) }, kind, data };
        (last.0 + 1..).zip(data).map(entry).collect()
    }

    /// Returns true if these follow `prev` without a gap, in ascending rounds up to `max_round`.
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

    /// The membership it brings; `None` if it brings none, or one that cannot be read.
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
        /// The promise. Raft: (term, vote), node 0 when no vote was given in that term. Paxos: the greatest ballot
        /// promised. Zab: acceptedEpoch.
        promised: Ballot,
        /// Zab: currentEpoch, that of the leader with which the log was last synchronised. Unused elsewhere.
        joined: Ballot,
    },
    /// Entries, dense and ascending; whatever the log holds from the first one's index on is replaced. The log of a
    /// replica is written by `Append` and `Truncate`, or by `Put`, never by both.
    Append(Vec<Entry>),
    /// Drop the entries after this index.
    Truncate(Index),
    /// Entries, ascending, not necessarily dense: each replaces what its own slot held, and nothing else. Slots that
    /// were never put are holes.
    Put(Vec<Entry>),
    /// The state machine now stands at `id` by a snapshot; the log before and after is gone.
    Reset {
        /// The last entry the snapshot covers.
        id: LogId,
    },
    /// Entries up to and including `id` are no longer needed, whether the log holds them or not; those after it stay.
    Purge {
        /// The last of them.
        id: LogId,
    },
}

/// The durable state that a replica starts from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    pub promised: Ballot,
    /// See [`WriteOp::Meta`].
    pub joined: Ballot,
    /// The entry before the first of `entries`: the last one purged or covered by a snapshot.
    pub base: LogId,
    /// The log, ascending, after `base.index`; dense unless it was written by [`WriteOp::Put`].
    pub entries: Vec<Entry>,
    /// The last entry the state machine has applied; at or after `base`, and possibly after the last entry (a
    /// checkpoint may be durable before the log that led to it).
    pub applied: LogId,
    /// The membership at `applied`; empty before any was recorded, and then the configured one is in force.
    pub membership: Membership,
    /// The last entry the log is known to have held durably, by (round, index). Where that is after the last of
    /// `entries`, the entries between are damaged: they must come from the peers, and until then the replica does not
    /// campaign and compares candidates with this entry, for others may rely on its copy. For a log written by
    /// [`WriteOp::Put`]: 0, unless damage was found in it once; then the greatest ballot and, independently of it,
    /// the greatest index it had held by then. Until every slot up to that index is chosen or accepted anew at that
    /// ballot or a later one, the replica promises nothing.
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
