//! The members of a group as this member sees them.
//!
//! [`ClusterView`] holds the cluster's members table, the group's [`Target`] (its desired membership), its
//! last applied membership, and the status that its orderer last reported.
//!
//! A member that has just joined has no members table yet, and a member that was down may have an outdated
//! table. A member therefore also connects to *unconfirmed peers*. These are members that appear in another
//! member's roster, but not yet in this member's own table.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use quorate_group::cluster::report::ReplicaReport;
use quorate_group::{Target, membership};
use quorate_kv::{Members, Meta};
use quorate_protocol::{Caps, Index, LogId, Membership, NodeId, PeerStatus, Role, Status};
use quorate_wire::Roster;
use tokio::sync::watch;

use crate::node::peers::registry::{PeerAddresses, member_addresses, roster_addresses};

#[derive(Debug)]
pub struct ClusterView {
    known: RwLock<View>,
    /// Notifies subscribers when this view of the cluster changes.
    pub changed: watch::Sender<()>,
    /// This member has been removed and is about to stop.
    removed: AtomicBool,
    repairing: AtomicBool,
}

#[derive(Debug, Default)]
struct View {
    table: Arc<Members>,
    target: Target,
    settled: Option<u64>,
    /// The last membership applied.
    applied: Membership,
    /// The membership that the consensus core currently uses, whether or not it is committed.
    in_force: Membership,
    /// The followers' progress, if this member leads.
    progress: Vec<PeerStatus>,
    /// The last entry of this member's log.
    last: LogId,
    /// The index after which this member's log begins.
    base: Index,
    /// The commit index if the log can have holes, and otherwise 0. See [`ReplicaReport::chosen`].
    chosen: Index,
    unconfirmed_peers: PeerAddresses,
    heard: BTreeSet<NodeId>,
}

impl View {
    fn set_progress(&mut self, status: &Status) {
        self.progress.clear();
        if status.role == Role::Leader {
            self.progress.extend_from_slice(&status.peers);
        }
    }
}

impl ClusterView {
    /// Creates the view. `meta` is from the group's state at startup. `first` is the first group's view, or
    /// `None` if this is the first group.
    pub fn new(meta: &Meta, first: Option<&ClusterView>, unconfirmed_peers: PeerAddresses) -> Self {
        let table = first.map_or_else(|| Arc::clone(&meta.members), ClusterView::table);
        let target = first.map_or_else(|| Target::of_members(&table), |_| Target::default());
        let (in_force, applied) = (membership(meta), membership(meta));
        let known = View { table, target, in_force, applied, unconfirmed_peers, ..View::default() };
        ClusterView {
            known: RwLock::new(known),
            changed: watch::Sender::new(()),
            removed: AtomicBool::new(false),
            repairing: AtomicBool::new(false),
        }
    }

    /// Returns the write quorum of the last applied membership; 0 means a majority.
    pub fn write_quorum(&self) -> u32 {
        self.known.read().applied.write_quorum()
    }

    /// Returns the members that have the group's data, learners included.
    pub fn replicas(&self) -> BTreeSet<NodeId> {
        self.known.read().applied.nodes()
    }

    /// Returns the members table as of the last entry applied on this member.
    pub fn table(&self) -> Arc<Members> {
        Arc::clone(&self.known.read().table)
    }

    /// Returns true if the member is a learner. This function runs for every request, so unlike
    /// [`table`](Self::table) it avoids cloning the table's `Arc`.
    pub fn is_learner(&self, id: u64) -> bool {
        self.known.read().table.get(id).is_some_and(|member| member.is_learner)
    }

    /// Records the membership that was applied.
    pub fn set_membership(&self, membership: &Membership) {
        self.known.write().applied = membership.clone();
    }

    /// Sets the members table and the target (the group's desired membership), unless the current target has
    /// a higher version.
    pub fn set_target(&self, table: &Arc<Members>, target: Target) {
        let mut known = self.known.write();
        if known.target.version <= target.version {
            (known.table, known.target) = (Arc::clone(table), target);
            known.unconfirmed_peers.retain(|node, _| table.get(node.0).is_none());
        }
    }

