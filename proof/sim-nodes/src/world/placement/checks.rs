//! The checks at the end of each phase of the world of placement.

use std::collections::BTreeMap;

use quorate_group::cluster::placement;
use quorate_kv::{Directory, GroupKind};

use super::PlacementWorld;
use super::replicas::{Host, REPLICA_BYTES};

impl PlacementWorld {
    fn undrained(&self) -> Vec<u64> {
        let directory = self.directory();
        self.hosts.keys().copied().filter(|member| !directory.is_drained(*member)).collect()
    }

    pub(super) fn check_sources(&mut self) {
        for (name, entry) in self.directory_for_balancer().iter().filter(|(_, entry)| !entry.is_settled()) {
            let copies = &self.copies[&entry.id];
            if entry.sources().any(|member| copies.bytes.get(&member) != Some(&REPLICA_BYTES)) {
                self.base.env.checks.fail("SourcesKnown", format!("{name} is at {entry:?} with {copies:?}"));
            }
        }
    }

    pub(super) fn check_repair(&mut self) {
        let directory = self.directory();
        let sound = self.undrained().iter().filter(|member| self.hosts[member] == Host::LARGE).count();
        for (name, entry) in directory.iter() {
            let copies = &self.copies[&entry.id];
            let wanted = directory.replicas_for(&entry.settings);
            let is_repaired = entry.is_settled()
                && entry.replicas.len() == wanted
                && entry.replicas.iter().all(|member| self.is_up(*member) && !directory.is_drained(*member))
                && !entry.replicas.iter().any(|member| self.has_withdrawn(*member, copies.kind));
            // The balancer replaces no member while fewer than three are left.
            if !is_repaired && self.has_source(copies) && sound >= wanted.max(3) {
                self.base.env.checks.fail("Repaired", format!("{name} stays at {entry:?} with {copies:?}"));
            }
        }
    }

    pub(super) fn check_disks(&mut self) {
        let directory = self.directory();
        let used = self.used_bytes();
        let percent = |member: u64| 100 * used[&member] / self.hosts[&member].capacity_bytes;
        for zone in by_zone(&directory, &self.undrained()) {
            for (from, to) in zone.iter().flat_map(|from| zone.iter().map(move |to| (*from, *to))) {
                let mut volumes = directory.of_kind(GroupKind::Volume);
                if percent(from) > percent(to) + 10
                    && volumes.any(|(_, it)| it.is_held_by(from) && !it.is_held_by(to))
                {
                    let detail =
                        format!("members {from} and {to} are at {} and {} %", percent(from), percent(to));
                    self.base.env.checks.fail("EvenDisks", detail);
                }
            }
        }
    }

    pub(super) fn check_result(&mut self) {
        let directory = self.directory();
        let zones = by_zone(&directory, &self.undrained());
        let checks = &mut self.base.env.checks;
        for (name, entry) in directory.iter().filter(|(_, entry)| !directory.is_pinned(entry.id)) {
            let mut spread = Vec::from_iter(by_zone(&directory, &entry.replicas).iter().map(Vec::len));
            spread.sort_unstable();
            let best = best_spread(&zones, directory.replicas_for(&entry.settings));
            if spread != best || !entry.is_settled() {
                checks.fail(
                    "BestSpread",
                    format!("{name} has {spread:?}, not {best:?}, of {zones:?}: {entry:?}"),
                );
            }
        }
        let load = |member: &u64| {
            directory.of_kind(GroupKind::Volume).filter(|(_, it)| it.is_held_by(*member)).count()
        };
        for zone in &zones {
            let loads = Vec::from_iter(zone.iter().map(load));
            if loads.iter().any(|load| loads.iter().any(|other| load + 1 < *other)) {
                checks.fail("BestSpread", format!("the members {zone:?} have {loads:?} volumes"));
            }
        }
        for kind in GroupKind::ALL {
            let planned = placement::plan(&self.state.meta().members, &directory, kind, |_| false);
            if !planned.is_empty() {
                checks.fail("Liveness", format!("a new leader plans {planned:?}"));
            }
        }
    }
}

/// Groups members by their zones. A member without a zone is alone.
fn by_zone(directory: &Directory, members: &[u64]) -> Vec<Vec<u64>> {
    let mut zones = BTreeMap::<_, Vec<u64>>::new();
    members.iter().for_each(|id| zones.entry(directory.zone_of(*id).ok_or(*id)).or_default().push(*id));
    zones.into_values().collect()
}

/// Deals replicas to the zones in turn, and returns how many each zone with any has, in ascending order.
fn best_spread(zones: &[Vec<u64>], replicas: usize) -> Vec<usize> {
    let turns = (0..replicas).flat_map(|turn| (0..zones.len()).filter(move |at| zones[*at].len() > turn));
    let mut counts = vec![0; zones.len()];
    turns.take(replicas).for_each(|at| counts[at] += 1);
    counts.retain(|count| *count > 0);
    counts.sort_unstable();
    counts
}
