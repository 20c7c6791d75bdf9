//! Plans the next move of each directory entry. The plan is ordered, and earlier moves get free space first:
//!
//! 1. Lost replicas and recalled moves, beginning with the entries that have the fewest live copies.
//! 2. Replicas on drained members, and surplus ones.
//! 3. A better spread over the zones.
//! 4. More even counts, unless they are left to [`Planner::improve`].
//!
//! The last two are *optional*. They replace one replica of an entry at a time, so it can take several plans
//! to reach the best placement.
//!
//! A *recall* is a new move that replaces one whose target cannot finish. It deletes nothing: every former
//! member stays `leaving`, and keeps its data until the new members have it. That includes the former target,
//! which may have finished without its report having arrived.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_kv::{DirectoryEntry, GroupKind, Placement};
use quorate_protocol::NodeId;
use quorate_ring::{self as ring, Constraints, Placement as _, Ring, Suitability};

use super::model::{Improvement, Limits, Model};
use super::{Situation, caches, evenness, key, ring_of};
use crate::cluster::loads::Loads;
use crate::cluster::space::Room;

pub struct Planner<'a> {
    situation: Situation<'a>,
    ring: Ring,
    model: Option<Model<'a>>,
    can_relieve: bool,
}

/// An entry while it is planned.
struct Item<'a> {
    entry: &'a DirectoryEntry,
    wanted: usize,
    /// The group has a replica on every member.
    is_everywhere: bool,
    can_plan: bool,
    /// The replicas that need not be replaced.
    staying: Vec<NodeId>,
    /// The position of the entry's move in the plan, if it has one.
    position: Option<usize>,
}

impl<'a> Planner<'a> {
    pub fn new(situation: Situation<'a>) -> Self {
        let ring = ring_of(situation.members, situation.directory, situation.is_dead);
        Planner { situation, model: Model::new(situation, &ring), ring, can_relieve: true }
    }

    /// Leaves all balancing to [`improve`](Self::improve).
    pub fn weighing(mut self, loads: &Loads) -> Self {
        self.model.iter_mut().for_each(|model| model.add_loads(loads));
        Planner { can_relieve: false, ..self }
    }

    /// Returns the steps that balance the cluster after the moves of all plans so far.
    pub fn improve(&mut self, limits: &mut dyn Limits) -> Improvement {
        self.model.as_mut().map(|model| model.improve(limits)).unwrap_or_default()
    }

    pub fn plan(&mut self, kind: GroupKind) -> Vec<Placement> {
        let moves = self.choose(kind);
        if let Some(model) = &mut self.model {
            moves.iter().for_each(|placement| model.place(placement));
        }
        moves
    }

    fn choose(&mut self, kind: GroupKind) -> Vec<Placement> {
        let situation = self.situation;
        let eligible = self.ring.nodes().iter().filter(|node| node.weight > 0).count();
        if eligible == 0 || situation.directory.of_kind(kind).next().is_none() {
            return Vec::new();
        }
        if kind.is_in_memory() {
            return caches::plan(situation, &self.ring);
        }
        let items = self.items(kind, eligible);
        let group = |item: &Item<'_>| ring::Group {
            key: key(item.entry.id),
            wanted: if item.can_plan { item.wanted } else { item.staying.len() },
            replicas: item.staying.clone(),
        };
        let mut groups: Vec<ring::Group> = items.iter().map(group).collect();
        let mut plan = Plan {
            situation,
            kind,
            next_position: items.len(),
            items,
            room: situation
                .space
                .filter(|_| self.model.is_none())
                .map(|space| space.left(kind, situation.directory)),
            replica_bytes: situation.space.map_or(0, |space| space.replica_bytes(kind)),
            model: self.model.take(),
            can_relieve: self.can_relieve,
        };
        ring::place_replicas(&self.ring, evenness(kind), &mut groups, &mut plan);
        self.model = plan.model;
        let planned = plan.items.iter().zip(groups).filter(|(item, _)| item.can_plan);
        let moves = planned.filter_map(|(item, group)| Some((item.position?, self.placement(item, &group)?)));
        BTreeMap::from_iter(moves).into_values().collect()
    }

    /// Returns the entries of a kind, the most endangered first. `eligible` members may hold replicas.
    fn items(&self, kind: GroupKind, eligible: usize) -> Vec<Item<'a>> {
        let situation = self.situation;
        let item = |(name, entry): (&str, &'a DirectoryEntry)| {
            let fixed = situation.directory.wanted_replicas(name, &entry.settings);
            // A position cannot be dropped like a surplus copy, so it stays until a member can take it.
            let most =
                if situation.directory.coded_volume(entry.id).is_some() { usize::MAX } else { eligible };
            let wanted = fixed.unwrap_or(eligible).min(most);
            let stays = |member: &NodeId| {
                self.ring.node(*member).is_some_and(|node| node.weight > 0)
                    && !situation.is_failed_target(kind, entry, member.0)
                    && !situation.is_lastingly_withdrawn(entry, member.0)
            };
            let staying = entry.replicas.iter().copied().map(NodeId).filter(stays).collect();
            let can_plan = situation.can_plan(kind, entry, wanted);
            Item { entry, wanted, is_everywhere: fixed.is_none(), can_plan, staying, position: None }
        };
        let mut items: Vec<Item<'a>> = situation.directory.of_kind(kind).map(item).collect();
        items.sort_by_cached_key(|item| {
            let copies = situation.live_copies(item.entry);
            (
                copies >= item.wanted,
                item.entry.is_settled(),
                copies.saturating_sub(situation.needed_sources(item.entry) - 1),
            )
        });
        for (at, item) in items.iter_mut().enumerate() {
            let is_complete = item.staying.len() == item.wanted && item.entry.replicas.len() == item.wanted;
            item.position = (!is_complete).then_some(at);
        }
        items
    }

    /// Returns the move to the members of `group`, if it is one. A replica for which no member has room stays
    /// where it is: a dead member may return, and a drained one still has the data.
    fn placement(&self, item: &Item<'_>, group: &ring::Group) -> Option<Placement> {
        let entry = item.entry;
        let mut replicas: Vec<u64> = group.replicas.iter().map(|node| node.0).collect();
        let mut dropped = Vec::from_iter(entry.replicas.iter().copied().filter(|id| !replicas.contains(id)));
        dropped.sort_by_key(|member| Reverse(self.situation.value(entry, *member)));
        let surplus = dropped.split_off(item.wanted.saturating_sub(replicas.len()).min(dropped.len()));
        replicas.extend(dropped);
        // No other member can take the place of such a replica.
        replicas.extend(
            surplus.into_iter().filter(|id| item.is_everywhere && self.situation.is_standby(entry, *id)),
        );
        replicas.sort_unstable();
        (replicas != entry.replicas && !replicas.is_empty()).then_some(Placement { id: entry.id, replicas })
    }
}

