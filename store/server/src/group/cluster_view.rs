//! The members of a group as this node sees them.
//!
//! Two things are replicated: the *members table*, which the Cluster API changes and which lists who should vote and who
//! should learn; and the *membership*, the configuration in force in the consensus core. [`ClusterView`] holds the last of
//! both that this node has applied, and what its core reported last.
//!
//! They are apart because a consensus core knows ids and quorums, not names, URLs and etcd's reasons to refuse a change; and
//! because its joint steps may have to wait, or be continued by the next leader, who finds the table. While the two differ, only
//! the membership says what a quorum is.
//!
//! A keyspace has no table of its own. Its *replicas* say which members should vote, and a member that joins learns first, until it
//! has caught up: the group would otherwise wait for a voter that has nothing yet.
//!
//! A node that has just joined has no table yet, and one that was away may have an old one. The addresses it learned from
//! other nodes' rosters (*unconfirmed peers*) get it links until its own table lists them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use quorate_keyspace::placement::{next_membership, with_quorum_of};
use quorate_kv::{Member, Members};
use quorate_protocol::{Index, LogId, Membership, NodeId, PeerStatus, Role, Status};
use quorate_wire::Roster;
use tokio::sync::watch;

use crate::config::Url;
use crate::node::peers::registry::PeerAddresses;

#[derive(Debug)]
pub struct ClusterView {
    known: RwLock<Known>,
    /// Signals every change.
    pub changed: watch::Sender<()>,
    /// This node has been removed and is about to end.
    removed: AtomicBool,
    repairing: AtomicBool,
}

/// What the first group says of a keyspace.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    /// The last entry of the first group that was applied then.
    pub at: u64,
    pub table: Arc<Members>,
    /// The members that should vote. Empty until they are known.
    pub replicas: Vec<u64>,
}

#[derive(Debug, Default)]
struct Known {
    table: Arc<Members>,
    /// Of a keyspace.
    placement: Option<Placement>,
    /// The last membership applied.
    applied: Membership,
    /// The membership in force in the core, committed or not.
    in_force: Membership,
    /// The followers' progress, if this node leads.
    progress: Vec<PeerStatus>,
    /// The last entry of this node's log.
    last: LogId,
    unconfirmed_peers: PeerAddresses,
}

impl ClusterView {
    /// `table` and `applied` are what the node's state contains at its start.
    pub fn new(table: Arc<Members>, applied: Membership, unconfirmed_peers: PeerAddresses) -> Self {
        let in_force = applied.clone();
        let known = Known { table, in_force, applied, unconfirmed_peers, ..Known::default() };
        ClusterView {
            known: RwLock::new(known),
            changed: watch::Sender::new(()),
            removed: AtomicBool::new(false),
            repairing: AtomicBool::new(false),
        }
    }

    /// The write quorum as last applied; 0 for a majority.
    pub fn write_quorum(&self) -> u32 {
        self.known.read().applied.write_quorum()
    }

    /// The members that have the group's data, learners included.
    pub fn replicas(&self) -> BTreeSet<NodeId> {
        self.known.read().applied.nodes()
    }

    /// The members table, as applied.
    pub fn table(&self) -> Arc<Members> {
        Arc::clone(&self.known.read().table)
    }

    /// Every request asks this, so the table is not shared for it as in [`table`](Self::table).
    pub fn is_learner(&self, id: u64) -> bool {
        self.known.read().table.get(id).is_some_and(|member| member.is_learner)
    }

    /// The table or the membership was applied.
    pub fn set_applied(&self, table: &Arc<Members>, membership: &Membership) {
        let mut known = self.known.write();
        known.table = Arc::clone(table);
        known.applied = membership.clone();
        known.unconfirmed_peers.retain(|node, _| table.get(node.0).is_none());
    }

    /// The membership of a keyspace was applied.
    pub fn set_membership(&self, membership: &Membership) {
        self.known.write().applied = membership.clone();
    }

    /// Passed over if a later one is known.
    pub fn set_placement(&self, placement: Placement) {
        let mut known = self.known.write();
        if known.placement.as_ref().is_none_or(|last| last.at <= placement.at) {
            known.table = Arc::clone(&placement.table);
            known.placement = Some(placement);
        }
    }

    /// The membership that the core should change to next.
    pub fn next_membership(&self, status: &Status) -> Membership {
        let known = self.known.read();
        match known.placement {
            None => desired_membership(&known.table, &status.membership),
            Some(_) => next_membership(known.target(&status.membership), status),
        }
    }

    /// Returns true if this membership, of a keyspace, is the final one.
    pub fn is_final(&self, membership: &Membership) -> bool {
        let known = self.known.read();
        known.placement.is_none() || known.target(membership) == *membership
    }

    /// These members should vote, and do: that is committed.
    pub fn has_settled(&self, replicas: &[u64]) -> bool {
        let known = self.known.read();
        let is_asked = known.placement.as_ref().is_some_and(|placement| placement.replicas == replicas);
        is_asked && known.applied == known.target(&known.applied)
    }

