//! An order-statistic B+tree: the map from keys to their index entries.
//!
//! etcd returns the exact number of live keys in a range, even when it returns only some of those keys
//! (`docs/etcd/reference.md`, Range), so counting must not visit each key. Each inner node stores, per child,
//! the number of *live* (not deleted) keys below that child. A key's *rank* is the number of live keys before
//! it, and is found in one descent from the root. The count of a range is the difference of two ranks. Inner
//! nodes also count the *stale* keys, those with versions that a compaction may remove, so that a compaction
//! finds them without visiting every key. The two counts together are a child's *weight*.
//!
//! The tree copies its keys (`Box<[u8]>`). An incoming key is a slice of a much larger network buffer, and
//! sharing the slice would keep the whole buffer alive.
//!
//! Invariants, checked by [`CountedTree::check`] in tests:
//! 1. keys ascend strictly within a leaf and across leaves, and respect the separators above them;
//! 2. all leaves are at one depth; an inner node has at least two children, and only a root may be an empty
//!    leaf;
//! 3. the weight that is stored for a child equals the sum of the weights below it.
//!
//! A node holds up to [`FANOUT`] entries or children. If an insertion at the end of a node splits that node,
//! the old node stays full, so ascending keys pack densely. The price is that nodes may be less than half
//! full. A removal merges a node with its neighbour if both fit into one, or balances the two if the node has
//! become very small.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

/// The maximum number of entries of a leaf, and of children of an inner node.
const FANOUT: usize = 32;

/// The numbers of live and of stale keys: of one entry (0 or 1 each), or summed over a subtree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// The number of keys that exist at the newest revision.
    pub live: u32,
    /// The number of keys with versions that a compaction may remove.
    pub stale: u32,
}

impl Weight {
    /// Updates this sum after one of its summands has changed from `before` to `after`.
    fn shift(&mut self, before: Weight, after: Weight) {
        self.live = self.live + after.live - before.live;
        self.stale = self.stale + after.stale - before.stale;
    }

    fn sum(weights: impl Iterator<Item = Weight>) -> Weight {
        weights.fold(Weight::default(), |mut total, weight| {
            total.shift(Weight::default(), weight);
            total
        })
    }
}

/// A value that reports whether its key counts as live and whether it counts as stale (see `Weight`).
pub trait Weigh {
    fn weight(&self) -> Weight;
}

/// Selects the entries to visit. Subtrees without such entries are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Only {
    Any,
    Live,
    Stale,
}

impl Only {
    fn admits(self, weight: Weight) -> bool {
        match self {
            Only::Any => true,
            Only::Live => weight.live > 0,
            Only::Stale => weight.stale > 0,
        }
    }
}

#[derive(Clone, Debug)]
pub struct CountedTree<V> {
    root: Node<V>,
    len: usize,
}

#[derive(Clone, Debug)]
enum Node<V> {
    Leaf(Leaf<V>),
    Inner(Inner<V>),
}

#[derive(Clone, Debug)]
struct Leaf<V> {
    keys: Vec<Box<[u8]>>,
    values: Vec<V>,
}

#[derive(Clone, Debug)]
struct Inner<V> {
    /// `bounds[i]` is greater than every key in the subtree `children[i]`, and less than or equal to every
    /// key in the subtree `children[i + 1]`.
    bounds: Vec<Box<[u8]>>,
    children: Vec<Node<V>>,
    weights: Vec<Weight>,
}

/// The right half of a node that has been split, with the bound that separates it from the left half.
struct Split<V> {
    bound: Box<[u8]>,
    right: Node<V>,
}

/// The result of an edit: the weight before and after it, the right half if the node has split, and the value
/// that the edit returned.
struct Edited<V, R> {
    before: Weight,
    after: Weight,
    split: Option<Split<V>>,
    answer: R,
}

/// A callback for each entry visited; returning false stops the traversal.
pub type Visit<'v, 'a, V> = dyn FnMut(&'a [u8], &'a V) -> bool + 'v;

impl<V: Weigh> CountedTree<V> {
    pub fn new() -> Self {
        CountedTree { root: Node::Leaf(Leaf { keys: Vec::new(), values: Vec::new() }), len: 0 }
    }

