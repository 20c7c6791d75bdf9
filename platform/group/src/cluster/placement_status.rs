//! What the status says about placement: which zones can be lost, and which moves are stalled.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::GroupKind;

use super::assessment::{Health, Survey};
use super::placement::{Obstacle, Planner, Situation, Withdrawals};
use super::space::Space;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneHealth {
    pub name: String,
    pub members: Vec<u64>,
    /// The groups and volumes that have no quorum of up-to-date replicas outside this zone.
    pub at_risk: Vec<Health>,
}

impl Survey {
    /// Assesses the loss of each zone, in addition to the members that are down now.
    pub fn zones(&self) -> Vec<ZoneHealth> {
        let mut zones = BTreeMap::<&str, Vec<u64>>::new();
        for member in self.members.iter().map(|member| member.id) {
            if let Some(zone) = self.directory.zone_of(member) {
                zones.entry(zone).or_default().push(member);
            }
        }
        let assess = |(name, members): (&str, Vec<u64>)| {
            let at_risk = self.against_stop(&members);
            ZoneHealth { name: name.into(), members, at_risk }
        };
        zones.into_iter().map(assess).collect()
    }

    /// Counts the moves that cannot finish at present, by their obstacles. See [`Space::of`] for
    /// `reserve_bytes`.
    pub fn stalled_moves(&self, reserve_bytes: fn(u64) -> u64) -> BTreeMap<Obstacle, usize> {
        let space = Space::of(self, self.members.full_members(), reserve_bytes);
        let situation = Situation {
            members: &self.members,
            directory: &self.directory,
            is_up: &|member| self.answers.contains_key(&member) && self.dropout(member).is_none(),
            is_dead: &|_| false,
            space: Some(&space),
            withdrawals: &Withdrawals::default(),
        };
        let moving = self.directory.iter().filter(|(_, entry)| !entry.is_settled());
        let mut stalled = BTreeMap::new();
        for obstacle in moving.filter_map(|(name, entry)| situation.obstacle(GroupKind::of(name), entry)) {
            *stalled.entry(obstacle).or_default() += 1;
        }
        let waiting: usize = GroupKind::ALL.into_iter().map(|kind| count_without_room(situation, kind)).sum();
        stalled.extend((waiting > 0).then_some((Obstacle::NoRoom, waiting)));
        stalled
    }
}

/// Counts the entries with a missing or drained replica that would move if no disk were full.
fn count_without_room(situation: Situation<'_>, kind: GroupKind) -> usize {
    if !situation.members.full_members().any(|member| situation.is_full(kind, member)) {
        return 0;
    }
    let [wanted, possible] = [None, situation.space].map(|space| {
        let moves = Planner::new(Situation { space, ..situation }).plan(kind);
        BTreeMap::from_iter(moves.into_iter().map(|it| (it.id, it.replicas.len())))
    });
    let directory = situation.directory;
    let waiting = directory.of_kind(kind).filter(|(_, entry)| {
        let staying = entry.replicas.iter().filter(|member| !directory.is_drained(**member)).count();
        entry.is_settled() && wanted.get(&entry.id) > Some(&staying) && !possible.contains_key(&entry.id)
    });
    waiting.count()
}
