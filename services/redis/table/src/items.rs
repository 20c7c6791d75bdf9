//! Items, of which all collections are made, and reads of a sequence of them.
//!
//! A packed item is a varint (the length of the name, and a bit each for whether order and data follow), the
//! name, the order in 8 bytes, and the data after its length. This form exists only in memory.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use crate::tree::Tree;
use crate::wire::{stored, varint_bytes, varint_len};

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

    fn header(self) -> usize {
        let order = if self.order == 0 { 0 } else { HAS_ORDER };
        let data = if self.data.is_empty() { 0 } else { HAS_DATA };
        self.name.len() << 2 | order | data
    }

    pub fn packed_len(self) -> usize {
        let order = if self.order == 0 { 0 } else { size_of::<u64>() };
        let data = if self.data.is_empty() { 0 } else { varint_len(self.data.len()) + self.data.len() };
        varint_len(self.header()) + self.name.len() + order + data
    }

    /// Writes the item to the beginning of `out`, which must have room for it.
    pub fn pack_into(self, mut out: &mut [u8]) {
        write_varint(self.header(), &mut out);
        write(self.name, &mut out);
        if self.order != 0 {
            write(&self.order.to_le_bytes(), &mut out);
        }
        if !self.data.is_empty() {
            write_varint(self.data.len(), &mut out);
            write(self.data, &mut out);
        }
    }

    pub fn pack(self) -> Vec<u8> {
        let mut out = vec![0; self.packed_len()];
        self.pack_into(&mut out);
        out
    }
}

#[inline]
fn write(bytes: &[u8], out: &mut &mut [u8]) {
    out.split_off_mut(..bytes.len()).expect("there is room for the item").copy_from_slice(bytes);
}

#[inline]
fn write_varint(number: usize, out: &mut &mut [u8]) {
    varint_bytes(number as u64, |byte| write(&[byte], out));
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

    #[inline(always)]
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
            Items::Tree(tree) => tree.last_leaf_with(is_before),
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
