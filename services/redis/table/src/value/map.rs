//! Hashes and sets. A set is a hash whose values are empty.
//!
//! Packed ones are in the order of insertion, except that sets of integers are sorted. Large ones are sorted
//! by the seeded hash of the name, which is also the cursor of a scan.

use super::{PACKED_ENTRIES, PACKED_ENTRY_BYTES};
use crate::Sequence;
use crate::hashing::Seed;
use crate::items::{Item, Items, Run, clamp};
use crate::record::{Body, MIXED, Record};
use crate::tree::Tree;

const PACKED_INTEGERS: usize = 512;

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
        self.tree.search(self.seed.cursor(name), name).1.map(|item| item.data)
    }

    pub fn set(&mut self, name: &[u8], data: &[u8]) {
        self.tree.set(Item { order: self.seed.cursor(name), name, data });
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

    fn get(self, name: &[u8]) -> Option<&'a [u8]> {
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

/// A read-only view of a hash. Pairs are a field and its value.
#[derive(Clone, Copy, Debug)]
pub struct Hash<'a>(pub(crate) Map<'a>);

impl<'a> Hash<'a> {
    pub fn len(self) -> usize {
        self.0.items().len()
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn get(self, field: &[u8]) -> Option<&'a [u8]> {
        self.0.get(field)
    }

    pub fn nth(self, index: usize) -> Option<(&'a [u8], &'a [u8])> {
        self.0.items().get(index).map(|item| (item.name, item.data))
    }

    pub fn iter(self) -> impl Sequence<Item = (&'a [u8], &'a [u8])> {
        self.0.items().starting_at(0).map(|item| (item.name, item.data))
    }

    /// Like [`Table::scan`](crate::Table::scan), but a packed value is visited whole at any cursor.
    pub fn scan(self, cursor: u64, count: usize, visit: &mut dyn FnMut(&'a [u8], &'a [u8])) -> u64 {
        self.0.scan(cursor, count, visit)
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

    /// Like [`Hash::scan`].
    pub fn scan(self, cursor: u64, count: usize, visit: &mut dyn FnMut(&'a [u8])) -> u64 {
        self.map.scan(cursor, count, &mut |member, _| visit(member))
    }
}

pub(super) fn set(record: &mut Record, name: &[u8], data: &[u8], seed: Seed) {
    if let Some(Body::Map(map)) = record.body_mut() {
        return map.set(name, data);
    }
    let run = record.run();
    let at = run.take_while(|item| item.name != name).count();
    if at < PACKED_ENTRIES && name.len().max(data.len()) <= PACKED_ENTRY_BYTES {
        return record.splice_run(clamp(at, 1, run.len), Some(Item { order: 0, name, data }));
    }
    let mut map = LargeMap::new(seed);
    run.for_each(|item| map.set(item.name, item.data));
    map.set(name, data);
    record.unpack(Body::Map(map));
}

pub(super) fn add_member(record: &mut Record, member: &[u8], seed: Seed) {
    if record.is_packed() && !record.has(MIXED) && is_integer(member) {
        let run = record.run();
        let next = run.enumerate().find(|(_, item)| !is_less(item.name, member));
        if next.is_some_and(|(_, item)| item.name == member) {
            return;
        }
        if run.len < PACKED_INTEGERS {
            let at = next.map_or(run.len, |(at, _)| at);
            return record.splice_run(at..at, Some(Item::named(member)));
        }
    }
    record.set(MIXED, true);
    set(record, member, &[], seed);
}

pub(super) fn remove(record: &mut Record, name: &[u8]) {
    if let Some(Body::Map(map)) = record.body_mut() {
        map.remove(name);
    } else if let Some(at) = record.run().position(|item| item.name == name) {
        record.splice_run(at..at + 1, None);
    }
}

/// Returns whether these bytes are the shortest decimal form of an `i64`.
fn is_integer(bytes: &[u8]) -> bool {
    matches!(bytes, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..])
        && str::from_utf8(bytes).is_ok_and(|text| text.parse::<i64>().is_ok())
}

/// Returns whether `a < b`, without parsing them. Both must be decimal texts that pass `is_integer`.
fn is_less(a: &[u8], b: &[u8]) -> bool {
    match (a[0] == b'-', b[0] == b'-') {
        (false, false) => (a.len(), a) < (b.len(), b),
        (true, true) => (a.len(), a) > (b.len(), b),
        (a_is_negative, _) => a_is_negative,
    }
}
