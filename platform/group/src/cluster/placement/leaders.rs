//! Chooses the leader of each group, from cluster level 7 on. Every member computes the same.
//!
//! Each kind is spread by itself, and its system groups apart from the others. Groups choose in the order of
//! creation, by rendezvous hashing with a bound that counts only the groups so far. So a new group never
//! moves the leader of an older one, nor does its deletion. The result is each group's *preferred* leader. It
//! does not depend on who is up: if a member is down, only its own groups get substitutes.
//!
//! Shards, which are created together, are then evened out.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::{Directory, DirectoryEntry, GroupKind, Members, is_system_group};
use quorate_protocol::NodeId;
use quorate_ring::{Evenness, mix};

use super::{evenness, factor, key};
use crate::GroupId;

#[derive(Default)]
pub struct Leaders {
    pub preferred: BTreeMap<GroupId, NodeId>,
    /// The preferred leader of each group or, if that is down, its substitute.
    pub intended: BTreeMap<GroupId, NodeId>,
}

impl Leaders {
    pub fn new(members: &Members, directory: &Directory, is_up: impl Fn(u64) -> bool) -> Self {
        let mut leaders = Leaders::default();
        let sharing = sharing(members, directory);
        for kind in GroupKind::ALL.into_iter().filter(|kind| kind.has_consensus()) {
            for is_system in [false, true] {
                let named = directory.of_kind(kind).filter(|(name, _)| is_system_group(name) == is_system);
                let mut groups: Vec<&DirectoryEntry> = named.map(|(_, group)| group).collect();
                groups.sort_unstable_by_key(|group| group.id);
                let observers = members.observers().filter(|_| is_system).collect();
                let mut choice = Choice { observers, ..Choice::default() };
                for (at, group) in groups.iter().enumerate() {
                    choice.choose(group, factor().capacity(at + 1, 1, sharing), |_| true);
                }
                while evenness(kind) == Evenness::Equal && groups.iter().any(|group| choice.improve(group)) {}
                leaders.preferred.extend(&choice.leaders);
                choice.substitute(&groups, &is_up);
                leaders.intended.extend(choice.leaders);
            }
        }
        leaders
    }

    /// Returns the most groups of a kind that a member should lead while all members are up.
    pub fn bound(members: &Members, directory: &Directory, kind: GroupKind) -> usize {
        factor().capacity(directory.of_kind(kind).count(), 1, sharing(members, directory))
    }
}

/// Returns the number of members that share the leaderships.
fn sharing(members: &Members, directory: &Directory) -> u64 {
    members.voters().filter(|member| !directory.is_drained(*member)).count() as u64
}

#[derive(Default)]
struct Choice {
    /// The members whose replicas of these groups do not vote.
    observers: Vec<u64>,
    leaders: BTreeMap<GroupId, NodeId>,
    loads: BTreeMap<u64, usize>,
}

impl Choice {
    fn candidates(&self, group: &DirectoryEntry) -> impl Iterator<Item = u64> {
        group.serving().filter(|member| !self.observers.contains(member))
    }

    fn load(&self, member: u64) -> usize {
        self.loads.get(&member).copied().unwrap_or(0)
    }

    /// Gives the group to its first replica that leads fewer than `bound` groups, or to the least loaded.
    fn choose(&mut self, group: &DirectoryEntry, bound: usize, can_lead: impl Fn(u64) -> bool) {
        let rank = |member: &u64| (bound.max(self.load(*member) + 1), mix(key(group.id).0 ^ mix(*member)));
        let best = self.candidates(group).filter(|member| can_lead(*member)).min_by_key(rank);
        if let Some(leader) = best {
            self.leaders.insert(group.id, NodeId(leader));
            *self.loads.entry(leader).or_default() += 1;
        }
    }

    /// Gives the group to a replica that leads at least two groups fewer. Returns false if there is none.
    fn improve(&mut self, group: &DirectoryEntry) -> bool {
        let Some(&NodeId(leader)) = self.leaders.get(&group.id) else { return false };
        let can_improve = self.candidates(group).any(|member| self.load(member) + 1 < self.load(leader));
        if can_improve {
            *self.loads.entry(leader).or_default() -= 1;
            self.choose(group, 0, |_| true);
        }
        can_improve
    }

    /// Spreads the groups whose leaders are down. Only these count as load, so that here, too, a group does
    /// not depend on newer ones.
    fn substitute(&mut self, groups: &[&DirectoryEntry], is_up: &impl Fn(u64) -> bool) {
        self.loads.clear();
        self.leaders.retain(|_, leader| is_up(leader.0));
        for group in groups {
            if !self.leaders.contains_key(&group.id) {
                self.choose(group, 0, is_up);
            }
        }
    }
}
