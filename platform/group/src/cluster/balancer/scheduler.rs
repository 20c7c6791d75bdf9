//! Decides which of the planned moves begin now. It runs on the first group's leader.
//!
//! No move can hold up another for long. Limits are for each member and each kind, because a volume can take
//! hours. Repair has a limit of its own. A move does not count if it is known to be stalled, or is overdue.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::{DirectoryEntry, GroupKind, Placement, levels};

use super::{Cluster, Moves, Timing};
use crate::GroupId;
use crate::cluster::placement::{Planner, Situation, Withdrawals};
use crate::cluster::space::Space;

/// The most replicas of one kind that a member receives at a time for repair. It takes part in at most as
/// many other moves of that kind.
const MAX_MOVING: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Scheduler {
    /// For each unreachable member, the tick at which this leader first failed to reach it.
    silent: BTreeMap<u64, u64>,
    /// For each withdrawn replica, by member and id, the tick at which this leader first saw it withdrawn.
    withdrawn: BTreeMap<(u64, GroupId), u64>,
    /// For each withdrawal that has lately ended, the ticks of its beginning and its end.
    ended: BTreeMap<(u64, GroupId), (u64, u64)>,
    /// For each move in progress, by id and generation, the tick at which this leader first saw it.
    begun: BTreeMap<(GroupId, u64), u64>,
    /// The last measurement, and the tick of its arrival.
    space: Option<(Space, u64)>,
    /// Each member that was full while it received a replica, or has lastingly withdrawn one, with the
    /// replica's id, and the tick at which that was last seen.
    overfilled: BTreeMap<(u64, GroupId), u64>,
}

impl Scheduler {
    /// A recall frees the space that its move has taken. So that the same move does not begin again at once,
    /// for a while its target gets neither that replica nor any optional move.
    pub fn set_space(&mut self, mut space: Space, timing: Timing, now: u64) {
        self.overfilled.retain(|_, at| now < at.saturating_add(timing.overdue_ticks()));
        for (name, entry) in space.directory.iter() {
            let full = entry.joining.iter().filter(|member| space.is_full(GroupKind::of(name), **member));
            self.overfilled.extend(full.map(|member| ((*member, entry.id), now)));
        }
        for (member, room) in space.for_groups.iter_mut().chain(&mut space.for_volumes) {
            if self.overfilled.keys().any(|(other, _)| other == member) {
                room.optional_bytes = 0;
            }
        }
        space.misfits = self.overfilled.keys().copied().collect();
        self.space = Some((space, now));
    }

    /// A short pause does not restart the time of a withdrawal. Otherwise a disk on which each sweep frees a
    /// few blocks would keep its replicas for ever.
    pub fn set_withdrawn(
        &mut self,
        replicas: impl Iterator<Item = (u64, GroupId)>,
        timing: Timing,
        now: u64,
    ) {
        self.ended.retain(|_, (_, end)| now < end.saturating_add(timing.hysteresis_ticks()));
        self.ended.extend(self.withdrawn.iter().map(|(replica, since)| (*replica, (*since, now))));
        self.withdrawn =
            replicas.map(|it| (it, self.ended.remove(&it).map_or(now, |(since, _)| since))).collect();
    }

    /// A member may have room again once its withdrawn replicas are gone. So that they do not return at once,
    /// it is recorded as overfilled.
    fn observe_withdrawals(&mut self, cluster: &Cluster<'_>, timing: Timing, now: u64) -> Withdrawals {
        let lasting = self.withdrawn.iter().filter(|(_, since)| now - **since >= timing.dead_ticks);
        let mut withdrawals = Withdrawals::new(cluster.directory, self.withdrawn.keys().copied());
        withdrawals.lasting.extend(lasting.map(|(replica, _)| *replica));
        let joining = cluster.directory.iter().flat_map(|(_, it)| it.joining.iter().map(|id| (*id, it.id)));
        let recalled = joining.filter(|replica| self.withdrawn.contains_key(replica));
        self.overfilled.extend(recalled.chain(withdrawals.lasting.iter().copied()).map(|it| (it, now)));
        withdrawals
    }

    fn observe(&mut self, cluster: &Cluster<'_>, now: u64) {
        let down = cluster.members.voters().filter(|member| !cluster.is_up(*member));
        self.silent = down.map(|member| (member, *self.silent.get(&member).unwrap_or(&now))).collect();
        let unsettled = cluster.directory.iter().filter(|(_, entry)| !entry.is_settled());
        let moves = unsettled.map(|(_, entry)| (entry.id, entry.generation));
        self.begun = moves.map(|id| (id, *self.begun.get(&id).unwrap_or(&now))).collect();
    }

