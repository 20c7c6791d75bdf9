//! Which map of slots each program has read last.
//!
//! A cluster client sends `KEYS`, `SCAN`, `DBSIZE` and `FLUSHALL` to the masters in its map. No request names
//! that map, and a node cannot answer rightly for two maps at once: under one it must cover a shard that
//! another node covers under the other. So a node refuses a client whose map it knows to be outdated.
//!
//! The client has read its map on another connection, perhaps at a member that has restarted since. So all
//! members share this table, by *program*: an IP address together with the name of a library.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Beyond this, the program is forgotten that has not read a map for longest.
const MAX_PROGRAMS: usize = 16_384;

/// Identifies a map by its ranges and their masters.
pub type MapId = u64;

/// Stands for a map that never counts as current, such as that of a client that has followed a redirection.
pub(crate) const PATCHED: MapId = 0;

#[derive(Debug, Default)]
pub struct Readers {
    /// Each map with its key in `by_age`.
    maps: BTreeMap<u64, (MapId, u64)>,
    by_age: BTreeMap<u64, u64>,
}

impl Readers {
    pub fn get(&self, program: u64) -> Option<MapId> {
        self.maps.get(&program).map(|(map, _)| *map)
    }

    pub fn set(&mut self, program: u64, map: MapId) {
        let age = self.by_age.last_key_value().map_or(0, |(age, _)| age + 1);
        if let Some((_, old_age)) = self.maps.insert(program, (map, age)) {
            self.by_age.remove(&old_age);
        }
        self.by_age.insert(age, program);
        if self.maps.len() > MAX_PROGRAMS
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.maps.remove(&oldest);
        }
    }

    /// Takes over what another member knows. If the two differ, one of them has missed a message, and the
    /// program must read the map again.
    pub fn merge(&mut self, program: u64, map: MapId) {
        self.set(program, if self.get(program).is_none_or(|own| own == map) { map } else { PATCHED });
    }

    pub fn all(&self) -> Vec<(u64, MapId)> {
        self.by_age.values().filter_map(|program| Some((*program, self.get(*program)?))).collect()
    }
}
