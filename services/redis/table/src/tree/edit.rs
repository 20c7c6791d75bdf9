//! Edits of a tree: the way down to a leaf, and the splits and merges of branches on the way back.
//!
//! A method that edits a node returns its *siblings*: the nodes that were split off, which follow it.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem::take;
use core::ops::Range;

use super::{ARC_HEADER, Child, Key, Node, Prefix, Tree, child_at, leaf};
use crate::allocation;
use crate::items::Item;

/// The fan-out is small, because the first edit after a clone copies a path.
const CHILDREN: usize = 16;

/// The item that an edit replaces, or the gap that it fills.
#[derive(Clone, Copy)]
enum Place<'a> {
    Before(usize),
    At(usize),
    Key(&'a Key<'a>),
}

impl Child {
    fn new(tree: Tree) -> Self {
        Child { first: tree.first_prefix(), tree }
    }
}

impl Tree {
    /// Inserts or replaces an item of a sorted tree.
    pub fn set(&mut self, item: Item<'_>) {
        self.replace(item.order, item.name, Some(item.data), &mut |_| {});
    }

    /// Removes an item of a sorted tree, and returns whether it existed.
    pub fn remove(&mut self, order: u64, name: &[u8]) -> bool {
        let len = self.len;
        self.replace(order, name, None, &mut |_| {});
        self.len < len
    }

    /// Sets the data of an item of a sorted tree, or removes the item. Calls `on_old` with its former data.
    pub fn replace(&mut self, order: u64, name: &[u8], data: Option<&[u8]>, on_old: &mut dyn FnMut(&[u8])) {
        let new = data.map(|data| Item { order, name, data });
        let siblings = self.edit(Place::Key(&Key::new(order, name)), new, on_old);
        self.adjust_height(siblings);
    }

    pub fn push(&mut self, item: Item<'_>) {
        self.splice(self.len..self.len, Some(item));
    }

    /// Appends copies of an item that fills a leaf. They share one allocation.
    pub fn push_copies(&mut self, item: Item<'_>, times: usize) {
        let leaf = Tree::leaf_of(item);
        for _ in 0..times {
            let siblings = self.append_leaf(leaf.clone());
            self.adjust_height(siblings);
        }
    }

    /// Replaces a range, which must exist, by at most one item.
    pub fn splice(&mut self, range: Range<usize>, item: Option<Item<'_>>) {
        if range.len() > 1 {
            self.remove_range(range.clone());
            self.adjust_height(Vec::new());
        }
        let place = match range.len() {
            1 => Place::At(range.start),
            _ if item.is_some() => Place::Before(range.start),
            _ => return,
        };
        let siblings = self.edit(place, item, &mut |_| {});
        self.adjust_height(siblings);
    }

    fn adjust_height(&mut self, siblings: Vec<Tree>) {
        if !siblings.is_empty() {
            *self = Tree::branch([take(self)].into_iter().chain(siblings).map(Child::new).collect());
        }
        while let Node::Branch(children) = &self.node
            && let [only] = &children[..]
        {
            *self = only.tree.clone();
        }
    }

    fn edit(&mut self, place: Place<'_>, new: Option<Item<'_>>, on_old: &mut dyn FnMut(&[u8])) -> Vec<Tree> {
        let Node::Branch(children) = &self.node else {
            let (rest, old) = match place {
                Place::Before(index) => (self.run().after(index), None),
                Place::At(index) => (self.run().after(index), self.run().after(index).next()),
                Place::Key(key) => key.seek(self.run()),
            };
            old.inspect(|item| on_old(item.data));
            let start = self.bytes - rest.bytes.len();
            let gap = start..start + old.map_or(0, Item::packed_len);
            return self.splice_leaf(gap, old.is_some().into(), new);
        };
        let (at, skipped) = match place {
            Place::Before(index) | Place::At(index) => child_at(children, index),
            Place::Key(key) => (key.child_in(children), 0),
        };
        let place = match place {
            Place::Before(index) => Place::Before(index - skipped),
            Place::At(index) => Place::At(index - skipped),
            key @ Place::Key(_) => key,
        };
        self.edit_child(at, |child| child.edit(place, new, on_old))
    }

