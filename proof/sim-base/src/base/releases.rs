//! The releases that nodes run while a cluster is upgraded.
//!
//! With the fault class `mixed`, a node may run a different release after a restart. It runs either the
//! current release, or the oldest release that is compatible with the current one. A leader raises the
//! cluster's level, step by step, once every node runs the current release. From then on no node is
//! downgraded.

use std::collections::BTreeMap;

use quorate_protocol::{Levels, Random, level};

use crate::faults::Fault;

const OLD: Levels = Levels::UNSAID;
const NEW: Levels = Levels::OWN;

/// The range of cluster levels that each node supports. Only nodes that have started and are not lost are
/// listed.
#[derive(Debug)]
pub struct Releases {
    random: Random,
    levels: BTreeMap<usize, Levels>,
    /// True once a leader has proposed to raise the cluster's level.
    is_raising: bool,
}

impl Releases {
    pub fn new(random: Random) -> Self {
        Releases { random, levels: BTreeMap::new(), is_raising: false }
    }

    /// Chooses the release with which a node starts. If the node ran another release before, returns the
    /// counter to increment: upgrade or downgrade.
    pub fn start(&mut self, place: usize) -> Option<Fault> {
        let chosen = if self.is_raising || self.random.percent(60) { NEW } else { OLD };
        match self.levels.insert(place, chosen) {
            Some(before) if before.max < chosen.max => Some(Fault::Upgrade),
            Some(before) if before.max > chosen.max => Some(Fault::Downgrade),
            _ => None,
        }
    }

    /// Forgets a node that will never start again.
    pub fn forget(&mut self, place: usize) {
        self.levels.remove(&place);
    }

    /// Returns the highest cluster level that a node supports.
    pub fn max_level(&self, place: usize) -> u32 {
        self.levels.get(&place).map_or(NEW.max, |levels| levels.max)
    }

    /// Returns the level to which a leader should raise the cluster now, if any. If `is_asking` is false, the
    /// levels that the nodes support are ignored; only a planted bug does that.
    pub fn raise(&mut self, level: u32, is_asking: bool) -> Option<u32> {
        let next = match is_asking {
            true => level::next(level, self.levels.values().copied().chain([NEW]).map(Some)),
            false => Some(level + 1).filter(|next| NEW.have(*next)),
        };
        self.is_raising |= next.is_some();
        next
    }
}
