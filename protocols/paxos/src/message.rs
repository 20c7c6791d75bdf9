//! The messages and their encoding.
//!
//! Each kind of message is a variant of `Body`, with only the fields that it needs. Every message carries the
//! ballot of the campaign or leadership that it is about. A refusal instead carries the ballot that its
//! sender has promised. `docs/learn/paxos.md` has a table of all messages.

use alloc::vec::Vec;
use quorate_protocol::{Ballot, ClientMessage, Entry, Index, LogId, Membership, layout};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The ballot that the message is about. In a `PreVote` and in a reply that grants it, this is the ballot
    /// that the candidate wants to begin. In a refusal, it is the ballot that the sender has promised.
    pub ballot: Ballot,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Asks whether the receiver would promise the message's ballot.
    PreVote {
        /// The sender's commit index.
        commit: Index,
    },
    PreVoteReply {
        granted: bool,
    },
    /// Phase 1a, for all slots from a given slot on.
    Prepare {
        from: Index,
        /// True if the leader itself requested the campaign. Acceptors then do not refuse the candidate just
        /// because they still hear from that leader.
        transfer: bool,
    },
    /// Phase 1b: the acceptor promises the ballot, and reports what it has accepted from slot `from` on.
    Promise {
        from: Index,
        /// The accepted entries, by ascending slot.
        entries: Vec<Entry>,
        /// True if the acceptor has more entries. The candidate requests them with another `Prepare`.
        more: bool,
        /// The acceptor's commit index: the entries up to here are chosen.
        commit: Index,
    },
    /// Phase 2a, for any number of slots.
    Accept {
        /// The proposals, by ascending slot. Empty if the message only carries the commit index, or only
        /// probes which slots the follower has.
        entries: Vec<Entry>,
        commit: Index,
    },
    /// Phase 2b: the acceptor has durably accepted these slots.
    Accepted {
        /// The first slot that this message acknowledges; 0 for none.
        from: Index,
        /// The last slot that this message acknowledges. It covers all slots in `from..=upto`.
        upto: Index,
        /// Every slot up to this index holds the value that the leader of this ballot proposes for it.
        matched: Index,
    },
    Heartbeat {
        /// The leader's commit index, capped at the follower's match index.
        commit: Index,
        /// The number of the leader's latest round of heartbeats. The reply echoes this number, so that the
        /// leader knows which pending reads the reply confirms.
        round: u64,
    },
    HeartbeatReply {
        /// The `round` of the heartbeat that is answered.
        round: u64,
        /// Every slot up to this index holds the value that the leader of this ballot proposes for it.
        matched: Index,
        /// The follower's earlier acknowledgements may no longer hold. Either its disk has lost entries, or
        /// it has restarted and cannot commit up to the heartbeat's commit index.
        unsure: bool,
        /// The follower's disk has lost entries up to this index; 0 for none.
        lost_upto: Index,
        /// The follower's [`Config::priority`](quorate_protocol::Config::priority).
        priority: u8,
    },
    /// The attached snapshot of the state machine ends at `id`.
    Snapshot {
        id: LogId,
        membership: Membership,
    },
    /// Rejects a message whose ballot is less than the one that the sender has promised.
    Stale,
    Client(ClientMessage),
    /// Leadership transfer: the leader asks the receiver to campaign at once.
    TimeoutNow,
    /// The slots that a candidate asks for are compacted up to `base`, and cannot be reported. All of them
    /// are chosen.
    Compacted {
        /// The last compacted slot. All slots up to it were chosen under `base.ballot` or a lesser ballot.
        base: LogId,
    },
    /// Asks the receiver to campaign instead of the sender, with a greater ballot than this message carries.
    /// The sender cannot lead, because it needs slots that the receiver has compacted.
    CampaignInstead {
        /// The slot of the sender's latest known membership, which lists the receiver as a voter; 0 if the
        /// sender has compacted that slot.
        since: Index,
    },
}

impl From<(Ballot, ClientMessage)> for Message {
    fn from((ballot, message): (Ballot, ClientMessage)) -> Self {
        Message { ballot, body: Body::Client(message) }
    }
}

layout!(struct Message { ballot, body });
layout!(enum Body "paxos message" {
    1 => PreVote { commit },
    2 => PreVoteReply { granted },
    3 => Prepare { from, transfer },
    4 => Promise { from, commit, more, entries },
    5 => Accept { commit, entries },
    6 => Accepted { from, upto, matched },
    7 => Heartbeat { commit, round },
    8 => HeartbeatReply { round, matched, unsure, lost_upto, priority },
    9 => Snapshot { id, membership },
    10 => Stale,
    15 => Compacted { base },
    16 => CampaignInstead { since },
    17 => TimeoutNow,
    client 11 => Client,
});
