//! Which maps of slots each program has read.
//!
//! A cluster client sends `KEYS`, `SCAN` and `DBSIZE` to the masters in its map. No request names that map,
//! and a node cannot answer rightly for two maps at once: under one it must cover a shard that another node
//! covers under the other. So a node refuses a client whose map may be outdated.
//!
//! The client has read its map on another connection, perhaps at a member that has restarted since. So all
//! members share and store this table, by *program*: an IP address together with the name of a library.
//!
//! A program may have several processes, which look alike. Once it has read maps with different masters, any
//! of its connections may belong to a process with an older one. The first master of each map is that map's
//! *guard*, which every such process asks. A guard admits a connection only after it has refused the program,
//! and the program has then read the current map.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Beyond this, the program that has not read a map for longest is merged into [`EVICTED`].
const MAX_PROGRAMS: usize = 16_384;

/// Stands for all programs that the table does not list, once it has been full.
const EVICTED: u64 = 0;

/// For how long after a refusal the request may be repeated on a new connection. redis-py closes the
/// connections to the node from which it reads its map.
const PASS_MS: u64 = 2_000;

/// Identifies a map by its ranges and their masters.
pub type MapId = u64;

/// Stands for a map that never counts as current, such as that of a client that has followed a redirection.
pub(crate) const PATCHED: MapId = 0;

/// Stands for several sets of masters.
pub(crate) const MIXED: u64 = 0;

/// Describes one map, or all that a program has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The last map.
    pub map: MapId,
    /// A hash of the masters' addresses.
    pub masters: u64,
    /// A bit for each guard, which its address selects.
    pub guards: u64,
}

impl Reading {
    fn after(self, earlier: Option<Reading>) -> Reading {
        let Some(earlier) = earlier else { return self };
        let masters = if self.masters == earlier.masters { self.masters } else { MIXED };
        Reading { masters, guards: self.guards | earlier.guards, ..self }
    }
}

/// What a connection has shown since the map last changed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Proof {
    #[default]
    None,
    /// It was refused when its program had read so many maps.
    Refused(u64),
    Current,
}

#[derive(Debug, Default)]
struct Program {
    reading: Reading,
    /// The key in `by_age`.
    age: u64,
    reads: u64,
    /// The recent refusals at this node that no read has followed, and those that one has.
    refusals: u32,
    passes: u32,
    refused_ms: u64,
}

#[derive(Debug, Default)]
pub struct Readers {
    programs: BTreeMap<u64, Program>,
    by_age: BTreeMap<u64, u64>,
    has_changed: bool,
}

impl Readers {
    pub(crate) fn get(&self, program: u64) -> Option<Reading> {
        self.programs.get(&program).or_else(|| self.programs.get(&EVICTED)).map(|it| it.reading)
    }

    /// Notes that a program has just read a map, or has followed a redirection.
    pub fn record(&mut self, program: u64, reading: Reading) {
        let entry = self.set(program, reading.after(self.get(program)));
        if reading.map != PATCHED {
            entry.reads += 1;
            entry.passes = entry.passes.saturating_add(entry.refusals.min(1));
            entry.refusals = entry.refusals.saturating_sub(1);
        }
        self.evict();
    }

    /// Takes over what another member knows. If the two differ, one of them has missed a message, and the
    /// program must read the map again.
    pub fn merge(&mut self, program: u64, reading: Reading) {
        self.combine(program, reading);
        self.evict();
    }

    /// Assumes that all programs with the IP address of this one have only the `current` map.
    pub fn forget(&mut self, program: u64, current: Reading) {
        let libraries = u64::from(u32::MAX);
        let neighbors = self.programs.range(program & !libraries..=program | libraries);
        for program in Vec::from_iter(neighbors.map(|(program, _)| *program).chain([program])) {
            self.set(program, current);
        }
        self.evict();
    }

    pub fn all(&self) -> Vec<(u64, Reading)> {
        self.by_age.values().filter_map(|program| Some((*program, self.get(*program)?))).collect()
    }

    /// Returns true if [`all`](Self::all) has other readings than at the last call.
    pub fn take_change(&mut self) -> bool {
        core::mem::take(&mut self.has_changed)
    }

    /// Returns true if a connection's process has the `current` map. `guard` is the bit of this node.
    pub(crate) fn admit(
        &mut self,
        program: u64,
        current: MapId,
        guard: u64,
        proof: &mut Proof,
        now_ms: u64,
    ) -> bool {
        let Some(reading) = self.get(program) else { return true };
        if reading.map != current || reading.masters != MIXED || reading.guards & guard == 0 {
            return reading.map == current;
        }
        let Some(entry) = self.programs.get_mut(&program) else { return false };
        let has_pass = entry.passes > 0 && now_ms < entry.refused_ms + PASS_MS;
        entry.passes = entry.passes.saturating_sub(1);
        if has_pass || matches!(*proof, Proof::Refused(reads) if reads < entry.reads) {
            *proof = Proof::Current;
        }
        *proof == Proof::Current
    }

    pub(crate) fn refuse(&mut self, program: u64, now_ms: u64) -> Proof {
        let Some(entry) = self.programs.get_mut(&program) else { return Proof::Refused(0) };
        if now_ms >= core::mem::replace(&mut entry.refused_ms, now_ms) + PASS_MS {
            entry.refusals = 0;
            entry.passes = 0;
        }
        entry.refusals = entry.refusals.saturating_add(1);
        Proof::Refused(entry.reads)
    }

    fn combine(&mut self, program: u64, reading: Reading) {
        let own = self.programs.get(&program).map(|it| it.reading);
        let map = if own.is_none_or(|own| own.map == reading.map) { reading.map } else { PATCHED };
        self.set(program, Reading { map, ..reading }.after(own));
    }

    fn set(&mut self, program: u64, reading: Reading) -> &mut Program {
        let age = self.by_age.last_key_value().map_or(0, |(age, _)| *age) + 1;
        let entry = self.programs.entry(program).or_default();
        self.by_age.remove(&core::mem::replace(&mut entry.age, age));
        self.by_age.insert(age, program);
        self.has_changed |= core::mem::replace(&mut entry.reading, reading) != reading;
        entry
    }

    fn evict(&mut self) {
        while self.programs.len() > MAX_PROGRAMS
            && let Some((_, program)) = self.by_age.pop_first()
            && let Some(oldest) = self.programs.remove(&program)
        {
            self.combine(EVICTED, oldest.reading);
        }
    }
}
