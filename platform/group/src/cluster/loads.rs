//! The recent load of each group, in microseconds of processor time per second.
//!
//! A load is kept by role and not by member, so it stays valid when the group moves. It is the median of the
//! last samples. Unlike a mean, that ignores a burst, and the one sample that spans a change of the leader.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::space::Space;
use crate::GroupId;

const SAMPLES: usize = 5;

/// A group is *busy* if its leader takes a thousandth of a core.
const MIN_LOAD: f64 = 1_000.0;

#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    pub leader: f64,
    pub follower: f64,
}

#[derive(Debug, Default)]
struct History {
    /// The newest comes first.
    samples: [Load; SAMPLES],
    busiest: u64,
}

#[derive(Debug, Default)]
pub struct Loads(BTreeMap<GroupId, History>);

impl Loads {
    /// Takes a sample. A group's busiest replica is taken for its leader.
    pub fn record(&mut self, space: &Space) {
        let mut reported = BTreeMap::<GroupId, Vec<(u64, u64)>>::new();
        for (member, measured) in &space.usage {
            for (id, load) in &measured.usage.load {
                reported.entry(*id).or_default().push((*load, *member));
            }
        }
        for history in self.0.values_mut() {
            history.samples.rotate_right(1);
            history.samples[0] = Load::default();
        }
        for (id, mut replicas) in reported {
            replicas.sort_unstable();
            let Some((leader, busiest)) = replicas.pop() else { continue };
            let follower = replicas.iter().map(|(load, _)| *load as f64 / replicas.len() as f64).sum();
            let history = self.0.entry(id).or_default();
            history.samples[0] = Load { leader: leader as f64, follower };
            history.busiest = busiest;
        }
        self.0.retain(|_, history| history.samples.iter().any(|sample| sample.leader >= MIN_LOAD));
    }

    /// Returns true if any recent sample has found the group busy.
    pub fn has(&self, id: GroupId) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns each busy group with its load and its busiest member.
    pub fn busy(&self) -> impl Iterator<Item = (GroupId, Load, u64)> {
        self.0.iter().filter_map(|(id, History { samples, busiest })| {
            let load = Load {
                leader: median(samples.map(|it| it.leader)),
                follower: median(samples.map(|it| it.follower)),
            };
            (load.leader >= MIN_LOAD).then_some((*id, load, *busiest))
        })
    }
}

fn median(mut samples: [f64; SAMPLES]) -> f64 {
    samples.sort_unstable_by(f64::total_cmp);
    samples[SAMPLES / 2]
}
