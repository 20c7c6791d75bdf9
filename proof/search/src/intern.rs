//! Interning: values are represented by small numbers.
//!
//! The state of a world is composed of parts (nodes, messages, sets of messages), and there are far fewer
//! distinct parts than combinations of them. Each distinct part is stored once and gets a number. So a state
//! is a handful of numbers, and equal states have equal numbers.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash};

use crate::search::Mixer;

/// Gives each distinct key a number, and stores one value under that number. The map is never iterated, so
/// its order cannot affect the search.
#[derive(Debug)]
pub(crate) struct Interner<K, V> {
    numbers: HashMap<K, u32, BuildHasherDefault<Mixer>>,
    values: Vec<V>,
}

impl<K: Eq + Hash, V> Interner<K, V> {
    pub fn new() -> Self {
        Interner { numbers: HashMap::default(), values: Vec::new() }
    }

    /// Returns the number assigned to a key. If the key is new, assigns a number and stores the result of
    /// `value`.
    pub fn number(&mut self, key: K, value: impl FnOnce() -> V) -> u32 {
        let next = u32::try_from(self.values.len()).expect("fewer parts than 2^32");
        let number = *self.numbers.entry(key).or_insert(next);
        if number == next {
            self.values.push(value());
        }
        number
    }

    /// Returns the number assigned to `key`, or `None` if the key has not been interned.
    pub fn find(&self, key: &K) -> Option<u32> {
        self.numbers.get(key).copied()
    }

    pub fn get(&self, number: u32) -> &V {
        &self.values[number as usize]
    }
}
