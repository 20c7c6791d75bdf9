//! The one function that weighs counts, sizes and loads. Separate balancers would undo each other's moves.
//!
//! | term | the sum of the squares of |
//! |---|---|
//! | count | each member's replicas of each kind; for caches, the part of its memory that they take |
//! | shards | each member's replicas of each sharded cache |
//! | bytes | each disk's distance from a band around the mean fill, times its capacity |
//! | total, leading | each member's distance from a band around the mean load |
//!
//! Within the bands only counts matter, and outside them counts soon yield. A step must gain twice as much in
//! some terms as it loses in the others, so that noise does not make the opposite step worthwhile. Only a
//! step that chooses the leaders may count a gain in load: see [`Cost::without_load_gains`].
//!
//! Leading has a term of its own, since a leader also does work that cannot be attributed to a group, such as
//! serving the connections of clients.

use quorate_kv::GroupKind;

use super::{LEADING, Model, Step, TOTAL};
use crate::GroupId;

/// Half the width of the band, in percentage points.
const FILL_BAND: f64 = 2.0;

/// Half the width of the band is this part of the mean load, but at least [`MIN_LOAD_BAND`].
const LOAD_BAND: f64 = 0.1;

/// Half a percent of a core.
const MIN_LOAD_BAND: f64 = 5_000.0;

/// For a replica of the mean size, a quarter of a point outside the band weighs as much as a difference in
/// counts of a member's whole share.
const BYTES_WEIGHT: f64 = 4.0;
const SHARDS_WEIGHT: f64 = 100.0;
const LOAD_WEIGHTS: [f64; 2] = [100.0, 400.0];

/// Smaller changes are rounding errors.
const EPSILON: f64 = 1e-6;

/// What a step adds to each term.
#[derive(Clone, Copy, Default)]
pub(super) struct Cost {
    count: f64,
    pub shards: f64,
    pub bytes: f64,
    pub loads: [f64; 2],
}

impl Cost {
    fn terms(self) -> impl Iterator<Item = f64> {
        [self.count, self.shards, self.bytes].into_iter().chain(self.loads)
    }

    pub fn sum(self) -> f64 {
        self.terms().sum()
    }

    /// Keeps only the losses in the terms of load. A move for counts or bytes can change the leaders that
    /// follow from the placement, so its gain in load may not occur, and the opposite move may promise one.
    pub fn without_load_gains(self) -> Cost {
        Cost { loads: self.loads.map(|term| term.max(0.0)), ..self }
    }

    pub fn is_worthwhile(self) -> bool {
        self.terms().map(|term| term.max(2.0 * term)).sum::<f64>() < -EPSILON
    }
}

/// Returns how the square of the distance from the band `-band..band` changes.
fn growth(before: f64, after: f64, band: f64) -> f64 {
    let [before, after] = [before, after].map(|value| (value.abs() - band).max(0.0));
    after * after - before * before
}

impl Model<'_> {
    pub(super) fn cost(&self, step: Step) -> Cost {
        let group = &self.groups[step.group];
        let [from_disk, to_disk] = [step.from, step.to].map(|node| node.map(|it| self.disk(group.kind, it)));
        let mut cost = Cost::default();
        for (node, sign) in step.ends() {
            cost.count += self.count_cost(group.kind, node, sign * group.weight);
            if from_disk != to_disk {
                cost.bytes += self.bytes_cost(group.kind, node, sign * group.bytes as f64);
            }
            if let Some(cache) = group.cache {
                let shards = self.shards.get(&(cache, node)).copied().unwrap_or(0.0);
                cost.shards += SHARDS_WEIGHT * growth(shards, shards + sign, 0.0);
            }
        }
        if group.load.leader > 0.0 {
            cost.loads = [TOTAL, LEADING].map(|which| self.load_cost(step, which));
        }
        cost
    }

    /// Returns a member's capacity for the weights of a kind, relative to the mean.
    pub(super) fn capacity(&self, kind: GroupKind, node: usize) -> f64 {
        if kind.is_in_memory() { self.nodes[node].memory } else { 1.0 }
    }

    pub(super) fn count_cost(&self, kind: GroupKind, node: usize, weight: f64) -> f64 {
        let before = self.nodes[node].weights[kind as usize];
        let share = self.capacity(kind, node) * self.means.weights[kind as usize].max(1.0);
        weight * (2.0 * before + weight) / share
    }

    pub(super) fn bytes_cost(&self, kind: GroupKind, node: usize, bytes: f64) -> f64 {
        let disk = &self.disks[self.disk(kind, node)];
        let replicas_per_point = disk.capacity_bytes / 100.0 / self.means.replica_bytes;
        let mean = self.means.fill;
        BYTES_WEIGHT
            * replicas_per_point
            * growth(disk.fill_with(0.0) - mean, disk.fill_with(bytes) - mean, FILL_BAND)
    }

    fn load_cost(&self, step: Step, which: usize) -> f64 {
        let mean = self.means.loads[which];
        let scale = mean.max(MIN_LOAD_BAND);
        let of_node = |node: usize| {
            let before = self.nodes[node].loads[which] - mean;
            growth(before, before + self.added_load(step, node, which), MIN_LOAD_BAND.max(LOAD_BAND * mean))
        };
        LOAD_WEIGHTS[which] * self.affected(step).map(of_node).sum::<f64>() / (scale * scale)
    }

    /// Ranks the members for a replica that must move; the lowest is the best. Disks without headroom come
    /// last.
    pub fn rank(&self, id: GroupId, member: u64) -> i64 {
        const RANGE: i64 = 1 << 60;
        let Some((group, node)) = self.group(id).zip(self.node(member)) else { return i64::MAX };
        let cost = self.cost(Step { group, from: None, to: Some(node), leader: None }).sum();
        let group = &self.groups[group];
        let has_headroom = self.disks[self.disk(group.kind, node)].has_headroom(group.bytes);
        ((cost / EPSILON) as i64).clamp(-RANGE, RANGE) + if has_headroom { 0 } else { 4 * RANGE }
    }
}
