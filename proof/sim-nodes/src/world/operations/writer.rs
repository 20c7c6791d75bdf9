//! Writes to every group at regular intervals (*rounds*), and remembers which writes were acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use quorate_group::{FIRST_GROUP, GroupId};

use super::writes::{has, propose};
use crate::world::cluster::Cluster;

#[derive(Default)]
pub struct Writer {
    rounds: u64,
    /// For each group, the numbers of the test writes that count as acknowledged, because some replica has
    /// applied them.
    acknowledged: BTreeMap<GroupId, Vec<u64>>,
    /// The groups that have acknowledged a write since this set was last cleared.
    pub served: BTreeSet<GroupId>,
}

fn any_has(cluster: &Cluster, group: GroupId, round: u64) -> bool {
    cluster.replicas(0, group).any(|(_, replica)| has(replica, round))
}

impl Writer {
    /// Records which groups have applied the previous test write, and proposes the next one to every group.
    pub fn round(&mut self, cluster: &mut Cluster) {
        let last = self.rounds;
        self.rounds += 1;
        let listed = cluster.base.env.directory.iter().map(|(_, entry)| entry.id);
        for group in Vec::from_iter(listed.chain([FIRST_GROUP])) {
            if any_has(cluster, group, last) {
                self.acknowledged.entry(group).or_default().push(last);
                self.served.insert(group);
            }
            propose(cluster, group, self.rounds);
        }
    }

    /// Forgets the writes to `group` that are on none of its running replicas. Rebuilding the group from
    /// these survivors cannot bring such writes back.
    pub fn keep_surviving(&mut self, cluster: &Cluster, group: GroupId) {
        self.acknowledged.entry(group).or_default().retain(|round| any_has(cluster, group, *round));
    }

    /// Returns an acknowledged write that one of these groups lacks. In each group, only the replica with the
    /// highest applied index is examined. If the group was rebuilt from survivors, that is the rebuilt
    /// replica. So other replicas that still have their old state cannot hide a loss.
    pub fn first_missing(&self, cluster: &Cluster, groups: &BTreeSet<GroupId>) -> Option<(GroupId, u64)> {
        groups.iter().find_map(|group| {
            let (_, newest) = cluster.replicas(0, *group).max_by_key(|(_, it)| it.meta().applied_index)?;
            let round = self.acknowledged.get(group)?.iter().find(|round| !has(newest, **round))?;
            Some((*group, *round))
        })
    }
}
