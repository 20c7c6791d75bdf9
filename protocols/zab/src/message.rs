//! Zab's messages and their encoding.
//!
//! Each message is an enum variant that has only the fields of that message. Every message carries an epoch:
//! the epoch in which its sender leads or follows, or else the last epoch that the sender has accepted.
//! `docs/learn/zab.md` has a table of all messages.

use alloc::vec::Vec;
use quorate_protocol::{Ballot, ClientMessage, Entry, Index, LogId, Membership, NodeId, layout};

/// A summary of a node's history (its log): its currentEpoch and its last entry. Elections compare these
/// summaries to decide which node may lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    pub current: u64,
    pub last: LogId,
}

impl History {
    /// Returns a key that orders histories: by currentEpoch first, then by the last zxid.
    pub fn rank(&self) -> (u64, u64, Index) {
        (self.current, self.last.ballot.round, self.last.index)
    }
}

/// The role of a vote's sender in the leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum State {
    Looking,
    Following,
    Elected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Vote {
    pub node: NodeId,
    pub history: History,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub epoch: u64,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A vote in the leader election (phase 0).
    Notification {
        /// The round of the election.
        round: u64,
        vote: Vote,
        state: State,
        /// True if the leader itself requested the election. Voters then do not refuse the candidate just
        /// because they still hear from that leader.
        transfer: bool,
    },
    /// CEPOCH: the epoch that a follower has accepted, and the leader of that epoch.
    FollowerInfo {
        accepted: Ballot,
    },
    /// NEWEPOCH: asks a follower to accept the message's epoch.
    NewEpoch {
        /// A quorum has accepted the epoch already.
        chosen: bool,
    },
    /// ACK-E: the follower has accepted the epoch. It also sends this message to ask to be synchronised
    /// again.
    AckEpoch {
        history: History,
        /// The last entry of the follower's log that may agree with the leader's log.
        end: LogId,
        /// The last synchronisation session the follower has heard of in this epoch; 0 for none.
        heard: u64,
    },
    /// Begins a synchronisation session: the logs agree up to `prev`. The follower truncates its log after
    /// `prev` (TRUNC), and later messages bring the entries that it lacks (DIFF).
    Sync {
        session: u64,
        prev: LogId,
    },
    /// Begins a synchronisation session with the attached snapshot of the state machine (SNAP).
    Snapshot {
        session: u64,
        id: LogId,
        membership: Membership,
    },
    /// NEWLEADER: marks where the leader's history ended when the follower's synchronisation session began.
    NewLeader {
        session: u64,
        last: LogId,
    },
    /// ACK-LD: the follower has durably adopted the leader's history and epoch.
    AckLeader {
        session: u64,
        matched: Index,
    },
    /// UPTODATE, COMMIT-LD: the epoch is *established*, which means that a quorum has acknowledged NEWLEADER.
    UpToDate {
        session: u64,
        commit: Index,
    },
    /// PROPOSE. Before NEWLEADER it carries the entries that the follower lacks (DIFF).
    Propose {
        session: u64,
        /// The entries follow this index.
        prev: Index,
        entries: Vec<Entry>,
        commit: Index,
    },
    /// ACK: the logs agree up to `matched`, durably.
    Ack {
        session: u64,
        matched: Index,
    },
    /// COMMIT: carries the commit index when there is no proposal to carry it.
    Commit {
        session: u64,
        commit: Index,
    },
    /// A leader's heartbeat.
    Ping {
        /// The number of the follower's synchronization session; 0 if there is none.
        session: u64,
        /// The index of the last entry sent in the follower's synchronization session.
        sent: Index,
        /// NEWLEADER was sent in the follower's synchronisation session.
        led: bool,
        /// True if a quorum has acknowledged NEWLEADER in this epoch.
        established: bool,
        commit: Index,
        /// The number of the leader's latest heartbeat round. The reply echoes this number, so that the
        /// leader can confirm the reads that waited for the round.
        round: u64,
    },
    /// Answers a heartbeat: the follower has accepted no later epoch.
    Pong {
        /// The `round` of the heartbeat that is answered.
        round: u64,
        /// The follower's [`Config::priority`](quorate_protocol::Config::priority).
        priority: u8,
    },
    /// A refusal: the sender has accepted a later epoch, or the same epoch from another leader.
    Stale {
        accepted: Ballot,
    },
    Client(ClientMessage),
    /// Leadership transfer: the leader asks the receiver to begin an election at once.
    TimeoutNow,
}

impl From<(u64, ClientMessage)> for Message {
    fn from((epoch, message): (u64, ClientMessage)) -> Self {
        Message { epoch, body: Body::Client(message) }
    }
}

layout!(struct History { current, last });
layout!(struct Vote { node, history });
layout!(enum State "state of a voter" { 0 => Looking, 1 => Following, 2 => Elected });
layout!(struct Message { epoch, body });
layout!(enum Body "zab message" {
    1 => Notification { round, vote, state, transfer },
    2 => FollowerInfo { accepted },
    3 => NewEpoch { chosen },
    4 => AckEpoch { history, end, heard },
    5 => Sync { session, prev },
    6 => Snapshot { session, id, membership },
    7 => NewLeader { session, last },
    8 => AckLeader { session, matched },
    9 => UpToDate { session, commit },
    10 => Propose { session, prev, commit, entries },
    11 => Ack { session, matched },
    12 => Commit { session, commit },
    13 => Ping { session, sent, led, established, commit, round },
    14 => Pong { round, priority },
    15 => Stale { accepted },
    20 => TimeoutNow,
    client 16 => Client,
});
