//! A sharded cache as one member sees it, and the roles that Redis Cluster's clients are told.
//!
//! A node is the master of the shards that it leads. Many clients refuse a map with gaps, so a shard whose
//! leader is unknown, or has no address, is listed at a substitute, which waits or forwards. A node without
//! slots is listed as a replica, since some clients remember only the nodes in `CLUSTER SLOTS`.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use crate::published::MapId;

/// How long a request waits for a shard. Once a shard has had no leader for so long, requests fail at once.
pub(crate) const TIMEOUT_MS: u64 = 7_000;

/// The id of a shard's group.
pub type ShardId = u32;

/// A running member that listens on the cache's port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub member: u64,
    /// An IPv6 address has no brackets.
    pub host: String,
    pub port: u16,
    pub has_tls: bool,
}

fn mix(hash: u64, word: u64) -> u64 {
    (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    pub id: ShardId,
    pub leader: Option<u64>,
    pub replicas: Vec<u64>,
}

/// What the host knows of a cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// The member that has the clients' sockets.
    pub member: u64,
    /// The first shard, which is the source of users, settings and functions.
    pub first: ShardId,
    /// False for a plain cache, which is routed as one shard.
    pub is_sharded: bool,
    pub is_proxy: bool,
    /// All shards know `SHARD CHECK` and `SHARD MSET`.
    pub can_check_parts: bool,
    /// The memory of the whole cache.
    pub memory_bytes: u64,
    /// The first shard, and all others that have slots or take part in a migration.
    pub shards: Vec<Shard>,
    /// All slots, in ascending order.
    pub ranges: Vec<(RangeInclusive<u16>, ShardId)>,
    /// Grows whenever `ranges` changes.
    pub version: u64,
    pub migrating: Option<RangeInclusive<u16>>,
    /// In the same order on all members.
    pub nodes: Vec<Node>,
    /// The cluster has never had another member.
    pub is_alone: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Topology {
    pub layout: Layout,
    pub map: MapId,
    /// The node at which each shard is listed.
    owners: BTreeMap<ShardId, u64>,
    /// The master of each node that is listed as a replica.
    masters: BTreeMap<u64, u64>,
    /// For each range, the other node that leads its shard, as an index into the nodes.
    redirects: Vec<Option<usize>>,
    leaderless_since_ms: BTreeMap<ShardId, u64>,
}

impl Topology {
    pub fn new(mut layout: Layout, previous: Option<&Topology>, now_ms: u64) -> Topology {
        // Members that advertise the same address, such as `localhost`, would redirect clients in a circle.
        let own = layout.member;
        let address = |node: &Node| (node.host.clone(), node.port);
        let mut seen = BTreeSet::from_iter(layout.nodes.iter().filter(|it| it.member == own).map(address));
        layout.nodes.retain(|it| !it.host.is_empty() && (it.member == own || seen.insert(address(it))));
        let index = |member: u64| layout.nodes.iter().position(|node| node.member == member);
        let mut owners = BTreeMap::new();
        let mut leaders = BTreeMap::new();
        let mut leaderless_since_ms = BTreeMap::new();
        for shard in &layout.shards {
            let holder = shard.leader.iter().chain(&shard.replicas).find_map(|member| index(*member));
            owners.insert(shard.id, layout.nodes.get(holder.unwrap_or(0)).map_or(own, |node| node.member));
            leaders.extend(shard.leader.filter(|it| *it != own).and_then(index).map(|at| (shard.id, at)));
            if shard.leader.is_none() {
                let since_ms = previous.and_then(|it| it.leaderless_since_ms.get(&shard.id).copied());
                leaderless_since_ms.insert(shard.id, since_ms.unwrap_or(now_ms));
            }
        }
        let redirects = layout.ranges.iter().map(|(_, shard)| leaders.get(shard).copied()).collect();
        let masters = choose_masters(&layout, &owners);
        let topology = Topology { layout, map: 0, owners, masters, redirects, leaderless_since_ms };
        Topology { map: topology.identify_map(), ..topology }
    }

    fn identify_map(&self) -> MapId {
        let words = self.listed_ranges().into_iter().flat_map(|(range, at)| [u64::from(*range.end()), at]);
        words.chain(self.masters.iter().flat_map(|(replica, master)| [*replica, *master])).fold(u64::MAX, mix)
    }

    /// Returns true if no map of the cache has had more than one master.
    pub(crate) fn has_always_one_master(&self) -> bool {
        self.layout.is_alone || self.layout.ranges.len() == 1 && self.layout.version == 0
    }

    fn range_index(&self, slot: u16) -> usize {
        self.layout.ranges.partition_point(|(range, _)| *range.end() < slot)
    }

    pub fn shard_of(&self, slot: u16) -> ShardId {
        self.layout.ranges.get(self.range_index(slot)).map_or(self.layout.first, |(_, shard)| *shard)
    }

    /// Returns the node to which a request for `slot` is redirected. Members may disagree about a slot that
    /// migrates, so each of them forwards its requests.
    pub(crate) fn redirect(&self, slot: u16) -> Option<&Node> {
        let at = (*self.redirects.get(self.range_index(slot))?)?;
        self.layout.nodes.get(at).filter(|_| !self.layout.migrating.iter().any(|it| it.contains(&slot)))
    }

    pub(crate) fn owner(&self, shard: ShardId) -> Option<u64> {
        self.owners.get(&shard).copied()
    }

    pub(crate) fn leader(&self, shard: ShardId) -> Option<u64> {
        self.layout.shards.iter().find(|it| it.id == shard)?.leader
    }

    /// Returns the master of a replica, or else the node itself.
    pub(crate) fn master_of(&self, member: u64) -> u64 {
        self.masters.get(&member).copied().unwrap_or(member)
    }

    pub(crate) fn own_master(&self) -> u64 {
        self.master_of(self.layout.member)
    }

    /// Returns true if this node, or its master, has the shard's slots.
    pub(crate) fn is_own(&self, shard: ShardId) -> bool {
        self.owner(shard) == Some(self.own_master())
    }

    /// Returns true if this node, or its master, lacks a slot that it had in `previous`.
    pub(crate) fn has_lost_slots(&self, previous: &Topology) -> bool {
        let ranges = previous.layout.ranges.iter().chain(&self.layout.ranges);
        let mut slots = ranges.map(|(range, _)| *range.start());
        slots.any(|slot| previous.is_own(previous.shard_of(slot)) && !self.is_own(self.shard_of(slot)))
    }

    pub(crate) fn slot_count(&self, shard: ShardId) -> usize {
        self.layout.ranges.iter().filter(|(_, id)| *id == shard).map(|(range, _)| range.len()).sum()
    }

    pub(crate) fn has_leader(&self, shard: ShardId) -> bool {
        self.owners.contains_key(&shard) && !self.leaderless_since_ms.contains_key(&shard)
    }

    pub(crate) fn is_down(&self, shard: ShardId, now_ms: u64) -> bool {
        self.leaderless_since_ms.get(&shard).is_some_and(|since_ms| since_ms + TIMEOUT_MS <= now_ms)
    }

    /// Returns the best shard for requests that any shard can answer: one that this member leads. It should
    /// have slots, because the subscribers at other members may not listen to a shard that comes or goes.
    pub(crate) fn home(&self) -> ShardId {
        let own = self.layout.member;
        let with_slots = BTreeSet::from_iter(self.layout.ranges.iter().map(|(_, shard)| *shard));
        let cost = |it: &&Shard| {
            (
                it.leader.is_none(),
                !with_slots.contains(&it.id),
                it.leader != Some(own),
                !it.replicas.contains(&own),
            )
        };
        self.layout.shards.iter().min_by_key(cost).map_or(self.layout.first, |shard| shard.id)
    }

    /// Returns where to offer a login that `shard` has declined: to the first shard, or else to each in turn.
    pub(crate) fn login_shard_after(&self, shard: ShardId) -> ShardId {
        let all = self.layout.shards.iter().map(|it| it.id);
        let later = all.clone().skip_while(|id| *id != shard).skip(1);
        [self.layout.first]
            .into_iter()
            .chain(later)
            .chain(all)
            .find(|id| self.has_leader(*id))
            .unwrap_or(shard)
    }
}

/// Gives each node without slots a master, if possible one of whose shards it has a replica.
fn choose_masters(layout: &Layout, owners: &BTreeMap<ShardId, u64>) -> BTreeMap<u64, u64> {
    let with_slots = layout.ranges.iter().filter_map(|(_, shard)| owners.get(shard));
    let mut replica_counts = BTreeMap::from_iter(with_slots.map(|member| (*member, 0usize)));
    let mut masters = BTreeMap::new();
    for node in &layout.nodes {
        if replica_counts.contains_key(&node.member) {
            continue;
        }
        let held = layout.shards.iter().filter(|shard| shard.replicas.contains(&node.member));
        let near = BTreeSet::from_iter(held.filter_map(|shard| owners.get(&shard.id).copied()));
        let best = replica_counts.iter_mut().min_by_key(|(master, count)| (!near.contains(*master), **count));
        if let Some((master, count)) = best {
            *count += 1;
            masters.insert(node.member, *master);
        }
    }
    masters
}
