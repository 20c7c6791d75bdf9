//! A peer's replication progress, as its leader knows it, and the rules for what may be sent to that peer.
//!
//! A peer is in one of three states, named as in etcd's raft. In *probe*, the leader sends one message at a
//! time until it knows where the logs agree. In *replicate*, several messages may be in flight. In
//! *snapshot*, the peer waits for a snapshot, because the entries that it needs are compacted.
//!
//! # Batching on completion
//!
//! While a message is in flight to a peer in the state *replicate*, new proposals wait and go out as one
//! message when the answer arrives. A second message is sent before that answer only if the waiting proposals
//! fill a whole message. In measurements this is faster than pipelining every proposal, wherever a round trip
//! costs no more than an fsync (docs/learn/raft.md). On a link with high latency the messages fill up, so
//! that several are in flight anyway.
//!
//! # Invariants
//!
//! 1. `matched < next`.
//! 2. `matched` never decreases within one leadership, unless the peer reports that its disk has lost
//!    acknowledged entries.

use alloc::collections::VecDeque;

use crate::contract::{Effect, Effects};
use crate::ids::{Index, NodeId};

/// If a peer answers heartbeats but acknowledges no entries for this many heartbeat intervals, the messages
/// in flight count as lost. The unit is intervals and not heartbeats, because reads may cause any number of
/// extra heartbeats.
pub const STALLED_HEARTBEATS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProgressState {
    /// The leader searches for the last entry at which the logs agree. `paused` is true while a probe is
    /// unanswered.
    Probe { paused: bool },
    /// The logs agree, and the leader sends new entries as they are proposed.
    Replicate,
    /// The peer waits for a snapshot to be made, sent and installed.
    Snapshot {
        /// The last index that the snapshot covers; `None` while it is being made.
        at: Option<Index>,
    },
}

/// A leader's record of a peer's replication progress. `extra` is the protocol's own additional state.
#[derive(Clone, Debug, Hash)]
pub struct Peer<X = ()> {
    /// The peer's log durably agrees with the leader's up to this index.
    pub matched: Index,
    /// The index of the next entry to send to the peer.
    pub next: Index,
    pub state: ProgressState,
    /// True if the leader has heard from the peer since its last periodic check for a quorum (CheckQuorum).
    pub active: bool,
    /// The latest round of heartbeats that the peer has confirmed.
    pub round: u64,
    /// For each unacknowledged message to the peer, the index of the last entry in it.
    inflight: VecDeque<Index>,
    /// The peer's [`Config::priority`](crate::Config::priority), once it has reported it.
    pub priority: u8,
    /// Whether `matched` counts towards quorums. False only in Zab, until the peer acknowledges NEWLEADER.
    pub counts: bool,
    /// The last commit index sent to the peer.
    told_commit: Index,
    /// The number of heartbeat intervals for which an acknowledgement from the peer has been outstanding.
    pub stalled: u32,
    /// The snapshot that the peer waits for has been delivered whole.
    snapshot_delivered: bool,
    pub extra: X,
}

impl<X: Default> Peer<X> {
    /// Creates a peer whose log is unknown. Probing starts with the entry `next`.
    pub fn new(next: Index) -> Self {
        Peer {
            matched: Index(0),
            next,
            state: ProgressState::Probe { paused: false },
            active: false,
            round: 0,
            inflight: VecDeque::new(),
            priority: 0,
            counts: true,
            told_commit: Index(0),
            stalled: 0,
            snapshot_delivered: false,
            extra: X::default(),
        }
    }
}

impl<X> Peer<X> {
    pub fn inflight(&self) -> usize {
        self.inflight.len()
    }

    pub fn is_probing(&self) -> bool {
        matches!(self.state, ProgressState::Probe { .. })
    }

    pub fn awaits_snapshot(&self) -> bool {
        matches!(self.state, ProgressState::Snapshot { .. })
    }

    /// Returns true if a message with entries may be sent now. `full` means that the message would have the
    /// maximum size.
    pub fn may_send(&self, full: bool, max_inflight: usize) -> bool {
        match self.state {
            ProgressState::Probe { paused } => !paused,
            ProgressState::Replicate => {
                self.inflight.is_empty() || (full && self.inflight.len() < max_inflight)
            }
            ProgressState::Snapshot { .. } => false,
        }
    }

    /// Records that a message was sent. `last` is the index of its last entry, or `next - 1` if the message
    /// has no entries.
    pub fn sent(&mut self, last: Index) {
        match &mut self.state {
            ProgressState::Probe { paused } => *paused = true,
            ProgressState::Replicate if last >= self.next => {
                self.next = last.next();
                self.inflight.push_back(last);
            }
            ProgressState::Replicate | ProgressState::Snapshot { .. } => {}
        }
    }

