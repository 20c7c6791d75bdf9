//! The members of a group, and how they change.
//!
//! A [`Membership`] lists the voters and the learners. While it changes it is *joint*: the voters of the old
//! and of the new configuration each form a quorum of their own, and nothing is decided without both (Raft
//! §6; Ongaro's dissertation, §4.3). One log entry enters a joint membership and another leaves it, and each
//! takes effect when it is *appended*, committed or not; so truncating a log can restore an earlier
//! membership. [`Memberships`] remembers the earlier memberships for that purpose.
//!
//! All protocols here follow two rules: only one change is in progress at a time, and a leader begins a
//! change only after it has committed an entry of its own. (etcd issue 12359 and the erratum to Raft's
//! single-server changes show why both rules matter.)
//!
//! # Invariants
//!
//! No node is both a voter of the new configuration and a learner. (A voter of only the old configuration may
//! be a learner.)

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::{Decode, Encode, Malformed, Reader, Writer};
use crate::entry::Entry;
use crate::ids::{Index, NodeId};
use crate::quorum::Voters;

/// The voters and learners of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    voters: Voters,
    /// During a joint membership change, the voters of the old configuration. Otherwise empty.
    outgoing: Voters,
    learners: BTreeSet<NodeId>,
    /// The number of voters that must accept a value; 0 for a majority. Raft and Zab support only 0.
    write_quorum: u32,
    /// During a joint membership change, the write quorum of the old configuration.
    outgoing_write_quorum: u32,
}

impl Membership {
    /// Creates a membership that is not joint. A node that is in both lists becomes only a voter.
    pub fn new(voters: impl IntoIterator<Item = NodeId>, learners: impl IntoIterator<Item = NodeId>) -> Self {
        let voters = Voters::new(voters.into_iter().collect());
        let learners = learners.into_iter().filter(|node| !voters.contains(*node)).collect();
        Membership { voters, learners, ..Membership::default() }
    }

    /// Returns this membership with flexible quorums: `write_quorum` voters must accept a value, and an
    /// election needs enough voters to intersect every such quorum. With 0 both quorums are majorities.
    pub fn with_write_quorum(self, write_quorum: u32) -> Self {
        Membership { write_quorum, ..self }
    }

    /// Returns the number of voters that must accept a value; 0 for a majority.
    pub fn write_quorum(&self) -> u32 {
        self.write_quorum
    }

    /// Returns the joint membership between this one and `target`.
    pub fn enter_joint(&self, target: &Membership) -> Membership {
        Membership {
            outgoing: self.voters.clone(),
            outgoing_write_quorum: self.write_quorum,
            ..target.clone()
        }
    }

    /// Returns the membership that ends a joint one: only the incoming (new) configuration remains.
    pub fn leave_joint(&self) -> Membership {
        Membership { outgoing: Voters::default(), outgoing_write_quorum: 0, ..self.clone() }
    }

