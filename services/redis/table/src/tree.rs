//! The counted copy-on-write B-tree that holds every large value.
//!
//! It is a sequence of items, edited by index; users that keep it sorted can also search it. A clone shares
//! all nodes. An edit copies the shared ones on its path, and changes the others in place. An item that is
//! too large for a leaf has one to itself, which edits of its neighbours do not copy. All leaves have the
//! same depth, and only the root can be empty.
//!
//! This file has the reads. `edit` finds the place of an edit and balances the branches, and `leaf` changes
//! the packed items.

mod edit;
mod leaf;

use alloc::sync::Arc;
use core::cmp::Ordering;
use core::ops::Range;

use crate::items::{Item, Items, Run};

const ARC_HEADER: usize = 16;
/// How much of the name of its first item a branch knows for each child.
const PREFIX_BYTES: usize = 24;

#[derive(Clone, Debug, Default)]
pub(crate) struct Tree {
    node: Node,
    len: usize,
    bytes: usize,
    memory: usize,
}

#[derive(Clone, Debug)]
enum Node {
    /// Packed items, followed by spare room.
    Leaf(Arc<[u8]>),
    Branch(Arc<[Child]>),
}

impl Default for Node {
    fn default() -> Self {
        Node::Leaf(Arc::default())
    }
}

#[derive(Clone, Debug, Default)]
struct Child {
    first: Prefix,
    tree: Tree,
}

/// The order of an item and the beginning of its name, padded with zeros. Two prefixes that differ sort as
/// their items do, so most comparisons with a child need not read its nodes.
#[derive(Clone, Copy, Debug, Default)]
struct Prefix {
    order: u64,
    name: [u64; PREFIX_BYTES / 8],
}

impl Prefix {
    fn of(order: u64, name: &[u8]) -> Self {
        let mut padded = [[0; 8]; PREFIX_BYTES / 8];
        let len = name.len().min(PREFIX_BYTES);
        padded.as_flattened_mut()[..len].copy_from_slice(&name[..len]);
        Prefix { order, name: padded.map(u64::from_be_bytes) }
    }
}

/// What a sorted tree is searched for.
struct Key<'a> {
    prefix: Prefix,
    name: &'a [u8],
}

impl<'a> Key<'a> {
    fn new(order: u64, name: &'a [u8]) -> Self {
        Key { prefix: Prefix::of(order, name), name }
    }

    /// Returns the index of the child that has this key, or would get it.
    #[inline]
    fn child_in(&self, children: &[Child]) -> usize {
        let begins_before = |Child { first, tree }: &&Child| match first.order == self.prefix.order {
            false => first.order < self.prefix.order,
            true if first.name != self.prefix.name => first.name < self.prefix.name,
            true => tree.first().is_some_and(|first| first.name <= self.name),
        };
        // A binary search would wait for one cache miss after the other.
        children[1..].iter().take_while(begins_before).count()
    }

    /// Returns the part of a leaf that begins with the first item that is not below this key, and that item
    /// if it has the key.
    #[inline(always)]
    fn seek<'b>(&self, mut run: Run<'b>) -> (Run<'b>, Option<Item<'b>>) {
        leaf::prefetch(run);
        loop {
            let rest = run;
            let Some(item) = run.next() else { return (rest, None) };
            match item.key().cmp(&(self.prefix.order, self.name)) {
                Ordering::Less => {}
                Ordering::Equal => return (rest, Some(item)),
                Ordering::Greater => return (rest, None),
            }
        }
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

    /// Returns the items of a leaf, or none for a branch.
    fn run(&self) -> Run<'_> {
        match &self.node {
            Node::Leaf(bytes) => Run { bytes: &bytes[..self.bytes], len: self.len },
            Node::Branch(_) => Run::default(),
        }
    }

    /// Returns the leaf that contains item `index`, and the item's index within that leaf.
    pub fn leaf_at(&self, index: usize) -> (Run<'_>, usize) {
        let Node::Branch(children) = &self.node else { return (self.run(), index) };
        let (at, skipped) = child_at(children, index);
        children[at].tree.leaf_at(index - skipped)
    }

    /// Returns the last leaf whose first item fulfils `is_before`, or else the first leaf, together with the
    /// index of that leaf's first item.
    pub fn last_leaf_with<'a>(&'a self, is_before: &mut dyn FnMut(Item<'a>) -> bool) -> (usize, Run<'a>) {
        self.descend(|children| {
            let (Ok(at) | Err(at)) = children[1..].binary_search_by(|child| {
                match child.tree.first().is_some_and(&mut *is_before) {
                    true => Ordering::Less,
                    false => Ordering::Greater,
                }
            });
            at
        })
    }

    fn descend<'a>(&'a self, mut choose: impl FnMut(&'a [Child]) -> usize) -> (usize, Run<'a>) {
        let mut tree = self;
        let mut skipped = 0;
        while let Node::Branch(children) = &tree.node {
            let at = choose(children);
            skipped += children[..at].iter().map(|child| child.tree.len).sum::<usize>();
            tree = &children[at].tree;
        }
        (skipped, tree.run())
    }

    /// In a sorted tree, returns the number of items before `(order, name)`, and the item with that key, if
    /// any.
    pub fn search(&self, order: u64, name: &[u8]) -> (usize, Option<Item<'_>>) {
        let key = Key::new(order, name);
        let (skipped, run) = self.descend(|children| key.child_in(children));
        let (rest, item) = key.seek(run);
        (skipped + run.len - rest.len, item)
    }

    /// Like `search`, but does not count.
    pub fn get(&self, order: u64, name: &[u8]) -> Option<Item<'_>> {
        let key = Key::new(order, name);
        key.seek(self.descend(|children| key.child_in(children)).1).1
    }

    /// In a sorted tree, returns the indexes of the items whose order equals `order`.
    pub fn span(&self, order: u64) -> Range<usize> {
        self.search(order, &[]).0..self.search(order + 1, &[]).0
    }
}

/// Returns which child contains item `index` (the last, if none does), and the number of items before that
/// child.
fn child_at(children: &[Child], index: usize) -> (usize, usize) {
    let mut at = 0;
    let mut skipped = 0;
    while at + 1 < children.len() && skipped + children[at].tree.len <= index {
        skipped += children[at].tree.len;
        at += 1;
    }
    (at, skipped)
}