    /// Decides on the next message, and records it as sent. `count` is the number of entries, starting at
    /// `next`, that fit in one message, and `full` is true if they fill it.
    ///
    /// Returns `None` if there is nothing to send now. Otherwise returns the index of the last entry to send,
    /// and whether another message may follow. For a message without entries, that index is `next - 1`.
    pub fn next_append(
        &mut self,
        (count, full): (usize, bool),
        commit: Index,
        max_inflight: usize,
    ) -> Option<(Index, bool)> {
        let (prev, probing) = (self.next.prev(), self.is_probing());
        let send_entries = self.may_send(full, max_inflight) && (count > 0 || probing);
        let may_send_commit = self.state == ProgressState::Replicate && self.inflight.is_empty();
        if !send_entries && (!may_send_commit || commit.min(prev) <= self.told_commit) {
            return None;
        }
        let upto = if send_entries { prev + count as u64 } else { prev };
        self.sent(upto);
        self.told_commit = self.told_commit.max(commit.min(upto));
        Some((upto, send_entries && !probing))
    }

    /// Returns the commit index to put into a heartbeat. It is capped at `matched`, because the peer's later
    /// entries may differ from the leader's.
    pub fn heartbeat_commit(&mut self, commit: Index) -> Index {
        let commit = commit.min(self.matched);
        self.told_commit = self.told_commit.max(commit);
        commit
    }

    /// Returns true if a heartbeat would tell the peer nothing new about the commit index.
    pub fn has_been_told(&self, commit: Index) -> bool {
        commit.min(self.matched) <= self.told_commit
    }

    /// Records that the peer's log agrees up to `index`. Returns true if `matched` advanced.
    pub fn acknowledged(&mut self, index: Index) -> bool {
        let advanced = index > self.matched;
        self.matched = self.matched.max(index);
        self.next = self.next.max(self.matched.next());
        while self.inflight.front().is_some_and(|&last| last <= index) {
            self.inflight.pop_front();
        }
        match self.state {
            ProgressState::Probe { .. } => self.replicate(),
            ProgressState::Snapshot { at: Some(at) } if self.matched >= at => self.replicate(),
            _ => {}
        }
        advanced
    }

    /// Records that the peer does not have the entry at `rejected`, and that the logs may agree at `hint`.
    /// Returns false, and changes nothing, if the rejection is stale.
    pub fn rejected(&mut self, rejected: Index, hint: Index) -> bool {
        let stale = match self.state {
            ProgressState::Replicate => rejected <= self.matched,
            // Do not probe below `matched`. The peer has acknowledged those entries as durable, so if it
            // lacks them it has lost its disk, and repeated probes would not help.
            ProgressState::Probe { .. } => rejected.next() != self.next || rejected <= self.matched,
            ProgressState::Snapshot { .. } => true,
        };
        if !stale {
            self.probe_from(hint.next());
        }
        !stale
    }

    /// Records that the peer's disk has lost entries, so that its log agrees with the leader's up to `index`
    /// at most. Returns true if `matched` decreased.
    pub fn lost(&mut self, index: Index) -> bool {
        let went_back = index < self.matched;
        if went_back {
            self.matched = index;
            self.probe_from(index.next());
        }
        went_back
    }

    /// Returns true if the leader awaits the answer to a probe, to entries in flight or to a delivered
    /// snapshot.
    pub fn awaits_answer(&self) -> bool {
        match self.state {
            ProgressState::Probe { paused } => paused,
            ProgressState::Replicate => !self.inflight.is_empty(),
            ProgressState::Snapshot { .. } => self.snapshot_delivered,
        }
    }

    /// Returns true if the unanswered messages count as lost. A probe counts as lost after one heartbeat
    /// interval, and other messages after `STALLED_HEARTBEATS` intervals.
    pub fn is_stalled(&self) -> bool {
        let intervals = if self.is_probing() { 1 } else { STALLED_HEARTBEATS };
        self.awaits_answer() && self.stalled >= intervals
    }

    /// Probes the peer again, because the messages in flight may be lost. In the state `Probe`, the same
    /// probe is repeated. In the state `Replicate`, the probe starts after `matched`. If the peer was sent a
    /// snapshot, the probe starts after the snapshot's end: the snapshot may have arrived, and perhaps only
    /// its acknowledgement was lost.
    pub fn probe(&mut self) {
        match self.state {
            ProgressState::Probe { .. } => self.state = ProgressState::Probe { paused: false },
            ProgressState::Replicate | ProgressState::Snapshot { at: None } => {
                self.probe_from(self.matched.next());
            }
            ProgressState::Snapshot { at: Some(at) } => self.probe_from(at.next()),
        }
    }

    fn probe_from(&mut self, next: Index) {
        self.next = next.max(self.matched.next());
        self.inflight.clear();
        self.state = ProgressState::Probe { paused: false };
    }