    /// Returns the membership to append next in order to reach `target`. If only the learners change, that is
    /// `target` itself. Otherwise it is the joint membership built by `enter_joint`. Returns `None` if `self`
    /// or `target` is joint, if `target` has no voters, or if `target` equals `self`.
    pub fn next_towards(
        &self,
        target: &Membership,
        enter_joint: fn(&Membership, &Membership) -> Membership,
    ) -> Option<Membership> {
        if self.is_joint() || target.is_joint() || target.voters.is_empty() || target == self {
            return None;
        }
        let same_quorums = target.voters == self.voters && target.write_quorum == self.write_quorum;
        Some(if same_quorums { target.clone() } else { enter_joint(self, target) })
    }

    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns true if there are no members, as on a node that has not yet learned the group's membership.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty() && self.learners.is_empty()
    }

    /// Returns the voters of the current configuration; during a joint change, those of the new one.
    pub fn voters(&self) -> &Voters {
        &self.voters
    }

    /// Returns the voters of the old configuration during a joint change; otherwise empty.
    pub fn outgoing(&self) -> &Voters {
        &self.outgoing
    }

    pub fn learners(&self) -> &BTreeSet<NodeId> {
        &self.learners
    }

    /// Returns true if the node votes in the current configuration or, during a joint change, in the old one.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(node) || self.outgoing.contains(node)
    }

    pub fn contains(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    pub fn nodes(&self) -> BTreeSet<NodeId> {
        let voters = self.voters.nodes().iter().chain(self.outgoing.nodes());
        voters.copied().chain(self.learners.iter().copied()).collect()
    }

    /// Returns every member but `own`, ascending.
    pub fn others(&self, own: NodeId) -> Vec<NodeId> {
        self.nodes().into_iter().filter(|&node| node != own).collect()
    }

    /// Returns every voter but `own`, of both the old and the new configuration if joint, ascending.
    pub fn other_voters(&self, own: NodeId) -> Vec<NodeId> {
        self.nodes().into_iter().filter(|&node| node != own && self.is_voter(node)).collect()
    }

    /// Returns true if `holds` is true for a majority of the voters of each configuration (old and new, if
    /// joint).
    pub fn has_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.voters.has_quorum(&holds) && (self.outgoing.is_empty() || self.outgoing.has_quorum(&holds))
    }

    /// Returns true if `holds` is true for enough voters of each configuration (old and new, if joint) to
    /// choose a value.
    pub fn has_write_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        let enough = |voters: &Voters, write| voters.has_at_least(voters.write_quorum(write), &holds);
        enough(&self.voters, self.write_quorum)
            && (self.outgoing.is_empty() || enough(&self.outgoing, self.outgoing_write_quorum))
    }

    /// Returns true if `holds` is true for enough voters of each configuration (old and new, if joint) to
    /// elect a leader, that is, to intersect every write quorum.
    pub fn has_election_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        let enough = |voters: &Voters, write| voters.has_at_least(voters.election_quorum(write), &holds);
        enough(&self.voters, self.write_quorum)
            && (self.outgoing.is_empty() || enough(&self.outgoing, self.outgoing_write_quorum))
    }

    /// Returns how many further failures the group can survive. `holds` says which voters are up now. The
    /// group survives if the remaining voters can still elect a leader and choose a value, no matter which
    /// voters fail. Returns `None` if too few voters are up already.
    pub fn tolerance(&self, holds: impl Fn(NodeId) -> bool) -> Option<usize> {
        let spare = |voters: &Voters, write| {
            let needed = voters.write_quorum(write).max(voters.election_quorum(write));
            voters.nodes().iter().filter(|node| holds(**node)).count().checked_sub(needed)
        };
        let incoming = spare(&self.voters, self.write_quorum);
        if self.is_joint() {
            incoming.min(spare(&self.outgoing, self.outgoing_write_quorum))
        } else {
            incoming
        }
    }

    /// Returns the largest value that a majority of the voters has reached or exceeded, in each configuration
    /// (old and new, if joint). `value` gives each voter's value. Returns `None` if there are no voters.
    pub fn reached<T: Ord>(&self, value: impl Fn(NodeId) -> T) -> Option<T> {
        let new = self.voters.reached(&value)?;
        match self.outgoing.reached(&value) {
            Some(old) => Some(new.min(old)),
            None => Some(new),
        }
    }

    /// Encodes the membership as the content of an entry of kind [`Config`](crate::EntryKind::Config).
    pub fn to_bytes(&self) -> Bytes {
        Writer::whole(self)
    }

    /// Decodes a membership from the content of a `Config` entry.
    ///
    /// # Errors
    /// Fails if the bytes do not encode a membership.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, Malformed> {
        Reader::whole(bytes)
    }
}

impl Encode for Membership {
    fn encode(&self, out: &mut Writer) {
        out.list(self.voters.nodes());
        out.list(self.outgoing.nodes());
        self.learners.encode(out);
        out.u32(self.write_quorum);
        out.u32(self.outgoing_write_quorum);
    }
}

impl Decode for Membership {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let voters = Voters::new(input.list()?);
        let outgoing = Voters::new(input.list()?);
        let learners: Vec<NodeId> = input.list()?;
        let learners: BTreeSet<NodeId> = learners.into_iter().collect();
        let (write_quorum, outgoing_write_quorum) = (input.u32()?, input.u32()?);
        match learners.iter().any(|node| voters.contains(*node)) {
            true => Err(Malformed("membership: a voter is a learner")),
            false => Ok(Membership { voters, outgoing, learners, write_quorum, outgoing_write_quorum }),
        }
    }
}

