//! The state that a leader keeps in every protocol: its peers' progress, its own disk writes in progress, the
//! reads and proposals that it has accepted, its lease, and the transfer of its leadership.
//!
//! `Leadership` sends no messages itself: a core asks it which messages are due, and then sends them in the
//! form of the core's protocol. Each protocol has its own code for elections, for accepting entries, for
//! catching up, and for deciding which entries are committed.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use bytes::Bytes;
use core::hash::{Hash, Hasher};

use crate::contract::{Config, DropReason, Effect, Effects, PeerStatus, Violation};
use crate::entry::Entry;
use crate::ids::{Index, NodeId, ReadId, Seq};
use crate::lease::{Lease, VoterLease};
use crate::membership::Membership;
use crate::node::Node;
use crate::peer::{Peer, ProgressState};
use crate::reads::{LeaderReads, PendingRead};
use crate::transfer::Transfer;

/// A leader's state for the time that it leads. `X` is the protocol's own additional state for each peer.
#[derive(Clone, Debug)]
pub struct Leadership<X = ()> {
    pub peers: BTreeMap<NodeId, Peer<X>>,
    /// The leader's own log is durable up to this index.
    own: Index,
    /// Writes of this leadership that are not durable yet, with the last index of each.
    writing: VecDeque<(Seq, Index)>,
    /// Bytes proposed and not committed.
    uncommitted_bytes: usize,
    heartbeat_elapsed: u32,
    pub reads: LeaderReads,
    lease: Lease,
    pub transfer: Transfer,
}

impl<X> Leadership<X> {
    /// Starts a leadership. `own` is the index up to which the leader's log counts as durable, and
    /// `uncommitted` are its entries after the commit index.
    pub fn new<'a>(
        peers: impl Iterator<Item = (NodeId, Peer<X>)>,
        own: Index,
        uncommitted: impl Iterator<Item = &'a Entry>,
    ) -> Self {
        Leadership {
            peers: peers.collect(),
            own,
            writing: VecDeque::new(),
            uncommitted_bytes: uncommitted.map(|entry| entry.data.len()).sum(),
            heartbeat_elapsed: 0,
            reads: LeaderReads::default(),
            lease: Lease::default(),
            transfer: Transfer::default(),
        }
    }

    pub fn peer_ids(&self) -> Vec<NodeId> {
        self.peers.keys().copied().collect()
    }

    pub fn status(&self) -> Vec<PeerStatus> {
        let status = |(&node, peer): (&NodeId, &Peer<X>)| PeerStatus {
            node,
            matched: peer.matched,
            next: peer.next,
            active: peer.active,
        };
        self.peers.iter().map(status).collect()
    }

    /// Checks the invariants of the leadership. `last` is the last index of the leader's log.
    pub fn check(&self, last: Index) -> Result<(), Violation> {
        Violation::check_all([
            (
                self.peers.values().all(|peer| peer.matched <= last),
                "a peer matches no further than the leader's log",
            ),
            (
                self.peers.values().all(|peer| peer.matched < peer.next),
                "what is sent next comes after what matches",
            ),
            (self.own <= last, "what is durable is in the log"),
        ])
    }
}

/// Methods that admit proposals, and track how far each replica's log is durable.
impl<X> Leadership<X> {
    /// Returns the proposals if they may be appended. They are dropped during a leadership transfer, or if
    /// the uncommitted entries exceed `max_uncommitted_bytes`.
    pub fn admit<M>(
        &mut self,
        proposals: Vec<Bytes>,
        config: &Config,
        out: &mut Effects<M>,
    ) -> Option<Vec<Bytes>> {
        let reason = match self.transfer.is_active() {
            true => DropReason::NoLeader,
            false if self.uncommitted_bytes > config.max_uncommitted_bytes => DropReason::Overloaded,
            false => {
                self.uncommitted_bytes += proposals.iter().map(Bytes::len).sum::<usize>();
                return Some(proposals);
            }
        };
        out.push(Effect::Dropped { proposals, reason });
        None
    }

    /// Returns true if [`admit`](Self::admit) would take proposals now.
    pub fn can_admit(&self, config: &Config) -> bool {
        !self.transfer.is_active() && self.uncommitted_bytes <= config.max_uncommitted_bytes
    }