    /// Returns the number of entries, live or not.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the numbers of live and of stale keys in the whole tree.
    pub fn weight(&self) -> Weight {
        self.root.weight()
    }

    pub fn get(&self, key: &[u8]) -> Option<&V> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Inner(inner) => node = &inner.children[inner.child_of(key)],
                Node::Leaf(leaf) => return leaf.find(key).ok().map(|at| &leaf.values[at]),
            }
        }
    }

    /// Edits the value of `key`. If the key is absent, it is inserted with the default value first.
    pub fn upsert<R>(&mut self, key: &[u8], edit: impl FnOnce(&mut V) -> R) -> R
    where
        V: Default,
    {
        let edited = self.root.upsert(key, &mut self.len, edit);
        if let Some(split) = edited.split {
            let left =
                mem::replace(&mut self.root, Node::Leaf(Leaf { keys: Vec::new(), values: Vec::new() }));
            let weights = [left.weight(), split.right.weight()].into();
            let (bounds, children) = ([split.bound].into(), [left, split.right].into());
            self.root = Node::Inner(Inner { bounds, children, weights });
        }
        edited.answer
    }

    /// Edits the value of `key`, if there is one.
    pub fn change<R>(&mut self, key: &[u8], edit: impl FnOnce(&mut V) -> R) -> Option<R> {
        self.root.change(key, edit).map(|edited| edited.answer)
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<V> {
        let removed = self.root.remove(key)?;
        self.len -= 1;
        if let Node::Inner(inner) = &mut self.root
            && inner.children.len() == 1
            && let Some(child) = inner.children.pop()
        {
            self.root = child;
        }
        Some(removed)
    }

    /// Returns the number of live keys less than `key`.
    pub fn rank(&self, key: &[u8]) -> usize {
        let mut node = &self.root;
        let mut rank = 0;
        loop {
            match node {
                Node::Inner(inner) => {
                    let at = inner.child_of(key);
                    rank += inner.weights[..at].iter().map(|weight| weight.live as usize).sum::<usize>();
                    node = &inner.children[at];
                }
                Node::Leaf(leaf) => {
                    let at = leaf.find(key).unwrap_or_else(|at| at);
                    return rank + leaf.values[..at].iter().map(|v| v.weight().live as usize).sum::<usize>();
                }
            }
        }
    }

    /// Visits entries with keys from `from` on, ascending.
    pub fn ascend<'a>(&'a self, from: &[u8], only: Only, visit: &mut Visit<'_, 'a, V>) {
        self.root.ascend(Some(from), only, visit);
    }

    /// Visits entries with keys less than `before` (`None` means no bound), descending.
    pub fn descend<'a>(&'a self, before: Option<&[u8]>, only: Only, visit: &mut Visit<'_, 'a, V>) {
        self.root.descend(before, only, visit);
    }
}

impl<V: Weigh> Node<V> {
    fn weight(&self) -> Weight {
        match self {
            Node::Leaf(leaf) => Weight::sum(leaf.values.iter().map(Weigh::weight)),
            Node::Inner(inner) => Weight::sum(inner.weights.iter().copied()),
        }
    }