/// Tracks the memberships that the entries of a log carry. Slots may be filled in any order and overwritten,
/// as in Paxos. The membership in force comes from the last slot that carries a membership, whether or not
/// that slot is committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Memberships {
    /// The membership in force at the start of the log.
    base: Membership,
    /// The memberships that later entries carry, each in force from its index on.
    later: BTreeMap<Index, Membership>,
}

impl Memberships {
    /// Starts tracking a log that has no `Config` entries yet, so that `base` is in force.
    pub fn new(base: Membership) -> Self {
        Memberships { base, later: BTreeMap::new() }
    }

    /// Returns the membership in force.
    pub fn current(&self) -> &Membership {
        self.later.last_key_value().map_or(&self.base, |(_, membership)| membership)
    }

    /// Returns the index of the entry that carries the membership in force; 0 if the log holds no such entry.
    pub fn since(&self) -> Index {
        self.later.last_key_value().map_or(Index(0), |(index, _)| *index)
    }

    /// Returns true if `node` is a voter in the membership in force at `index`, or in any later membership.
    /// If `index` is the commit index, this covers all memberships that other nodes may still be using.
    pub fn has_voter_since(&self, index: Index, node: NodeId) -> bool {
        let at = self.later.range(..=index).next_back().map_or(&self.base, |(_, membership)| membership);
        let mut later = self.later.range(index.next()..);
        at.is_voter(node) || later.any(|(_, membership)| membership.is_voter(node))
    }

    /// Returns the membership that would be in force if `entries` were written to their slots in the log.
    /// Also returns the index of the entry that carries this membership, or 0 if no entry carries it.
    pub fn with(&self, entries: &BTreeMap<Index, Entry>) -> (Membership, Index) {
        let new = entries.iter().rev().find_map(|(index, entry)| Some((*index, entry.membership()?)));
        let old = self.later.iter().rev().find(|(index, _)| !entries.contains_key(index));
        match (new, old) {
            (Some((at, new)), Some((index, _))) if at > *index => (new, at),
            (Some((at, new)), None) => (new, at),
            (_, Some((index, old))) => (old.clone(), *index),
            (None, None) => (self.base.clone(), Index(0)),
        }
    }

    /// Records that a slot now holds this entry. Returns true if the membership that the slot carries was
    /// added, replaced or removed.
    pub fn put(&mut self, entry: &Entry) -> bool {
        match entry.membership() {
            Some(membership) => self.later.insert(entry.id.index, membership.clone()) != Some(membership),
            None if self.later.is_empty() => false,
            None => self.later.remove(&entry.id.index).is_some(),
        }
    }

    /// Drops the memberships of the entries from `index` on.
    pub fn truncate_from(&mut self, index: Index) {
        self.later.split_off(&index);
    }

    /// Records that the log now begins after `index`. The last membership at or before `index` becomes
    /// `base`.
    pub fn purge(&mut self, index: Index) {
        let later = self.later.split_off(&index.next());
        if let Some((_, membership)) = core::mem::replace(&mut self.later, later).pop_last() {
            self.base = membership;
        }
    }