    /// Records that the leader has requested the write `seq`, which stores its log up to the index `last`.
    pub fn on_write(&mut self, seq: Seq, last: Index) {
        self.writing.push_back((seq, last));
    }

    /// Records that the leader's writes up to `seq` are durable.
    pub fn on_durable(&mut self, seq: Seq) {
        while let Some(&(_, last)) = self.writing.front().filter(|(waits, _)| *waits <= seq) {
            self.own = last;
            self.writing.pop_front();
        }
    }

    /// Returns the index up to which the log of `id` is known to be durable and to agree with the leader's.
    pub fn durable_at(&self, leader: NodeId, id: NodeId) -> Index {
        match id == leader {
            true => self.own,
            false => self.peers.get(&id).filter(|peer| peer.counts).map_or(Index(0), |peer| peer.matched),
        }
    }

    /// Subtracts the size of the newly committed `entries` from `uncommitted_bytes`.
    pub fn on_commit<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        let bytes = entries.map(|entry| entry.data.len()).sum();
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(bytes);
    }
}

/// Ticks, heartbeats and CheckQuorum.
impl<X> Leadership<X> {
    /// Runs CheckQuorum (Ongaro's dissertation §6.2), which is due once per election timeout. Returns true if
    /// the leader has heard from a write quorum (itself included) since the last check.
    pub fn check_quorum(&mut self, node: &Node, membership: &Membership) -> bool {
        let peers = &self.peers;
        let active = |id| id == node.id() || peers.get(&id).is_some_and(|peer| peer.active);
        let has_quorum = membership.has_write_quorum(active);
        self.peers.values_mut().for_each(|peer| peer.active = false);
        has_quorum
    }

    /// Advances time by one tick, and returns true if heartbeats are due. `awaits_answer` says whether the
    /// leader is waiting for a peer's reply. Each heartbeat interval of waiting increments the peer's
    /// `stalled`.
    pub fn tick(&mut self, config: &Config, awaits_answer: fn(&Peer<X>) -> bool) -> bool {
        self.transfer.tick(config.election_ticks);
        self.heartbeat_elapsed += 1;
        let due = self.heartbeat_elapsed >= config.heartbeat_ticks;
        if due {
            self.heartbeat_elapsed = 0;
            for peer in self.peers.values_mut() {
                peer.stalled = if awaits_answer(peer) { peer.stalled + 1 } else { 0 };
            }
        }
        due
    }

    /// Records that heartbeats are being sent, and returns the number of their heartbeat round.
    pub fn begin_heartbeats(&mut self, voter: &VoterLease) -> u64 {
        if voter.is_enabled() {
            let round = self.reads.next_round();
            self.lease.sent(round, voter.now());
        }
        self.reads.round()
    }

    /// Begins a round of heartbeats. Returns each peer with the commit index and round number to send to it.
    pub fn heartbeats(&mut self, node: &Node) -> Vec<(NodeId, Index, u64)> {
        let round = self.begin_heartbeats(&node.lease);
        self.peers.iter_mut().map(|(&to, peer)| (to, peer.heartbeat_commit(node.commit), round)).collect()
    }
}

/// Linearizable reads.
impl<X> Leadership<X> {
    /// Returns true if enough voters have confirmed the heartbeat round `round`, or a later one.
    fn is_confirmed(&self, round: u64, leader: NodeId, membership: &Membership) -> bool {
        let confirmed = |id| id == leader || self.peers.get(&id).is_some_and(|peer| peer.round >= round);
        membership.has_write_quorum(confirmed)
    }

    /// Returns true if the leader holds a lease, and so may serve reads without a round of heartbeats.
    /// `lease_ticks` is the protocol's rule that computes the length of a lease from the election timeout and
    /// the maximum clock drift in percent.
    pub fn has_lease(&self, node: &Node, membership: &Membership, lease_ticks: fn(u32, u8) -> u32) -> bool {
        let Some(drift) = node.config.lease_drift_percent else { return false };
        let ticks = lease_ticks(node.config.election_ticks, drift);
        let confirmed = |round| self.is_confirmed(round, node.id(), membership);
        self.lease.is_valid(node.lease.now(), ticks, confirmed)
    }