    /// Returns the number of entries of a leaf, or children of an inner node.
    fn size(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.keys.len(),
            Node::Inner(inner) => inner.children.len(),
        }
    }

    fn upsert<R>(&mut self, key: &[u8], len: &mut usize, edit: impl FnOnce(&mut V) -> R) -> Edited<V, R>
    where
        V: Default,
    {
        match self {
            Node::Leaf(leaf) => leaf.upsert(key, len, edit),
            Node::Inner(inner) => {
                let at = inner.child_of(key);
                let mut edited = inner.children[at].upsert(key, len, edit);
                inner.weights[at].shift(edited.before, edited.after);
                if let Some(split) = edited.split.take() {
                    edited.split = inner.adopt(at, split);
                }
                edited
            }
        }
    }

    fn change<R>(&mut self, key: &[u8], edit: impl FnOnce(&mut V) -> R) -> Option<Edited<V, R>> {
        match self {
            Node::Leaf(leaf) => {
                let at = leaf.find(key).ok()?;
                let before = leaf.values[at].weight();
                let answer = edit(&mut leaf.values[at]);
                Some(Edited { before, after: leaf.values[at].weight(), split: None, answer })
            }
            Node::Inner(inner) => {
                let at = inner.child_of(key);
                let edited = inner.children[at].change(key, edit)?;
                inner.weights[at].shift(edited.before, edited.after);
                Some(edited)
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<V> {
        match self {
            Node::Leaf(leaf) => {
                let at = leaf.find(key).ok()?;
                leaf.keys.remove(at);
                Some(leaf.values.remove(at))
            }
            Node::Inner(inner) => {
                let at = inner.child_of(key);
                let removed = inner.children[at].remove(key)?;
                inner.weights[at].shift(removed.weight(), Weight::default());
                inner.tend(at);
                Some(removed)
            }
        }
    }

    fn ascend<'a>(&'a self, from: Option<&[u8]>, only: Only, visit: &mut Visit<'_, 'a, V>) -> bool {
        match self {
            Node::Leaf(leaf) => {
                let first = from.map_or(0, |key| leaf.find(key).unwrap_or_else(|at| at));
                (first..leaf.keys.len()).all(|at| leaf.show(at, only, visit))
            }
            Node::Inner(inner) => {
                let first = from.map_or(0, |key| inner.child_of(key));
                (first..inner.children.len()).all(|at| {
                    let bound = if at == first { from } else { None };
                    !only.admits(inner.weights[at]) || inner.children[at].ascend(bound, only, visit)
                })
            }
        }
    }

    fn descend<'a>(&'a self, before: Option<&[u8]>, only: Only, visit: &mut Visit<'_, 'a, V>) -> bool {
        match self {
            Node::Leaf(leaf) => {
                let end = before.map_or(leaf.keys.len(), |key| leaf.find(key).unwrap_or_else(|at| at));
                (0..end).rev().all(|at| leaf.show(at, only, visit))
            }
            Node::Inner(inner) => {
                let last = before.map_or(inner.children.len() - 1, |key| inner.child_of(key));
                (0..=last).rev().all(|at| {
                    let bound = if at == last { before } else { None };
                    !only.admits(inner.weights[at]) || inner.children[at].descend(bound, only, visit)
                })
            }
        }
    }

    /// Splits off the entries or children from `at` on.
    fn cut(&mut self, at: usize) -> Split<V> {
        match self {
            Node::Leaf(leaf) => leaf.split_off(at).into_split(),
            Node::Inner(inner) => inner.cut(at),
        }
    }

    /// Moves all entries or children of the sibling `right` to the end of this node. `bound` is the key that
    /// separates the two nodes.
    fn append(&mut self, bound: Box<[u8]>, right: Node<V>) {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(mut right)) => {
                left.keys.append(&mut right.keys);
                left.values.append(&mut right.values);
            }
            (Node::Inner(left), Node::Inner(mut right)) => {
                left.bounds.push(bound);
                left.bounds.append(&mut right.bounds);
                left.children.append(&mut right.children);
                left.weights.append(&mut right.weights);
            }
            _ => unreachable!("siblings are at one depth"),
        }
    }
}

