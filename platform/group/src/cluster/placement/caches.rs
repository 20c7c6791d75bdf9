//! Places the replicas of caches according to the members' memory, not their number of replicas.
//!
//! A new replica goes to another zone if that is possible, then to a member with the fewest shards of its
//! cache, and then to the one whose memory is least used. A move can empty a cache whose data is held only by
//! its leader, so such a cache moves only if it must.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_kv::{Directory, DirectoryEntry, GroupKind, GroupSettings, Members, Placement};
use quorate_ring::{Node, Placement as _, Ring, mix};

use super::{Fitness, Situation, ring_of};

struct Planner<'a> {
    directory: &'a Directory,
    nodes: BTreeMap<u64, Node>,
    /// The free memory of each member that may get further replicas.
    free: BTreeMap<u64, u64>,
    /// The number of each sharded cache's replicas on each member.
    shards: BTreeMap<(u32, u64), u64>,
    /// The sharded cache that the group being placed belongs to.
    cache: Option<u32>,
    /// The memory of that group.
    quota_bytes: u64,
    /// True if the most free memory decides, which lets the most replicas fit.
    is_packing: bool,
}

impl<'a> Planner<'a> {
    fn new(ring: &Ring, directory: &'a Directory) -> Self {
        let memory = &directory.caches().memory;
        let free = ring.nodes().iter().filter(|node| node.weight > 0).filter_map(|node| {
            let given = if memory.is_empty() { u64::MAX } else { *memory.get(&node.id.0)? };
            (given > 0).then(|| (node.id.0, given.saturating_sub(directory.cache_memory_taken(node.id.0))))
        });
        let nodes = ring.nodes().iter().map(|node| (node.id.0, *node)).collect();
        let mut shards = BTreeMap::new();
        for (_, entry) in directory.of_kind(GroupKind::Cache) {
            let Some(cache) = sharded_cache(directory, entry) else { continue };
            entry.replicas.iter().for_each(|member| *shards.entry((cache, *member)).or_default() += 1);
        }
        Planner {
            directory,
            nodes,
            free: free.collect(),
            shards,
            cache: None,
            quota_bytes: 0,
            is_packing: false,
        }
    }

    fn select(&mut self, entry: &DirectoryEntry) {
        self.cache = sharded_cache(self.directory, entry);
        self.quota_bytes = entry.settings.quota_bytes;
    }

    fn charge(&mut self, member: u64) {
        self.free.entry(member).and_modify(|free| *free -= self.quota_bytes);
        if let Some(cache) = self.cache {
            *self.shards.entry((cache, member)).or_default() += 1;
        }
    }

    /// Returns a sort key that is lower the better `member` is suited for a replica. It begins with the
    /// number of `replicas` in the member's zone.
    fn rank(&self, member: u64, replicas: &[u64]) -> (usize, u64, u128, u64) {
        let zone = |member: &u64| self.nodes.get(member).map(|node| node.zone);
        let neighbours = replicas.iter().filter(|other| zone(other) == zone(&member)).count();
        let Some(&free) = self.free.get(&member) else { return (neighbours, u64::MAX, 0, 0) };
        if self.is_packing {
            return (neighbours, u64::MAX - free, 0, 0);
        }
        let given = self.directory.caches().memory.get(&member).copied().unwrap_or(u64::MAX);
        // With half of the new replica, this orders the members as the balancer's cost does.
        let taken = (given - free).saturating_add(self.quota_bytes / 2);
        let shards = self.cache.and_then(|cache| self.shards.get(&(cache, member))).copied().unwrap_or(0);
        // Shards get different sets of members, so that many members share the work of one that fails.
        let lot = self.cache.map_or(0, |_| mix(member ^ mix(shards)));
        (neighbours, shards, (u128::from(taken) << 64) / u128::from(given), lot)
    }

    /// Like [`place`](Self::place), but takes a less fit member only if there are too few fitter ones.
    /// Returns `None` if a lack of memory leaves too few replicas.
    fn place_among(
        &mut self,
        settings: &GroupSettings,
        current: &[u64],
        fitness: &dyn Fn(u64) -> Fitness,
    ) -> Option<Vec<u64>> {
        let ready = self.nodes.values().filter(|node| node.weight > 0).count();
        let mut others = core::mem::take(&mut self.free);
        let mut replicas = current.to_vec();
        for worst in Fitness::ALL {
            self.free.extend(others.extract_if(.., |member, _| fitness(*member) <= worst));
            replicas = self.place(settings, &replicas);
        }
        (replicas.len() >= self.directory.replicas_for(settings).min(ready).max(1)).then_some(replicas)
    }

