//! Decides which of the planned moves begin now. It runs on the first group's leader.
//!
//! No move can hold up another for long. Limits are for each member and each kind, because a volume can take
//! hours. Repair has a limit of its own. A move does not count if it is known to be stalled, or is overdue.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::{DirectoryEntry, GroupKind, Placement, levels};

use super::history::History;
use super::limits::{Allowance, Slot, Slots};
use super::{Cluster, Moves, Timing};
use crate::GroupId;
use crate::cluster::decision::{Decision, Reason};
use crate::cluster::placement::{Planner, Situation, Withdrawals};
use crate::cluster::space::Space;

/// How often in a row a measurement is repeated early because it lacks a member's usage.
const MAX_REPEATS: u64 = 6;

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
    history: History,
    /// The number of the last measurements that have lacked a member's usage.
    incomplete: u64,
    /// True if the last plan has balanced anything, or would have without the limits.
    is_balancing: bool,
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
        self.incomplete = if space.usage.len() < space.for_groups.len() { self.incomplete + 1 } else { 0 };
        self.history.sample(&space, timing, now);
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
        let down = cluster.members.full_members().filter(|member| !cluster.is_up(*member));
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
        let recent = self.space.as_ref().filter(|(_, at)| now <= at + 2 * timing.idle_ticks);
        let situation = Situation {
            members: cluster.members,
            directory: cluster.directory,
            is_up: &|member| !self.silent.contains_key(&member),
            is_dead: &|member| self.silent.get(&member).is_some_and(|since| now - since >= timing.dead_ticks),
            space: recent.map(|(space, _)| space),
            withdrawals: &withdrawals,
        };
        let weighs = is_measuring && level >= levels::BALANCING;
        let mut moves =
            Moves { confirmed: self.history.confirm(cluster.directory, timing, now), ..Moves::default() };
        if is_measuring {
            moves.to_measure = self.members_to_measure(situation, weighs, timing, now);
            if situation.space.is_none() {
                return moves;
            }
        }
        let mut leaders = self.history.kept_leaders(cluster.directory, timing, now);
        let mut planner = self.planner(situation, weighs);
        let mut decisions = Vec::new();
        let slots = GroupKind::ALL.map(|kind| {
            let mut slots = self.taken_slots(situation, kind, timing, now);
            decisions.extend(admit(situation, level, kind, planner.plan(kind), &mut slots, &mut moves));
            slots
        });
        self.is_balancing = false;
        if weighs && !cluster.directory.balancing().is_off {
            let History { debts, cooling, .. } = &self.history;
            let mut allowance = Allowance { slots, debts: debts.clone(), cooling, has_refused: false };
            let found = planner.improve(&mut allowance);
            self.is_balancing = allowance.has_refused || !found.decisions.is_empty();
            decisions.extend(found.decisions);
            leaders.extend(found.leaders);
        }
        moves.leaders = (leaders != cluster.directory.balancing().leaders).then_some(leaders);
        for decision in decisions {
            if !decision.joining.is_empty() || !decision.leaving.is_empty() {
                moves.replicas.push(decision.placement.clone());
            }
            if weighs {
                self.history.propose(decision, now);
            }
        }
        moves
    }

    fn planner<'a>(&self, situation: Situation<'a>, weighs: bool) -> Planner<'a> {
        let planner = Planner::new(situation);
        if weighs { planner.weighing(&self.history.loads) } else { planner }
    }

    fn taken_slots(&self, situation: Situation<'_>, kind: GroupKind, timing: Timing, now: u64) -> Slots {
        let mut slots = Slots::default();
        for (_, entry) in situation.directory.of_kind(kind) {
            let begun = self.begun.get(&(entry.id, entry.generation));
            if begun.is_some_and(|at| now - at < timing.overdue_ticks())
                && situation.obstacle(kind, entry).is_none()
            {
                let is_repair = situation.live_copies(entry) < entry.replicas.len();
                slots.take(&Slot::all_of(is_repair, &entry.joining, &entry.leaving));
            }
        }
        slots
    }

    /// Members are measured while something moves or should move. A balancer that `weighs` sizes and loads
    /// also measures them after each change of the cluster, and for each sample.
    fn members_to_measure(
        &self,
        situation: Situation<'_>,
        weighs: bool,
        timing: Timing,
        now: u64,
    ) -> Vec<u64> {
        let Situation { members, directory, .. } = situation;
        let started = members.iter().filter(|member| !member.is_learner && member.is_started());
        let up: Vec<u64> = started.map(|member| member.id).filter(|id| (situation.is_up)(*id)).collect();
        let is_current = self.space.as_ref().is_some_and(|(space, at)| {
            now < at + timing.idle_ticks / 2 && up.iter().all(|member| space.for_groups.contains_key(member))
        });
        let can_balance = weighs && up.len() > 1 && !directory.is_empty() && !directory.balancing().is_off;
        let is_outdated = |(space, _): &(Space, u64)| {
            self.is_balancing
                || self.history.is_sample_due(now)
                || *space.directory != *directory
                || (1..=MAX_REPEATS).contains(&self.incomplete)
                || !up.iter().all(|member| space.for_groups.contains_key(member))
        };
        let is_due =
            || !self.begun.is_empty() || (can_balance && self.space.as_ref().is_none_or(is_outdated));
        let has_plan = || {
            let mut planner = self.planner(Situation { space: None, ..situation }, weighs);
            GroupKind::ALL.into_iter().any(|kind| !planner.plan(kind).is_empty())
        };
        if !is_current && (is_due() || has_plan()) { up } else { Vec::new() }
    }
}