    /// Returns the moves of replicas to begin now. If `is_measuring`, none begins without a recent [`Space`].
    pub fn schedule(
        &mut self,
        cluster: &Cluster<'_>,
        timing: Timing,
        level: u32,
        is_measuring: bool,
        now: u64,
    ) -> Moves {
        self.observe(cluster, now);
        let withdrawals = self.observe_withdrawals(cluster, timing, now);
        self.space.take_if(|(_, at)| now > *at + 2 * timing.idle_ticks);
        let situation = Situation {
            members: cluster.members,
            directory: cluster.directory,
            is_up: &|member| !self.silent.contains_key(&member),
            is_dead: &|member| self.silent.get(&member).is_some_and(|since| now - since >= timing.dead_ticks),
            space: self.space.as_ref().map(|(space, _)| space),
            withdrawals: &withdrawals,
        };
        let mut moves = Moves::default();
        if is_measuring {
            moves.to_measure = self.members_to_measure(situation, timing, now);
            if situation.space.is_none() {
                return moves;
            }
        }
        let planner = Planner::new(situation);
        for kind in GroupKind::ALL {
            let entries = BTreeMap::from_iter(cluster.directory.of_kind(kind).map(|(_, it)| (it.id, it)));
            let mut slots = Slots::default();
            for entry in entries.values() {
                let begun = self.begun.get(&(entry.id, entry.generation));
                if begun.is_some_and(|at| now - at < timing.overdue_ticks())
                    && situation.obstacle(kind, entry).is_none()
                {
                    slots.take(Slots::of_move(situation, entry));
                }
            }
            for placement in planner.plan(kind) {
                let needed = Slots::of_plan(situation, entries[&placement.id], &placement);
                if !slots.has_free(&needed) || !can_record(level, entries[&placement.id], &placement) {
                    continue;
                }
                slots.take(needed);
                match cluster.directory.is_pinned(placement.id) {
                    true => moves.unpins.push(entries[&placement.id].last_move()),
                    false => moves.replicas.push(placement),
                }
            }
        }
        moves
    }

    /// Disks are measured only while something moves or should move, so an idle cluster sends nothing.
    fn members_to_measure(&self, situation: Situation<'_>, timing: Timing, now: u64) -> Vec<u64> {
        let started = situation.members.iter().filter(|member| !member.is_learner && member.is_started());
        let up: Vec<u64> = started.map(|member| member.id).filter(|id| (situation.is_up)(*id)).collect();
        let is_current = self.space.as_ref().is_some_and(|(space, at)| {
            now < at + timing.idle_ticks / 2 && up.iter().all(|member| space.for_groups.contains_key(member))
        });
        let has_plan = || {
            let planner = Planner::new(Situation { space: None, ..situation });
            GroupKind::ALL.into_iter().any(|kind| !planner.plan(kind).is_empty())
        };
        if !is_current && (!self.begun.is_empty() || has_plan()) { up } else { Vec::new() }
    }
}

/// Below level 7 the directory takes a former target for a source. Unless a complete replica stays, a recall
/// would then send clients to a replica that may be empty.
fn can_record(level: u32, entry: &DirectoryEntry, placement: &Placement) -> bool {
    level >= levels::RECALLS
        || entry.is_settled()
        || entry.complete().any(|member| placement.replicas.contains(&member))
}

/// A member's part in one move.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Repair(u64),
    Other(u64),
}

/// Counts the moves of one kind in which each member takes part.
#[derive(Default)]
struct Slots(BTreeMap<Slot, usize>);

impl Slots {
    fn of(is_repair: bool, joining: &[u64], leaving: &[u64]) -> Vec<Slot> {
        match is_repair {
            true => joining.iter().copied().map(Slot::Repair).collect(),
            false => joining.iter().chain(leaving).copied().map(Slot::Other).collect(),
        }
    }

    fn of_move(situation: Situation<'_>, entry: &DirectoryEntry) -> Vec<Slot> {
        Slots::of(situation.live_copies(entry) < entry.replicas.len(), &entry.joining, &entry.leaving)
    }

    fn of_plan(situation: Situation<'_>, entry: &DirectoryEntry, placement: &Placement) -> Vec<Slot> {
        let without =
            |all: &[u64], these: &[u64]| Vec::from_iter(all.iter().copied().filter(|id| !these.contains(id)));
        let is_repair = !entry.is_settled() || situation.live_copies(entry) < placement.replicas.len();
        let joining = without(&placement.replicas, &entry.replicas);
        Slots::of(is_repair, &joining, &without(&entry.replicas, &placement.replicas))
    }

    fn has_free(&self, slots: &[Slot]) -> bool {
        slots.iter().all(|slot| self.0.get(slot).is_none_or(|taken| *taken < MAX_MOVING))
    }

    fn take(&mut self, slots: Vec<Slot>) {
        slots.into_iter().for_each(|slot| *self.0.entry(slot).or_default() += 1);
    }
}
