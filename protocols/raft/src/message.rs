//! Raft's messages and their encoding.
//!
//! Each message is an enum variant that has only the fields of that message. Every message carries its
//! sender's term, except a PreVote, which carries the term in which its sender *would* campaign.
//! `docs/learn/raft.md` has a table of all messages.

use alloc::vec::Vec;
use quorate_protocol::{ClientMessage, Entry, Index, LogId, Membership, layout};

/// A Raft term. Terms number the elections, and each term has at most one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term(pub u64);

impl Term {
    /// Returns the next term; `None` after `u64::MAX`, which only a faulty node can have sent.
    pub fn next(self) -> Option<Term> {
        self.0.checked_add(1).map(Term)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender's term. In a PreVote, and in a reply that grants it, this is instead the term that the
    /// candidate would campaign in.
    pub term: Term,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Asks whether a vote would be granted. See Ongaro's dissertation, §9.6.
    PreVote {
        /// The sender's last entry.
        last: LogId,
    },
    PreVoteReply {
        granted: bool,
    },
    /// Asks for a vote. This is RequestVote in the Raft paper, §5.2.
    Vote {
        /// The candidate's last entry.
        last: LogId,
        /// True if the leader itself requested the campaign (Ongaro's dissertation, §3.10). Voters then do
        /// not refuse the candidate just because they still hear from that leader.
        transfer: bool,
    },
    VoteReply {
        granted: bool,
    },
    /// Carries the entries that follow `prev`. This is AppendEntries in the Raft paper, §5.3.
    Append {
        /// The entry just before the first of `entries`.
        prev: LogId,
        /// The entries, without gaps. Empty in a probe, or if the message only carries the commit index.
        entries: Vec<Entry>,
        commit: Index,
    },
    /// The follower's log agrees with the leader's up to `matched`, durably.
    Accepted {
        matched: Index,
    },
    /// The follower's log does not have the append's `prev` entry.
    Rejected {
        prev: Index,
        /// The follower's last entry that might agree with the leader's log.
        hint: LogId,
        /// The follower's disk has lost entries after `hint` that it had acknowledged: its earlier
        /// acknowledgements no longer count.
        lost: bool,
    },
    Heartbeat {
        /// The leader's commit index, capped at the follower's match index.
        commit: Index,
        /// The number of the leader's latest round of heartbeats. The reply repeats the number, so that the
        /// leader knows which reads it confirms (Ongaro's dissertation, §6.4).
        round: u64,
    },
    HeartbeatReply {
        /// The `round` of the heartbeat that is answered.
        round: u64,
        /// True if the leader must probe the follower's log. Either the follower has restarted and no longer
        /// knows that its log agrees up to the heartbeat's commit index, or its disk has lost entries.
        unsure: bool,
        /// The follower's [`Config::priority`](quorate_protocol::Config::priority).
        priority: u8,
    },
    /// InstallSnapshot in the Raft paper, §7. The attached snapshot of the state machine ends at `id`.
    Snapshot {
        id: LogId,
        membership: Membership,
    },
    /// Rejects a message from the leader of an older term. From this reply, that leader learns the current
    /// term.
    Stale,
    Client(ClientMessage),
    /// Leadership transfer: the leader asks the receiver to campaign at once. See Ongaro's dissertation,
    /// §3.10.
    TimeoutNow,
}

impl From<(Term, ClientMessage)> for Message {
    fn from((term, message): (Term, ClientMessage)) -> Self {
        Message { term, body: Body::Client(message) }
    }
}

layout!(struct Term { 0 });
layout!(struct Message { term, body });
layout!(enum Body "raft message" {
    1 => PreVote { last },
    2 => PreVoteReply { granted },
    3 => Vote { last, transfer },
    4 => VoteReply { granted },
    5 => Append { prev, commit, entries },
    6 => Accepted { matched },
    7 => Rejected { prev, hint, lost },
    8 => Heartbeat { commit, round },
    9 => HeartbeatReply { round, unsure, priority },
    10 => Snapshot { id, membership },
    11 => Stale,
    16 => TimeoutNow,
    client 12 => Client,
});