/// Returns the moves of `plan` for which there are slots. Adds those of pinned entries to the unpins instead.
fn admit(
    situation: Situation<'_>,
    level: u32,
    kind: GroupKind,
    plan: Vec<Placement>,
    slots: &mut Slots,
    moves: &mut Moves,
) -> Vec<Decision> {
    let entries = BTreeMap::from_iter(situation.directory.of_kind(kind).map(|(_, it)| (it.id, it)));
    let mut decisions = Vec::new();
    slots.has_urgent |= !plan.is_empty();
    for placement in plan.into_iter().filter(|it| can_record(level, entries[&it.id], it)) {
        let entry = entries[&placement.id];
        let reason = reason(situation, entry, &placement);
        let decision = Decision::new(kind, entry, placement, reason);
        let is_repair = matches!(reason, Reason::Repair | Reason::Recall);
        let needed = Slot::all_of(is_repair, &decision.joining, &decision.leaving);
        if slots.has_free(&needed) {
            slots.take(&needed);
            match situation.directory.is_pinned(entry.id) {
                true => moves.unpins.push(entry.last_move()),
                false => decisions.push(decision),
            }
        }
    }
    decisions
}

/// Returns the reason for a move that does not only balance.
fn reason(situation: Situation<'_>, entry: &DirectoryEntry, placement: &Placement) -> Reason {
    let directory = situation.directory;
    let leaving = || entry.replicas.iter().copied().filter(|member| !placement.replicas.contains(member));
    let is_crowded = |member: u64| {
        let zone = directory.zone_of(member);
        zone.is_some()
            && entry.replicas.iter().any(|other| *other != member && directory.zone_of(*other) == zone)
    };
    if !entry.is_settled() {
        Reason::Recall
    } else if situation.live_copies(entry) < placement.replicas.len() {
        Reason::Repair
    } else if leaving().any(|member| directory.is_drained(member)) {
        Reason::Drain
    } else if placement.replicas.len() == entry.replicas.len() && leaving().any(is_crowded) {
        Reason::Zones
    } else {
        Reason::Settings
    }
}

/// Below level 7 the directory takes a former target for a source. Unless a complete replica stays, a recall
/// would then send clients to a replica that may be empty.
fn can_record(level: u32, entry: &DirectoryEntry, placement: &Placement) -> bool {
    level >= levels::RECALLS
        || entry.is_settled()
        || entry.complete().any(|member| placement.replicas.contains(&member))
}
