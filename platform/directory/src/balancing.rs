//! The operator's settings for the balancer, and the leaders that the balancer has chosen by their load.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_protocol::{Random, layout};

use crate::{Directory, DirectoryEntry, Error, Placement};

const DEFAULT_RATE_BYTES: u64 = 32 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Balancing {
    /// True if replicas move only for repair, drains and zones.
    pub is_off: bool,
    /// See [`rate_bytes`](Self::rate_bytes). 0 means the default.
    pub chosen_rate_bytes: u64,
    /// The member that should lead a group, by the group's id. A choice has no effect while that member lacks
    /// a complete replica. The leaders of all other groups follow from their placement.
    pub leaders: BTreeMap<u32, u64>,
}

impl Balancing {
    /// Returns the bytes per second that balancing may move to or from one member, on average.
    pub fn rate_bytes(&self) -> u64 {
        if self.chosen_rate_bytes == 0 { DEFAULT_RATE_BYTES } else { self.chosen_rate_bytes }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalancingChange {
    Switch {
        is_off: bool,
    },
    Rate(u64),
    /// Replaces all chosen leaders, and begins the moves that they need, as
    /// [`Place`](crate::DirectoryChange::Place) does.
    Leaders {
        leaders: BTreeMap<u32, u64>,
        placed: Vec<Placement>,
    },
}

layout!(struct Balancing { is_off, chosen_rate_bytes, leaders });
layout!(enum BalancingChange "balancing: unknown change" {
    1 => Switch { is_off },
    2 => Rate(bytes),
    3 => Leaders { leaders, placed },
});

impl Directory {
    pub fn balancing(&self) -> &Balancing {
        &self.balancing
    }

    /// Sets the balancer's part, when a stored directory is loaded.
    pub fn set_balancing(&mut self, balancing: Balancing) {
        self.balancing = balancing;
    }

    /// Returns the replicas of a cache that keep its data in memory, and so can lead at once. The result is
    /// empty if all do. They are chosen by rendezvous hashing, so a move changes at most one.
    pub fn cache_holders(&self, cache: &DirectoryEntry) -> Vec<u64> {
        let copies = self.cache_settings(cache.id).copies as usize;
        if !(1..cache.replicas.len()).contains(&copies) {
            return Vec::new();
        }
        let salt = Random::new(cache.id.into()).next_u64();
        let mut members = cache.replicas.clone();
        members.sort_by_key(|member| Random::new(member ^ salt).next_u64());
        members.truncate(copies);
        members
    }

    pub(crate) fn change_balancing(
        &mut self,
        change: &BalancingChange,
        members: &[u64],
    ) -> Result<(), Error> {
        match change {
            BalancingChange::Switch { is_off } => self.balancing.is_off = *is_off,
            BalancingChange::Rate(bytes) => self.balancing.chosen_rate_bytes = *bytes,
            BalancingChange::Leaders { leaders, placed } => {
                self.place(placed, members)?;
                self.balancing.leaders.clone_from(leaders);
            }
        }
        Ok(())
    }
}