    /// Returns the members that should hold the replicas of a cache. Subtracts the memory of each new replica
    /// from `free`.
    fn place(&mut self, settings: &GroupSettings, current: &[u64]) -> Vec<u64> {
        self.replace(settings, current, |_| false)
    }

    /// Like [`place`](Self::place), but treats a withdrawn replica like one on a dead member.
    fn replace(
        &mut self,
        settings: &GroupSettings,
        current: &[u64],
        is_withdrawn: impl Fn(u64) -> bool,
    ) -> Vec<u64> {
        self.quota_bytes = settings.quota_bytes;
        let directory = self.directory;
        let wanted = directory.replicas_for(settings);
        let may_stay = |member: &u64| {
            !directory.is_drained(*member) && directory.caches().memory.get(member) != Some(&0)
        };
        let is_alive = |member: &u64| self.nodes.get(member).is_some_and(|node| node.weight > 0);
        let (mut replicas, mut dead): (Vec<u64>, Vec<u64>) =
            current.iter().copied().filter(may_stay).partition(|id| is_alive(id) && !is_withdrawn(*id));
        dead.sort_by_key(|member| !is_alive(member));
        while replicas.len() > wanted {
            let worst = replicas.iter().copied().max_by_key(|member| self.rank(*member, &replicas));
            replicas.retain(|member| Some(*member) != worst);
        }
        while replicas.len() < wanted {
            let with_room = self.free.iter().filter(|(_, free)| **free >= settings.quota_bytes);
            let others = with_room.map(|(member, _)| *member).filter(|member| !replicas.contains(member));
            let Some(best) = others.min_by_key(|member| self.rank(*member, &replicas)) else { break };
            self.charge(best);
            replicas.push(best);
        }
        // If too few live members have room, leave replicas on the dead members, which may return.
        replicas.extend(dead.into_iter().take(wanted - replicas.len()));
        replicas.sort_unstable();
        replicas
    }

    /// Returns the members of a cache whose move is planned again, or `None` if there are no better ones.
    fn recall(&mut self, situation: Situation<'_>, cache: &DirectoryEntry) -> Option<Vec<u64>> {
        let wanted = self.directory.replicas_for(&cache.settings);
        let mut kept = cache.replicas.clone();
        kept.retain(|member| !situation.is_failed_target(GroupKind::Cache, cache, *member));
        kept.sort_by_key(|member| Reverse(situation.value(cache, *member)));
        // The memory of a leaving member is still set aside for this cache.
        let leaving = cache.leaving.iter().filter(|member| self.free.contains_key(member));
        kept.extend(leaving.clone().filter(|member| cache.is_source(**member)));
        kept.extend(leaving.filter(|member| !cache.is_source(**member)));
        kept.truncate(wanted);
        let replicas = self.replace(&cache.settings, &kept, |id| situation.is_lastingly_withdrawn(cache, id));
        (cache.leaving.is_empty() || replicas.len() >= wanted.min(cache.replicas.len())).then_some(replicas)
    }

    /// Returns the members of a cache after one replica has moved to a zone that has fewer of them.
    fn spread(&mut self, situation: Situation<'_>, cache: &DirectoryEntry) -> Option<Vec<u64>> {
        self.select(cache);
        let movable = cache.replicas.iter().filter(|id| situation.can_improve(GroupKind::Cache, cache, **id));
        let from = *movable.max_by_key(|member| self.rank(**member, &cache.replicas))?;
        let mut replicas = Vec::from_iter(cache.replicas.iter().copied().filter(|member| *member != from));
        let with_room = self.free.iter().filter(|(_, free)| **free >= cache.settings.quota_bytes);
        let others = with_room.map(|(member, _)| *member).filter(|member| !cache.replicas.contains(member));
        let fitting = others.filter(|member| !situation.is_misfit(cache, *member));
        let to = fitting.min_by_key(|member| self.rank(*member, &replicas))?;
        if self.rank(to, &replicas).0 >= self.rank(from, &replicas).0 {
            return None;
        }
        self.charge(to);
        replicas.push(to);
        replicas.sort_unstable();
        Some(replicas)
    }
}

/// Returns the members that should hold a cache with these settings. `current` lists the members that hold it
/// now. Returns `None` if a lack of memory would leave the cache with too few replicas.
pub fn choose_for_cache(
    members: &Members,
    directory: &Directory,
    settings: &GroupSettings,
    current: &[u64],
) -> Option<Vec<u64>> {
    choose_for_cache_among(members, directory, settings, current, &|_| Fitness::Fit)
}