    /// Returns the version of the target membership, if this replica leads and has completed the move to that
    /// target. See [`Orderer::settled`](quorate_group::Orderer::settled).
    pub fn settled(&self) -> Option<u64> {
        self.known.read().settled
    }

    /// Returns the membership that the consensus core currently uses.
    pub fn membership(&self) -> Membership {
        self.known.read().in_force.clone()
    }

    /// Like [`membership`](Self::membership), without a copy.
    pub(super) fn with_membership<T>(&self, read: impl FnOnce(&Membership) -> T) -> T {
        read(&self.known.read().in_force)
    }

    /// Returns the voters that could take over from this leader at once. A quiescent group has them, too.
    pub fn current_followers(&self) -> Vec<NodeId> {
        let known = self.known.read();
        let lagging = ReplicaReport::lagging(&known.progress, known.base, known.last.index);
        let followers = known.progress.iter().map(|peer| peer.node).filter(|it| known.in_force.is_voter(*it));
        followers.filter(|it| known.heard.contains(it) && !lagging.contains(it)).collect()
    }

    /// Returns the index after which this member's log begins.
    pub(super) fn base(&self) -> Index {
        self.known.read().base
    }

    /// Returns the match index of a follower, if this replica leads.
    pub fn matched(&self, node: NodeId) -> Option<Index> {
        self.known.read().progress.iter().find(|peer| peer.node == node).map(|peer| peer.matched)
    }

    /// Returns true if `node` belongs to the membership that the consensus core currently uses.
    pub fn is_configured(&self, node: NodeId) -> bool {
        self.known.read().in_force.contains(node)
    }

