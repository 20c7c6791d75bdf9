//! The state that a Zab leader keeps besides the shared `Leadership`: whether a quorum has accepted it as the
//! leader of its epoch (the epoch is then *established*), and its session with each peer.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::ops::{Deref, DerefMut};

use quorate_protocol::peer::STALLED_HEARTBEATS;
use quorate_protocol::{Entry, Index, Leadership, NodeId, Peer, ProgressState, Seq, Violation};

/// The leader of an epoch, in Zab's phases 2 (synchronization) and 3 (broadcast).
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    base: Leadership<Session>,
    /// The end of the leader's history when it began to lead. The entries up to this index are committed once
    /// a quorum has acknowledged NEWLEADER.
    pub initial: Index,
    /// True once a quorum has acknowledged NEWLEADER, and so has adopted this leader's log.
    pub established: bool,
    /// The sequence number of the write that stores the leader's currentEpoch. The history was written
    /// earlier, so the history is durable once this write is durable.
    joins: Seq,
    pub has_joined: bool,
    /// The number of synchronisation sessions with followers begun in this epoch.
    pub sessions: u64,
}

/// A Zab leader's synchronisation session with one peer. [`Peer::counts`] is true once the peer has
/// acknowledged NEWLEADER.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Session {
    /// The number of the peer's synchronisation session; 0 if it has none, and must ask for one.
    pub number: u64,
    /// The last index of the leader's log when the session began. NEWLEADER is sent after that entry.
    pub goal: Index,
    /// NEWLEADER was sent in this session.
    pub led: bool,
}

/// Hashes all fields except `joins`. That write number depends only on how many writes came before, and does
/// not affect future behaviour.
impl Hash for Leader {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.base, self.initial, self.established, self.has_joined, self.sessions).hash(state);
    }
}

impl Deref for Leader {
    type Target = Leadership<Session>;
    fn deref(&self) -> &Leadership<Session> {
        &self.base
    }
}

impl DerefMut for Leader {
    fn deref_mut(&mut self) -> &mut Leadership<Session> {
        &mut self.base
    }
}

/// Creates a peer that has not acknowledged NEWLEADER.
pub(crate) fn new_peer() -> Peer<Session> {
    let mut peer = Peer::new(Index(1));
    peer.counts = false;
    peer
}

/// Resets the peer for synchronisation session `number`, whose entries follow `prev`. NEWLEADER is due after
/// index `goal`.
pub(crate) fn begin_session(peer: &mut Peer<Session>, number: u64, prev: Index, goal: Index) {
    let mut new = Peer::new(prev.next());
    (new.counts, new.active, new.round, new.priority) = (false, peer.active, peer.round, peer.priority);
    new.extra = Session { number, goal, led: false };
    *peer = new;
}

/// Ends the peer's synchronisation session. The entries that the peer has acknowledged still count towards
/// quorums, until a new session begins.
pub(crate) fn end_session(peer: &mut Peer<Session>) {
    peer.extra.number = 0;
    peer.stalled = 0;
}

pub(crate) fn awaits_answer(peer: &Peer<Session>) -> bool {
    let session = &peer.extra;
    let in_session = session.number != 0;
    (in_session || peer.awaits_snapshot()) && peer.awaits_answer()
        || in_session && session.led && !peer.counts
}

pub(crate) fn is_stalled(peer: &Peer<Session>) -> bool {
    awaits_answer(peer) && peer.stalled >= STALLED_HEARTBEATS
}

/// Resumes the peer's synchronisation session after the last acknowledged entry. If the peer already has some
/// of the resent entries, it just acknowledges them again.
pub(crate) fn rewind(peer: &mut Peer<Session>) {
    peer.probe();
    peer.state = ProgressState::Replicate;
    (peer.extra.led, peer.stalled) = (peer.counts, 0);
}

/// Returns the index of the last entry sent to `peer` in its current synchronisation session, or 0 if the
/// peer is not in the state `Replicate`.
pub(crate) fn sent_upto(peer: &Peer<Session>) -> Index {
    if peer.state == ProgressState::Replicate { peer.next.prev() } else { Index(0) }
}

impl Leader {
    /// Starts a leadership. `joins` is the write that holds the leader's currentEpoch, and `uncommitted` are
    /// the leader's entries after the commit index.
    pub fn new<'a>(
        others: Vec<NodeId>,
        initial: Index,
        joins: Seq,
        uncommitted: impl Iterator<Item = &'a Entry>,
    ) -> Self {
        let peers = others.into_iter().map(|node| (node, new_peer()));
        let mut base = Leadership::new(peers, Index(0), uncommitted);
        base.on_write(joins, initial);
        Leader { base, initial, established: false, joins, has_joined: false, sessions: 0 }
    }

    pub fn on_durable(&mut self, seq: Seq) {
        self.has_joined |= self.joins <= seq;
        self.base.on_durable(seq);
    }

    pub fn check(&self, last: Index) -> Result<(), Violation> {
        self.base.check(last)?;
        Violation::check_all([
            (self.established || self.initial == last, "nothing is proposed before the epoch is established"),
            (!self.established || self.has_joined, "an established leader has joined its own epoch"),
        ])
    }
}