    /// Returns true if a node belongs to the membership in force.
    pub fn is_configured(&self, node: NodeId) -> bool {
        self.known.read().in_force.contains(node)
    }

    /// Take over what the core reports. Returns true if another membership is in force.
    pub fn set_status(&self, status: &Status) -> bool {
        self.repairing.store(status.repairing, Ordering::Relaxed);
        let mut known = self.known.write();
        let is_new = known.in_force != status.membership;
        if is_new {
            known.in_force = status.membership.clone();
        }
        known.last = status.last;
        known.progress.clear();
        if status.role == Role::Leader {
            known.progress.extend_from_slice(&status.peers);
        }
        is_new
    }

    /// Add the peers of a roster that this node does not know. Returns true if there were any.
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

    /// The membership in force is what the table says, settled and committed.
    pub fn is_reconciled(&self) -> bool {
        let known = self.known.read();
        known.applied == known.target(&known.applied)
    }

    /// The change to what the table says has at least begun.
    pub fn is_reconciling(&self) -> bool {
        let known = self.known.read();
        known.in_force.leave_joint() == known.target(&known.in_force)
    }

    /// The peers that this node needs links to, and the former members that it does not talk to any more. A removed member
    /// keeps its link until the membership without it is committed; its address is then only in `linked`.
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

    /// The voter, other than `own`, with the longest log.
    pub fn transfer_target(&self, own: NodeId) -> Option<NodeId> {
        let known = self.known.read();
        let should_vote = |node: NodeId| match &known.placement {
            None => known.table.get(node.0).is_some_and(|member| !member.is_learner),
            Some(placement) => placement.replicas.contains(&node.0),
        };
        let is_candidate = |peer: &&PeerStatus| {
            peer.node != own && peer.active && should_vote(peer.node) && known.in_force.is_voter(peer.node)
        };
        known.progress.iter().filter(is_candidate).max_by_key(|peer| peer.matched).map(|peer| peer.node)
    }

    /// Returns true if a member has nine tenths of the log, etcd's measure; `None` if there is no such member. Meaningful
    /// only while this node, `own`, leads.
    pub fn is_in_sync(&self, id: u64, own: u64) -> Option<bool> {
        let known = self.known.read();
        known.table.get(id)?;
        let peer = known.progress.iter().find(|peer| peer.node.0 == id);
        let enough = |matched: u64| u128::from(matched) * 10 >= u128::from(known.last.index.0) * 9;
        Some(id == own || peer.is_some_and(|peer| enough(peer.matched.0)))
    }

    /// The last entry of this node's log.
    pub fn last_index(&self) -> Index {
        self.known.read().last.index
    }

    /// The log lacks entries that its disk has lost and the peers have not sent yet.
    pub fn is_repairing(&self) -> bool {
        self.repairing.load(Ordering::Relaxed)
    }

    /// This node has been removed and is about to end.
    pub fn is_removed(&self) -> bool {
        self.removed.load(Ordering::SeqCst)
    }

    /// Returns true the first time.
    pub fn set_removed(&self) -> bool {
        !self.removed.swap(true, Ordering::SeqCst)
    }
}

impl Known {
    /// What the membership should finally be. Quorums stay as in [`desired_membership`].
    fn target(&self, present: &Membership) -> Membership {
        match &self.placement {
            None => desired_membership(&self.table, present),
            Some(placement) => {
                with_quorum_of(Membership::new(placement.replicas.iter().copied().map(NodeId), []), present)
            }
        }
    }
}

/// The membership that a members table asks for. The table has no quorums: they stay as they are at `present`, or become all
/// voters where there are no longer as many.
pub fn desired_membership(table: &Members, present: &Membership) -> Membership {
    with_quorum_of(Membership::new(table.voters().map(NodeId), table.learners().map(NodeId)), present)
}

fn member_addresses(member: &Member) -> Vec<String> {
    let urls = member.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok());
    urls.map(|url| url.peer_address()).collect()
}

pub fn roster_addresses(roster: &Roster) -> PeerAddresses {
    roster.members.iter().map(|member| (NodeId(member.id), member_addresses(member))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_quorum_is_kept_while_there_are_enough_voters() {
        let member = |id| Member { id, peer_urls: vec![format!("http://m{id}:1")], ..Member::default() };
        let table = |count| Members::founding((1..=count).map(member));
        let present = Membership::new((1..=5).map(NodeId), []).with_write_quorum(4);
        let quorums = [5, 4, 3].map(|count| desired_membership(&table(count), &present).write_quorum());
        assert_eq!(quorums, [4, 4, 3]);
        assert_eq!(desired_membership(&table(3), &Membership::new([NodeId(1)], [])).write_quorum(), 0);
    }

    #[test]
    fn an_older_placement_does_not_replace_a_later_one() {
        let view = ClusterView::new(Arc::default(), Membership::default(), PeerAddresses::new());
        for (at, replica) in [(0, 1), (7, 2), (6, 3)] {
            view.set_placement(Placement { at, replicas: vec![replica], ..Placement::default() });
        }
        assert!(view.known.read().placement.as_ref().is_some_and(|last| last.replicas == [2]));
    }
}