    /// Returns true if the voters that satisfy the predicate `holds` form an election quorum of the
    /// membership in force.
    pub fn has_election_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.known.read().in_force.has_election_quorum(holds)
    }

    /// Like [`has_election_quorum`](Self::has_election_quorum), but for a quorum that can commit entries.
    pub fn has_write_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.known.read().in_force.has_write_quorum(holds)
    }

    /// Records the consensus core's status. Returns true if the membership that the core uses has changed.
    pub fn set_status(&self, status: &Status, caps: Caps, settled: Option<u64>) -> bool {
        self.repairing.store(status.repairing, Ordering::Relaxed);
        let mut known = self.known.write();
        let is_new = known.in_force != status.membership;
        if is_new {
            known.in_force = status.membership.clone();
        }
        (known.last, known.settled) = (status.last, settled);
        known.base = status.base.index;
        known.chosen = ReplicaReport::chosen(status.commit, caps);
        known.set_progress(status);
        is_new
    }

    /// Records only how far the followers have come.
    pub(super) fn set_progress(&self, status: &Status) {
        self.known.write().set_progress(status);
    }

    /// Records the members of a peer's roster as unconfirmed peers (which this member connects to, too),
    /// unless the members table already lists them. Returns true if any unconfirmed peer is new or has new
    /// addresses.
    pub fn add_unconfirmed(&self, roster: &Roster) -> bool {
        let mut known = self.known.write();
        let is_new = |node: &NodeId, at: &Vec<String>| {
            known.table.get(node.0).is_none() && known.unconfirmed_peers.get(node) != Some(at)
        };
        let new: PeerAddresses =
            roster_addresses(roster).into_iter().filter(|(node, at)| is_new(node, at)).collect();
        let any = !new.is_empty();
        known.unconfirmed_peers.extend(new);
        any
    }

    /// Returns true if the last applied membership equals the desired one, so that no change is pending.
    pub fn is_reconciled(&self) -> bool {
        let known = self.known.read();
        known.target.is_reached(&known.applied)
    }

    /// Returns true if the core has begun or completed the change to the target membership.
    pub fn is_reconciling(&self) -> bool {
        let known = self.known.read();
        known.in_force.leave_joint() == known.target.membership(&known.in_force)
    }

    /// Returns two things: the peers to which this member must connect, and the former members whose
    /// connections it refuses.
    ///
    /// This member stays connected to a removed member until the membership without that member is committed.
    /// The members table no longer has that member's address, so the address is taken from `linked`, which
    /// lists the current peers.
    pub fn peers(&self, linked: PeerAddresses) -> (PeerAddresses, Vec<NodeId>) {
        let known = self.known.read();
        let mut wanted = known.unconfirmed_peers.clone();
        wanted.retain(|node, _| !known.table.is_removed(node.0));
        wanted.extend(known.table.iter().map(|member| (NodeId(member.id), member_addresses(member))));
        let configured: BTreeSet<NodeId> =
            known.in_force.nodes().union(&known.applied.nodes()).copied().collect();
        for (node, addresses) in linked.into_iter().filter(|(node, _)| configured.contains(node)) {
            wanted.entry(node).or_insert(addresses);
        }
        let removed = known.table.removed().iter().map(|&id| NodeId(id));
        (wanted, removed.filter(|node| !configured.contains(node)).collect())
    }

    /// Returns true if the peer's replica has sent a message since the connection last opened or closed.
    fn has_heard(&self, peer: NodeId) -> bool {
        self.known.read().heard.contains(&peer)
    }

    pub(super) fn set_heard(&self, peer: NodeId, is_heard: bool) {
        if self.has_heard(peer) != is_heard {
            let heard = &mut self.known.write().heard;
            _ = if is_heard { heard.insert(peer) } else { heard.remove(&peer) };
        }
    }

    /// Returns the peer to which a departing leader transfers its leadership. See [`Target::successor`].
    pub fn successor(&self) -> Option<NodeId> {
        let known = self.known.read();
        known.target.successor(&known.in_force, &known.progress)
    }

    /// Like [`successor`](Self::successor), but considers only the peers that pass `is_fit`.
    pub fn successor_among(&self, is_fit: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let known = self.known.read();
        let peers = Vec::from_iter(known.progress.iter().filter(|peer| is_fit(peer.node)).copied());
        known.target.successor(&known.in_force, &peers)
    }

    /// Returns whether member `id` has at least 90% of the log, which is etcd's criterion for promoting a
    /// learner, or `None` if there is no such member. `own` is this member's id. Meaningful only while this
    /// member leads.
    pub fn is_in_sync(&self, id: u64, own: u64) -> Option<bool> {
        let known = self.known.read();
        known.table.get(id)?;
        let peer = known.progress.iter().find(|peer| peer.node.0 == id);
        let enough = |matched: u64| u128::from(matched) * 10 >= u128::from(known.last.index.0) * 9;
        Some(id == own || peer.is_some_and(|peer| enough(peer.matched.0)))
    }

    /// Returns this replica's part of the member's status report. See
    /// [`Replica::report`](super::Replica::report).
    pub(super) fn report(&self, is_leader: bool) -> Option<ReplicaReport> {
        let known = self.known.read();
        (!known.in_force.is_empty()).then(|| ReplicaReport {
            membership: known.in_force.clone(),
            last: known.last,
            chosen: known.chosen,
            lagging: ReplicaReport::lagging(&known.progress, known.base, known.last.index),
            is_leader,
            is_repairing: self.is_repairing(),
        })
    }

    /// Returns the index of the last entry in this member's log.
    pub fn last_index(&self) -> Index {
        self.known.read().last.index
    }

    /// Returns true if this replica's disk has lost log entries, and the peers have not restored them yet.
    pub fn is_repairing(&self) -> bool {
        self.repairing.load(Ordering::Relaxed)
    }

    /// Returns true if this member has been removed and is about to stop.
    pub fn is_removed(&self) -> bool {
        self.removed.load(Ordering::SeqCst)
    }

    /// Marks this member as removed. Returns true on the first call.
    pub fn set_removed(&self) -> bool {
        !self.removed.swap(true, Ordering::SeqCst)
    }
}
