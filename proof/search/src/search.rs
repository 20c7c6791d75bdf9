//! Breadth-first search that visits each state once.
//!
//! A [`System`] defines the initial states, the successors of a state, and what must hold in each state. All
//! states that are reachable within the search's bounds are visited in the order of their distance from an
//! initial state. So a violation is reported with a shortest path that leads to it.
//!
//! # Memory
//!
//! Each state is stored once, and is numbered in the order of discovery. It is stored with the number of the
//! state from which it was discovered. The set of known states is a hash table of state numbers. With a state
//! of 28 bytes (see `world`) this takes about 45 bytes per state, so a hundred million states fit into 5 GB.
//! The actions that lead from state to state are not stored: to print a path, the successors of each state on
//! it are computed again.
//!
//! The table compares whole states, not only their hashes, so hash collisions do no harm.

use std::fmt::Display;
use std::hash::{Hash, Hasher};

/// A transition system.
pub trait System {
    type State: Clone + Eq + Hash;
    type Action: Clone;

    /// Returns the initial states.
    fn start(&mut self) -> Vec<Self::State>;

    /// Collects all successors of a state with the actions that lead to them, in a fixed order.
    fn successors(&mut self, state: &Self::State, found: &mut Vec<(Self::Action, Self::State)>);

    /// Describes the property that a state violates, if any.
    fn violation(&mut self, state: &Self::State) -> Option<String>;

    /// Describes a step for display. The text may have several lines.
    fn describe(&self, from: &Self::State, action: &Self::Action, to: &Self::State) -> String;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub states: usize,
    /// The search goes at most this many steps away from an initial state.
    pub depth: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    pub what: String,
    /// A shortest path to the violation, with a description of each step.
    pub steps: Vec<String>,
}

impl Display for Counterexample {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for step in &self.steps {
            writeln!(f, "{step}")?;
        }
        write!(f, "{}", self.what)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchReport {
    pub states: usize,
    /// The number of transitions explored, including those that led to a state already visited.
    pub steps: u64,
    /// The greatest distance of a visited state from an initial state, in steps.
    pub depth: usize,
    /// Whether all reachable states were visited.
    pub complete: bool,
    pub counterexample: Option<Counterexample>,
}

/// Visits all states within the bounds, but stops at the first that violates a property. `progress` receives
/// each depth and the number of states so far.
pub fn search<S: System>(
    system: &mut S,
    bounds: Bounds,
    mut progress: impl FnMut(usize, usize),
) -> SearchReport {
    let mut known = Visited::new();
    let mut outcome = SearchReport { states: 0, steps: 0, depth: 0, complete: true, counterexample: None };
    let mut found = Vec::new();
    let start = system.start();
    for state in start {
        if known.insert(state, NO_PARENT) && is_violated(system, &known, &mut outcome) {
            return outcome;
        }
    }
    let mut level = 0..known.states.len();
    while !level.is_empty() {
        progress(outcome.depth, known.states.len());
        if outcome.depth == bounds.depth {
            outcome.complete = false;
            break;
        }
        for at in level.clone() {
            let state = known.states[at].clone();
            system.successors(&state, &mut found);
            for (_, next) in found.drain(..) {
                outcome.steps += 1;
                if known.states.len() == bounds.states && !known.has(&next) {
                    outcome.complete = false;
                } else if known.states.len() < bounds.states
                    && known.insert(next, at as u32)
                    && is_violated(system, &known, &mut outcome)
                {
                    outcome.depth += 1;
                    return outcome;
                }
            }
        }
        level = level.end..known.states.len();
        outcome.depth += usize::from(!level.is_empty());
    }
    outcome.states = known.states.len();
    outcome
}

/// Checks the state that was added to `known` last. If it violates a property, stores the path to it in
/// `outcome` and returns true.
fn is_violated<S: System>(system: &mut S, known: &Visited<S::State>, outcome: &mut SearchReport) -> bool {
    let last = known.states.len() - 1;
    let Some(what) = system.violation(&known.states[last]) else { return false };
    let mut path = vec![last];
    while let Some(&at) = path.last()
        && known.parents[at] != NO_PARENT
    {
        path.push(known.parents[at] as usize);
    }
    path.reverse();
    let mut found = Vec::new();
    let mut steps = Vec::new();
    for pair in path.windows(2) {
        let (from, to) = (&known.states[pair[0]], &known.states[pair[1]]);
        system.successors(from, &mut found);
        let (action, _) = found.drain(..).find(|(_, next)| next == to).expect("the step was found before");
        steps.push(system.describe(from, &action, to));
    }
    outcome.states = known.states.len();
    outcome.complete = false;
    outcome.counterexample = Some(Counterexample { what, steps });
    true
}

/// The placeholder for the parent of an initial state, which has none.
const NO_PARENT: u32 = u32::MAX;

/// The states found so far, numbered in the order of discovery. A hash table maps each state to its number.
struct Visited<T> {
    states: Vec<T>,
    parents: Vec<u32>,
    /// The hash table: open addressing with linear probing. Its length is a power of two, and at most two
    /// thirds are used. A slot holds the number of a state plus 1, or 0 if it is free.
    table: Vec<u32>,
}

impl<T: Eq + Hash> Visited<T> {
    fn new() -> Self {
        Visited { states: Vec::new(), parents: Vec::new(), table: vec![0; 1024] }
    }

    /// Returns the table slot that holds `state`, or else the free slot in which it belongs.
    fn slot(&self, state: &T) -> usize {
        let mask = self.table.len() - 1;
        let mut at = hash(state) as usize & mask;
        while self.table[at] != 0 && self.states[self.table[at] as usize - 1] != *state {
            at = (at + 1) & mask;
        }
        at
    }

    fn has(&self, state: &T) -> bool {
        self.table[self.slot(state)] != 0
    }

    /// Adds a state. Returns false if it was known.
    fn insert(&mut self, state: T, parent: u32) -> bool {
        let slot = self.slot(&state);
        if self.table[slot] != 0 {
            return false;
        }
        self.states.push(state);
        self.parents.push(parent);
        self.table[slot] = u32::try_from(self.states.len()).expect("fewer states than 2^32");
        if self.states.len() * 3 > self.table.len() * 2 {
            self.grow();
        }
        true
    }

    fn grow(&mut self) {
        let len = self.table.len() * 2;
        self.table = Vec::new();
        self.table.resize(len, 0);
        for number in 0..self.states.len() {
            let slot = self.slot(&self.states[number]);
            self.table[slot] = number as u32 + 1;
        }
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut mixer = Mixer::default();
    value.hash(&mut mixer);
    mixer.finish()
}

/// A fast hash for tables in which a collision only costs time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        bytes.chunks(8).for_each(|chunk| {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        });
    }

    fn write_u32(&mut self, word: u32) {
        self.write_u64(u64::from(word));
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        let z = (self.0 ^ (self.0 >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        z ^ (z >> 32)
    }
}