    fn replicate(&mut self) {
        self.inflight.clear();
        self.next = self.matched.next();
        self.state = ProgressState::Replicate;
    }
}

/// The handling of snapshots.
impl<X> Peer<X> {
    /// Asks the host to send a snapshot, because the entries that the peer needs are compacted. A snapshot is
    /// expensive to make, so this does nothing if the peer has not been heard from recently.
    pub fn request_snapshot<M>(&mut self, id: NodeId, out: &mut Effects<M>) {
        if self.active && !self.awaits_snapshot() {
            self.inflight.clear();
            self.state = ProgressState::Snapshot { at: None };
            self.snapshot_delivered = false;
            out.push(Effect::SendSnapshot(id));
        }
    }

    /// Records that the snapshot is ready and covers everything up to `index`. Returns false if it is no
    /// longer needed.
    pub fn snapshot_ready(&mut self, index: Index) -> bool {
        let needed = self.awaits_snapshot();
        if needed {
            self.state = ProgressState::Snapshot { at: Some(index) };
            (self.stalled, self.snapshot_delivered) = (0, false);
        }
        needed
    }

    /// Records whether the snapshot was delivered. A delivered snapshot counts as in flight until the peer
    /// acknowledges it, or until the peer is considered stalled. A failed snapshot is retried only when the
    /// leader next hears from the peer.
    pub fn snapshot_sent(&mut self, delivered: bool) {
        self.snapshot_delivered = delivered;
        if !delivered {
            self.snapshot_failed();
        }
    }

    pub fn snapshot_failed(&mut self) {
        if self.awaits_snapshot() {
            self.probe_from(self.matched.next());
            self.state = ProgressState::Probe { paused: true };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_is_one_message_and_an_answer_opens_the_stream() {
        let mut peer = Peer::<()>::new(Index(10));
        assert!(peer.may_send(false, 4));
        peer.sent(Index(9));
        assert!(!peer.may_send(true, 4), "one probe at a time");
        assert!(peer.rejected(Index(9), Index(5)));
        assert_eq!(peer.next, Index(6));
        assert!(!peer.rejected(Index(9), Index(5)), "the same rejection again is stale");
        assert!(peer.acknowledged(Index(5)));
        assert_eq!((peer.state, peer.next), (ProgressState::Replicate, Index(6)));
    }

    #[test]
    fn a_lost_probe_is_repeated_where_it_was() {
        let mut peer = Peer::<()>::new(Index(10));
        peer.sent(Index(9));
        assert!(peer.awaits_answer());
        peer.probe();
        assert_eq!((peer.state, peer.next), (ProgressState::Probe { paused: false }, Index(10)));
        peer.acknowledged(Index(9));
        peer.sent(Index(12));
        assert!(peer.awaits_answer());
        peer.probe();
        assert_eq!((peer.next, peer.inflight()), (Index(10), 0), "a stream starts again after what matched");
    }

    #[test]
    fn a_snapshot_may_have_arrived_unacknowledged() {
        let (mut peer, mut out) = (Peer::<()>::new(Index(1)), Effects::<()>::new());
        peer.active = true;
        peer.request_snapshot(NodeId(2), &mut out);
        assert!(peer.snapshot_ready(Index(7)));
        peer.probe();
        assert_eq!(peer.next, Index(8));
        assert!(peer.rejected(Index(7), Index(0)), "it had not arrived");
        assert_eq!(peer.next, Index(1));
        peer.request_snapshot(NodeId(2), &mut out);
        peer.snapshot_failed();
        assert_eq!((peer.state, peer.next), (ProgressState::Probe { paused: true }, Index(1)));
    }

    /// A peer whose disk was lost rejects entries that it once acknowledged. These rejections must not cause
    /// a storm of probes.
    #[test]
    fn what_was_acknowledged_is_not_probed_for_again() {
        let mut peer = Peer::<()>::new(Index(1));
        peer.acknowledged(Index(5));
        peer.probe();
        peer.sent(Index(5));
        assert!(!peer.rejected(Index(5), Index(0)));
        assert!(!peer.may_send(false, 4), "it waits for a heartbeat's answer");
    }

    #[test]
    fn a_second_message_waits_unless_full() {
        let mut peer = Peer::<()>::new(Index(1));
        peer.acknowledged(Index(0));
        peer.sent(Index(3));
        assert!(!peer.may_send(false, 4));
        assert!(peer.may_send(true, 2));
        peer.sent(Index(6));
        assert!(!peer.may_send(true, 2), "the window is full");
        peer.acknowledged(Index(3));
        assert_eq!(peer.inflight(), 1);
        peer.acknowledged(Index(6));
        assert!(peer.may_send(false, 2));
    }
}