/// The plan for one kind, while the ring chooses its members.
struct Plan<'a> {
    situation: Situation<'a>,
    kind: GroupKind,
    items: Vec<Item<'a>>,
    next_position: usize,
    /// The room that each member has left after the moves so far; `None` if disks are not measured.
    room: Option<BTreeMap<u64, Room>>,
    replica_bytes: u64,
    /// If there is one, it replaces `room` and `replica_bytes`.
    model: Option<Model<'a>>,
    can_relieve: bool,
}

impl Plan<'_> {
    /// Returns a member's room, and how much of it a replica of the entry takes.
    fn room_for(&self, entry: &DirectoryEntry, member: u64) -> Option<(Room, u64)> {
        Some(match (&self.model, &self.room) {
            (Some(model), _) => (model.room(self.kind, member)?, model.needed_bytes(entry.id)),
            (None, Some(room)) => (*room.get(&member)?, self.replica_bytes),
            (None, None) => (Room::UNLIMITED, 0),
        })
    }

    /// Returns true for a volume that has all its replicas, and must leave no members but full ones.
    fn is_only_full(&self, group: usize) -> bool {
        let Item { entry, wanted, staying, .. } = &self.items[group];
        let may_stay = |member: &u64| {
            staying.contains(&NodeId(*member))
                || ((self.situation.is_up)(*member) && !self.situation.directory.is_drained(*member))
        };
        !self.kind.has_consensus() && entry.complete().filter(may_stay).count() >= *wanted
    }
}

impl Constraints for Plan<'_> {
    fn suitability(&self, group: usize, NodeId(member): NodeId) -> Option<Suitability> {
        let entry = self.items[group].entry;
        let (room, bytes) = self.room_for(entry, member)?;
        let is_source = entry.leaving.contains(&member) && entry.is_source(member);
        // One full disk must not make a second one.
        let usable_bytes = if self.is_only_full(group) { room.optional_bytes } else { room.required_bytes };
        // A group's files may be mostly unused, so their size must not rule out a repair.
        let least_bytes = if self.kind.has_consensus() { self.replica_bytes } else { bytes };
        // The source of a group still replicates it, so it needs no further room.
        let has_room = usable_bytes > least_bytes || (is_source && self.kind.has_consensus());
        let is_misfit =
            self.situation.is_misfit(entry, member) || self.situation.would_withdraw(self.kind, member);
        if !(self.situation.is_up)(member) || !has_room || is_misfit {
            return None;
        }
        // A source has little to fetch if it returns. A former target has failed before.
        Some(match entry.leaving.contains(&member) {
            _ if room.optional_bytes <= bytes => Suitability::LastResort,
            true if is_source => Suitability::Preferred,
            true => Suitability::LastResort,
            false => Suitability::Normal,
        })
    }

    fn value(&self, group: usize, node: NodeId) -> u8 {
        self.situation.value(self.items[group].entry, node.0)
    }

    fn can_move(&self, group: usize, node: NodeId) -> bool {
        let item = &self.items[group];
        item.position.is_none() && self.situation.can_improve(self.kind, item.entry, node.0)
    }

    fn cost(&self, group: usize, node: NodeId) -> i64 {
        self.model.as_ref().map_or(0, |model| model.rank(self.items[group].entry.id, node.0))
    }

    fn can_relieve(&self) -> bool {
        self.can_relieve
    }

    fn on_placed(&mut self, group: usize, node: NodeId) {
        self.items[group].position.get_or_insert(self.next_position);
        self.next_position += 1;
        if let Some(model) = &mut self.model {
            model.add(self.items[group].entry.id, node.0);
        }
        if let Some(room) = &mut self.room {
            room.entry(node.0).or_default().take(self.replica_bytes);
        }
    }
}