    /// Queues a read for the next round of heartbeats. If the queue is full, a read that the leader itself
    /// has requested fails at once. A read that a follower has requested is dropped, and times out at the
    /// follower.
    pub fn queue_read<M>(&mut self, leader: NodeId, read: PendingRead, out: &mut Effects<M>) {
        if !self.reads.queue(read) && read.0 == leader {
            out.push(Effect::ReadFailed(ReadId(read.1)));
        }
    }

    /// Once a quorum has confirmed the heartbeat round in flight, removes the reads that waited for it, and
    /// returns them with their read index. If `needs_quorum` is false, no confirmation is awaited.
    pub fn confirmed_reads(
        &mut self,
        node: &Node,
        membership: &Membership,
        needs_quorum: bool,
    ) -> Option<(Index, Vec<PendingRead>)> {
        let round = self.reads.in_flight()?;
        match !needs_quorum || self.is_confirmed(round, node.id(), membership) {
            true => self.reads.take_in_flight(),
            false => None,
        }
    }
}

/// Leadership transfer.
impl<X> Leadership<X> {
    /// Begins to transfer the leadership to `to`. If `to` is the leader itself, aborts any transfer instead.
    /// Returns true if a new transfer has begun: the caller must then bring `to` up to date.
    pub fn begin_transfer(&mut self, to: NodeId, leader: NodeId, membership: &Membership) -> bool {
        if to == leader {
            self.transfer.abort();
        }
        to != leader && membership.is_voter(to) && self.transfer.begin(to)
    }

    /// Returns the target of the leadership transfer as soon as it has the leader's log up to `last`. The
    /// target is returned only once, and the caller must then ask it to campaign. If `revoke_lease` is true,
    /// the leader's read lease ends here: voters will vote for the target even if they have promised the
    /// leader to refuse other candidates.
    pub fn ready_transfer_target(&mut self, last: Index, revoke_lease: bool) -> Option<NodeId> {
        let peers = &self.peers;
        let is_ready = |id| peers.get(&id).is_some_and(|peer| peer.counts && peer.matched == last);
        let to = self.transfer.take_ready_target(is_ready)?;
        if revoke_lease {
            self.lease.revoke();
        }
        Some(to)
    }

    /// Returns the voter to transfer the leadership to, if any. A voter qualifies if it has caught up to
    /// `last`, passes `is_able`, and has a higher priority than the leader. The highest priority wins.
    pub fn successor_by_priority(
        &self,
        config: &Config,
        membership: &Membership,
        last: Index,
        is_able: fn(&Peer<X>) -> bool,
    ) -> Option<NodeId> {
        let is_ready = |peer: &Peer<X>| {
            peer.state == ProgressState::Replicate
                && peer.active
                && peer.counts
                && peer.matched == last
                && peer.priority > config.priority
                && is_able(peer)
        };
        let ready = self.peers.iter().filter(|(id, peer)| membership.is_voter(**id) && is_ready(peer));
        let successor = ready.max_by_key(|(_, peer)| peer.priority).map(|(&id, _)| id);
        successor.filter(|_| !self.transfer.is_active())
    }
}

/// Changes of the membership.
impl<X> Leadership<X> {
    /// Starts tracking the replication progress of each new member. Former members stay in `peers` until
    /// their removal is committed.
    pub fn add_peers(&mut self, leader: NodeId, membership: &Membership, new: impl Fn() -> Peer<X>) {
        for id in membership.others(leader) {
            self.peers.entry(id).or_insert_with(&new);
        }
    }

    /// Removes and returns the peers that are not members.
    pub fn remove_peers(&mut self, membership: &Membership) -> Vec<(NodeId, Peer<X>)> {
        self.peers.extract_if(.., |id, _| !membership.contains(*id)).collect()
    }
}

/// Hashes everything except the writes in progress. [`Leadership::hash_writing`] hashes those separately,
/// because their sequence numbers must be taken relative to the node's last durable write.
impl<X: Hash> Hash for Leadership<X> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.peers, self.own, self.uncommitted_bytes, self.heartbeat_elapsed).hash(state);
        (&self.reads, &self.lease, &self.transfer).hash(state);
    }
}

impl<X> Leadership<X> {
    pub fn hash_writing<H: Hasher>(&self, node: &Node, state: &mut H) {
        self.writing.iter().for_each(|(seq, last)| (node.writes_before(*seq), last).hash(state));
    }
}