impl<V: Weigh> Leaf<V> {
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.keys.binary_search_by(|probe| (**probe).cmp(key))
    }

    fn show<'a>(&'a self, at: usize, only: Only, visit: &mut Visit<'_, 'a, V>) -> bool {
        let value = &self.values[at];
        !only.admits(value.weight()) || visit(&self.keys[at], value)
    }

    fn upsert<R>(&mut self, key: &[u8], len: &mut usize, edit: impl FnOnce(&mut V) -> R) -> Edited<V, R>
    where
        V: Default,
    {
        match self.find(key) {
            Ok(at) => {
                let before = self.values[at].weight();
                let answer = edit(&mut self.values[at]);
                Edited { before, after: self.values[at].weight(), split: None, answer }
            }
            Err(at) => {
                let mut value = V::default();
                let answer = edit(&mut value);
                let after = value.weight();
                *len += 1;
                let split = self.insert(at, key.into(), value);
                Edited { before: Weight::default(), after, split, answer }
            }
        }
    }

    fn insert(&mut self, at: usize, key: Box<[u8]>, value: V) -> Option<Split<V>> {
        if self.keys.len() < FANOUT {
            self.put(at, key, value);
            return None;
        }
        // Split before inserting: one more entry would make the full vectors double their capacity.
        let middle = if at == FANOUT { at } else { FANOUT / 2 };
        let mut right = self.split_off(middle);
        match at.checked_sub(middle) {
            Some(at) => right.put(at, key, value),
            None => self.put(at, key, value),
        }
        Some(right.into_split())
    }

    fn put(&mut self, at: usize, key: Box<[u8]>, value: V) {
        self.keys.insert(at, key);
        self.values.insert(at, value);
    }

    /// Splits off the entries from `at` on. The left half releases its spare capacity, because it gets no
    /// more entries when keys are inserted in ascending order under a prefix.
    fn split_off(&mut self, at: usize) -> Leaf<V> {
        let right = Leaf { keys: self.keys.split_off(at), values: self.values.split_off(at) };
        self.keys.shrink_to_fit();
        self.values.shrink_to_fit();
        right
    }

    /// Converts this leaf into the right half of a split.
    fn into_split(self) -> Split<V> {
        Split { bound: self.keys[0].clone(), right: Node::Leaf(self) }
    }
}

impl<V: Weigh> Inner<V> {
    /// Returns the index of the child that contains `key`, or into which `key` would be inserted.
    fn child_of(&self, key: &[u8]) -> usize {
        self.bounds.partition_point(|bound| **bound <= *key)
    }

    /// Handles a split of the child at `at`: inserts its right half at `at + 1`, and corrects the weights. If
    /// this node overflows, it splits too, and its right half is returned.
    fn adopt(&mut self, at: usize, split: Split<V>) -> Option<Split<V>> {
        let weight = split.right.weight();
        self.weights[at].shift(weight, Weight::default());
        self.bounds.insert(at, split.bound);
        self.children.insert(at + 1, split.right);
        self.weights.insert(at + 1, weight);
        let size = self.children.len();
        if size <= FANOUT {
            return None;
        }
        // If the new child is the last one, keep this node nearly full and move only two children to the new
        // node. An inner node needs at least two.
        Some(self.cut(if at + 2 == size { size - 2 } else { size / 2 }))
    }

    /// Splits off the children from `at` on.
    fn cut(&mut self, at: usize) -> Split<V> {
        let children = self.children.split_off(at);
        let weights = self.weights.split_off(at);
        let bounds = self.bounds.split_off(at);
        let bound = self.bounds.pop().expect("there are children on both sides of a cut");
        Split { bound, right: Node::Inner(Inner { bounds, children, weights }) }
    }

    /// Rebalances the child at `at`, which lost an entry: merges it with a neighbour if both fit into one
    /// node, or balances the two if it has become very small.
    fn tend(&mut self, at: usize) {
        let size = self.children[at].size();
        if size > FANOUT / 2 || self.children.len() < 2 {
            return;
        }
        let fits = |other: usize| self.children.get(other).is_some_and(|node| node.size() + size <= FANOUT);
        let left = if fits(at + 1) {
            at
        } else if at > 0 && (fits(at - 1) || size < FANOUT / 4) {
            at - 1
        } else if size < FANOUT / 4 {
            at
        } else {
            return;
        };
        let bound = self.bounds.remove(left);
        let right = self.children.remove(left + 1);
        let weight = self.weights.remove(left + 1);
        self.weights[left].shift(Weight::default(), weight);
        self.children[left].append(bound, right);
        let merged = self.children[left].size();
        if merged > FANOUT {
            let split = self.children[left].cut(merged / 2);
            let overflow = self.adopt(left, split);
            debug_assert!(overflow.is_none(), "one child was taken out before one was added");
        }
    }
}

#[cfg(test)]
#[path = "tree_tests.rs"]
mod tests;
