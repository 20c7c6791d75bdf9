//! The counted copy-on-write B-tree that holds every large value.
//!
//! It is a sequence of items, edited by index; users that keep it sorted can also search it. A clone shares
//! all nodes, and an edit copies the shared ones on its path. Leaves are packed and immutable. An item that
//! is too large for a leaf has one to itself, which edits of its neighbours do not copy. All leaves have the
//! same depth, and only the root can be empty.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::allocation;
use crate::items::{Item, Items, Run};

const LEAF_BYTES: usize = 1024;
const LEAF_ITEMS: usize = 48;
/// The fan-out is small, because each command that edits a value copies a path for its before-image.
const CHILDREN: usize = 16;
const ARC_HEADER: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Tree {
    node: Node,
    len: usize,
    bytes: usize,
    memory: usize,
    /// The `order` field of the first item, which decides most comparisons without reading the node.
    first_order: u64,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Arc<[u8]>),
    Branch(Arc<Vec<Tree>>),
}

impl Default for Tree {
    fn default() -> Self {
        Tree { node: Node::Leaf(Arc::default()), len: 0, bytes: 0, memory: 0, first_order: 0 }
    }
}

impl Tree {
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the size of the packed items.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn memory(&self) -> usize {
        self.memory
    }

    pub fn items(&self) -> Items<'_> {
        Items::Tree(self)
    }

    pub fn first(&self) -> Option<Item<'_>> {
        self.leaf_at(0).0.next()
    }

    /// Returns the leaf that contains item `index`, and the item's index within that leaf.
    pub fn leaf_at(&self, index: usize) -> (Run<'_>, usize) {
        match &self.node {
            Node::Leaf(bytes) => (Run { bytes, len: self.len }, index),
            Node::Branch(children) => {
                let (at, skipped) = child_at(children, index);
                children[at].leaf_at(index - skipped)
            }
        }
    }

    /// Returns the last leaf for which `begins_before` holds, or else the first leaf, together with the index
    /// of that leaf's first item.
    pub fn descend<'a>(&'a self, mut begins_before: impl FnMut(&'a Tree) -> bool) -> (usize, Run<'a>) {
        let mut tree = self;
        let mut skipped = 0;
        loop {
            let children = match &tree.node {
                Node::Leaf(bytes) => return (skipped, Run { bytes, len: tree.len }),
                Node::Branch(children) => children,
            };
            let (Ok(at) | Err(at)) = children[1..].binary_search_by(|child| match begins_before(child) {
                true => core::cmp::Ordering::Less,
                false => core::cmp::Ordering::Greater,
            });
            skipped += children[..at].iter().map(Tree::len).sum::<usize>();
            tree = &children[at];
        }
    }

    /// In a sorted tree, returns the number of items before `(order, name)`, and the item with that key, if
    /// any.
    pub fn search(&self, order: u64, name: &[u8]) -> (usize, Option<Item<'_>>) {
        let (skipped, run) = self.descend(|child| {
            child.first_order < order
                || child.first_order == order && child.first().is_some_and(|first| first.name <= name)
        });
        match run.enumerate().find(|(_, item)| item.key() >= (order, name)) {
            Some((at, item)) => (skipped + at, (item.key() == (order, name)).then_some(item)),
            None => (skipped + run.len, None),
        }
    }

    /// In a sorted tree, returns the indexes of the items whose order equals `order`.
    pub fn span(&self, order: u64) -> Range<usize> {
        self.search(order, &[]).0..self.search(order + 1, &[]).0
    }

    /// Inserts or replaces an item of a sorted tree.
    pub fn set(&mut self, item: Item<'_>) {
        let (at, old) = self.search(item.order, item.name);
        self.splice(at..at + usize::from(old.is_some()), Some(item));
    }

    /// Removes an item of a sorted tree, and returns whether it existed.
    pub fn remove(&mut self, order: u64, name: &[u8]) -> bool {
        let (at, Some(_)) = self.search(order, name) else { return false };
        self.splice(at..at + 1, None);
        true
    }

    /// Appends `times` copies of `item`. If the item fills a leaf, the copies share one allocation.
    pub fn push(&mut self, item: Item<'_>, times: usize) {
        let leaf = Tree::leaf(&item.pack(), 1);
        for _ in 0..times {
            self.splice_root(self.len..self.len, Some(leaf.clone()));
        }
    }

    /// Replaces a range, which must exist, by at most one item.
    pub fn splice(&mut self, range: Range<usize>, item: Option<Item<'_>>) {
        if !range.is_empty() || item.is_some() {
            self.splice_root(range, item.map(|item| Tree::leaf(&item.pack(), 1)));
        }
    }

    fn splice_root(&mut self, range: Range<usize>, new: Option<Tree>) {
        let mut siblings = self.splice_node(range, new);
        if !siblings.is_empty() {
            siblings.insert(0, core::mem::take(self));
            *self = Tree::branch(siblings);
        }
        while let Node::Branch(children) = &self.node
            && let [only] = &children[..]
        {
            *self = only.clone();
        }
    }

    /// Replaces the items in `range` by `new`, which is a leaf of one item, if given. Returns the nodes that
    /// were split off, which follow this one.
    fn splice_node(&mut self, range: Range<usize>, mut new: Option<Tree>) -> Vec<Tree> {
        if range.len() == self.len && new.is_none() {
            *self = Tree::default();
            return Vec::new();
        }
        let Node::Branch(children) = &mut self.node else { return self.splice_leaf(range, new) };
        let children = Arc::make_mut(children);
        let (first, skipped) = child_at(children, range.start);
        let mut at = first;
        let mut start = range.start - skipped;
        let mut remaining = range.len();
        while remaining > 0 || new.is_some() {
            let count = remaining.min(children[at].len - start);
            let siblings = children[at].splice_node(start..start + count, new.take());
            if children[at].len == 0 {
                children.remove(at);
            } else {
                at += 1;
            }
            children.reserve_exact(siblings.len());
            for sibling in siblings {
                children.insert(at, sibling);
                at += 1;
            }
            remaining -= count;
            start = 0;
        }
        for right in (first.max(1)..children.len().min(at + 1)).rev() {
            if let Some(merged) = children[right - 1].merged(&children[right]) {
                children[right - 1] = merged;
                children.remove(right);
            }
        }
        let mut siblings = Vec::new();
        if children.len() > CHILDREN {
            siblings.push(Tree::branch(children.split_off(children.len() / 2)));
            children.shrink_to_fit();
        }
        self.recount();
        siblings
    }

    fn splice_leaf(&mut self, range: Range<usize>, new: Option<Tree>) -> Vec<Tree> {
        let new = new.unwrap_or_default();
        if range.len() == self.len {
            *self = new;
            return Vec::new();
        }
        if range.is_empty() && !fits(self.bytes + new.bytes, self.len + 1) {
            if range.start == 0 {
                return [core::mem::replace(self, new)].into();
            } else if range.start == self.len {
                return [new].into();
            }
        }
        let len = self.len - range.len() + new.len;
        let old = self.leaf_at(0).0;
        let gap = old.offsets(range);
        let bytes = [&old.bytes[..gap.start], new.leaf_at(0).0.bytes, &old.bytes[gap.end..]].concat();
        let mut leaves = Vec::new();
        if fits(bytes.len(), len) {
            *self = Tree::leaf(&bytes, len);
        } else {
            split(Run { bytes: &bytes, len }, &mut leaves);
            *self = leaves.remove(0);
        }
        leaves
    }

    /// Joins two neighbours if a quarter of the node stays free, so that the next edit does not split it.
    fn merged(&self, right: &Tree) -> Option<Tree> {
        let len = self.len + right.len;
        match (&self.node, &right.node) {
            (Node::Leaf(a), Node::Leaf(b))
                if fits(a.len() + b.len() + LEAF_BYTES / 4, len + LEAF_ITEMS / 4) =>
            {
                Some(Tree::leaf(&[&a[..], &b[..]].concat(), len))
            }
            (Node::Branch(a), Node::Branch(b)) if a.len() + b.len() + CHILDREN / 4 <= CHILDREN => {
                Some(Tree::branch([&a[..], &b[..]].concat()))
            }
            _ => None,
        }
    }

    fn leaf(bytes: &[u8], len: usize) -> Tree {
        let first_order = Run { bytes, len }.next().map_or(0, |item| item.order);
        let memory = allocation(ARC_HEADER + bytes.len());
        Tree { node: Node::Leaf(bytes.into()), len, bytes: bytes.len(), memory, first_order }
    }

    fn branch(children: Vec<Tree>) -> Tree {
        let mut tree = Tree { node: Node::Branch(Arc::new(children)), ..Tree::default() };
        tree.recount();
        tree
    }

    fn recount(&mut self) {
        let Node::Branch(children) = &self.node else { return };
        self.first_order = children[0].first_order;
        self.len = 0;
        self.bytes = 0;
        self.memory =
            allocation(ARC_HEADER + size_of::<Vec<Tree>>()) + allocation(size_of_val(&children[..]));
        for child in children.iter() {
            self.len += child.len;
            self.bytes += child.bytes;
            self.memory += child.memory;
        }
    }
}

fn fits(bytes: usize, len: usize) -> bool {
    len == 1 || bytes <= LEAF_BYTES && len <= LEAF_ITEMS
}

fn split(run: Run<'_>, leaves: &mut Vec<Tree>) {
    if fits(run.bytes.len(), run.len) {
        return leaves.push(Tree::leaf(run.bytes, run.len));
    }
    let right = run.after(run.len / 2);
    split(Run { bytes: &run.bytes[..run.bytes.len() - right.bytes.len()], len: run.len / 2 }, leaves);
    split(right, leaves);
}

/// Returns which child contains item `index` (the last, if none does), and the number of items before that
/// child.
fn child_at(children: &[Tree], index: usize) -> (usize, usize) {
    let mut at = 0;
    let mut skipped = 0;
    while at + 1 < children.len() && skipped + children[at].len <= index {
        skipped += children[at].len;
        at += 1;
    }
    (at, skipped)
}
