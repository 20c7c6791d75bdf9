//! Chooses the leader of each group, from cluster level 7 on. Every member computes the same.
//!
//! Each kind is spread by itself, and its system groups apart from the others. Groups choose in the order of
//! creation, by rendezvous hashing with a bound that counts only the groups so far. So a new group never
//! moves the leader of an older one, nor does its deletion. The result is each group's *preferred* leader. It
//! does not depend on who is up: if a member is down, only its own groups get substitutes.
//!
//! The shards of topics, and those of each cache, are then evened out. Last come the leaders that the
//! balancer has chosen by load. They change no other group's leader.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use quorate_kv::{Directory, DirectoryEntry, GroupKind, Members, is_system_group};
use quorate_protocol::NodeId;
use quorate_ring::{Evenness, mix};

use super::caches::sharded_cache;
use super::{MAX_LOAD_PERCENT, evenness, factor, key};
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
                let mut groups = Vec::from_iter(named.map(|(_, entry)| Group::new(directory, kind, entry)));
                groups.sort_unstable_by_key(|group| (group.cache.unwrap_or(group.id), group.id));
                // An observer's replica of a system group does not vote.
                for group in groups.iter_mut().filter(|_| is_system) {
                    group.candidates.retain(|member| !members.is_observer(*member));
                }
                let mut choice = Choice::default();
                for set in groups.chunk_by(|a, b| a.cache.is_some() && a.cache == b.cache) {
                    match set {
                        [group] => choice.choose(group, share(choice.leaders.len() + 1, sharing), |_| true),
                        shards => choice.choose_evenly(shards),
                    }
                }
                if evenness(kind) == Evenness::Equal {
                    while choice.improve(&groups) {}
                }
                for group in &groups {
                    let chosen = directory.balancing().leaders.get(&group.id);
                    let chosen = chosen.filter(|member| group.candidates.contains(member));
                    choice.leaders.extend(chosen.map(|member| (group.id, NodeId(*member))));
                }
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
    members.full_members().filter(|member| !directory.is_drained(*member)).count() as u64
}

/// Returns how many of `groups` a member may lead. The tolerance is rounded down, so few groups are even.
fn share(groups: usize, sharing: u64) -> usize {
    let members = sharing.max(1) as usize;
    groups.div_ceil(members).max(groups * MAX_LOAD_PERCENT as usize / (100 * members))
}

struct Group {
    id: GroupId,
    cache: Option<GroupId>,
    /// The members that have all data, also in memory if the group is a cache.
    candidates: Vec<u64>,
}

impl Group {
    fn new(directory: &Directory, kind: GroupKind, entry: &DirectoryEntry) -> Group {
        let holders = directory.cache_holders(entry);
        let candidates = entry.serving().filter(|id| holders.is_empty() || holders.contains(id)).collect();
        let cache = if kind.is_in_memory() { sharded_cache(directory, entry) } else { None };
        Group { id: entry.id, cache, candidates }
    }

    fn lot(&self, member: u64) -> u64 {
        mix(key(self.id).0 ^ mix(member))
    }
}

#[derive(Default)]
struct Choice {
    leaders: BTreeMap<GroupId, NodeId>,
    loads: BTreeMap<u64, usize>,
}

impl Choice {
    fn load(&self, member: u64) -> usize {
        self.loads.get(&member).copied().unwrap_or(0)
    }

    /// Gives the group to its first replica that leads fewer than `bound` groups, or to the least loaded.
    fn choose(&mut self, group: &Group, bound: usize, can_lead: impl Fn(u64) -> bool) {
        let rank = |member: &u64| (bound.max(self.load(*member) + 1), group.lot(*member));
        if let Some(leader) = group.candidates.iter().copied().filter(|id| can_lead(*id)).min_by_key(rank) {
            self.assign(group.id, leader);
        }
    }

    fn assign(&mut self, group: GroupId, leader: u64) {
        *self.loads.entry(leader).or_default() += 1;
        if let Some(NodeId(former)) = self.leaders.insert(group, NodeId(leader)) {
            *self.loads.entry(former).or_default() -= 1;
        }
    }

    /// Spreads the shards of one cache. Older caches only break ties.
    fn choose_evenly(&mut self, shards: &[Group]) {
        let mut own = Choice::default();
        for shard in shards {
            let rank = |member: &u64| (own.load(*member), self.load(*member), shard.lot(*member));
            if let Some(leader) = shard.candidates.iter().copied().min_by_key(rank) {
                own.assign(shard.id, leader);
            }
        }
        while own.improve(shards) {}
        own.leaders.into_iter().for_each(|(shard, leader)| self.assign(shard, leader.0));
    }

    /// Passes leaderships along a chain of members, of which the last leads at least two groups fewer than
    /// the first. Returns false if there is none. The spread is then the best one (Harvey, Ladner, Lovász,
    /// Tamir, "Semi-matchings for bipartite graphs and load balancing", 2003).
    fn improve(&mut self, groups: &[Group]) -> bool {
        let mut led = BTreeMap::<u64, Vec<&Group>>::new();
        for group in groups {
            self.leaders.get(&group.id).inspect(|leader| led.entry(leader.0).or_default().push(group));
        }
        let mut firsts = Vec::from_iter(led.keys().copied());
        firsts.sort_by_key(|member| self.load(*member));
        // For each member that has been reached, the member before it and the group that would pass.
        let mut reached = BTreeMap::<u64, Option<(u64, GroupId)>>::new();
        for first in firsts.into_iter().rev() {
            reached.insert(first, None);
            let mut queue = VecDeque::from([first]);
            while let Some(mut member) = queue.pop_front() {
                if self.load(member) + 1 < self.load(first) {
                    while let Some((previous, group)) = reached[&member] {
                        self.assign(group, member);
                        member = previous;
                    }
                    return true;
                }
                for group in led.remove(&member).unwrap_or_default() {
                    for next in &group.candidates {
                        reached.entry(*next).or_insert_with(|| {
                            queue.push_back(*next);
                            Some((member, group.id))
                        });
                    }
                }
            }
        }
        false
    }

    /// Spreads the groups whose leaders are down. Only these count as load, so that here, too, a group does
    /// not depend on newer ones.
    fn substitute(&mut self, groups: &[Group], is_up: &impl Fn(u64) -> bool) {
        self.loads.clear();
        self.leaders.retain(|_, leader| is_up(leader.0));
        for group in groups {
            if !self.leaders.contains_key(&group.id) {
                self.choose(group, 0, is_up);
            }
        }
    }
}
