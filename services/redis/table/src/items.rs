//! Items, of which all collections are made, and reads of a sequence of them.
//!
//! A packed item is a varint (the length of the name, and a bit each for whether order and data follow), the
//! name, the order in 8 bytes, and the data after its length. This form exists only in memory.

use alloc::vec::Vec;
use core::ops::Range;

use crate::tree::Tree;
use crate::wire::{Wire, stored};

const HAS_ORDER: usize = 1;
const HAS_DATA: usize = 2;

/// One element of a collection. Where items are sorted, they are sorted by `order`, and then by `name`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Item<'a> {
    pub order: u64,
    pub name: &'a [u8],
    pub data: &'a [u8],
}

impl<'a> Item<'a> {
    pub fn named(name: &'a [u8]) -> Self {
        Item::ordered(0, name)
    }

    pub fn ordered(order: u64, name: &'a [u8]) -> Self {
        Item { order, name, data: &[] }
    }

    pub fn key(self) -> (u64, &'a [u8]) {
        (self.order, self.name)
    }

    pub fn pack(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.name.len() + self.data.len() + 20);
        let order = if self.order == 0 { 0 } else { HAS_ORDER };
        let data = if self.data.is_empty() { 0 } else { HAS_DATA };
        (self.name.len() << 2 | order | data).put(&mut out);
        out.extend_from_slice(self.name);
        if order != 0 {
            out.extend(self.order.to_le_bytes());
        }
        if data != 0 {
            self.data.put(&mut out);
        }
        out
    }
}

/// Packed items, one after the other.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Run<'a> {
    pub bytes: &'a [u8],
    pub len: usize,
}

impl Run<'_> {
    /// Returns the run without its first `count` items.
    pub fn after(mut self, count: usize) -> Self {
        if count >= self.len {
            return Run::default();
        }
        for _ in 0..count {
            self.next();
        }
        self
    }

    /// Converts a range of item indexes into the range of `bytes` that those items occupy.
    pub fn offsets(self, range: Range<usize>) -> Range<usize> {
        let from = self.after(range.start);
        self.bytes.len() - from.bytes.len()..self.bytes.len() - from.after(range.len()).bytes.len()
    }
}

impl<'a> Iterator for Run<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        self.len = self.len.checked_sub(1)?;
        let header: usize = stored(&mut self.bytes);
        let mut item = Item::named(self.bytes.split_off(..header >> 2)?);
        if header & HAS_ORDER != 0 {
            item.order = u64::from_le_bytes(*self.bytes.split_off(..8)?.first_chunk()?);
        }
        if header & HAS_DATA != 0 {
            item.data = stored(&mut self.bytes);
        }
        Some(item)
    }
}

/// A sequence in either representation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Items<'a> {
    Packed(Run<'a>),
    Tree(&'a Tree),
}

impl<'a> Items<'a> {
    pub fn len(self) -> usize {
        match self {
            Items::Packed(run) => run.len,
            Items::Tree(tree) => tree.len(),
        }
    }

    pub fn is_packed(self) -> bool {
        matches!(self, Items::Packed(_))
    }

    pub fn memory(self) -> usize {
        match self {
            Items::Packed(run) => run.bytes.len(),
            Items::Tree(tree) => tree.memory(),
        }
    }

    pub fn get(self, index: usize) -> Option<Item<'a>> {
        let (run, index) = self.run_at(index);
        run.after(index).next()
    }

    pub fn range(self, range: Range<usize>) -> Iter<'a> {
        let range = range.start..range.end.min(self.len());
        Iter { items: self, range, front: Run::default(), back: Vec::new() }
    }

    pub fn starting_at(self, index: usize) -> Iter<'a> {
        self.range(index..usize::MAX)
    }

    pub fn partition_point(self, is_before: &mut dyn FnMut(Item<'a>) -> bool) -> usize {
        let (skipped, run) = match self {
            Items::Packed(run) => (0, run),
            Items::Tree(tree) => tree.descend(|child| child.first().is_some_and(&mut *is_before)),
        };
        skipped + run.take_while(|item| is_before(*item)).count()
    }

    fn run_at(self, index: usize) -> (Run<'a>, usize) {
        match self {
            Items::Packed(run) => (run, index),
            Items::Tree(tree) => tree.leaf_at(index),
        }
    }
}

/// Returns `start..start + count`, clamped to `0..len`.
pub(crate) fn clamp(start: usize, count: usize, len: usize) -> Range<usize> {
    start.min(len)..start.saturating_add(count).min(len)
}

/// An iterator that knows its length and runs in both directions.
pub trait Sequence: DoubleEndedIterator + ExactSizeIterator {}

impl<T: DoubleEndedIterator + ExactSizeIterator> Sequence for T {}

pub(crate) struct Iter<'a> {
    items: Items<'a>,
    range: Range<usize>,
    front: Run<'a>,
    /// Decoded items for iterating from the back, since a packed `Run` can only be read forwards.
    back: Vec<Item<'a>>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = Item<'a>;

    fn next(&mut self) -> Option<Item<'a>> {
        let index = self.range.next()?;
        if self.front.len == 0 {
            let (run, index) = self.items.run_at(index);
            self.front = run.after(index);
        }
        self.front.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.range.size_hint()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let index = self.range.next_back()?;
        if self.back.is_empty() {
            let (run, index) = self.items.run_at(index);
            let earlier = index.min(self.range.len());
            self.back.reserve(earlier + 1);
            self.back.extend(run.after(index - earlier).take(earlier + 1));
        }
        self.back.pop()
    }
}

impl ExactSizeIterator for Iter<'_> {}