    /// Records that the log now begins after `index`, and that `base` is the membership at that index. The
    /// memberships of later entries are kept.
    pub fn install(&mut self, index: Index, base: Membership) {
        self.later = self.later.split_off(&index.next());
        self.base = base;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::EntryKind;
    use crate::ids::{Ballot, LogId};

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn a_joint_membership_needs_both() {
        let old = Membership::new(nodes(&[1, 2, 3]), nodes(&[4]));
        let joint = old.enter_joint(&Membership::new(nodes(&[3, 4, 5]), nodes(&[1])));
        assert!(joint.is_joint() && joint.is_voter(NodeId(1)) && joint.learners().contains(&NodeId(1)));
        assert!(!joint.has_quorum(|node| [1, 2].contains(&node.0)), "the old ones alone");
        assert!(!joint.has_quorum(|node| [4, 5].contains(&node.0)), "the new ones alone");
        assert!(joint.has_quorum(|node| [2, 3, 4].contains(&node.0)));
        assert_eq!(joint.reached(|node| node.0), Some(2), "3 and 2 of the old, 5 and 4 of the new");
        assert_eq!(joint.leave_joint().nodes().into_iter().collect::<Vec<_>>(), nodes(&[1, 3, 4, 5]));
        assert_eq!(Membership::from_bytes(joint.to_bytes()), Ok(joint));
    }

    /// Every election quorum intersects every write quorum, even while the members and the quorum sizes
    /// change.
    #[test]
    fn election_quorums_intersect_write_quorums() {
        let group = nodes(&[1, 2, 3, 4, 5]);
        let within = |set: u32| move |node: NodeId| set >> (node.0 - 1) & 1 == 1;
        for (before, after) in (0..=6).flat_map(|before| (0..=6).map(move |after| (before, after))) {
            let old = Membership::new(group[..3].to_vec(), []).with_write_quorum(before);
            let new = Membership::new(group.clone(), []).with_write_quorum(after);
            let joint = old.enter_joint(&new);
            for (a, b) in [(&old, &old), (&old, &joint), (&joint, &old), (&joint, &new), (&new, &joint)] {
                assert!(a.has_write_quorum(|_| true) && a.has_election_quorum(|_| true));
                let chose = (0..32)
                    .find(|&set| a.has_write_quorum(within(set)) && b.has_election_quorum(within(!set)));
                assert_eq!(chose, None, "these choose under {a:?}, the others elect under {b:?}");
            }
        }
        let two_of_five = Membership::new(group, []).with_write_quorum(2);
        assert!(
            two_of_five.has_write_quorum(|node| node.0 <= 2)
                && !two_of_five.has_write_quorum(|node| node.0 == 1)
        );
        assert!(
            two_of_five.has_election_quorum(|node| node.0 <= 4)
                && !two_of_five.has_election_quorum(|node| node.0 <= 3)
        );
    }

    #[test]
    fn an_empty_membership_has_no_quorum() {
        let unknown = Membership::default();
        assert!(unknown.is_empty() && !unknown.has_quorum(|_| true));
        assert_eq!(unknown.reached(|node| node), None);
    }

    fn of(node: u64) -> Membership {
        Membership::new([NodeId(node)], [])
    }

    fn entry(index: u64, membership: Option<Membership>) -> Entry {
        let id = LogId { ballot: Ballot::default(), index: Index(index) };
        match membership {
            Some(membership) => Entry { id, kind: EntryKind::Config, data: membership.to_bytes() },
            None => Entry { id, kind: EntryKind::Noop, data: Bytes::new() },
        }
    }

    #[test]
    fn the_last_slot_that_brings_one_decides() {
        let mut members = Memberships::new(of(1));
        assert!(members.put(&entry(9, Some(of(3)))) && members.put(&entry(5, Some(of(2)))));
        assert!(!members.put(&entry(9, Some(of(3)))) && !members.put(&entry(6, None)));
        assert_eq!((members.current(), members.since()), (&of(3), Index(9)));
        assert!(members.has_voter_since(Index(5), NodeId(2)));
        assert!(
            !members.has_voter_since(Index(6), NodeId(1)) && members.has_voter_since(Index(4), NodeId(1))
        );
        // Slot 9 is overwritten with another entry.
        assert!(members.put(&entry(9, None)));
        assert_eq!((members.current(), members.since()), (&of(2), Index(5)));
        members.purge(Index(5));
        assert_eq!((members.current(), members.since()), (&of(2), Index(0)));
        members.put(&entry(12, Some(of(4))));
        members.install(Index(11), of(7));
        assert_eq!(members.current(), &of(4));
        members.install(Index(12), of(7));
        assert_eq!(members.current(), &of(7));
        members.put(&entry(14, Some(of(5))));
        members.truncate_from(Index(14));
        assert_eq!(members.current(), &of(7));
    }

    #[test]
    fn values_that_would_take_the_place_of_others_count() {
        let mut members = Memberships::new(of(1));
        let values = |all: &[Entry]| all.iter().map(|entry| (entry.id.index, entry.clone())).collect();
        assert_eq!(members.with(&values(&[])), (of(1), Index(0)));
        members.put(&entry(5, Some(of(2))));
        assert_eq!(members.with(&values(&[])), (of(2), Index(5)));
        assert_eq!(members.with(&values(&[entry(5, None)])), (of(1), Index(0)));
        assert_eq!(members.with(&values(&[entry(4, Some(of(3)))])), (of(2), Index(5)));
        assert_eq!(members.with(&values(&[entry(5, Some(of(3)))])), (of(3), Index(5)));
        assert_eq!(members.with(&values(&[entry(5, None), entry(7, Some(of(3)))])), (of(3), Index(7)));
    }
}
