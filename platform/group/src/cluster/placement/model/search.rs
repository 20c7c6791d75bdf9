//! Finds the steps that balance a cluster. Each must lower the [cost](super::cost), keep the spread over the
//! zones, and have a [`Reason`]: an imbalance that is large enough to be worth a move.
//!
//! The search for a kind ends at the first step that the limits refuse. The next best step could be a detour.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_kv::{GroupKind, Placement};
use quorate_ring::{Evenness, mix};

use super::{Group, LEADING, Model, Step, TOTAL, mean};
use crate::GroupId;
use crate::cluster::decision::{Decision, Reason};
use crate::cluster::placement::evenness;

/// Two disks are uneven if their fills differ by more percentage points than this.
const MAX_FILL_GAP: f64 = 5.0;

/// The counts of keyspaces, buckets and caches may differ by this part of the mean.
const MAX_COUNT_GAP: f64 = 0.1;

/// A replica below this part of the mean size does not move for its size.
const MIN_SIZE: f64 = 0.1;

/// A member is overloaded above this multiple of the mean load, and above [`MIN_LOADS`].
const MAX_LOAD: f64 = 1.25;

/// A tenth of a core in total, and a fiftieth for leading.
const MIN_LOADS: [f64; 2] = [100_000.0, 20_000.0];

/// A member that takes load must stay below this part of what the overloaded member had.
const MAX_RELIEVING_LOAD: f64 = 0.9;

/// These two bound the work of one plan.
const MAX_LOAD_STEPS: usize = 16;
const MAX_LOAD_CANDIDATES: usize = 32;

/// What the scheduler allows.
pub trait Limits {
    /// Returns true while more urgent moves of this kind go on.
    fn is_suspended(&self, kind: GroupKind) -> bool;

    /// Returns true if the group has lately been moved for its load.
    fn is_cooling(&self, id: GroupId) -> bool;

    /// Counts a move between two members. Returns false if it must wait.
    fn admit(&mut self, kind: GroupKind, members: [u64; 2], bytes: u64) -> bool;
}

#[derive(Default)]
pub struct Improvement {
    pub decisions: Vec<Decision>,
    /// The leaders to record in the directory.
    pub leaders: BTreeMap<GroupId, u64>,
}

/// Returns true if closing a gap by `amount` leaves less than half of it in the other direction.
fn is_narrowed(gap: f64, amount: f64) -> bool {
    amount < 1.5 * gap
}