/// Like [`choose_for_cache`], but takes a less fit member only if there are too few fitter ones.
pub fn choose_for_cache_among(
    members: &Members,
    directory: &Directory,
    settings: &GroupSettings,
    current: &[u64],
    fitness: &dyn Fn(u64) -> Fitness,
) -> Option<Vec<u64>> {
    Planner::new(&ring_of(members, directory, |_| false), directory).place_among(settings, current, fitness)
}

/// Returns the members of `count` new shards, each with these settings, or `None` if they do not fit. `cache`
/// is the id of the first shard, if the cache exists.
pub fn choose_for_cache_shards(
    members: &Members,
    directory: &Directory,
    settings: &GroupSettings,
    cache: Option<u32>,
    count: usize,
    fitness: &dyn Fn(u64) -> Fitness,
) -> Option<Vec<Vec<u64>>> {
    let ring = ring_of(members, directory, |_| false);
    let cache = cache.or(Some(directory.last_id().wrapping_add(1)));
    [false, true].into_iter().find_map(|is_packing| {
        let mut planner = Planner { cache, is_packing, ..Planner::new(&ring, directory) };
        (0..count).map(|_| planner.place_among(settings, &[], fitness)).collect()
    })
}

/// Returns the id of the sharded cache of which a cache's group is a shard.
pub(super) fn sharded_cache(directory: &Directory, entry: &DirectoryEntry) -> Option<u32> {
    Some(directory.cache_of(entry.id)).filter(|id| directory.shard_map(*id).is_some())
}

pub(super) fn plan(situation: Situation<'_>, ring: &Ring) -> Vec<Placement> {
    let directory = situation.directory;
    let mut planner = Planner::new(ring, directory);
    let candidates = planner.free.len();
    planner.free.retain(|member, _| situation.obstacle_at(GroupKind::Cache, *member).is_none());
    let has_absent = planner.free.len() < candidates;
    let mut caches = Vec::from_iter(directory.of_kind(GroupKind::Cache).map(|(_, cache)| cache));
    caches
        .retain(|cache| situation.can_plan(GroupKind::Cache, cache, directory.replicas_for(&cache.settings)));
    caches.sort_by_key(|cache| situation.live_copies(cache));
    let mut moves = Vec::new();
    let mut unchanged = Vec::new();
    for cache in caches {
        planner.select(cache);
        let is_withdrawn = |member| situation.is_lastingly_withdrawn(cache, member);
        let misfits = Vec::from_iter(planner.free.extract_if(.., |id, _| situation.is_misfit(cache, *id)));
        let has_absent = has_absent || !misfits.is_empty();
        let replicas = match cache.is_settled() {
            true => Some(planner.replace(&cache.settings, &cache.replicas, is_withdrawn)),
            false => planner.recall(situation, cache),
        };
        planner.free.extend(misfits);
        // A drained member keeps its replica while a member that could take it is down or full.
        let needed =
            if has_absent { directory.replicas_for(&cache.settings).min(cache.replicas.len()) } else { 1 };
        match replicas.filter(|replicas| replicas.len() >= needed.max(1) && *replicas != cache.replicas) {
            Some(replicas) => moves.push(Placement { id: cache.id, replicas }),
            None => unchanged.push(cache),
        }
    }
    for cache in unchanged.into_iter().filter(|cache| !directory.cache_settings(cache.id).is_volatile) {
        moves.extend(planner.spread(situation, cache).map(|replicas| Placement { id: cache.id, replicas }));
    }
    moves
}

/// Returns the ids of the caches whose replica on `member` cannot be moved, because no member in `places` has
/// room for it.
pub(crate) fn stranded_caches(
    members: &Members,
    directory: &Directory,
    member: u64,
    places: &[u64],
) -> Vec<u32> {
    let mut planner = Planner::new(&ring_of(members, directory, |_| false), directory);
    planner.free.retain(|other, _| *other != member && places.contains(other));
    let held = directory.of_kind(GroupKind::Cache).filter(|(_, cache)| cache.replicas.contains(&member));
    let stranded = held.filter(|(_, cache)| {
        planner.select(cache);
        let others: Vec<u64> = cache.replicas.iter().copied().filter(|other| *other != member).collect();
        let needed = directory.replicas_for(&cache.settings).min(cache.replicas.len());
        planner.place(&cache.settings, &others).len() < needed
    });
    stranded.map(|(_, cache)| cache.id).collect()
}
