//! What the scheduler remembers of its decisions and of the groups' loads. A new leader begins without it.
//!
//! A proposal can be lost, so a decision counts only once the directory shows it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::Directory;

use super::Timing;
use super::limits::Debts;
use crate::GroupId;
use crate::cluster::decision::{Decision, Reason};
use crate::cluster::loads::Loads;
use crate::cluster::space::Space;

#[derive(Debug, Default)]
pub(super) struct History {
    pub loads: Loads,
    pub debts: Debts,
    /// The tick at which each group has lately been moved for its load.
    pub cooling: BTreeMap<GroupId, u64>,
    next_sample_at: u64,
    proposed: BTreeMap<GroupId, (Decision, u64)>,
    /// For each group with a chosen leader, the last tick at which it was busy.
    busy_at: BTreeMap<GroupId, u64>,
}

impl History {
    pub fn is_sample_due(&self, now: u64) -> bool {
        now >= self.next_sample_at
    }

    pub fn sample(&mut self, space: &Space, timing: Timing, now: u64) {
        if self.is_sample_due(now) {
            if now - self.next_sample_at > timing.cooling_ticks() {
                // Balancing has been off.
                self.loads = Loads::default();
            }
            self.next_sample_at = now.saturating_add(timing.sample_ticks());
            self.loads.record(space);
        }
    }

    pub fn propose(&mut self, decision: Decision, now: u64) {
        self.proposed.insert(decision.placement.id, (decision, now));
    }

    /// Returns the decisions that have taken effect since the last call.
    pub fn confirm(&mut self, directory: &Directory, timing: Timing, now: u64) -> Vec<Decision> {
        self.debts.repay(directory.balancing().rate_bytes(), now);
        self.cooling.retain(|_, at| now < at.saturating_add(timing.cooling_ticks()));
        let mut confirmed = Vec::new();
        for (_, entry) in directory.iter() {
            let Some((decision, _)) = self.proposed.get(&entry.id) else { continue };
            let leader = directory.balancing().leaders.get(&entry.id);
            if entry.replicas == decision.placement.replicas
                && decision.leadership.is_none_or(|(_, to)| leader == Some(&to))
            {
                for member in decision.leaving.iter().chain(&decision.joining) {
                    self.debts.add(decision.kind, *member, decision.bytes);
                }
                self.cooling.extend((decision.reason == Reason::Load).then_some((entry.id, now)));
                confirmed.extend(self.proposed.remove(&entry.id).map(|(decision, _)| decision));
            }
        }
        self.proposed.retain(|_, (_, at)| now < at.saturating_add(timing.hysteresis_ticks()));
        confirmed
    }

    /// Returns the chosen leaders that stay. A choice ends when its member can no longer lead the group, or
    /// when the group has long been idle.
    pub fn kept_leaders(
        &mut self,
        directory: &Directory,
        timing: Timing,
        now: u64,
    ) -> BTreeMap<GroupId, u64> {
        let balancing = directory.balancing();
        let mut kept = BTreeMap::new();
        self.busy_at
            .retain(|id, _| balancing.leaders.contains_key(id) && !self.loads.has(*id) && !balancing.is_off);
        for (_, entry) in directory.iter() {
            let Some(leader) = balancing.leaders.get(&entry.id) else { continue };
            let idle_ticks = now - *self.busy_at.entry(entry.id).or_insert(now);
            let holders = directory.cache_holders(entry);
            let candidates = if holders.is_empty() { &entry.replicas } else { &holders };
            if candidates.contains(leader) && idle_ticks < timing.overdue_ticks() {
                kept.insert(entry.id, *leader);
            }
        }
        kept
    }
}
