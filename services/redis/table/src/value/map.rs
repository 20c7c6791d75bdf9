//! Sets, and what they share with hashes. A set is a hash whose values are empty.
//!
//! Packed ones are in the order of insertion, except that sets of integers are sorted. Large ones are sorted
//! by the seeded hash of the name, which is also the cursor of a scan.

use crate::Sequence;
use crate::hashing::Seed;
use crate::items::{Items, Run};
use crate::tree::Tree;

#[derive(Clone, Debug)]
pub(crate) struct LargeMap {
    pub tree: Tree,
    seed: Seed,
}

impl LargeMap {
    pub fn new(seed: Seed) -> Self {
        LargeMap { tree: Tree::default(), seed }
    }

    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.tree.get(self.seed.cursor(name), name).map(|item| item.data)
    }

    pub fn set(&mut self, name: &[u8], data: &[u8]) {
        self.replace(name, Some(data), &mut |_| {});
    }

    /// Sets or removes an entry, and calls `on_old` with its former data.
    pub fn replace(&mut self, name: &[u8], data: Option<&[u8]>, on_old: &mut dyn FnMut(&[u8])) {
        self.tree.replace(self.seed.cursor(name), name, data, on_old);
    }

    /// Estimates the size of the edits that rebuild the map.
    pub fn data_bytes(&self) -> usize {
        self.tree.bytes().saturating_sub(7 * self.tree.len())
    }

    pub fn remove(&mut self, name: &[u8]) {
        self.tree.remove(self.seed.cursor(name), name);
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Map<'a> {
    Packed(Run<'a>),
    Large(&'a LargeMap),
}

impl<'a> Map<'a> {
    pub fn items(self) -> Items<'a> {
        match self {
            Map::Packed(run) => Items::Packed(run),
            Map::Large(map) => map.tree.items(),
        }
    }

    pub fn get(self, name: &[u8]) -> Option<&'a [u8]> {
        match self {
            Map::Packed(mut run) => run.find(|item| item.name == name).map(|item| item.data),
            Map::Large(map) => map.get(name),
        }
    }

    pub fn scan(self, cursor: u64, count: usize, visit: &mut dyn FnMut(&'a [u8], &'a [u8])) -> u64 {
        let (start, count) = match self {
            Map::Packed(_) => (0, usize::MAX),
            Map::Large(map) => (map.tree.search(cursor, &[]).0, count.max(1)),
        };
        let mut last = cursor;
        for (visited, item) in self.items().starting_at(start).enumerate() {
            if visited >= count && item.order != last {
                return item.order;
            }
            last = item.order;
            visit(item.name, item.data);
        }
        0
    }
}

/// A read-only view of a set.
#[derive(Clone, Copy, Debug)]
pub struct Set<'a> {
    pub(crate) map: Map<'a>,
    pub(crate) integers: bool,
}

impl<'a> Set<'a> {
    pub fn len(self) -> usize {
        self.map.items().len()
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns whether the set is packed and has only ever had integers.
    pub fn is_intset(self) -> bool {
        self.integers
    }

    pub fn contains(self, member: &[u8]) -> bool {
        self.map.get(member).is_some()
    }

    pub fn nth(self, index: usize) -> Option<&'a [u8]> {
        self.map.items().get(index).map(|item| item.name)
    }

    pub fn iter(self) -> impl Sequence<Item = &'a [u8]> {
        self.map.items().starting_at(0).map(|item| item.name)
    }

    /// Like [`Hash::scan`](crate::Hash::scan).
    pub fn scan(self, cursor: u64, count: usize, visit: &mut dyn FnMut(&'a [u8])) -> u64 {
        self.map.scan(cursor, count, &mut |member, _| visit(member))
    }
}