impl Model<'_> {
    pub fn improve(&mut self, limits: &mut dyn Limits) -> Improvement {
        self.means = self.means();
        let mut found = Improvement::default();
        let mut kinds = GroupKind::ALL;
        kinds.sort_by_cached_key(|kind| {
            Reverse(self.of_kind(*kind).map(|it| u128::from(it.bytes)).sum::<u128>())
        });
        // The largest kind evens out the disks first. Otherwise all small groups would go to an empty disk.
        let mut weighs_bytes = true;
        for kind in kinds {
            let is_done = !limits.is_suspended(kind) && self.even_out(kind, weighs_bytes, limits, &mut found);
            weighs_bytes &= is_done && !self.of_kind(kind).any(|group| self.is_moving(group));
        }
        // The loads are about to change while a busy group moves, or a member is away.
        let Self { situation, nodes, groups, .. } = &*self;
        let is_away = |id| !(situation.is_up)(id) && !(situation.is_dead)(id);
        let is_steady = |group: &Group<'_>| {
            !self.is_moving(group) && !group.replicas.iter().any(|at| is_away(nodes[*at].id))
        };
        if groups.iter().filter(|group| group.load.leader > 0.0 && !group.is_fixed).all(is_steady) {
            self.relieve(limits, &mut found);
        }
        found
    }

    fn of_kind(&self, kind: GroupKind) -> impl Iterator<Item = &Group<'_>> {
        self.groups.iter().filter(move |group| group.kind == kind)
    }

    fn is_moving(&self, group: &Group<'_>) -> bool {
        group.is_changed
            || (!group.entry.is_settled() && self.situation.obstacle(group.kind, group.entry).is_none())
    }

    fn active(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].is_active)
    }

    /// Moves replicas for counts and bytes, from the members where they cost most to those where they cost
    /// least. Returns false if a move must wait.
    fn even_out(
        &mut self,
        kind: GroupKind,
        weighs_bytes: bool,
        limits: &mut dyn Limits,
        found: &mut Improvement,
    ) -> bool {
        let mut held = vec![Vec::new(); self.nodes.len()];
        // A group that has moved for its load must not return as soon as the load pauses.
        let is_movable = |it: &Group<'_>| it.kind == kind && !it.is_fixed && !limits.is_cooling(it.entry.id);
        for (at, group) in self.groups.iter().enumerate().filter(|(_, it)| is_movable(it)) {
            group.replicas.iter().for_each(|node| held[*node].push(at));
        }
        for (node, groups) in self.nodes.iter().zip(&mut held) {
            groups.sort_by_cached_key(|at| mix(u64::from(self.groups[*at].entry.id) ^ mix(node.id)));
        }
        let bytes = mean(self.of_kind(kind).map(|group| group.bytes as f64));
        loop {
            let [sources, targets] = [-1.0, 1.0].map(|sign: f64| {
                let cost =
                    |node| self.count_cost(kind, node, sign) + self.bytes_cost(kind, node, sign * bytes);
                let mut nodes = Vec::from_iter(self.active().map(|node| (cost(node), node)));
                nodes.sort_by(|a, b| a.0.total_cmp(&b.0));
                nodes
            });
            let next = sources.iter().find_map(|&(_, from)| {
                let step =
                    targets.iter().find_map(|&(_, to)| self.find_move(&held[from], from, to, weighs_bytes));
                if step.is_none() {
                    held[from].clear();
                }
                step
            });
            let Some((step, reason)) = next else { return true };
            if !self.decide(step, reason, limits, found) {
                return false;
            }
        }
    }

    /// Returns a move of one of `groups`, which are of one kind.
    fn find_move(
        &self,
        groups: &[usize],
        from: usize,
        to: usize,
        weighs_bytes: bool,
    ) -> Option<(Step, Reason)> {
        let kind = self.groups[*groups.first()?].kind;
        let [source, target] = [from, to].map(|node| &self.disks[self.disk(kind, node)]);
        let fill_gap = source.fill_with(0.0) - target.fill_with(0.0);
        let is_fuller = weighs_bytes && source.is_known() && target.is_known() && fill_gap > MAX_FILL_GAP;
        let count = |node: usize| self.nodes[node].weights[kind as usize] / self.capacity(kind, node);
        let count_gap = count(from) - count(to);
        let has_more = |weight: f64| {
            is_narrowed(count_gap, weight / self.capacity(kind, from) + weight / self.capacity(kind, to))
                && (evenness(kind) == Evenness::Equal
                    || count_gap > MAX_COUNT_GAP * self.means.weights[kind as usize])
        };
        if !(is_fuller || has_more(1.0) || kind.is_in_memory()) {
            return None;
        }
        // Once volumes take real space, their count must not make disks less even. That would only have to be
        // undone as they grow.
        let must_narrow = !kind.has_consensus()
            && self.disk(kind, from) != self.disk(kind, to)
            && source.is_known()
            && target.is_known()
            && source.fill_with(0.0) > MAX_FILL_GAP;
        groups.iter().filter(|at| self.keeps_spread(**at, from, to)).find_map(|&at| {
            let group = &self.groups[at];
            // A leadership that has not been chosen follows from the new placement.
            let is_chosen = || self.situation.directory.balancing().leaders.contains_key(&group.entry.id);
            let leader = (group.leader == Some(from) && is_chosen()).then_some(to);
            let step = Step { group: at, from: Some(from), to: Some(to), leader };
            let cost = Some(self.cost(step).without_load_gains()).filter(|cost| cost.is_worthwhile())?;
            let bytes = group.bytes as f64;
            let narrowing = fill_gap - (source.fill_with(-bytes) - target.fill_with(bytes));
            let is_fitting = bytes >= MIN_SIZE * self.means.replica_bytes && is_narrowed(fill_gap, narrowing);
            let for_bytes = (is_fuller && is_fitting && cost.bytes < 0.0).then_some(Reason::Bytes);
            let has_more = has_more(group.weight) && (!must_narrow || is_narrowed(fill_gap, narrowing));
            let reason = for_bytes.or((cost.shards < 0.0 || has_more).then_some(Reason::Count))?;
            self.can_move(at, from, to).then_some((step, reason))
        })
    }

    /// Returns true if `to` lacks a replica, and its zone is as good for one as that of `from`.
    fn keeps_spread(&self, group: usize, from: usize, to: usize) -> bool {
        let replicas = &self.groups[group].replicas;
        let neighbours = |node: usize| {
            replicas
                .iter()
                .filter(|at| **at != from && self.nodes[**at].zone == self.nodes[node].zone)
                .count()
        };
        !replicas.contains(&to) && neighbours(to) <= neighbours(from)
    }

    fn can_move(&self, group: usize, from: usize, to: usize) -> bool {
        let Group { entry, kind, bytes, needed_bytes, is_changed, .. } = self.groups[group];
        let target = &self.nodes[to];
        let disk = self.disk(kind, to);
        !is_changed
            && (disk == self.disk(kind, from) || self.disks[disk].has_headroom(bytes))
            && (!kind.is_in_memory() || target.free_memory_bytes >= entry.settings.quota_bytes.max(1))
            && self.room(kind, target.id).is_some_and(|room| room.optional_bytes > needed_bytes)
            && !self.situation.would_withdraw(kind, target.id)
            && self.situation.can_improve(kind, entry, self.nodes[from].id)
    }

    /// Takes a step, unless it must wait.
    fn decide(
        &mut self,
        step: Step,
        reason: Reason,
        limits: &mut dyn Limits,
        found: &mut Improvement,
    ) -> bool {
        let Group { entry, kind, bytes, leader, .. } = self.groups[step.group];
        let id = |node: usize| self.nodes[node].id;
        let mut replicas = entry.replicas.clone();
        if let Some((from, to)) = step.from.map(id).zip(step.to.map(id)) {
            if !limits.admit(kind, [from, to], bytes) {
                return false;
            }
            replicas.retain(|member| *member != from);
            replicas.push(to);
            replicas.sort_unstable();
        }
        let decision = Decision::new(kind, entry, Placement { id: entry.id, replicas }, reason);
        found.decisions.push(Decision {
            bytes,
            leadership: leader.map(id).zip(step.leader.map(id)),
            ..decision
        });
        found.leaders.extend(step.leader.map(|node| (entry.id, id(node))));
        self.take(step);
        true
    }

    /// Takes load from the overloaded members: first by leaderships alone, and then by replicas.
    fn relieve(&mut self, limits: &mut dyn Limits, found: &mut Improvement) {
        let before = found.decisions.len();
        for (moves_replicas, which) in [(false, LEADING), (false, TOTAL), (true, LEADING), (true, TOTAL)] {
            let bound = MIN_LOADS[which].max(MAX_LOAD * self.means.loads[which]);
            let mut nodes = Vec::from_iter(self.active());
            nodes.sort_by(|a, b| self.nodes[*b].loads[which].total_cmp(&self.nodes[*a].loads[which]));
            for node in nodes {
                while self.nodes[node].loads[which] > bound && found.decisions.len() < before + MAX_LOAD_STEPS
                {
                    let step = self.find_relief(node, which, moves_replicas, limits);
                    if !step.is_some_and(|step| self.decide(step, Reason::Load, limits, found)) {
                        break;
                    }
                }
            }
        }
        if found.decisions.len() > before {
            // The steps assume that the other busy groups keep their leaders, whatever else moves.
            let busy = self.groups.iter().filter(|group| !group.is_fixed);
            found.leaders.extend(busy.filter_map(|it| Some((it.entry.id, self.nodes[it.leader?].id))));
        }
    }

    fn find_relief(
        &self,
        node: usize,
        which: usize,
        moves_replicas: bool,
        limits: &dyn Limits,
    ) -> Option<Step> {
        let mut groups = Vec::from_iter((0..self.groups.len()).filter(|at| {
            let group = &self.groups[*at];
            let counts = group.leader == Some(node)
                || (moves_replicas
                    && which == TOTAL
                    && group.leader.is_some()
                    && group.replicas.contains(&node));
            let must_wait =
                || limits.is_cooling(group.entry.id) || (moves_replicas && limits.is_suspended(group.kind));
            counts && !group.is_fixed && !group.is_changed && group.entry.is_settled() && !must_wait()
        }));
        groups.sort_by(|a, b| self.groups[*b].load.leader.total_cmp(&self.groups[*a].load.leader));
        groups.truncate(MAX_LOAD_CANDIDATES);
        let ceiling = MAX_RELIEVING_LOAD * self.nodes[node].loads[which];
        let mut best: Option<(f64, Step)> = None;
        for step in groups.into_iter().flat_map(|group| self.reliefs(group, node, moves_replicas)) {
            let Some(to) = step.to.or(step.leader) else { continue };
            // Otherwise noise would pass a small group back and forth between two equally busy members.
            if MAX_LOAD * self.nodes[to].loads[which] > self.nodes[node].loads[which] {
                continue;
            }
            let cost = self.cost(step);
            if self.added_load(step, node, which) < 0.0
                && self.nodes[to].loads[which] + self.added_load(step, to, which) <= ceiling
                && cost.loads[which] < 0.0
                && cost.is_worthwhile()
                && best.is_none_or(|(least, _)| cost.sum() < least)
                && step.from.is_none_or(|from| self.can_move(step.group, from, to))
            {
                best = Some((cost.sum(), step));
            }
        }
        best.map(|(_, step)| step)
    }

    /// Lists the steps that take a group's leadership or its replica from `node`. A new leader may replace
    /// any replica, since the zones may allow only one.
    fn reliefs(&self, group: usize, node: usize, moves_replicas: bool) -> Vec<Step> {
        let Group { entry, kind, replicas, leader, .. } = &self.groups[group];
        let holders = self.situation.directory.cache_holders(entry);
        let can_lead = |to: &usize| {
            let id = self.nodes[*to].id;
            (holders.is_empty() || holders.contains(&id)) && self.situation.obstacle_at(*kind, id).is_none()
        };
        let leads = *leader == Some(node);
        let mut steps = Vec::new();
        for to in
            self.active().filter(|to| *to != node && replicas.contains(to) != moves_replicas).filter(can_lead)
        {
            let step = Step { group, from: None, to: None, leader: leads.then_some(to) };
            if moves_replicas {
                let sources = replicas
                    .iter()
                    .filter(|from| (leads || **from == node) && self.keeps_spread(group, **from, to));
                steps.extend(sources.map(|from| Step { from: Some(*from), to: Some(to), ..step }));
            } else {
                steps.push(step);
            }
        }
        steps
    }
}
