//! Which maps of slots each program has read.
//!
//! A cluster client sends `KEYS`, `SCAN` and `DBSIZE` to the masters in its map. No request names that map,
//! and a node cannot answer rightly for two maps at once: under one it must cover a shard that another node
//! covers under the other. So a node refuses a client whose map may be outdated.
//!
//! The client has read its map on another connection, perhaps at a member that has restarted since. So all
//! members share and store this table, by *program*: an IP address together with the name of a library.
//!
//! A program may have several processes, which look alike. A connection is *told* when it is refused, or
//! reads the map itself; its process then takes a new map. So a node admits a connection if its program has
//! read the current map and no other, either ever or since that connection was told.
//!
//! A retry on a new connection is refused again, because it looks like the first request of another process.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Beyond this, the program that has not read a map for longest is merged into [`EVICTED`].
const MAX_PROGRAMS: usize = 16_384;

/// Stands for all programs that the table does not list, once it has been full.
const EVICTED: u64 = 0;

/// Identifies a map by its ranges and their masters.
pub type MapId = u64;

/// Stands for a map that never counts as current, such as that of a client that has followed a redirection.
pub(crate) const PATCHED: MapId = 0;

/// The number of changes that this member's table has had.
pub(crate) type Tick = u64;

/// What members tell each other about a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The last map.
    pub map: MapId,
    /// The program has read other maps before.
    pub is_mixed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Program {
    map: MapId,
    /// When it has last read `map`. This is its key in `by_age`.
    read_at: Tick,
    /// When it may last have read another map.
    other_at: Option<Tick>,
}

impl Program {
    fn reading(self) -> Reading {
        Reading { map: self.map, is_mixed: self.other_at.is_some() }
    }
}

#[derive(Debug, Default)]
pub struct Readers {
    programs: BTreeMap<u64, Program>,
    by_age: BTreeMap<Tick, u64>,
    now: Tick,
    has_changed: bool,
}

impl Readers {
    pub(crate) fn now(&self) -> Tick {
        self.now
    }

    pub(crate) fn last_map(&self, program: u64) -> Option<MapId> {
        self.get(program).map(|it| it.map)
    }

    /// Notes that a program has just read a map, or has followed a redirection.
    pub fn record(&mut self, program: u64, map: MapId) {
        let other_at =
            self.get(program).and_then(|it| if it.map == map { it.other_at } else { Some(it.read_at) });
        self.set(program, map, other_at);
        self.evict();
    }

    /// Takes over what another member knows. If the two differ, one of them has missed a message, and the
    /// program must read the map again.
    pub fn merge(&mut self, program: u64, reading: Reading) {
        self.combine(program, reading);
        self.evict();
    }

    /// Assumes that all programs with the IP address of this one have only the `current` map.
    pub fn forget(&mut self, program: u64, current: MapId) {
        let libraries = u64::from(u32::MAX);
        let neighbors = self.programs.range(program & !libraries..=program | libraries);
        for program in Vec::from_iter(neighbors.map(|(program, _)| *program).chain([program])) {
            self.set(program, current, None);
        }
        self.evict();
    }

    pub fn all(&self) -> Vec<(u64, Reading)> {
        self.by_age.values().filter_map(|program| Some((*program, self.get(*program)?.reading()))).collect()
    }

    /// Returns true if [`all`](Self::all) has other readings than at the last call.
    pub fn take_change(&mut self) -> bool {
        core::mem::take(&mut self.has_changed)
    }

    /// Returns true if the process of a connection has the `current` map, or none.
    pub(crate) fn is_current(&self, program: u64, current: MapId, told_at: Option<Tick>) -> bool {
        let Some(Program { map, read_at, other_at }) = self.get(program) else { return true };
        map == current
            && other_at.is_none_or(|other_at| told_at.is_some_and(|at| (other_at..read_at).contains(&at)))
    }

    fn get(&self, program: u64) -> Option<Program> {
        self.programs.get(&program).or_else(|| self.programs.get(&EVICTED)).copied()
    }

    fn combine(&mut self, program: u64, reading: Reading) {
        let own = self.programs.get(&program).map_or(reading, |it| it.reading());
        let is_mixed = own.is_mixed || own != reading;
        let map = if own.map == reading.map { reading.map } else { PATCHED };
        self.set(program, map, is_mixed.then_some(self.now + 1));
    }

    fn set(&mut self, program: u64, map: MapId, other_at: Option<Tick>) {
        self.now += 1;
        let new = Program { map, read_at: self.now, other_at };
        let old = self.programs.insert(program, new);
        if let Some(old) = old {
            self.by_age.remove(&old.read_at);
        }
        self.by_age.insert(self.now, program);
        self.has_changed |= old.map(Program::reading) != Some(new.reading());
    }

    fn evict(&mut self) {
        while self.programs.len() > MAX_PROGRAMS
            && let Some((_, program)) = self.by_age.pop_first()
            && let Some(oldest) = self.programs.remove(&program)
        {
            self.combine(EVICTED, oldest.reading());
        }
    }
}
