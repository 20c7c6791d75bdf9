//! Strings. A large one is a tree of chunks, all of which but the last are full.

use alloc::borrow::Cow;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use crate::MAX_STRING;
use crate::items::{Item, clamp};
use crate::record::{Body, Record};
use crate::tree::Tree;

pub(crate) const PACKED_BYTES: usize = 64 << 10;
pub(crate) const CHUNK: usize = 8 << 10;

/// A read-only view of a string.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a>(Form<'a>);

#[derive(Clone, Copy, Debug)]
enum Form<'a> {
    Packed(&'a [u8]),
    Large(&'a Tree),
}

impl<'a> From<&'a [u8]> for Text<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Text(Form::Packed(bytes))
    }
}

impl<'a> Text<'a> {
    pub(crate) fn large(tree: &'a Tree) -> Self {
        Text(Form::Large(tree))
    }

    pub fn len(self) -> usize {
        match self.0 {
            Form::Packed(bytes) => bytes.len(),
            Form::Large(tree) => {
                tree.len().checked_sub(1).map_or(0, |last| last * CHUNK + chunk(tree, last).len())
            }
        }
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the bytes if they are contiguous, as they are up to 64 KiB.
    pub fn as_slice(self) -> Option<&'a [u8]> {
        match self.0 {
            Form::Packed(bytes) => Some(bytes),
            Form::Large(_) => None,
        }
    }

    pub fn bytes(self) -> Cow<'a, [u8]> {
        self.range(0..usize::MAX)
    }

    /// Returns the bytes in `range`, which is clamped to the string's length.
    pub fn range(self, range: Range<usize>) -> Cow<'a, [u8]> {
        let range = clamp(range.start, range.len(), self.len());
        let tree = match self.0 {
            Form::Packed(bytes) => return Cow::Borrowed(&bytes[range]),
            Form::Large(tree) => tree,
        };
        let rest_of_chunk = |offset: usize| &chunk(tree, offset / CHUNK)[offset % CHUNK..];
        if let Some(bytes) = rest_of_chunk(range.start).get(..range.len()) {
            return Cow::Borrowed(bytes);
        }
        let mut bytes = Vec::with_capacity(range.len());
        while bytes.len() < range.len() {
            let rest = rest_of_chunk(range.start + bytes.len());
            bytes.extend_from_slice(&rest[..rest.len().min(range.len() - bytes.len())]);
        }
        Cow::Owned(bytes)
    }

    /// Returns the bytes in pieces, without copying them.
    pub fn chunks(self) -> impl Iterator<Item = &'a [u8]> {
        self.chunks_from(0)
    }

    pub(crate) fn chunks_from(self, first: usize) -> impl Iterator<Item = &'a [u8]> {
        (first..).map_while(move |index| match self.0 {
            Form::Packed(bytes) => (index == 0).then_some(bytes),
            Form::Large(tree) => tree.items().get(index).map(|item| item.name),
        })
    }

    pub(crate) fn memory(self) -> usize {
        match self.0 {
            Form::Packed(bytes) => bytes.len(),
            Form::Large(tree) => tree.memory(),
        }
    }
}

fn chunk(tree: &Tree, index: usize) -> &[u8] {
    tree.items().get(index).map_or(&[], |item| item.name)
}

pub(crate) fn tree_of(bytes: &[u8]) -> Tree {
    let mut tree = Tree::default();
    bytes.chunks(CHUNK).for_each(|chunk| tree.push(Item::named(chunk)));
    tree
}

pub(super) fn set_range(record: &mut Record, offset: usize, bytes: &[u8]) {
    let len = match record.body_mut() {
        Some(Body::String(tree)) => Text::large(tree).len(),
        _ => record.payload().len(),
    };
    if offset > len.max(MAX_STRING) {
        return;
    }
    if record.is_packed() && offset + bytes.len() > PACKED_BYTES {
        record.unpack(Body::String(tree_of(record.payload())));
    }
    let padding = offset.saturating_sub(len);
    if let Some(Body::String(tree)) = record.body_mut() {
        pad(tree, len, padding);
        overwrite(tree, offset, bytes);
    } else {
        record.splice_payload(len..len, &vec![0; padding]);
        record.splice_payload(clamp(offset, bytes.len(), len + padding), bytes);
    }
}

/// Appends `padding` zeros to a string of `len` bytes. Whole chunks of zeros share one allocation, so a short
/// mutation with a huge offset does not allocate that many bytes.
fn pad(tree: &mut Tree, len: usize, padding: usize) {
    const ZEROS: &[u8] = &[0; CHUNK];
    let head = padding.min(len.next_multiple_of(CHUNK) - len);
    let tail = (padding - head) % CHUNK;
    overwrite(tree, len, &ZEROS[..head]);
    if padding - head >= CHUNK {
        tree.push_copies(Item::named(ZEROS), (padding - head) / CHUNK);
    }
    overwrite(tree, len + padding - tail, &ZEROS[..tail]);
}

fn overwrite(tree: &mut Tree, mut offset: usize, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        let start = offset % CHUNK;
        let (part, rest) = bytes.split_at(bytes.len().min(CHUNK - start));
        let old = chunk(tree, offset / CHUNK);
        let new = [&old[..start], part, old.get(start + part.len()..).unwrap_or_default()].concat();
        tree.splice(clamp(offset / CHUNK, 1, tree.len()), Some(Item::named(&new)));
        offset += part.len();
        bytes = rest;
    }
}
