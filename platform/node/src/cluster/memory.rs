//! Who holds this member's memory, for its status and metrics.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_budget::Usage;
use quorate_group::cluster::report::MemoryUsage;

use super::Cluster;
use crate::node::process;

const MAX_HOLDERS: usize = 10;

impl Cluster {
    /// Returns the groups that hold most memory, such as `bucket photos`, with their bytes.
    pub fn memory_holders(&self) -> Vec<(String, u64)> {
        let replicas = self.replicas();
        let mut held =
            BTreeMap::from_iter(replicas.iter().map(|it| (it.id, it.index.bytes() + it.unsaved.bytes())));
        for (group, bytes) in self.services().iter().flat_map(|service| service.memory_of_groups()) {
            *held.entry(group).or_default() += bytes;
        }
        let mut held = Vec::from_iter(held.into_iter().filter(|(_, bytes)| *bytes > 0));
        held.sort_by_key(|(_, bytes)| Reverse(*bytes));
        held.into_iter()
            .take(MAX_HOLDERS)
            .map(|(group, bytes)| (self.node.groups.name_of(group), bytes))
            .collect()
    }

    pub(super) fn memory_usage(&self) -> Vec<MemoryUsage> {
        let usage =
            |name: &str, used_bytes, limit_bytes| MemoryUsage { name: name.into(), used_bytes, limit_bytes };
        let of_budget = |(name, it): (_, Usage)| usage(name, it.used as u64, it.limit.max(1) as u64);
        let (resident_bytes, _) = process::resident_bytes_and_cpu_ms();
        let mut all = vec![usage("resident_bytes", resident_bytes, self.node.config.memory_limit().0)];
        all.extend(self.node.memory_budgets().into_iter().map(of_budget));
        all.extend(self.node.descriptors.of_services().into_iter().map(of_budget));
        all.extend(self.memory_holders().iter().map(|(name, bytes)| usage(name, *bytes, 0)));
        all
    }
}