    fn append_leaf(&mut self, leaf: Tree) -> Vec<Tree> {
        match &self.node {
            Node::Branch(children) => self.edit_child(children.len() - 1, |last| last.append_leaf(leaf)),
            Node::Leaf(_) if self.len > 0 => [leaf].into(),
            Node::Leaf(_) => {
                *self = leaf;
                Vec::new()
            }
        }
    }

    #[inline]
    fn edit_child(&mut self, at: usize, edit: impl FnOnce(&mut Tree) -> Vec<Tree>) -> Vec<Tree> {
        let Node::Branch(children) = &mut self.node else { return Vec::new() };
        let children = Arc::make_mut(children);
        let child = &mut children[at];
        let Tree { len, bytes, memory, .. } = child.tree;
        let siblings = edit(&mut child.tree);
        child.first = child.tree.first_prefix();
        self.len = self.len - len + child.tree.len;
        self.bytes = self.bytes - bytes + child.tree.bytes;
        self.memory = self.memory - memory + child.tree.memory;
        let is_empty = child.tree.len == 0;
        let can_merge = child.tree.bytes < bytes
            && children[at.saturating_sub(1)..]
                .windows(2)
                .take(2)
                .any(|two| two[0].tree.can_join(&two[1].tree));
        if siblings.is_empty() && !is_empty && !can_merge {
            return siblings;
        }
        let mut children = Vec::from_iter(children.iter_mut().map(take));
        children.splice(at + 1..at + 1, siblings.into_iter().map(Child::new));
        self.rebuild(children)
    }

    fn remove_range(&mut self, range: Range<usize>) {
        if range.len() == self.len {
            return *self = Tree::default();
        }
        let Node::Branch(children) = &mut self.node else {
            self.splice_leaf(self.run().offsets(range.clone()), range.len(), None);
            return;
        };
        let mut children = Vec::from_iter(Arc::make_mut(children).iter_mut().map(take));
        let mut skipped = 0;
        for child in &mut children {
            let len = child.tree.len;
            let part = range.start.saturating_sub(skipped)..range.end.saturating_sub(skipped).min(len);
            if !part.is_empty() {
                child.tree.remove_range(part);
                child.first = child.tree.first_prefix();
            }
            skipped += len;
        }
        self.rebuild(children);
    }

    /// Makes this a branch of these children, without the empty ones, and with the sparse ones merged.
    fn rebuild(&mut self, mut children: Vec<Child>) -> Vec<Tree> {
        children.retain(|child| child.tree.len > 0);
        children.dedup_by(|right, left| left.tree.join(&right.tree));
        let mut siblings = Vec::new();
        if children.len() > CHILDREN {
            siblings.push(Tree::branch(children.split_off(children.len() / 2)));
        }
        *self = if children.is_empty() { Tree::default() } else { Tree::branch(children) };
        siblings
    }

    /// Returns true if a quarter of the joined node stays free, so that the next edit does not split it.
    fn can_join(&self, right: &Tree) -> bool {
        match (&self.node, &right.node) {
            (Node::Branch(a), Node::Branch(b)) => a.len() + b.len() + CHILDREN / 4 <= CHILDREN,
            _ => leaf::is_sparse(self.bytes + right.bytes, self.len + right.len),
        }
    }

    /// Appends the contents of the right neighbour if there is room, and returns whether there was.
    fn join(&mut self, right: &Tree) -> bool {
        let has_room = self.can_join(right);
        if has_room {
            *self = match (&self.node, &right.node) {
                (Node::Branch(a), Node::Branch(b)) => Tree::branch([&a[..], &b[..]].concat()),
                _ => Tree::leaf(self.run().bytes, None, right.run().bytes, self.len + right.len),
            };
        }
        has_room
    }

    fn branch(children: Vec<Child>) -> Tree {
        let sum = |size: fn(&Tree) -> usize| children.iter().map(|child| size(&child.tree)).sum::<usize>();
        let memory = allocation(ARC_HEADER + size_of_val(&children[..])) + sum(Tree::memory);
        Tree { len: sum(Tree::len), bytes: sum(Tree::bytes), memory, node: Node::Branch(children.into()) }
    }

    fn first_prefix(&self) -> Prefix {
        match &self.node {
            Node::Branch(children) => children[0].first,
            Node::Leaf(_) => self.first().map(|item| Prefix::of(item.order, item.name)).unwrap_or_default(),
        }
    }
}
