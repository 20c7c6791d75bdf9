//! The leaves of a tree. They have some spare room, so that most edits only move bytes within them.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter::repeat_n;
use core::ops::Range;

use super::{ARC_HEADER, Node, Tree};
use crate::allocation;
use crate::items::{Item, Run};

const LEAF_BYTES: usize = 1024;
const LEAF_ITEMS: usize = 48;
/// The size of a leaf is a multiple of this, if its items are so small that the rest may take one.
const SIZE_STEP: usize = 64;
const CACHE_LINE_BYTES: usize = 64;

fn fits(bytes: usize, len: usize) -> bool {
    len == 1 || bytes <= LEAF_BYTES && len <= LEAF_ITEMS
}

/// Returns true if a leaf with these contents would have a quarter of its room left.
pub(super) fn is_sparse(bytes: usize, len: usize) -> bool {
    fits(bytes + LEAF_BYTES / 4, len + LEAF_ITEMS / 4)
}

fn capacity_for(bytes: usize, len: usize) -> usize {
    if (SIZE_STEP..SIZE_STEP * len).contains(&bytes) { bytes.next_multiple_of(SIZE_STEP) } else { bytes }
}

/// Reads a leaf in a loop so short that the processor's cache misses overlap. In a scan of the items, each
/// would wait for the one before.
#[inline]
pub(super) fn prefetch(run: Run<'_>) {
    let lines = run.bytes[..run.bytes.len().min(LEAF_BYTES)].iter().step_by(CACHE_LINE_BYTES);
    core::hint::black_box(lines.fold(0, |all, byte| all ^ byte));
}

impl Tree {
    pub(super) fn leaf_of(item: Item<'_>) -> Tree {
        Tree::leaf(&[], Some(item), &[], 1)
    }

    /// Returns a leaf of `len` items: those packed in `before`, then `item`, then those packed in `after`.
    pub(super) fn leaf(before: &[u8], item: Option<Item<'_>>, after: &[u8], len: usize) -> Tree {
        let item_end = before.len() + item.map_or(0, Item::packed_len);
        let bytes = item_end + after.len();
        let mut buffer: Arc<[u8]> = repeat_n(0, capacity_for(bytes, len)).collect();
        let out = Arc::make_mut(&mut buffer);
        out[..before.len()].copy_from_slice(before);
        item.inspect(|item| item.pack_into(&mut out[before.len()..]));
        out[item_end..bytes].copy_from_slice(after);
        Tree { len, bytes, memory: allocation(ARC_HEADER + buffer.len()), node: Node::Leaf(buffer) }
    }

    /// Replaces the `removed` items in a range of a leaf's bytes. Returns the leaves that were split off.
    pub(super) fn splice_leaf(
        &mut self,
        gap: Range<usize>,
        removed: usize,
        new: Option<Item<'_>>,
    ) -> Vec<Tree> {
        let len = self.len - removed + usize::from(new.is_some());
        let new_end = gap.start + new.map_or(0, Item::packed_len);
        let bytes = new_end + self.bytes - gap.end;
        match new {
            None if removed == 0 => {}
            None if len == 0 => *self = Tree::default(),
            Some(item) if !fits(bytes, len) => return self.overflow(gap, item, len),
            _ => {
                if let Node::Leaf(buffer) = &mut self.node
                    && (bytes..=capacity_for(bytes, len) + SIZE_STEP).contains(&buffer.len())
                    && let Some(out) = Arc::get_mut(buffer)
                {
                    if new_end != gap.end {
                        out.copy_within(gap.end..self.bytes, new_end);
                    }
                    new.inspect(|item| item.pack_into(&mut out[gap.start..]));
                    (self.len, self.bytes) = (len, bytes);
                } else {
                    let old = self.run().bytes;
                    *self = Tree::leaf(&old[..gap.start], new, &old[gap.end..], len);
                }
            }
        }
        Vec::new()
    }

    /// An item at either end gets a new leaf, so that a sequence of such items fills its leaves.
    fn overflow(&mut self, gap: Range<usize>, item: Item<'_>, len: usize) -> Vec<Tree> {
        if gap.end == 0 {
            return [core::mem::replace(self, Tree::leaf_of(item))].into();
        } else if gap.start == self.bytes {
            return [Tree::leaf_of(item)].into();
        }
        let old = self.run().bytes;
        let mut leaves = Vec::new();
        split(Tree::leaf(&old[..gap.start], Some(item), &old[gap.end..], len).run(), &mut leaves);
        *self = leaves.remove(0);
        leaves
    }
}

fn split(run: Run<'_>, leaves: &mut Vec<Tree>) {
    if fits(run.bytes.len(), run.len) {
        return leaves.push(Tree::leaf(run.bytes, None, &[], run.len));
    }
    let right = run.after(run.len / 2);
    split(Run { bytes: &run.bytes[..run.bytes.len() - right.bytes.len()], len: run.len / 2 }, leaves);
    split(right, leaves);
}
